//! Runs the example of a driver without async, and checks that it delivers all items and exits.

use std::process::Command;

use mosaik_testkit::{Process, example};

#[test]
fn the_custom_driver_streams_everything_and_ends() {
    let mut process = Process::start("custom_driver", &mut Command::new(example("custom_driver")));
    process.wait_for_line("200000 of 200000 items arrived");
    // A lost wake-up or a missing `Drained` event would make it hang.
    assert!(process.exited().success());
}

#[test]
fn the_custom_driver_stays_short() {
    let lines = include_str!("../../examples/custom_driver.rs").lines().count();
    assert!(lines <= 250, "the example has {lines} lines; a driver should fit in 250");
}
