//! The counter example as real processes: members with data directories that are killed, one by one
//! and all at once.

#![cfg(unix)]

use std::{
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use crate::support::{Process, RuntimeDir, TempDir, example};

/// The timeout of a step, which allows for failure detection and dial backoff on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A group member that runs the counter example in a child process.
struct Member {
    process: Process,
    /// The number of output lines read so far.
    read: usize,
}

impl Member {
    fn start(place: usize, dirs: &Path, runtime: &RuntimeDir) -> Self {
        let mut command = Command::new(example("counter"));
        command.arg("--data-dir").arg(dirs.join(place.to_string()));
        Self { process: runtime.start(&format!("member {place}"), &mut command), read: 0 }
    }

    /// Reads the next response: the counter's value and the number of voters.
    fn answer(&mut self) -> (i64, usize) {
        let (at, deadline) = (self.read, Instant::now() + TIMEOUT);
        let line = self.process.find("an answer", deadline, |lines| lines.get(at).cloned());
        self.read += 1;
        let words: Vec<_> = line.split([' ', ',']).collect();
        let ["=", value, "", "kept", "by", voters, "voters"] = words[..] else {
            panic!("no answer: {line}")
        };
        (value.parse().expect("a value"), voters.parse().expect("a number"))
    }

    fn value(&mut self) -> i64 {
        self.answer().0
    }

    /// Adds to the counter, and reads it.
    fn add(&mut self, by: i64) -> i64 {
        self.process.say(&by.to_string());
        self.value()
    }

    /// Waits until all three members vote, after which one can be killed safely.
    fn wait_for_three_voters(&mut self) {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            self.process.say("");
            if self.answer().1 == 3 {
                return;
            }
            assert!(Instant::now() < deadline, "not all members became voters");
        }
    }

    fn kill(self) {
        self.process.signal("KILL");
    }
}

#[test]
fn the_value_survives_a_crash_of_one_or_all_members() {
    let (scratch, runtime) = (TempDir::new(), RuntimeDir::new());
    let start = |place| Member::start(place, scratch.path(), &runtime);
    let mut members: Vec<_> = (0..3).map(start).collect();
    assert_eq!(members.iter_mut().map(Member::value).collect::<Vec<_>>(), [0, 0, 0]);

    let mut sum = 5;
    assert_eq!(members[0].add(5), sum);
    // One of the killed members leads.
    for dies in 0..3 {
        members[dies].wait_for_three_voters();
        members.remove(dies).kill();
        sum += 10;
        assert_eq!(members[1].add(10), sum, "two of three members keep working");
        members.insert(dies, start(dies));
        assert_eq!(members[dies].value(), sum, "the restarted member catches up");
    }

    members[0].wait_for_three_voters();
    members.drain(..).for_each(Member::kill);
    let mut members: Vec<_> = (0..3).map(start).collect();
    for member in &mut members {
        assert_eq!(member.value(), sum, "the value survives a crash of all members");
    }
    assert_eq!(members[2].add(-sum), 0);
}
