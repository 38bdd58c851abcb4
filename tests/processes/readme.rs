//! The programs of the README do what it says, started by hand again and again.

#![cfg(unix)]

use std::{
    fs,
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use crate::{
    scratch::Scratch,
    support::{Process, RuntimeDir, example},
};

/// Limit for steps on a busy machine, where dials back off.
const PATIENCE: Duration = Duration::from_secs(60);

/// A user with a working directory, and a runtime directory through which the user's programs find
/// each other.
struct User {
    home: Scratch,
    runtime: RuntimeDir,
}

impl User {
    fn new() -> Self {
        Self { home: Scratch::new(), runtime: RuntimeDir::new() }
    }

    fn start(&self, program: &str) -> Process {
        self.start_with(program, &[])
    }

    fn start_with(&self, program: &str, args: &[&str]) -> Process {
        let mut command = Command::new(example(program));
        command.current_dir(self.home.path()).env("MOSAIK_RUNTIME_DIR", self.runtime.path());
        Process::start(program, command.args(args))
    }
}

fn finish(mut program: Process) {
    let status = program.exited(Instant::now() + PATIENCE);
    assert!(status.success(), "{status}");
}

/// A program without its layout and its module comment.
fn bare(program: &str) -> String {
    let code = program.lines().filter(|line| !line.starts_with("//!"));
    let text: String = code.flat_map(str::split_whitespace).collect();
    [",}", ",)", ",]"].iter().fold(text, |text, end| text.replace(end, &end[1..]))
}

#[test]
fn the_examples_are_what_the_readme_shows() {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let read = |path: &str| fs::read_to_string(here.join(path)).expect(path);
    let readme = read("README.md");
    let mut shown = readme.split("```rust,no_run\n").skip(1);
    for program in ["measure", "show", "count"] {
        let block = shown.next().expect("the README has three programs");
        let (block, _) = block.split_once("```").expect("a program ends");
        assert_eq!(bare(&read(&format!("examples/{program}.rs"))), bare(block), "{program}");
    }
    assert_eq!(shown.next(), None, "a program without an example is never run");
}

/// Processes that end at once send readings. The first reading must arrive too, also when both
/// programs start anew.
#[test]
fn every_reading_is_shown() {
    let user = User::new();
    for _ in 0..2 {
        let show = user.start("show");
        for sent in 1..=3 {
            finish(user.start("measure"));
            let deadline = Instant::now() + PATIENCE;
            let arrived = |lines: &[String]| {
                let lines = lines.iter().filter(|line| *line == "21.5 degrees").count();
                (lines >= sent).then_some(lines)
            };
            assert_eq!(show.find("a reading", deadline, arrived), sent, "each once");
        }
        show.signal("KILL");
    }
}

#[test]
fn the_count_goes_on() {
    let user = User::new();
    for sum in [5, 10, 15] {
        let count = user.start("count");
        let line = |lines: &[String]| lines.first().cloned();
        assert_eq!(count.find("a sum", Instant::now() + PATIENCE, line), sum.to_string());
        finish(count);
    }
}

#[test]
fn every_counter_prints_a_number_with_or_without_the_others() {
    let user = User::new();
    for dirs in [&["a", "b"][..], &["a"], &["b"]] {
        let counters: Vec<_> = dirs.iter().map(|dir| user.start_with("count", &[dir])).collect();
        for count in counters {
            let number = |lines: &[String]| lines.first()?.parse::<i64>().ok();
            count.find("a number", Instant::now() + PATIENCE, number);
            finish(count);
        }
    }
}
