//! `cargo xtask sim`: the simulation tests at their small size, and fixed seeds of each scenario.

pub(crate) mod fixed_seeds;
mod launch;

use std::{iter, num::NonZero, ops::Range, path::Path, sync::Mutex, thread};

use self::fixed_seeds::{FixedSeeds, Size};
pub(crate) use self::launch::launch;
use crate::{finding::Finding, optimized::Build};

/// The cargo arguments that build the simulation tests and the simulator.
pub(crate) const TARGETS: &str = "--test worlds";
/// The binary of the simulation tests.
pub(crate) const TESTS: &str = "worlds";

/// A scenario of the simulator, and how many fresh seeds it gets.
pub(crate) struct Sweep {
    pub(crate) arguments: &'static str,
    /// The number of fresh seeds in a long run.
    pub(crate) full: u64,
}

pub(crate) const SWEEPS: [Sweep; 16] = [
    Sweep { arguments: "faults", full: 1_000 },
    Sweep { arguments: "--level 2", full: 60 },
    Sweep { arguments: "groups", full: 100 },
    Sweep { arguments: "groups --copies", full: 12 },
    Sweep { arguments: "functions", full: 60 },
    Sweep { arguments: "collections", full: 100 },
    Sweep { arguments: "lifecycle", full: 48 },
    Sweep { arguments: "orders", full: 40 },
    Sweep { arguments: "product --twice", full: 12 },
    Sweep { arguments: "product --pairs", full: 800 },
    Sweep { arguments: "unattended", full: 500 },
    Sweep { arguments: "eventual", full: 200 },
    Sweep { arguments: "eventual --replicas 100 --for 8", full: 1 },
    Sweep { arguments: "lifecycle --loss-for 60 --round-trip 1", full: 1 },
    Sweep { arguments: "lifecycle --loss-for 60 --round-trip 20", full: 1 },
    Sweep { arguments: "lifecycle --loss-for 60 --round-trip 200", full: 1 },
];

/// Runs the tests and the fixed seeds.
pub(crate) fn sim(root: &Path) -> Vec<Finding> {
    let check = || {
        let all = fixed_seeds::load(root, Size::Ci)?;
        let build = Build::with_test_profile(root, TARGETS)?;
        let mut found = Vec::from_iter(build.run(TESTS, &[]));
        found.extend(run_side_by_side(&build, all));
        Ok(found)
    };
    check().unwrap_or_else(|finding| vec![finding])
}

/// Runs several simulators at once, because a single seed uses only one processor.
fn run_side_by_side(build: &Build, all: Vec<FixedSeeds>) -> Vec<Finding> {
    let queue = Mutex::new(all.into_iter());
    let work = || {
        let taken = iter::from_fn(|| queue.lock().expect("no thread panics").next());
        Vec::from_iter(taken.filter_map(|it| run_seeds(build, &it.arguments, it.seeds)))
    };
    let processors = thread::available_parallelism().map_or(1, NonZero::get);
    thread::scope(|scope| {
        let threads = Vec::from_iter((0..processors).map(|_| scope.spawn(work)));
        threads.into_iter().flat_map(|it| it.join().expect("no thread panics")).collect()
    })
}

/// Runs seeds of a scenario. The simulator prints each failure with the command that replays it.
pub(crate) fn run_seeds(build: &Build, arguments: &str, seeds: Range<u64>) -> Option<Finding> {
    let count = seeds.end - seeds.start;
    let arguments = format!("{arguments} --first {} --seeds {count}", seeds.start);
    build.run("mosaik-sim", &Vec::from_iter(arguments.split_whitespace()))
}
