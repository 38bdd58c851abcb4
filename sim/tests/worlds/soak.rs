//! The judge of soak runs passes a group that does everything right, and finds each that does one
//! thing wrong.
//!
//! Members are processes that pass every line on to a server in this test, so that killing one is
//! real and the test decides what it forgets. Real members run in the facade's
//! `tests/processes/soak.rs`.
#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use std::{
    env,
    io::{BufRead, BufReader, Write},
    net::{SocketAddr, TcpListener, TcpStream},
    path::PathBuf,
    process::Command,
    sync::{Arc, Mutex},
    thread,
    time::Duration,
};

use mosaik_sim::{
    Failure,
    soak::{
        self, Options, Store, Summary,
        protocol::{Answer, Ask, Update, VOTES},
    },
};

/// The bug that the fake group has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    None,
    /// Acknowledges commands and forgets some.
    Loses,
    /// Applies some commands again.
    Repeats,
    /// Applies commands that it refuses.
    Refuses,
    /// Reads values from before the last command.
    Stale,
    /// Members hold different values.
    Differs,
    /// The group stops to serve.
    Stops,
    /// A member ends by itself.
    Exits,
}

#[derive(Debug, Default)]
struct Group {
    store: Store,
    /// Values before the last command.
    before: Store,
    commands: u64,
    members: u64,
}

impl Group {
    fn answer(&mut self, ask: &Ask, member: u64, bug: Bug) -> Option<Answer> {
        Some(match ask {
            Ask::Known(_) => return None,
            Ask::Execute(id, command) => {
                self.commands += 1;
                // Some requests get no response, although their command may have been applied.
                let strange = self.commands.is_multiple_of(50);
                if bug == Bug::Stops && self.commands > 200 {
                    return None;
                }
                if !strange || bug != Bug::Loses {
                    self.before = self.store.clone();
                    self.store.apply(command);
                }
                match bug {
                    Bug::Repeats if strange => self.store.apply(command),
                    Bug::Refuses if strange => return Some(Answer::Refused(*id, "no".into())),
                    Bug::None if strange => return Some(Answer::Unknown(*id, "who knows".into())),
                    _ => {}
                }
                let swapped = matches!(command.update, Update::Cas(..))
                    .then(|| self.store.swapped(command.client, command.number));
                Answer::Done(*id, swapped.flatten())
            }
            Ask::Read(id, key) => {
                let store = if bug == Bug::Stale { &self.before } else { &self.store };
                Answer::Value(*id, store.value(*key))
            }
            Ask::Dump(id) => {
                let mut store = self.store.clone();
                if bug == Bug::Differs && member % 3 == 1 {
                    store = Store::default();
                }
                Answer::Dump(*id, Box::new(store))
            }
            Ask::Status(id) => Answer::Status(*id, format!("{VOTES}, {} commands", self.commands)),
        })
    }
}

fn serve(stream: TcpStream, group: &Mutex<Group>, bug: Bug) {
    let mut out = stream.try_clone().unwrap();
    let member = {
        let mut group = group.lock().unwrap();
        group.members += 1;
        group.members
    };
    let mut say = move |answer: Answer| writeln!(out, "{answer}").is_ok();
    say(Answer::Address(format!("member-{member}")));
    say(Answer::Online);
    for line in BufReader::new(stream).lines().map_while(Result::ok) {
        let ask = line.parse().unwrap();
        let mut group = group.lock().unwrap();
        if bug == Bug::Exits && group.commands > 200 {
            return;
        }
        // The answer is sent within the lock, so that it speaks of the present state.
        if let Some(answer) = group.answer(&ask, member, bug) {
            say(answer);
        }
    }
}

fn start(bug: Bug) -> SocketAddr {
    let listener = TcpListener::bind(("127.0.0.1", 0)).unwrap();
    let (addr, group) = (listener.local_addr().unwrap(), Arc::new(Mutex::default()));
    thread::spawn(move || {
        for stream in listener.incoming().map_while(Result::ok) {
            let group = Arc::clone(&group);
            thread::spawn(move || serve(stream, &group, bug));
        }
    });
    addr
}

fn relay() -> PathBuf {
    let profile = mosaik_testkit::profile_dir();
    let path =
        profile.join("examples").join("soak_relay").with_extension(env::consts::EXE_EXTENSION);
    assert!(path.exists(), "cargo build -p mosaik-sim --example soak_relay");
    path
}

fn run(bug: Bug) -> Summary {
    let (addr, relay) = (start(bug), relay());
    let dir = env::temp_dir().join(format!("mosaik-soak-test-{}-{bug:?}", std::process::id()));
    let options = Options {
        clients: 20,
        keys: 5,
        time: Duration::from_secs(5),
        pause: Duration::from_millis(10),
        every: (Duration::from_millis(50), Duration::from_millis(400)),
        down: (Duration::from_millis(10), Duration::from_millis(200)),
        stall: Duration::from_secs(20),
        damage: bug == Bug::None,
        settle: Duration::from_secs(if bug == Bug::Differs { 1 } else { 20 }),
        ..Options::new(7, dir.clone())
    };
    let stall = if bug == Bug::Stops { Duration::from_millis(300) } else { options.stall };
    let options = Options { stall, ..options };
    let launch = |_: &soak::Place<'_>| {
        let mut command = Command::new(&relay);
        command.arg(addr.to_string());
        command
    };
    let summary = soak::run(&options, None, &launch).unwrap();
    std::fs::remove_dir_all(dir).unwrap();
    println!("{bug:?}: {summary}");
    summary
}

/// Checks that the soak test reports this bug as a safety violation that contains `text`.
fn is_reported(bug: Bug, text: &str) {
    match run(bug).failure {
        Some(Failure::Safety(what)) => assert!(what.contains(text), "{what}"),
        other => panic!("{bug:?}: {other:?}"),
    }
}

#[test]
fn a_group_that_does_everything_right_is_well() {
    let summary = run(Bug::None);
    assert_eq!(summary.failure, None);
    let tally = summary.tally;
    assert!(tally.acknowledged > 100 && tally.unknown > 2 && tally.reads > 50, "{tally:?}");
    assert!(
        summary.kills > 2 && summary.damages > 0 && summary.judged.applied >= tally.acknowledged,
        "{summary}"
    );
    assert!(summary.to_string().contains("\nwell: "), "{summary}");
}

#[test]
fn lost_commands_are_found() {
    is_reported(Bug::Loses, "was acknowledged and is lost");
}

#[test]
fn repeated_commands_are_found() {
    is_reported(Bug::Repeats, "was applied twice");
}

#[test]
fn refused_commands_in_force_are_found() {
    is_reported(Bug::Refuses, "was rejected but is committed");
}

#[test]
fn stale_reads_are_found() {
    is_reported(Bug::Stale, "not linearizable");
}

#[test]
fn groups_that_stop_are_found() {
    let failure = run(Bug::Stops).failure;
    assert!(
        matches!(&failure, Some(Failure::Liveness(what)) if what.contains("no service for")),
        "{failure:?}"
    );
}

#[test]
fn members_that_give_up_are_found() {
    let failure = run(Bug::Exits).failure;
    assert!(
        matches!(&failure, Some(Failure::Crash(what)) if what.contains("ended by itself")),
        "{failure:?}"
    );
}

#[test]
fn members_that_differ_are_found() {
    is_reported(Bug::Differs, "do not hold the same");
}
