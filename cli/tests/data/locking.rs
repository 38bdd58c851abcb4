//! `mosaik lock`: what its command gets, and when it is stopped.

#![cfg(target_os = "linux")]

use std::{env, fs, os::unix::process::ExitStatusExt as _, path::Path};

use mosaik::{
    Network, SecretKey,
    inspect::GUEST,
    json::{Client, ErrorKind},
};
use mosaik_proto::internal::delegation::delegate;
use mosaik_testkit::{CommandOutput, Process, blocking::eventually, timeout};

use crate::{
    data::{service::Service, serving::serve},
    host::Host,
};

/// Prints the ids of itself, of a child in another session, and of an orphan. All ignore SIGTERM.
const STUBBORN: &str =
    r#"trap "" TERM; setsid sleep 600 & echo $$ $! $(sleep 600 >/dev/null & echo $!); wait"#;

fn lock(host: &Host, options: &str, script: &str) -> std::process::Command {
    let mut command = host.cli(&format!("lock till {options} -- sh -c"));
    command.arg(script).env("PATH", env::var_os("PATH").unwrap_or_default());
    command
}

fn run(host: &Host, options: &str, script: &str) -> CommandOutput {
    CommandOutput::of(&mut lock(host, options, script))
}

/// Starts [`STUBBORN`] under the lock, and returns the ids of its processes.
fn start_stubborn(host: &Host) -> (Process, String) {
    let holder = Process::start("holder", &mut lock(host, "--ttl 4s", STUBBORN));
    let ids = holder.next_line();
    assert_eq!(running(&ids), 3, "{ids}");
    (holder, ids)
}

fn running(ids: &str) -> usize {
    ids.split(' ').filter(|id| Path::new("/proc").join(id).exists()).count()
}

#[test]
fn the_command_gets_its_input_and_a_rising_token_and_decides_the_exit_code() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let token = || run(&host, "", "echo $MOSAIK_LOCK_TOKEN").success().parse::<u64>().unwrap();
    assert!(token() < token());
    let mut cat = lock(&host, "--wait 0", "cat; echo $MOSAIK_LOCK_NAME; exit 42");
    let ran = CommandOutput::with_input(&mut cat, "input ");
    assert_eq!((ran.code, ran.out.trim()), (42, "input till"));
    assert_eq!(run(&host, "--wait 0", "kill -USR1 $$").code, 138);
    host.mosaik("lock till --wait 0 -- /missing").fails(127, &["cannot run"]);
    host.mosaik("lock stock -- /missing").fails(2, &["not a lock"]);
    host.mosaik("lock till --ttl 10ms -- /missing").fails(2, &["ttl_ms"]);
}

#[test]
fn others_wait_until_a_signal_has_ended_the_command_and_its_children() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let script = r#"trap "exit 9" TERM; sleep 600 & echo $!; wait"#;
    let holder = Process::start("holder", &mut lock(&host, "--ttl 1m", script));
    let child = holder.next_line();
    for wait in ["0", "200ms"] {
        run(&host, &format!("--wait {wait}"), "echo ran").fails(1, &["taken"]);
    }
    let has_waiters = |count| host.ok("get till").contains(&format!(r#""waiters":{count}"#));
    let mut impatient = Process::start("impatient", &mut lock(&host, "--ttl 1h", "echo ran"));
    eventually(|| has_waiters(1));
    let next = Process::start("next", &mut lock(&host, "", &format!("test ! -e /proc/{child}")));
    eventually(|| has_waiters(2));
    impatient.signal("TERM");
    assert_eq!(impatient.exited().signal(), Some(libc::SIGTERM));
    holder.signal("TERM");
    assert_eq!((holder.finish().code, next.finish().code), (9, 0));
}

#[test]
fn the_lock_is_kept_until_the_child_of_a_failed_command_has_ended() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let script = r#"trap "" TERM; exec 3<&0; cat <&3 & echo $$; exit 7"#;
    let mut holder = Process::start("holder", &mut lock(&host, "--ttl 1h", script));
    let command = holder.next_line();
    eventually(|| running(&command) == 0);
    run(&host, "--wait 200ms", "true").fails(1, &["taken"]);
    holder.close_stdin();
    assert_eq!(holder.finish().code, 7);
    run(&host, "--wait 0", "true").success();
}

#[test]
fn json_41_a_request_for_a_lock_withdraws_its_claim_at_a_signal() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    host.ok(r#"request till lock {"ttl_ms":3600000}"#);
    let mut waiter = host.spawn(r#"request till lock {"ttl_ms":3600000,"wait_ms":300000}"#);
    eventually(|| host.ok("get till").contains(r#""waiters":1"#));
    waiter.signal("TERM");
    assert_eq!(waiter.exited().signal(), Some(libc::SIGTERM));
    eventually(|| host.ok("get till").contains(r#""waiters":0"#));
}

#[test]
fn a_command_that_succeeds_leaves_its_daemon_running() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let script = "exec 3<&0; (cat <&3; echo alive) & echo started";
    let mut holder = Process::start("holder", &mut lock(&host, "--ttl 1h", script));
    holder.next_line();
    run(&host, "", "true").success();
    holder.close_stdin();
    assert_eq!(holder.next_line(), "alive");
    assert_eq!(holder.finish().code, 0);
}

#[test]
fn a_signal_ends_the_wait_although_the_request_cannot_be_withdrawn() {
    let host = Host::new();
    let service = Service::start(&host, "a");
    host.ok(r#"request till lock {"ttl_ms":3600000}"#);
    let mut waiter =
        Process::start("waiter", &mut lock(&host, "--ttl 1h --timeout 1h", "echo ran"));
    eventually(|| host.ok("get till").contains(r#""waiters":1"#));
    drop(service);
    waiter.signal("TERM");
    assert_eq!(waiter.exited().signal(), Some(libc::SIGTERM));
}

#[test]
fn the_command_of_a_killed_or_paused_client_ends_before_the_next_one_starts() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    for signal in ["KILL", "STOP"] {
        let (holder, ids) = start_stubborn(&host);
        holder.signal(signal);
        run(&host, "", &format!("for id in {ids}; do test ! -e /proc/$id || exit 7; done"))
            .success();
        if signal == "STOP" {
            holder.signal("CONT");
            holder.finish().fails(4, &["lock was lost"]);
        }
    }
}

#[test]
fn the_command_is_stopped_if_the_lock_is_taken_away_or_cannot_be_renewed() {
    let host = Host::new();
    let mut service = Some(Service::start(&host, "a"));
    for is_reachable in [true, false] {
        let (holder, ids) = start_stubborn(&host);
        if is_reachable {
            let state: serde_json::Value = serde_json::from_str(&host.ok("get till")).unwrap();
            host.ok(&format!(r#"request till unlock {{"token":{}}}"#, state["token"]));
        } else {
            drop(service.take());
        }
        holder.finish().fails(4, &["stopping the command"]);
        assert_eq!(running(&ids), 0);
    }
}

#[test]
fn the_command_dies_if_both_processes_of_the_client_are_killed() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let holder = Process::start("holder", &mut lock(&host, "", "echo $PPID $$; exec sleep 600"));
    let ids = holder.next_line();
    let (supervisor, command) = ids.split_once(' ').unwrap();
    let script = format!("kill -STOP {0}; kill -KILL {supervisor} {0}", holder.pid());
    CommandOutput::of(std::process::Command::new("sh").args(["-c", &script])).success();
    let status = || fs::read_to_string(format!("/proc/{command}/status"));
    eventually(|| status().map_or(true, |status| status.contains("zombie")));
}

#[test]
fn overlapping_runs_with_one_key_take_turns() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let mut first = Process::start("first", &mut lock(&host, "--key app.key", "echo held; cat"));
    first.next_line();
    let second = Process::start("second", &mut lock(&host, "--key app.key", "echo ran"));
    for wait in ["0", "200ms"] {
        let options = format!("--key app.key --wait {wait}");
        run(&host, &options, "echo ran").fails(1, &["app.key is taken", "did not run"]);
    }
    first.close_stdin();
    assert_eq!(first.finish().code, 0);
    assert_eq!(second.finish().success(), "ran");
}

#[test]
fn a_nested_command_with_the_same_key_is_refused_at_once() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let mut outer = lock(&host, "", r#""$0" lock till -- true"#);
    outer.arg(env!("CARGO_BIN_EXE_mosaik")).env("MOSAIK_GUEST_KEY", "app.key");
    CommandOutput::of(&mut outer).fails(2, &["the `mosaik lock` around this command"]);
}

/// LINK-45
#[test]
fn a_copy_of_the_key_on_another_host_waits_behind_the_holder() {
    let [host, other] = [Host::new(), Host::new()];
    let service = Service::start_open(&host, "a");
    let app = host.ok("key generate app.key");
    fs::copy(host.0.join("app.key"), other.0.join("app.key")).unwrap();
    let client = format!("--key app.key --open-access -n shop -b {}", service.seed);
    let options = format!("{client} --ttl 1h");
    let mut holder = Process::start("holder", &mut lock(&host, &options, "echo held; cat"));
    holder.next_line();
    assert_eq!(other.ok(&format!("call guests {client}")), "2", "both are connected");
    assert!(other.ok(&format!("get till {client}")).contains(&app));
    run(&other, &format!("{options} --wait 0"), "true").fails(1, &["the lock is taken"]);
    let waiter = Process::start("waiter", &mut lock(&other, &options, "echo ran"));
    holder.close_stdin();
    let holder = holder.finish();
    assert_eq!((holder.code, holder.err.as_str()), (0, ""));
    assert_eq!(waiter.finish().success(), "ran");
}

/// LINK-45
#[tokio::test]
async fn deny_applies_to_the_ids_of_a_delegate_and_of_its_principal() {
    let host = Host::new();
    let [admitted, denied] = [1, 2].map(|byte| SecretKey::from_bytes(&[byte; 32]));
    let delegates = [(&admitted, 0), (&admitted, 1), (&denied, 0)]
        .map(|(principal, slot)| delegate(principal, &"shop".into(), &[slot]));
    let options = format!("a -n shop --deny {},{}", delegates[1].0.public(), denied.public());
    let (_member, seeds) = serve(&host, &options);
    host.ok("create lock till");
    let errors = delegates.map(async |(key, ticket)| {
        let builder = host.builder("guest").with_tags(GUEST).with_bootstrap(seeds.clone());
        let guest: Network =
            builder.with_secret_key(key).with_ticket(ticket).build().await.unwrap();
        Client::new(&guest).with_timeout(timeout()).kind("till").await.err().map(|it| it.kind())
    });
    let refused = Some(ErrorKind::NotPermitted);
    assert_eq!(futures::future::join_all(errors).await, [None, refused, refused]);
}
