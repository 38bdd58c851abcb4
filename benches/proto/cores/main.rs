//! The cost of one step of the stream, discovery and timer cores, without a runtime or transport.
//!
//! `cargo bench --bench cores [-- REGEX]`
//!
//! Reports time, allocations and instructions; see `benches/support/steps.rs`.

mod discovery;
mod network;
mod streams;
mod timers;

use mosaik_bench_support::{allocations::Counting, steps::Steps};

#[global_allocator]
static ALLOCATOR: Counting = Counting;

fn main() {
    let mut steps = Steps::from_args();
    streams::run(&mut steps);
    discovery::run(&mut steps);
    timers::run(&mut steps);
}
