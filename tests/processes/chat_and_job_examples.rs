//! Runs the collection examples as processes: a chat across a network partition, and a job queue
//! whose workers are killed.

use std::collections::BTreeSet;

use mosaik_testkit::{Process, RuntimeDir, example};

use crate::support::{Hosts, hosts};

/// Waits until a process prints this line, and returns its index.
fn wait_for_line(process: &Process, line: &str) -> usize {
    let at = |lines: &[String]| lines.iter().position(|it| it == line);
    process.find(line, |lines| at(lines))
}

#[test]
fn a_chat_room_shows_its_history_and_members() {
    let host = RuntimeDir::new();
    let join = |name| host.start_example("group-chat", &["--nickname", name]);
    let mut alice = join("alice");
    wait_for_line(&alice, "* alice is here");
    alice.say("first");
    let (mut bob, carol) = (join("bob"), join("carol"));
    for other in [&bob, &carol] {
        wait_for_line(other, "alice: first");
        wait_for_line(&alice, "* bob is here");
        wait_for_line(&alice, "* carol is here");
    }
    bob.say("second");
    let (first, second) =
        (wait_for_line(&carol, "alice: first"), wait_for_line(&carol, "bob: second"));
    assert!(first < second);
    carol.signal("KILL");
    for other in [&alice, &bob] {
        wait_for_line(other, "* carol left");
    }
    // Closing the input shuts the process down gracefully, so every typed line is delivered.
    bob.say("third");
    bob.close_stdin();
    assert!(bob.exited().success());
    wait_for_line(&alice, "bob: third");
}

#[test]
fn a_chat_room_of_two_survives_any_exit_of_a_member() {
    let host = RuntimeDir::new();
    let join = |name| host.start_example("group-chat", &["--nickname", name]);
    let mut alice = join("alice");
    wait_for_line(&alice, "* alice is here");
    for signal in ["INT", "TERM", "HUP", "KILL"] {
        let mut guest = join(signal);
        guest.say("hello");
        wait_for_line(&alice, &format!("{signal}: hello"));
        guest.signal(signal);
        assert_eq!(guest.exited().success(), signal != "KILL");
        alice.say(&format!("after {signal}"));
        wait_for_line(&alice, &format!("alice: after {signal}"));
    }
    wait_for_line(&join("bob"), "alice: after KILL");
}

/// Three hosts that join the same chat room.
struct ChatHosts {
    hosts: Hosts,
    dir: RuntimeDir,
    /// The first host's address, as its program prints it.
    known: Option<String>,
}

impl ChatHosts {
    /// Starts the chat program on a host. A restart with the same name keeps its key.
    fn join(&mut self, host: u8, name: &str) -> Process {
        let home = self.dir.path().join(name);
        let mut command = self.hosts.command(host, example("group-chat"));
        command.args(["--nickname", name, "--data-dir"]).arg(&home);
        command.args(self.known.iter().flat_map(|known| ["--bootstrap", known]));
        // Hosts do not share this directory, as real ones do not.
        let process = Process::start(name, command.env("MOSAIK_RUNTIME_DIR", home.join("host")));
        let here = format!("@{}:", self.hosts.addr(host));
        let address = process.find_err("its address", |lines| {
            let line = lines.iter().find(|line| line.contains(&here))?;
            line.strip_prefix("--bootstrap ").map(str::to_owned)
        });
        self.known.get_or_insert(address);
        process
    }

    /// Blocks or restores the routes between the first host and the others.
    fn cut(&self, cut: bool) {
        let turn = if cut { Hosts::swallow } else { Hosts::pass };
        for (from, to) in [(0, 1), (1, 0), (0, 2), (2, 0)] {
            turn(&self.hosts, from, to).expect("a route");
        }
    }
}

/// Waits until a process has printed `count` chat messages, and returns them in sorted order.
fn messages(process: &Process, count: usize) -> Vec<String> {
    process.find("the messages", |lines| {
        let mut all: Vec<_> = lines.iter().filter(|line| !line.starts_with('*')).cloned().collect();
        all.sort_unstable();
        (all.len() >= count).then_some(all)
    })
}

/// One of three hosts is partitioned until its links time out. The chat continues on both sides,
/// and all end up with the same messages.
#[test]
fn a_partitioned_chat_room_converges() {
    let Some(hosts) = hosts(3) else { return };
    let mut hotel = ChatHosts { hosts, dir: RuntimeDir::new(), known: None };
    let mut alice = hotel.join(0, "alice");
    alice.say("before");
    wait_for_line(&alice, "alice: before");
    let (mut bob, mut carol) = (hotel.join(1, "bob"), hotel.join(2, "carol"));
    for each in [&alice, &bob, &carol] {
        wait_for_line(each, "alice: before");
        wait_for_line(each, "* bob is here");
        wait_for_line(each, "* carol is here");
    }

    hotel.cut(true);
    wait_for_line(&alice, "* bob left");
    wait_for_line(&carol, "* alice left");
    alice.say("alone");
    bob.say("with carol");
    wait_for_line(&alice, "alice: alone");
    wait_for_line(&carol, "bob: with carol");
    hotel.cut(false);
    for each in [&alice, &bob, &carol] {
        assert_eq!(messages(each, 3), ["alice: alone", "alice: before", "bob: with carol"]);
    }

    bob.close_stdin();
    assert!(bob.exited().success());
    let last = |process: &Process, note: &str| {
        process.find(note, |lines| {
            let of_bob = lines.iter().rev().find(|line| line.starts_with("* bob "))?;
            (of_bob == note).then_some(())
        });
    };
    last(&carol, "* bob left");
    // Bob rejoins with the same key, and receives the messages that he missed.
    carol.say("without bob");
    wait_for_line(&alice, "carol: without bob");
    let bob = hotel.join(1, "bob");
    last(&alice, "* bob is here");
    assert_eq!(messages(&bob, 4), messages(&carol, 4));
}

#[test]
fn a_job_completes_once_although_its_worker_is_killed() {
    let host = RuntimeDir::new();
    let workers = [(); 3].map(|()| host.start_example("jobs", &["work"]));
    let mut adds = host.start_example("jobs", &["add", "12"]);
    let result = |job: usize| {
        format!("job {job}: {:?};", format!("text {job}").chars().rev().collect::<String>())
    };
    let done = |process: &Process, count: usize| {
        process.find("results", |lines| {
            let results: Vec<_> =
                lines.iter().filter(|line| line.contains(" left")).cloned().collect();
            (results.len() >= count).then_some(results)
        })
    };
    done(&adds, 2);
    // Kill a worker while each has a job in progress.
    workers[0].signal("KILL");
    let results = done(&adds, 12);
    assert!(adds.exited().success());
    let jobs: BTreeSet<_> = (0..12).map(result).collect();
    let told: BTreeSet<_> =
        results.iter().map(|line| line[..=line.find(';').unwrap_or(0)].to_owned()).collect();
    assert!(told == jobs && results.len() == 12, "each once: {results:?}");
}
