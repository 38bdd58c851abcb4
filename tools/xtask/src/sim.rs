//! `cargo xtask sim`: runs as many seeds of the simulator as fit the time given.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use crate::{finding::Finding, optimized::Build};

const SIMULATOR: &str = "mosaik-sim";
/// Runs seeds of the real loop and handles.
const DRIVERS: &str = "--level 2 --seeds 60";
/// Runs seeds of groups under faults.
const GROUPS: [&str; 2] = ["groups --seeds 100", "groups --first 30 --seeds 9 --copies"];
/// Runs seeds of functions under faults, and interrupts calls after each of their messages.
const FUNCTIONS: &str = "functions --seeds 60";
/// Runs seeds of shared collections, each against a sequential model.
const COLLECTIONS: &str = "collections --seeds 100";
/// Runs seeds of an order pipeline on queues, logs and a lock.
const ORDERS: &str = "orders --seeds 40";
/// Runs seeds of an eventual map, and one with 100 replicas.
const EVENTUAL: [&str; 2] = ["eventual --seeds 200", "eventual --seeds 1 --replicas 100 --for 8"];
/// Runs seeds of a cluster's life cycle, and an hour of packet loss at three round trips.
const LIFECYCLE: [&str; 4] = [
    "lifecycle --seeds 48",
    "lifecycle --seeds 1 --loss-for 60 --round-trip 1",
    "lifecycle --seeds 1 --loss-for 60 --round-trip 20",
    "lifecycle --seeds 1 --loss-for 60 --round-trip 200",
];
/// Seeds of the first run, which shows how many fit the next.
const FIRST: u64 = 20;
/// A run that takes this many times the expected time counts as hanging.
const TIMEOUT_FACTOR: u32 = 10;

/// Runs seeds in portions of a quarter of the time that is left, so that a machine that slows down
/// runs fewer seeds instead of raising a false alarm.
pub(crate) fn sim(root: &Path, time: Duration) -> Vec<Finding> {
    let build = match Build::new(root, "--test worlds") {
        Ok(build) => build,
        Err(findings) => return findings,
    };
    let runs = [DRIVERS].into_iter().chain(GROUPS).chain([FUNCTIONS, COLLECTIONS]).chain(LIFECYCLE);
    for args in runs.chain(EVENTUAL).chain([ORDERS]) {
        if let Some(finding) = build.run(SIMULATOR, &args.split(' ').collect::<Vec<_>>()) {
            return vec![finding];
        }
    }
    let begin = Instant::now();
    let (mut first, mut count) = (1, FIRST);
    loop {
        let start = Instant::now();
        if let Err(finding) = seeds(&build, first, count, time * TIMEOUT_FACTOR) {
            return vec![finding];
        }
        let rest = time.saturating_sub(begin.elapsed());
        first += count;
        match fitting(count, start.elapsed(), rest) {
            Some(next) => count = next,
            None => return Vec::new(),
        }
    }
}

/// The number of seeds that should take a quarter of `rest`, if `count` took `took`; `None` if
/// another run is not worth it.
fn fitting(count: u64, took: Duration, rest: Duration) -> Option<u64> {
    let each = (took.as_micros() / u128::from(count)).max(1);
    let next = u64::try_from(rest.as_micros() / 4 / each).ok()?;
    (next >= FIRST).then_some(next)
}

fn seeds(build: &Build, first: u64, count: u64, limit: Duration) -> Result<(), Finding> {
    let (first, count) = (first.to_string(), count.to_string());
    let printed =
        build.capture(SIMULATOR, &["faults", "--first", &first, "--seeds", &count], limit)?;
    let last = printed.lines().rev().take(5).collect::<Vec<_>>();
    last.iter().rev().for_each(|line| println!("{line}"));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn as_many_seeds_as_fit() {
        let second = Duration::from_secs(1);
        assert_eq!(fitting(20, second, 40 * second), Some(200));
        assert_eq!(fitting(200, 20 * second, 40 * second), Some(100));
        assert_eq!(fitting(20, second, second), None);
        assert_eq!(fitting(20, second, Duration::ZERO), None);
        assert!(fitting(20, Duration::ZERO, second).is_some());
    }
}
