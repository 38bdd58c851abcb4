//! Runs the example of a driver without async, and checks that it delivers all items and exits.

use std::{
    process::Command,
    time::{Duration, Instant},
};

use crate::support::{Process, example};

/// The timeout for the example, which normally takes under a second. A lost wake-up or a missing
/// `Drained` event would make it hang.
const TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn the_custom_driver_streams_everything_and_ends() {
    let mut process = Process::start("custom_driver", &mut Command::new(example("custom_driver")));
    let deadline = Instant::now() + TIMEOUT;
    let arrived = |line: &String| line.starts_with("200000 of 200000 items arrived");
    process.find("that all arrived", deadline, |lines| lines.iter().any(arrived).then_some(()));
    assert!(process.exited(deadline).success());
}

#[test]
fn the_custom_driver_stays_short() {
    let lines = include_str!("../../examples/custom_driver.rs").lines().count();
    assert!(lines <= 250, "the example has {lines} lines; a driver should fit in 250");
}
