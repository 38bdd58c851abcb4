//! Finding the network and its nodes, and the pool of keys.

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt as _,
    thread,
    time::SystemTime,
};

use mosaik_testkit::{CommandOutput, blocking::eventually};

use crate::{data::service::Service, host::Host};

#[test]
fn parallel_runs_share_eight_private_keys() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    assert_eq!([host.ok("call guests"), host.ok("call guests")], ["1", "1"]);
    drop(host.follow("watch notes"));
    assert_eq!(host.ok("call guests"), "1", "the key of a killed run is reused");

    let pool = host.0.join("book/guest-keys");
    let mode = |path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!([mode(pool.clone()), mode(pool.join("0.key"))], [0o700, 0o600]);

    // The test stands in for seven brief commands, however slowly this machine runs the others.
    let held: Vec<_> = (1..8)
        .map(|number| fs::File::create(pool.join(format!("{number}.key"))).unwrap())
        .collect();
    for file in &held {
        file.lock().unwrap();
    }
    thread::scope(|scope| {
        let runs = [(); 6].map(|()| scope.spawn(|| host.ok("call guests")));
        eventually(|| {
            held[0].set_modified(SystemTime::now()).unwrap();
            runs.iter().all(thread::ScopedJoinHandle::is_finished)
        });
    });
    assert_eq!(host.ok("call guests"), "1");
}

#[test]
fn parallel_writes_with_one_key_take_turns() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    host.ok("key generate operator.key");
    let mut first = host.spawn("push steps --key operator.key");
    first.send("1\n");
    eventually(|| !host.ok("get steps").is_empty());
    let key = fs::File::open(host.0.join("operator.key")).unwrap();
    assert!(key.try_lock().is_err(), "the first command holds the key");

    let mut second = host.spawn("push steps 3 --key operator.key");
    first.send("2\n");
    first.close_stdin();
    assert_eq!([first.exited().code(), second.exited().code()], [Some(0); 2]);
    assert_eq!(host.ok("get steps"), "{\"value\":1}\n{\"value\":2}\n{\"value\":3}");
}

#[test]
fn a_write_leaves_its_key_to_the_command_that_produces_its_input() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    host.ok(r#"put notes a "1" --key app.key"#);
    for write in ["put notes b", "put notes c -", "push steps"] {
        let mut writer = host.spawn(&format!("{write} --key app.key"));
        // A command with another key gives the writer time to start.
        host.ok("ls");
        host.ok("get notes a --key app.key");
        writer.say(if write == "push steps" { "1" } else { r#""1""# });
        writer.close_stdin();
        writer.finish().success();
    }
    assert_eq!([host.ok("get notes b"), host.ok("get notes c")], [r#""1""#; 2]);
    assert_eq!(host.ok("get steps"), r#"{"value":1}"#);
}

#[test]
fn a_second_process_with_one_key_is_refused_unless_it_joins_another_network() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let watch = host.follow("watch notes -n shop --key app.key");
    fs::copy(host.0.join("app.key"), host.0.join("copy.key")).unwrap();
    for command in ["get notes", "watch notes", "top", "http --listen 127.0.0.1:0 --token-file t"] {
        for key in ["app.key", "app.key -n shop", "copy.key", "copy.key -n shop"] {
            host.mosaik(&format!("{command} --key {key} --timeout 10ms")).fails(2, &["is taken"]);
        }
    }
    host.mosaik("node -n shop -l 127.0.0.1:0 --key app.key").fails(4, &["is taken"]);
    host.mosaik("ls -n other --key app.key --timeout 10ms").fails(3, &["No node"]);
    host.ok(r#"put notes a "1""#);
    assert!(watch.next_line().contains("inserted"));

    let node = host.spawn("node -n shop -l 127.0.0.1:0 --data-dir seed --json");
    node.next_line();
    host.mosaik("ls --key seed/key --timeout 10ms").fails(2, &["is taken"]);
}

#[test]
fn a_command_outwaits_its_timeout_while_single_requests_take_turns_with_its_key() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    host.ok("ls --key app.key");
    let markers = host.0.join("book/guest-keys").join(host.ok("key id app.key"));
    // The test stands in for a queue of requests, which lasts until another command has given up.
    let marker = fs::File::create(markers.join("any")).unwrap();
    marker.lock().unwrap();
    let next_request = || marker.set_modified(SystemTime::now()).unwrap();
    next_request();
    let mut queued = host.spawn("ls -n other --key app.key --timeout 10ms");
    let mut job = host.spawn("lock till --key app.key --wait 3500ms -- true");
    eventually(|| {
        next_request();
        job.status().is_some()
    });
    assert_eq!((job.exited().code(), queued.status()), (Some(1), None));
    drop(marker);
    queued.finish().fails(3, &["No node"]);
}

#[test]
fn commands_work_when_all_shared_keys_are_taken_or_damaged() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    host.ok("ls");
    host.0.write("book/guest-keys/0.key", [0; 7]);
    let watches = [(); 9].map(|()| host.follow("watch notes"));
    host.ok(r#"put notes a "1""#);
    assert!(watches.iter().all(|watch| watch.next_line().contains("inserted")));
    assert_eq!([host.ok("call guests"), host.ok("call guests")], ["10", "10"]);
}

#[test]
fn no_key_is_kept_in_a_runtime_directory_that_others_can_write_to() {
    let host = Host::new();
    let service = Service::start_open(&host, "a");
    let shared = host.0.join("shared");
    fs::create_dir(&shared).unwrap();
    fs::set_permissions(&shared, Permissions::from_mode(0o777)).unwrap();
    let mut command = host.cli(&format!("call guests --open-access -n shop -b {}", service.seed));
    command.env("MOSAIK_RUNTIME_DIR", &shared).env("TMPDIR", host.0.path());
    assert_eq!(CommandOutput::of(&mut command).success(), "1");
    assert_eq!(fs::read_dir(&shared).unwrap().count(), 0);
}

#[test]
fn keys_are_reused_without_a_usable_home() {
    let host = Host::new();
    let service = Service::start_open(&host, "a");
    let guests = |home: Option<&str>| {
        let mut command =
            host.cli(&format!("call guests --open-access -n shop -b {}", service.seed));
        command.env_remove("MOSAIK_RUNTIME_DIR").env("TMPDIR", host.0.path());
        CommandOutput::of(command.envs(home.map(|home| ("HOME", host.0.join(home))))).success()
    };
    host.0.write("file", "");
    assert_eq!([guests(None), guests(Some("file")), guests(Some("missing"))], ["1", "1", "1"]);
    fs::create_dir(host.0.join("home")).unwrap();
    assert_eq!([guests(Some("home")), guests(Some("home"))], ["2", "2"]);

    // Another user could have placed a key in a directory that is not private.
    let mut entries = fs::read_dir(host.0.path()).unwrap().flatten().map(|entry| entry.path());
    let pool = entries.find(|path| path.join("0.key").exists()).unwrap();
    fs::set_permissions(pool, Permissions::from_mode(0o777)).unwrap();
    assert_eq!([guests(None), guests(None)], ["3", "4"]);
}

#[test]
fn the_network_is_never_guessed() {
    let host = Host::new();
    host.mosaik("get stock --timeout 10ms").fails(3, &["--bootstrap"]);
    host.mosaik("get stock -n shop --timeout 10ms").fails(3, &["No node of the network shop"]);
    host.mosaik("get stock -n shop -n other").fails(2, &["one network"]);
    let _service = Service::start(&host, "a");
    let other = host.start("node -n other -l 127.0.0.1:0 --json");
    other.next_line();
    let refused = eventually(|| Some(host.mosaik("ls")).filter(|it| it.code != 0));
    refused.fails(2, &["several networks", "--network"]);
    host.ok("ls -n shop");
}

/// JSON-06
#[test]
fn one_member_is_read_without_a_quorum() {
    let host = Host::new();
    let [a, b, c] = ["a", "b", "c"].map(|name| Service::start(&host, name));
    host.ok(r#"put notes k "v""#);
    host.ok("groups a --group shop --wait redundant");
    let get = format!("get notes k --node {}", &a.id[..6]);
    assert_eq!(host.ok(&get), r#""v""#);
    let lost = b.id.clone();
    drop([b, c]);
    host.assert_times_out(&get, 3, &["stale"]);
    assert_eq!(host.ok(&format!("{get} --stale")), r#""v""#);
    host.mosaik(&format!("get notes k --stale --node {lost} --timeout 1s")).fails(3, &[]);
    host.mosaik("get notes k --node db").fails(2, &["4 digits"]);
}
