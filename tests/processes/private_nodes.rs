//! LINK-30, LINK-50: processes without credentials admit only those of their own user.

use std::{
    fs::{self, Permissions},
    io,
    os::unix::fs::PermissionsExt as _,
    process::Command,
};

use mosaik::{GroupKey, Network, collections::Map};
use mosaik_testkit::{
    Process, RuntimeDir, TempDir, blocking::eventually, eventually_async, unique,
};

use crate::support::child_role::{self, answer, say};

const SECRET: &str = "h4Kq0v9ZpX2mWc7tRb1LsE8d";
const MISMATCH: &str = "network secret mismatch";

/// A node whose arguments are its network and its seeds. It repeats each input line once that is done.
#[test]
fn role() {
    child_role::run(|runtime, words, told| {
        tracing_subscriber::fmt().with_writer(io::stderr).with_ansi(false).init();
        let _entered = runtime.enter();
        let builder = Network::builder(words[0]);
        let builder = words[1..].iter().fold(builder, |it, seed| it.with_bootstrap(*seed));
        let node = runtime.block_on(async { builder.build().await }).expect("a node");
        let map = Map::<u8, u8>::new(&node, "map");
        say("address", node.local().addr().to_string());
        say("private", node.admission().is_private());
        for line in told {
            match line.split_once(' ').map(|(word, number)| (word, number.parse::<u8>())) {
                Some(("put", Ok(key))) => runtime.block_on(async {
                    eventually_async(async || map.insert(key, key).await.is_ok()).await;
                }),
                Some(("hold", Ok(count))) => eventually(|| map.len() == usize::from(count)),
                _ => {
                    let group = node.groups().with_key(GroupKey::random()).join();
                    say("founders", format!("{:?}", group.config().founders()));
                }
            }
            println!("done {line}");
        }
    });
}

fn command(words: &str) -> Command {
    child_role::command(module_path!(), None, words)
}

/// Returns the arguments of a node that has `seed` as its seed.
fn joining(network: &str, seed: &Process) -> String {
    format!("{network} {}", answer::<String>(seed, "address"))
}

/// Gives an order, and waits until it is done.
fn order(process: &mut Process, line: &str) {
    process.say(line);
    process.wait_for_line(&format!("done {line}"));
}

/// Writes to the map before the second process starts, and afterwards in that one.
fn assert_share(mut first: Process, second: impl FnOnce(&Process) -> Process) -> [Process; 2] {
    order(&mut first, "put 1");
    let mut second = second(&first);
    order(&mut second, "put 2");
    order(&mut first, "hold 2");
    order(&mut second, "hold 2");
    [first, second]
}

/// Asserts that both processes log a refusal, and that the stranger gets the way out.
fn assert_refused(node: &Process, stranger: &Process) {
    node.wait_for_log(MISMATCH);
    stranger.wait_for_log(MISMATCH);
    assert!(stranger.log().contains("MOSAIK_SECRET"), "{}", stranger.log());
}

#[test]
fn processes_with_one_runtime_directory_share_a_map_and_say_once_that_they_are_private() {
    let dir = RuntimeDir::new();
    let start = || dir.start("node", &mut command("shop"));
    for process in assert_share(start(), |_| start()) {
        process.wait_for_log("mosaik secret generate");
        assert_eq!(process.log().matches("this node has no credentials").count(), 1);
        assert!(!process.log().contains("this network is open"));
    }
}

#[test]
fn a_process_with_another_runtime_directory_is_refused() {
    let [ours, theirs] = [(); 2].map(|()| RuntimeDir::new());
    let node = ours.start("node", &mut command("shop"));
    assert_refused(&node, &theirs.start("stranger", &mut command(&joining("shop", &node))));
}

#[cfg(target_os = "linux")]
#[test]
fn another_user_is_refused_although_it_names_the_same_runtime_directory() {
    use std::os::unix::{fs::MetadataExt as _, process::CommandExt as _};

    if fs::metadata(TempDir::new().path()).unwrap().uid() != 0 {
        return mosaik_testkit::skip("only root can start a process of another user");
    }
    let dir = RuntimeDir::new();
    let node = dir.start("node", &mut command("shop"));
    // The other user may be unable to reach the binary by its path.
    let program = Command::new("/proc/self/exe");
    let mut stranger = child_role::configure(program, module_path!(), &joining("shop", &node));
    assert_refused(&node, &dir.start("stranger", stranger.current_dir("/").uid(4401).gid(4401)));
}

#[test]
fn a_common_secret_admits_a_process_with_another_runtime_directory() {
    let [ours, theirs] = [(); 2].map(|()| RuntimeDir::new());
    let start = |dir: &RuntimeDir, words: &str| {
        dir.start(words, command(words).env("MOSAIK_SECRET", SECRET).env("MOSAIK_FOUNDERS", "1"))
    };
    assert_share(start(&ours, "shop"), |first| start(&theirs, &joining("shop", first)));
}

/// The job creates its directory after the first process has read the secrets.
#[test]
fn a_process_of_a_login_admits_a_cron_job() {
    let session = TempDir::new();
    let temporary = TempDir::new();
    let network = unique("shop");
    fs::set_permissions(session.path(), Permissions::from_mode(0o700)).unwrap();
    let without_login = |words: &str| {
        let mut command = command(words);
        command.env_remove("MOSAIK_RUNTIME_DIR").env_remove("XDG_RUNTIME_DIR");
        command.env("TMPDIR", temporary.path());
        command
    };
    let login =
        Process::start("login", without_login(&network).env("XDG_RUNTIME_DIR", session.path()));
    assert_share(login, |login| {
        Process::start("job", &mut without_login(&joining(&network, login)))
    });
}

#[test]
fn processes_that_start_at_once_without_a_runtime_directory_form_one_network() {
    let dir = RuntimeDir::new();
    let mut all = [(); 8].map(|()| dir.start("node", &mut command("shop")));
    for (key, process) in all.iter_mut().enumerate() {
        process.say(&format!("put {key}"));
    }
    for process in &mut all {
        order(process, "hold 8");
    }
}

#[test]
fn deleting_the_runtime_directory_splits_nothing() {
    let dir = RuntimeDir::new();
    let start = || dir.start("node", &mut command("shop"));
    let [first, second] = assert_share(start(), |_| start());
    // A node may write a file while the directory is being removed.
    eventually(|| fs::remove_dir_all(dir.path()).is_ok());
    let mut all = [start(), first, second];
    order(&mut all[0], "put 3");
    for process in &mut all {
        order(process, "hold 3");
        assert!(!process.log().contains(MISMATCH), "{}", process.log());
    }
}

#[test]
fn a_node_without_a_usable_runtime_directory_warns() {
    let home = TempDir::new();
    home.write("file", "");
    let node = Process::start("node", command("shop").env("MOSAIK_RUNTIME_DIR", home.join("file")));
    node.wait_for_log("neither credentials nor a usable runtime directory");
}

#[test]
fn a_typing_error_in_the_variable_does_not_open_a_node() {
    let dir = RuntimeDir::new();
    for (value, is_private) in [("on", false), ("onn", true), ("off", true), ("", true)] {
        let node = dir.start(value, command("shop").env("MOSAIK_OPEN_ACCESS", value));
        assert_eq!(answer::<bool>(&node, "private"), is_private, "{value}");
    }
}

#[test]
fn any_program_takes_its_founders_from_the_environment() {
    let dir = RuntimeDir::new();
    let mut node = dir.start("node", command("shop").env("MOSAIK_FOUNDERS", "3"));
    node.say("founders");
    assert_eq!(answer::<String>(&node, "founders"), "Count(3)");
}
