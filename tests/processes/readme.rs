//! Tests that the programs of the README and the guides behave as documented.

#![cfg(unix)]

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use mosaik_testkit::{Process, RuntimeDir, TempDir, example, reserved_addr};

use crate::support::files_below;

/// A user with a working directory, and a runtime directory through which the user's programs find
/// each other.
struct User {
    home: TempDir,
    runtime: RuntimeDir,
}

impl User {
    fn new() -> Self {
        Self { home: TempDir::new(), runtime: RuntimeDir::new() }
    }

    fn start(&self, program: &str) -> Process {
        self.start_with(program, &[])
    }

    fn start_with(&self, program: &str, args: &[&str]) -> Process {
        let mut command = Command::new(example(program));
        self.runtime.start(program, command.current_dir(self.home.path()).args(args))
    }
}

fn finish(mut program: Process) {
    let status = program.exited();
    assert!(status.success(), "{status}");
}

/// Returns a program without its comments and formatting.
fn without_comments(program: &str) -> String {
    let code = program.lines().filter_map(|line| line.split("//").next());
    let text: String = code.flat_map(str::split_whitespace).collect();
    [",}", ",)", ",]"].iter().fold(text, |text, end| text.replace(end, &end[1..]))
}

#[test]
fn the_examples_are_what_the_readme_shows() {
    let here = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let read = |path: &str| fs::read_to_string(here.join(path)).expect(path);
    let readme =
        ["README.md", "docs/guides/streams.md", "docs/guides/groups.md"].map(read).concat();
    let mut shown = readme.split("```rust,no_run\n").skip(1);
    for program in ["shop", "sensor", "measure", "show", "count"] {
        let block = shown.next().expect("the pages have five programs");
        let (block, _) = block.split_once("```").expect("a program ends");
        assert_eq!(
            without_comments(&read(&format!("examples/{program}.rs"))),
            without_comments(block),
            "{program}"
        );
    }
    assert_eq!(shown.next(), None, "a program without an example is never run");
}

#[test]
fn each_copy_of_the_shop_writes_also_after_a_kill_of_all() {
    let user = User::new();
    let seeds = [(); 3].map(|()| reserved_addr().to_string());
    let start = |index: usize| {
        let mut command = Command::new(example("shop"));
        command.env("MOSAIK_BOOTSTRAP", seeds.join(",")).env("MOSAIK_LISTEN", &seeds[index]);
        command.env("MOSAIK_DATA_DIR", user.home.join(index.to_string()));
        user.runtime.start("shop", &mut command)
    };
    for at_once in [3, 2] {
        // The first start needs all seeds. After that, the third copy starts once the others have written.
        let mut copies: Vec<_> = (0..at_once).map(start).collect();
        copies.iter().for_each(|copy| assert_eq!(copy.next_line(), "3 apples"));
        for index in at_once..3 {
            copies.push(start(index));
            assert_eq!(copies[index].next_line(), "3 apples");
        }
        copies.iter_mut().rev().for_each(Process::kill);
    }
}

#[test]
fn one_sensor_shows_the_reading_of_another() {
    let user = User::new();
    let display = user.start("sensor");
    finish(user.start_with("sensor", &["21.5"]));
    let line = |lines: &[String]| lines.first().cloned();
    assert_eq!(display.find("a reading", line), "21.5 degrees");
}

/// Every reading of a short-lived process arrives, including the first, also after both programs
/// restart.
#[test]
fn every_reading_is_shown() {
    let user = User::new();
    for _ in 0..2 {
        let show = user.start("show");
        for sent in 1..=3 {
            finish(user.start("measure"));
            let arrived = |lines: &[String]| {
                let lines = lines.iter().filter(|line| *line == "21.5 degrees").count();
                (lines >= sent).then_some(lines)
            };
            assert_eq!(show.find("a reading", arrived), sent, "each once");
        }
        show.signal("KILL");
    }
}

#[test]
fn the_counter_resumes_after_a_restart() {
    let user = User::new();
    for sum in [5, 10, 15] {
        let count = user.start("count");
        let line = |lines: &[String]| lines.first().cloned();
        assert_eq!(count.find("a sum", line), sum.to_string());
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
            count.find("a number", number);
            finish(count);
        }
    }
}

/// Returns the Markdown files in `dir` and below, with their text.
fn pages(dir: &Path) -> Vec<(String, String)> {
    let is_page = |path: &PathBuf| path.extension().is_some_and(|extension| extension == "md");
    let read = |path: PathBuf| {
        let name = path.file_name().expect("a file").to_string_lossy().into_owned();
        (name, fs::read_to_string(&path).expect("a page"))
    };
    files_below(dir).into_iter().filter(is_page).map(read).collect()
}

#[test]
fn every_rust_snippet_of_the_manual_is_a_doctest() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let included = include_str!("../../src/manual.rs");
    for (name, text) in pages(&root.join("docs")) {
        assert!(!text.contains("rust,ignore"), "{name} has a snippet that is not compiled");
        let is_tested = !text.contains("```rust") || included.contains(&name);
        assert!(is_tested, "add {name} to src/manual.rs");
    }
}

#[test]
fn the_links_of_the_guides_work_in_the_repository_and_in_rustdoc() {
    let guides = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/guides");
    let rustdoc = include_str!("../../src/manual/links.txt");
    // Rustdoc also has two pages of the internals. Their links start with `../`.
    let mut published = pages(&guides.join("../internals"));
    published.retain(|(name, _)| name == "cores.md" || name == "write-your-own-driver.md");
    published.extend(pages(&guides));
    for (name, text) in published {
        let mut inline = text.split("](").skip(1);
        assert!(
            inline.all(|to| to.starts_with('#') || to.starts_with("https:")),
            "{name}: use reference-style links"
        );
        let definitions = text.lines().filter(|line| line.starts_with('['));
        for (label, target) in definitions.filter_map(|line| line.split_once("]: ")) {
            let file = target.split('#').next().unwrap_or(target);
            assert!(guides.join(file).exists(), "{name}: {target} does not exist");
            assert!(
                rustdoc.contains(&format!("{label}]: ")),
                "add {label}] to src/manual/links.txt"
            );
        }
    }
}
