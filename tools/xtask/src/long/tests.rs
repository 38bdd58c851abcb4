use std::{env, fs, panic, path::PathBuf, process, thread, time::Duration};

use super::{record::Outcome, *};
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
fn a_pass_holds_until_a_failure_or_other_sources() {
    let repo = Repo::new();
    assert!(repo.passes(&PASSES));
    assert!(repo.passes(&STEPS), "a short run does not undo it");
    assert!(!repo.passes(&FAILS));
    assert!(repo.passes(&PASSES));
    assert!(repo.table().contains("failed with --seed"));
    edit(&repo.0, "new");
    repo.commit();
    assert!(repo.table().ends_with(": a"));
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
    assert!(!repo.table().contains("passed"));
    let undone = Check::Whole(|root| {
        let file = fs::File::options().write(true).open(root.join("source")).unwrap();
        file.set_modified(std::time::SystemTime::now() + Duration::from_secs(5)).unwrap();
        Vec::new()
    });
    assert!(!repo.passes(&part("a", undone)));
    let commits = Check::Whole(|root| {
        edit(root, "new");
        git(root, "commit -am new");
        Vec::new()
    });
    assert!(!repo.passes(&part("a", commits)));
}

#[test]
fn steps_add_up_on_one_commit_and_take_turns_across_commits() {
    let repo = Repo::new();
    assert!(!repo.passes(&STEPS));
    edit(&repo.0, "new");
    repo.commit();
    assert!(!repo.passes(&STEPS));
    assert_eq!(repo.outcome("a", WHOLE), Some(Outcome::Mixed));
    assert!(repo.passes(&STEPS));
    assert_eq!(repo.outcome("a", "x"), None);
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
fn a_part_that_is_killed_goes_to_the_back() {
    const KILLED: Part = part("killed", Check::Whole(|_| panic!("killed")));
    let repo = Repo::new();
    for expected in [None, Some(Outcome::Passed)] {
        panic::catch_unwind(|| repo.run(&[&KILLED, &PASSES])).unwrap_err();
        assert_eq!(repo.outcome("a", WHOLE), expected);
    }
}

#[test]
fn a_search_has_its_turn_but_fills_the_budget_only_after_the_others() {
    const SEARCH: Part = part("search", Check::Search(search));
    fn search(run: &Run<'_>) -> Vec<Finding> {
        let other = Record::load(run.root).unwrap().last("a", WHOLE).unwrap().outcome;
        run.steps(&[format!("{other} {}", run.fills_budget)], 1, |_, _| Vec::new());
        vec![Finding::new("search", "keeps its steps")]
    }
    let repo = Repo::new();
    repo.passes(&FAILS);
    repo.run(&[&PASSES, &SEARCH]);
    assert!(repo.outcome("search", "failed false").is_some());
    assert!(repo.outcome("search", "passed true").is_some());
}

#[test]
fn concurrent_runs_lose_no_results() {
    let repo = &Repo::new();
    thread::scope(|scope| {
        for Part { name, .. } in PARTS {
            scope.spawn(move || repo.passes(&Part { name, ..FAILS }));
        }
    });
    assert!(PARTS.iter().all(|part| repo.outcome(part.name, WHOLE) == Some(Outcome::Failed)));
}

#[test]
fn an_editor_does_not_confuse_the_record() {
    let repo = Repo::new();
    let text = "\u{feff}1 a passed c s 1 []\r\n\r\n2 a  failed c s 1 []\r\n";
    fs::write(repo.0.join(RECORD_PATH), text).unwrap();
    assert_eq!(repo.outcome("a", WHOLE), Some(Outcome::Failed));
    assert!(repo.passes(&PASSES));
}

#[test]
fn a_damaged_record_is_reported_and_kept() {
    let repo = Repo::new();
    for text in ["\n1 a passed c s 1", "\n1 a good c s 1 []", "\n<<<<<<< HEAD"] {
        fs::write(repo.0.join(RECORD_PATH), text).unwrap();
        assert!(Record::load(&repo.0).unwrap_err().to_string().contains(".txt:2: "));
        assert_eq!(long(&repo.0, &["--minutes=0"]), Ok(ExitCode::FAILURE));
        assert_eq!(fs::read_to_string(repo.0.join(RECORD_PATH)).unwrap(), text);
    }
}

/// A temporary git repository with one source file.
struct Repo(PathBuf);

impl Repo {
    fn new() -> Self {
        let name = format!("xtask-long-{}-{:?}", process::id(), thread::current().id());
        let repo = Self(env::temp_dir().join(name));
        fs::create_dir_all(repo.0.join("target")).unwrap();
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

    fn run(&self, parts: &[&'static Part]) {
        let options = Options { parts: parts.to_vec(), ..options() };
        run_parts(&self.0, &options, &mut Summary::default()).unwrap();
    }

    /// Runs a part whose budget ends as it starts. True if it then counts as passed.
    fn passes(&self, part: &Part) -> bool {
        Run::new(&self.0, part, &options(), Budget::new(Some(Duration::ZERO))).check();
        Record::load(&self.0).unwrap().has_passed(part.name, WHOLE, &Checkout::read(&self.0))
    }

    fn outcome(&self, part: &str, step: &str) -> Option<Outcome> {
        Record::load(&self.0).unwrap().last(part, step).map(|entry| entry.outcome)
    }

    fn table(&self) -> String {
        table(&[PASSES], &Record::load(&self.0).unwrap(), &Checkout::read(&self.0))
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
