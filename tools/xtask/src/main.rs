//! Development tasks. `cargo xtask verify` checks the tree, and `cargo xtask fix` rewrites it.
//!
//! Each task is a function that returns its findings. It passes if there are none.

mod command;
mod compile;
mod deps;
mod finding;
mod graph;
mod loom;
mod mutants;
mod optimized;
mod package;
mod platforms;
mod released;
mod rust_source;
mod sim;
mod stress;
mod tidy;
mod tree;

use std::{
    env,
    path::{Path, PathBuf},
    process::ExitCode,
    time::{Duration, Instant},
};

use finding::Finding;
use tree::Tree;

/// The arguments that all tasks receive.
struct Context {
    root: PathBuf,
    /// Time for the simulator.
    time: Duration,
}

/// A task: its name, a short description and its function.
type Task = (&'static str, &'static str, fn(&Context) -> Vec<Finding>);

/// The tasks that `verify` runs, cheapest first.
const TASKS: [Task; 15] = [
    ("fmt", "check formatting", |context| compile::fmt(&context.root)),
    ("tidy", "check sizes, imports, links, spec coverage and mutant patches", |context| {
        tidy_up(&context.root)
    }),
    ("deps", "check the dependency rules between packages", |context| deps::deps(&context.root)),
    ("licences", "check the licences and sources of all dependencies", |context| {
        compile::licences(&context.root)
    }),
    ("nostd", "build the protocol cores for targets without `std`", |context| {
        compile::nostd(&context.root)
    }),
    ("clippy", "run clippy, denying warnings", |context| compile::clippy(&context.root)),
    ("doc", "build the docs, denying warnings", |context| compile::doc(&context.root)),
    ("test", "run all tests with all features", |context| compile::test(&context.root)),
    ("examples", "build the examples, and run those that exit", |context| {
        compile::examples(&context.root)
    }),
    ("released", "check compatibility with released APIs, data and nodes", |context| {
        released::released(&context.root)
    }),
    ("loom", "model-check the driver's synchronization primitives", |context| {
        loom::loom(&context.root)
    }),
    ("optimize", "make the optimized build for `stress`, `sim` and `mutants`", |context| {
        stress::build(&context.root)
    }),
    ("stress", "run the simulations and stress tests that are too long for `test`", |context| {
        stress::stress(&context.root)
    }),
    ("sim", "run the simulator (--seconds N, default 60)", |context| {
        sim::sim(&context.root, context.time)
    }),
    ("mutants", "inject known bugs, and check that the tests detect each", |context| {
        mutants::mutants(&context.root)
    }),
];

fn main() -> ExitCode {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let (task, seconds) = match words[..] {
        [task] => (task, Some(60)),
        [task @ ("verify" | "sim"), "--seconds", seconds] => (task, seconds.parse().ok()),
        _ => ("", None),
    };
    let Some(seconds) = seconds else { return usage() };
    let context = Context { root: root(), time: Duration::from_secs(seconds) };
    match task {
        "verify" => perform(&TASKS, &context),
        "fix" => perform(&[("fix", "", |context| compile::fix(&context.root))], &context),
        "api" => perform(&[("api", "", |it| released::api(&it.root))], &context),
        "package" => perform(&[("package", "", |it| package::package(&it.root))], &context),
        "platforms" => perform(&[("platforms", "", |it| platforms::platforms(&it.root))], &context),
        name => match TASKS.iter().find(|(task, ..)| *task == name) {
            Some(task) => perform(&[*task], &context),
            None => usage(),
        },
    }
}

fn usage() -> ExitCode {
    eprintln!(
        "cargo xtask TASK\n\n  verify    run the tasks below without changing files (--seconds N for the simulator)"
    );
    for (name, about, _) in TASKS {
        eprintln!("  {name:<9} {about}");
    }
    eprintln!(
        "  api       only the check of public items from `released`; REWRITE=1 accepts those of proto"
    );
    eprintln!("  package   check that every package builds from its archive (not part of verify)");
    eprintln!("  platforms cargo check for macOS and Windows (not part of verify)");
    eprintln!("  fix       rewrite the sources with clippy --fix and fmt");
    ExitCode::from(2)
}

/// Runs all tasks, even if one fails, and prints a summary.
fn perform(tasks: &[Task], context: &Context) -> ExitCode {
    let mut bad = Vec::new();
    for (name, _, task) in tasks {
        println!("── {name}");
        let begin = Instant::now();
        let findings = task(context);
        findings.iter().for_each(|finding| println!("{finding}"));
        let count = findings.len();
        let verdict = if count == 0 { "ok".to_owned() } else { format!("{count} findings") };
        println!("── {name}: {verdict}, {:.1} s", begin.elapsed().as_secs_f32());
        if count > 0 {
            bad.push(*name);
        }
    }
    if bad.is_empty() {
        return ExitCode::SUCCESS;
    }
    println!("Failed tasks: {}", bad.join(", "));
    ExitCode::FAILURE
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
