//! Measuring one step of a protocol core: its time, allocations, messages and instructions.
//!
//! criterion measures the time. If valgrind is installed and `NO_CALLGRIND` is not set, the
//! benchmark also runs itself under callgrind to count instructions. The counts, unlike the time,
//! do not depend on the machine's load.
//!
//! With `ONLY_INSTRUCTIONS` set, it counts instructions and measures nothing else. An argument then
//! selects the cases whose names contain it. `cargo xtask instructions` uses this.

use std::{
    cell::{LazyCell, RefCell},
    env,
    hint::black_box,
    process::{self, Command},
    time::Duration,
};

use criterion::BatchSize;

use crate::{allocations, report, timing::Timer};

/// Steps before counting starts, in which buffers and tables reach their final size.
const WARM_UP: usize = 200;
/// Steps over which allocations, messages and instructions are counted.
const COUNTED: usize = 400;
/// The environment variable that names the one case to run under callgrind.
const CALLGRIND_CASE: &str = "CALLGRIND_CASE";

/// A step that can be repeated any number of times.
pub trait Case {
    /// Whether [`prepare`](Self::prepare) must run before each step. Each step is then timed
    /// separately, so its time includes one clock read.
    const PREPARES: bool = false;

    /// Cleans up after the previous step and builds the input of the next. Not measured.
    fn prepare(&mut self) {}

    /// Performs the work that is measured.
    fn step(&mut self);

    /// Returns the number of messages that the nodes have exchanged, if the case counts them.
    fn messages(&self) -> Option<u64> {
        None
    }
}

/// The cost of one operation, in each of the `METRICS` that was measured.
pub struct Cost([Option<f64>; 4]);

/// The unit of each metric, and the suffix that marks it in the names of `RESULT` lines.
const METRICS: [(&str, &str); 4] =
    [("ns", ""), ("allocations", "-allocs"), ("messages", "-msgs"), ("instructions", "-instr")];

impl Cost {
    /// Prints a `RESULT` line per metric, compared with `peer` if there is one.
    pub fn print(&self, name: &str, peer: Option<(&str, Self)>) {
        let (group, case) = name.split_once('/').expect("the name starts with a group");
        for (metric, (unit, suffix)) in METRICS.into_iter().enumerate() {
            let Some(ours) = self.0[metric] else { continue };
            let name = format!("{group}{suffix}/{case}");
            match peer.as_ref().and_then(|(peer, cost)| Some((peer, cost.0[metric]?))) {
                Some((peer, theirs)) => report::comparison(&name, ours, peer, theirs, unit),
                None => report::result(&name, ours, unit),
            }
        }
    }
}

/// Measures the cases that the command line selects. It takes criterion's options.
pub struct Steps(Mode);

enum Mode {
    /// Measures all metrics.
    Timed(Box<Timer>),
    /// Counts the instructions of the cases whose names contain this text.
    OnlyInstructions(String),
    /// This process runs the case of this name under callgrind.
    UnderCallgrind(String),
}

impl Steps {
    /// Reads the command line. The program's global allocator must be [`allocations::Counting`].
    pub fn from_args() -> Self {
        drop(black_box(Box::new(0)));
        assert!(allocations::total() > 0, "the global allocator does not count allocations");
        if let Ok(case) = env::var(CALLGRIND_CASE) {
            return Self(Mode::UnderCallgrind(case));
        }
        if env::var_os("ONLY_INSTRUCTIONS").is_some() {
            let filter = env::args().skip(1).find(|arg| !arg.starts_with('-'));
            return Self(Mode::OnlyInstructions(filter.unwrap_or_default()));
        }
        Self(Mode::Timed(Box::new(Timer::from_args(50, Duration::from_secs(1)))))
    }

    /// Measures a case whose step performs `operations` operations, and prints the cost of one.
    pub fn run<C: Case>(&mut self, name: &str, operations: usize, new: impl Fn() -> C) {
        if let Some(cost) = self.measure(name, operations, new) {
            cost.print(name, None);
        }
    }

    /// Returns the cost of one operation, or `None` if the case is not selected.
    pub fn measure<C: Case>(
        &mut self,
        name: &str,
        operations: usize,
        new: impl Fn() -> C,
    ) -> Option<Cost> {
        let each = |total: Option<u64>| Some(total? as f64 / (COUNTED * operations) as f64);
        let timer = match &mut self.0 {
            Mode::Timed(timer) => timer,
            Mode::OnlyInstructions(filter) if name.contains(filter.as_str()) => {
                let total = instructions(name).expect("ONLY_INSTRUCTIONS needs valgrind");
                return Some(Cost([None, None, None, each(Some(total))]));
            }
            Mode::UnderCallgrind(case) if case.as_str() == name => {
                count(new());
                process::exit(0);
            }
            Mode::OnlyInstructions(_) | Mode::UnderCallgrind(_) => return None,
        };
        let case = LazyCell::new(|| RefCell::new(new()));
        let timing = timer.time(name, operations, |bencher| {
            if C::PREPARES {
                let (prepare, step) =
                    (|| case.borrow_mut().prepare(), |()| case.borrow_mut().step());
                bencher.iter_batched(prepare, step, BatchSize::PerIteration);
            } else {
                let mut case = case.borrow_mut();
                bencher.iter(|| case.step());
            }
        })?;
        let (allocations, messages) = count(new());
        let uses_callgrind = env::var_os("NO_CALLGRIND").is_none();
        let instructions = each(if uses_callgrind { instructions(name) } else { None });
        Some(Cost([Some(timing.median), each(Some(allocations)), each(messages), instructions]))
    }
}

/// Runs [`COUNTED`] steps after a warm-up, and returns their allocations and messages.
fn count(mut case: impl Case) -> (u64, Option<u64>) {
    for _ in 0..WARM_UP {
        case.prepare();
        case.step();
    }
    let (mut allocations, messages) = (0, case.messages());
    for _ in 0..COUNTED {
        case.prepare();
        let before = allocations::total();
        counted_step(&mut || case.step());
        allocations += allocations::total() - before;
    }
    (allocations, case.messages().zip(messages).map(|(after, before)| after - before))
}

/// Runs one step. callgrind counts only the instructions inside the function of this name.
#[inline(never)]
fn counted_step(step: &mut dyn FnMut()) {
    step();
    // Prevents a tail call, which would leave this function before the step runs.
    black_box(());
}

/// Returns the instructions of [`COUNTED`] steps, or `None` if callgrind is unavailable.
fn instructions(name: &str) -> Option<u64> {
    let output = Command::new("valgrind")
        .args(["--tool=callgrind", "--callgrind-out-file=/dev/null", "--collect-atstart=no"])
        .arg("--toggle-collect=*counted_step*")
        .arg(env::current_exe().ok()?)
        .env(CALLGRIND_CASE, name)
        .output()
        .ok()?;
    let report = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{name} failed under callgrind:\n{report}");
    let line = report.lines().find(|line| line.contains("Collected"))?;
    let total: u64 = line.rsplit(':').next()?.trim().parse().ok()?;
    // A count of zero would pass every comparison.
    assert!(total > 0, "callgrind did not find `counted_step` in {name}");
    Some(total)
}
