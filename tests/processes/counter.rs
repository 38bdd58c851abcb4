//! The counter example as real processes: members with data directories that are killed, one by one
//! and all at once.

#![cfg(unix)]

use std::{path::Path, process::Command};

use mosaik_testkit::{Process, RuntimeDir, TempDir, blocking::eventually, example};

/// A group member that runs the counter example in a child process.
struct Member {
    process: Process,
}

impl Member {
    fn start(place: usize, dirs: &Path, runtime: &RuntimeDir) -> Self {
        let mut command = Command::new(example("counter"));
        command.arg("--data-dir").arg(dirs.join(place.to_string()));
        Self { process: runtime.start(&format!("member {place}"), &mut command) }
    }

    /// Reads the next response: the counter's value and the number of voters.
    fn answer(&mut self) -> (i64, usize) {
        let line = self.process.next_line();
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
        eventually(|| {
            self.process.say("");
            self.answer().1 == 3
        });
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
