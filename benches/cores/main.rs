//! The cost of one step of the stream, discovery and timer cores, without a runtime or transport.
//!
//! `cargo bench --bench cores [-- REGEX]`
//!
//! Reports time, allocations and instructions; see `support/steps.rs`.

mod discovery;
mod network;
#[path = "../support/steps.rs"]
mod steps;
mod streams;
mod timers;

fn main() {
    let mut steps = steps::Steps::from_args();
    streams::run(&mut steps);
    discovery::run(&mut steps);
    timers::run(&mut steps);
}
