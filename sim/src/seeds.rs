//! Runs a simulation for many seeds, and reports the seeds that fail.

use std::{
    fmt::{self, Display},
    panic::resume_unwind,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use mosaik_proto::internal::sorted::sort_by_key;
use mosaik_sim::Failure;

/// The options that select the seeds.
#[derive(clap::Args, Clone, Copy, Debug)]
pub(crate) struct Seeds {
    /// The number of seeds to run.
    #[arg(long, default_value_t = 100)]
    pub(crate) seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    pub(crate) first: u64,
    /// Also print a line for every seed that passed.
    #[arg(long)]
    pub(crate) verbose: bool,
}

/// The reports of the seeds that passed, and the failures of the others.
pub(crate) struct Results<R> {
    pub(crate) passed: Vec<R>,
    pub(crate) failed: Vec<Failure>,
}

impl Seeds {
    /// Runs all seeds, and prints each failure with the command that replays it.
    ///
    /// `run` returns a seed's result, its kinds of faults, and the arguments that select the run.
    pub(crate) fn run<R: Display + Send, F: Display + Send>(
        self,
        run: impl Fn(u64) -> (Result<R, Failure>, F, String) + Sync,
    ) -> Results<R> {
        let mut results = Results { passed: Vec::new(), failed: Vec::new() };
        for (seed, (result, faults, arguments)) in each(self.first, self.seeds, run) {
            match result {
                Ok(report) => {
                    if self.verbose {
                        println!("seed {seed}: {report}");
                    }
                    results.passed.push(report);
                }
                Err(failure) => {
                    println!("seed {seed}: {failure} [{faults}]");
                    println!("    replay: cargo sim --trace {arguments} --seeds 1 --first {seed}");
                    results.failed.push(failure);
                }
            }
        }
        results
    }
}

impl<R> Results<R> {
    /// Returns the exit code of the most severe failure, or 0 if all seeds passed.
    pub(crate) fn exit_code(&self) -> u8 {
        self.failed.iter().map(Failure::exit_code).min().unwrap_or(0)
    }

    /// Adds up a count over the seeds that passed.
    pub(crate) fn sum<T: std::iter::Sum>(&self, count: impl Fn(&R) -> T) -> T {
        self.passed.iter().map(count).sum()
    }

    /// Returns the maximum of a duration over the seeds that passed.
    pub(crate) fn slowest(&self, time: impl Fn(&R) -> Duration) -> Duration {
        self.passed.iter().map(time).max().unwrap_or_default()
    }
}

impl<R> Display for Results<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = |code| self.failed.iter().filter(|it| it.exit_code() == code).count();
        let (passed, [crash, safety, liveness]) = (self.passed.len(), [1, 2, 3].map(count));
        let seeds = passed + self.failed.len();
        write!(
            f,
            "{seeds} seeds: {passed} passed, {crash} crash, {safety} safety, {liveness} liveness"
        )
    }
}

/// Runs seeds on all processors, and returns the results in the order of the seeds.
pub(crate) fn each<T: Send>(
    first: u64,
    seeds: u64,
    run: impl Fn(u64) -> T + Sync,
) -> Vec<(u64, T)> {
    let next = AtomicU64::new(first);
    let workers = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let mut results = std::thread::scope(|scope| {
        let work = || {
            let seeds = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed))
                .take_while(|seed| *seed < first + seeds);
            seeds.map(|seed| (seed, run(seed))).collect::<Vec<_>>()
        };
        let threads: Vec<_> = (0..workers).map(|_| scope.spawn(work)).collect();
        // A thread that panicked takes its results with it, so the run must not pass.
        let joined = threads.into_iter().map(|thread| thread.join());
        joined
            .flat_map(|results| results.unwrap_or_else(|panic| resume_unwind(panic)))
            .collect::<Vec<_>>()
    });
    sort_by_key(&mut results, |(seed, _)| *seed);
    results
}

#[cfg(test)]
mod tests {
    #[test]
    #[should_panic(expected = "seed 3 is broken")]
    fn a_panic_outside_of_a_simulation_fails_the_run() {
        super::each(1, 4, |seed| assert_ne!(seed, 3, "seed 3 is broken"));
    }
}
