//! Development tasks. `cargo xtask verify` checks the tree, and `cargo xtask fix` rewrites it.
//!
//! Each task is a function that returns its findings. It passes if there are none.

mod command;
mod compile;
mod deps;
mod dist;
mod finding;
mod graph;
mod long;
mod loom;
mod mutants;
mod nostd;
mod optimized;
mod package;
mod platforms;
mod released;
mod rust_source;
mod sim;
mod skip;
mod stress;
mod summary;
mod test_build;
mod tidy;
mod toolchain;
mod tree;
mod web;

use std::{
    env,
    path::{Path, PathBuf},
    process::ExitCode,
};

use finding::Finding;
use summary::Summary;
use tree::Tree;

/// A task: its name, a short description, and its function of the workspace root.
type Task = (&'static str, &'static str, fn(&Path) -> Vec<Finding>);

/// The tasks that `verify` and CI run, cheapest first.
const CHECKS: [Task; 13] = [
    ("fmt", "check formatting", compile::fmt),
    ("tidy", "check imports, links, spec coverage and mutant patches", tidy_up),
    ("deps", "check the dependency rules between packages", deps::deps),
    ("licences", "check the licences and sources of all dependencies", compile::licences),
    ("web", "lint and type-check the page of `top --web`", web::web),
    ("clippy", "run clippy on all but the benchmarks, denying warnings", compile::clippy),
    ("doc", "build the docs, denying warnings", compile::doc),
    ("test", "run all tests with all features, on optimized libraries", compile::test),
    ("examples", "build the examples, and run those that exit", compile::examples),
    (
        "released-data",
        "open the stored data of all releases, and compare their ids",
        released::data,
    ),
    ("released-programs", "check what the latest release's manual shows", released::programs),
    ("released-nodes", "upgrade a cluster of the latest release", released::nodes),
    ("sim", "run the simulation tests and fixed seeds", sim::sim),
];

const TOOLS: [Task; 2] = [
    ("dist", "write the release archive to target/dist; MOSAIK_BIN names a built CLI", dist::dist),
    ("fix", "rewrite the sources with clippy --fix and fmt", compile::fix),
];

fn main() -> ExitCode {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    // The simulator has its own `--help`.
    if let ["simulate", arguments @ ..] = &words[..] {
        return sim::launch(&root(), arguments);
    }
    if words.iter().any(|word| ["-h", "--help", "help"].contains(word)) {
        print!("{}", usage());
        return ExitCode::SUCCESS;
    }
    dispatch(&root(), &words).unwrap_or_else(|error| {
        eprint!("error: {error}\n\n{}", usage());
        ExitCode::from(2)
    })
}

fn dispatch(root: &Path, words: &[&str]) -> Result<ExitCode, String> {
    let (name, arguments) = words.split_first().ok_or("no task was given")?;
    let tasks = match *name {
        "long" => return long::long(root, arguments),
        name if long::PARTS.iter().any(|part| part.name == name) => return long::long(root, words),
        "verify" => CHECKS.to_vec(),
        "released" => CHECKS.into_iter().filter(|task| task.0.starts_with("released-")).collect(),
        name => CHECKS.into_iter().chain(TOOLS).filter(|task| task.0 == name).collect(),
    };
    if tasks.is_empty() {
        return Err(format!("there is no task `{name}`"));
    }
    if !arguments.is_empty() {
        return Err(format!("`{name}` takes no arguments"));
    }
    let mut summary = Summary::default();
    for (name, _, task) in tasks {
        summary.run(name, || task(root));
    }
    Ok(summary.finish())
}

fn usage() -> String {
    let line = |name: &str, about: &str| format!("  {name:<17} {about}\n");
    let checks = CHECKS.map(|(name, about, _)| line(name, about)).concat();
    let tools = TOOLS.map(|(name, about, _)| line(name, about)).concat();
    let parts = long::PARTS.map(|part| line(part.name, part.about)).concat();
    format!(
        "cargo xtask TASK

Checks; `verify` runs all of them, and `released` the three of that name:
{checks}
Other tasks:
{tools}
cargo xtask simulate [ARGUMENT]...

  runs the simulator from the build of `test`. `cargo sim` is short for it

cargo xtask long [--minutes N] [--seed N] [PART]...

  --minutes N    omit what has passed on this commit, and start no step after N minutes;
                 `fuzz` and `sweeps` use the time that is left. 0 only shows what is left
  --seed N       the first seed, to repeat a run from its start; by default a random one, which is printed

Parts; all by default. `cargo xtask PART` is short for `cargo xtask long PART`:
{parts}
Exit codes: 0 passed, 1 failed, 2 invalid arguments, 3 the time ended before every check had run.
"
    )
}

fn tidy_up(root: &Path) -> Vec<Finding> {
    match Tree::load(root) {
        Ok(tree) => tidy::tidy(&tree),
        Err(finding) => vec![finding],
    }
}

/// Returns the workspace root, which is two directories above this package.
fn root() -> PathBuf {
    let package = env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from);
    package
        .and_then(|package| package.ancestors().nth(2).map(Path::to_path_buf))
        .unwrap_or_else(|| ".".into())
}
