//! The examples with collections as real processes: a chat, also in a network that falls apart, and jobs whose workers die.

use std::{
    collections::BTreeSet,
    process::Command,
    thread,
    time::{Duration, Instant},
};

use mosaik::driver::quic::IDLE_MAX;

use crate::support::{Hosts, Process, RuntimeDir, example};

/// Limit for steps on a busy machine: a dead peer is noticed within seconds.
const PATIENCE: Duration = Duration::from_secs(60);

fn start(program: &str, args: &[&str], host: &RuntimeDir) -> Process {
    let mut command = Command::new(example(program));
    Process::start(
        args.last().expect("a name"),
        command.args(args).env("MOSAIK_RUNTIME_DIR", host.path()),
    )
}

/// Waits for a line. Returns its number.
fn shows(process: &Process, line: &str) -> usize {
    let at = |lines: &[String]| lines.iter().position(|it| it == line);
    process.find(line, Instant::now() + PATIENCE, |lines| at(lines))
}

#[test]
fn a_room_has_its_history_and_who_is_there() {
    let host = RuntimeDir::new();
    let join = |name| start("group-chat", &["--nickname", name], &host);
    let mut alice = join("alice");
    shows(&alice, "* alice is here");
    alice.say("first");
    let (mut bob, carol) = (join("bob"), join("carol"));
    for other in [&bob, &carol] {
        shows(other, "alice: first");
        shows(&alice, "* bob is here");
        shows(&alice, "* carol is here");
    }
    bob.say("second");
    let (first, second) = (shows(&carol, "alice: first"), shows(&carol, "bob: second"));
    assert!(first < second);
    carol.signal("KILL");
    for other in [&alice, &bob] {
        shows(other, "* carol left");
    }
    // Who ends the input leaves in good order: everything that was typed is there.
    bob.say("third");
    bob.hang_up();
    assert!(bob.exited(Instant::now() + PATIENCE).success());
    shows(&alice, "bob: third");
}

#[test]
fn a_room_of_two_outlives_a_member_however_it_ends() {
    let host = RuntimeDir::new();
    let join = |name| start("group-chat", &["--nickname", name], &host);
    let mut alice = join("alice");
    shows(&alice, "* alice is here");
    for signal in ["INT", "TERM", "HUP", "KILL"] {
        let mut guest = join(signal);
        guest.say("hello");
        shows(&alice, &format!("{signal}: hello"));
        guest.signal(signal);
        assert_eq!(guest.exited(Instant::now() + PATIENCE).success(), signal != "KILL");
        alice.say(&format!("after {signal}"));
        shows(&alice, &format!("alice: after {signal}"));
    }
    shows(&join("bob"), "alice: after KILL");
}

/// Three hosts in one room.
struct Hotel {
    hosts: Hosts,
    dir: RuntimeDir,
    /// The address of the first, as its program prints it.
    known: Option<String>,
}

impl Hotel {
    /// Starts the program on a host; whoever comes back to it has the same key.
    fn join(&mut self, host: u8, name: &str) -> Process {
        let home = self.dir.path().join(name);
        let mut command = self.hosts.command(host, example("group-chat"));
        command.args(["--nickname", name, "--data-dir"]).arg(&home);
        command.args(self.known.iter().flat_map(|known| ["--bootstrap", known]));
        // Hosts do not share this directory, as real ones do not.
        let process = Process::start(name, command.env("MOSAIK_RUNTIME_DIR", home.join("host")));
        let here = format!("@{}:", self.hosts.addr(host));
        let address = process.find_err("its address", Instant::now() + PATIENCE, |lines| {
            let line = lines.iter().find(|line| line.contains(&here))?;
            line.strip_prefix("--bootstrap ").map(str::to_owned)
        });
        self.known.get_or_insert(address);
        process
    }

    /// Cuts or mends the wire between the first two hosts.
    fn cut(&self, cut: bool) {
        let turn = if cut { Hosts::swallow } else { Hosts::pass };
        for (from, to) in [(0, 1), (1, 0)] {
            turn(&self.hosts, from, to).expect("a route");
        }
    }
}

/// What somebody's screen shows of the chat, up to this line.
fn said(process: &Process, last: &str) -> Vec<String> {
    process.find(last, Instant::now() + PATIENCE, |lines| {
        let end = lines.iter().position(|line| line == last)?;
        Some(lines[..=end].iter().filter(|line| !line.starts_with('*')).cloned().collect())
    })
}

/// Two of three cannot reach each other for longer than links live. The room goes on, and in the end all have read the same.
#[test]
fn a_room_that_falls_apart_comes_together() {
    let hosts = match Hosts::new(3) {
        Ok(hosts) => hosts,
        Err(reason) => return println!("skipped, no network namespaces here: {reason}"),
    };
    let mut hotel = Hotel { hosts, dir: RuntimeDir::new(), known: None };
    let mut alice = hotel.join(0, "alice");
    shows(&alice, "* alice is here");
    alice.say("before");
    let (mut bob, mut carol) = (hotel.join(1, "bob"), hotel.join(2, "carol"));
    for each in [&alice, &bob, &carol] {
        shows(each, "alice: before");
        shows(each, "* bob is here");
        shows(each, "* carol is here");
    }

    hotel.cut(true);
    let end = Instant::now() + 2 * IDLE_MAX;
    for number in 0.. {
        for each in [&mut alice, &mut bob, &mut carol] {
            each.say(&format!("meanwhile {number}"));
        }
        if Instant::now() > end {
            break;
        }
        thread::sleep(Duration::from_millis(500));
    }
    // Whoever leads, carol reaches a majority.
    shows(&carol, "carol: meanwhile 0");
    // What somebody's own screen shows is in the room for ever.
    let own = |(process, name): (&Process, &str)| {
        let begin = format!("{name}: ");
        process.find("its lines", Instant::now() + PATIENCE, |lines| {
            Some(lines.iter().filter(|it| it.starts_with(&begin)).cloned().collect::<Vec<_>>())
        })
    };
    let sent: Vec<_> =
        [(&alice, "alice"), (&bob, "bob"), (&carol, "carol")].into_iter().flat_map(own).collect();
    hotel.cut(false);

    bob.say("after");
    let all = said(&carol, "bob: after");
    assert_eq!(said(&alice, "bob: after"), all, "all read the same");
    assert_eq!(said(&bob, "bob: after"), all, "all read the same");
    for line in &sent {
        assert_eq!(all.iter().filter(|it| *it == line).count(), 1, "{line} in {all:#?}");
    }

    bob.hang_up();
    assert!(bob.exited(Instant::now() + PATIENCE).success());
    let last = |process: &Process, note: &str| {
        process.find(note, Instant::now() + PATIENCE, |lines| {
            let of_bob = lines.iter().rev().find(|line| line.starts_with("* bob "))?;
            (of_bob == note).then_some(())
        });
    };
    last(&carol, "* bob left");
    // With the same key he is the same person, and reads what he missed.
    carol.say("without bob");
    shows(&alice, "carol: without bob");
    let bob = hotel.join(1, "bob");
    last(&alice, "* bob is here");
    let read = said(&bob, "carol: without bob");
    assert_eq!(read, said(&carol, "carol: without bob"));
}

#[test]
fn a_job_is_done_once_though_its_worker_dies() {
    let host = RuntimeDir::new();
    let workers = [(); 3].map(|()| start("jobs", &["work"], &host));
    let mut adds = start("jobs", &["add", "12"], &host);
    let result = |job: usize| {
        format!("job {job}: {:?};", format!("text {job}").chars().rev().collect::<String>())
    };
    let done = |process: &Process, count: usize| {
        process.find("results", Instant::now() + PATIENCE, |lines| {
            let results: Vec<_> =
                lines.iter().filter(|line| line.contains(" left")).cloned().collect();
            (results.len() >= count).then_some(results)
        })
    };
    done(&adds, 2);
    // In the middle of a job: each worker has one.
    workers[0].signal("KILL");
    let results = done(&adds, 12);
    assert!(adds.exited(Instant::now() + PATIENCE).success());
    let jobs: BTreeSet<_> = (0..12).map(result).collect();
    let told: BTreeSet<_> =
        results.iter().map(|line| line[..=line.find(';').unwrap_or(0)].to_owned()).collect();
    assert!(told == jobs && results.len() == 12, "each once: {results:?}");
}
