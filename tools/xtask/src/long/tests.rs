use std::{env, fs, path::PathBuf, process, thread, time::Duration};

use super::{record::Record, *};
use crate::{command, skip::skip};

const PASSES: Part = part("a", Check::Whole(|_| Vec::new()));
const FAILS: Part = part("a", Check::Whole(|_| vec![Finding::new("a", "is broken")]));
const STEPS: Part = part("a", Check::Steps(|run| run.steps(&["x", "y z"], 1, |_, _| Vec::new())));

#[test]
fn searches_come_last() {
    assert!(PARTS.is_sorted_by_key(Part::is_search));
}

#[test]
fn a_run_without_time_does_not_pass() {
    assert_eq!(long(Path::new("."), &["--minutes", "0"]), Ok(ExitCode::from(3)));
}

#[test]
fn a_pass_holds_until_the_sources_change() {
    let repo = Repo::new();
    assert!(!repo.passes(&FAILS));
    assert!(repo.passes(&PASSES));
    edit(&repo.0, "new");
    repo.commit();
    assert!(!repo.has_passed("a"));
}

#[test]
fn skips_are_not_passes() {
    let repo = Repo::new();
    assert!(!repo.passes(&part("a", Check::Whole(|_| skip("a", "needs a tool")))));
    assert!(!repo.passes(&Part { name: "stress", ..PASSES }));
    assert!(MAY_SKIP_TESTS.iter().all(|name| PARTS.iter().any(|part| part.name == *name)));
}

#[test]
fn a_changed_tree_does_not_count_for_the_commit() {
    let repo = Repo::new();
    edit(&repo.0, "new");
    assert!(!repo.passes(&PASSES));
    edit(&repo.0, "old");
    assert!(!repo.has_passed("a"));
    let commits = Check::Whole(|root| {
        edit(root, "new");
        git(root, "commit -am new");
        Vec::new()
    });
    assert!(!repo.passes(&part("a", commits)));
    git(&repo.0, "checkout HEAD~");
    assert!(!repo.has_passed("a"));
}

#[test]
fn steps_add_up_and_a_search_never_ends() {
    let repo = Repo::new();
    assert!(!repo.passes(&STEPS));
    assert!(repo.passes(&STEPS));
    assert!(!repo.passes(&part("search", Check::Search(|_| Vec::new()))));
}

#[test]
fn only_minutes_without_a_seed_omit_the_steps_that_passed() {
    let fails = Check::Steps(|run| run.steps(&["x"], 1, |_, _| vec![Finding::new("x", "ran")]));
    for (arguments, ran) in [(&["--minutes=1"][..], 0), (&["--minutes=1", "--seed=1"], 1), (&[], 1)]
    {
        let repo = Repo::new();
        repo.passes(&STEPS);
        let options = Options::parse(arguments).unwrap();
        let found = Run::new(&repo.0, &part("a", fails), &options, Budget::new(None)).check();
        assert_eq!(found.len(), ran);
    }
}

#[test]
fn concurrent_runs_lose_no_results() {
    const NAMES: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
    let repo = &Repo::new();
    thread::scope(|scope| {
        for name in NAMES {
            scope.spawn(move || repo.passes(&Part { name, ..PASSES }));
        }
    });
    assert!(NAMES.iter().all(|name| repo.has_passed(name)));
}

/// A temporary git repository with one source file.
struct Repo(PathBuf);

impl Repo {
    fn new() -> Self {
        let name = format!("xtask-long-{}-{:?}", process::id(), thread::current().id());
        let repo = Self(env::temp_dir().join(name));
        fs::create_dir_all(&repo.0).unwrap();
        fs::write(repo.0.join(".gitignore"), "/target\n").unwrap();
        edit(&repo.0, "old");
        git(&repo.0, "init");
        repo.commit();
        repo
    }

    fn commit(&self) {
        git(&self.0, "add .");
        git(&self.0, "commit -m all");
    }

    /// Runs a part whose budget ends as it starts. True if it then counts as passed.
    fn passes(&self, part: &Part) -> bool {
        Run::new(&self.0, part, &options(), Budget::new(Some(Duration::ZERO))).check();
        self.has_passed(part.name)
    }

    fn has_passed(&self, part: &str) -> bool {
        Record::of(&self.0).is_some_and(|record| record.has_passed(part, WHOLE))
    }
}

impl Drop for Repo {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.0).ok();
    }
}

const fn part(name: &'static str, check: Check) -> Part {
    Part { name, about: "", check }
}

fn options() -> Options {
    Options { forbids_skips: false, ..Options::parse(&["--minutes=60"]).unwrap() }
}

fn edit(root: &Path, text: &str) {
    fs::write(root.join("source"), text).unwrap();
}

fn git(root: &Path, args: &str) {
    let args = format!("-c user.name=a -c user.email=a@example.com -c commit.gpgsign=false {args}");
    command::capture(root, "git", &Vec::from_iter(args.split(' '))).unwrap();
}
