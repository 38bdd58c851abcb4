//! The whole group core (bonds, framing, Raft, sessions and reads): three members on one thread,
//! with logs in memory and no network.
//!
//! `cargo bench --bench groups_core [-- REGEX]`
//!
//! In one step, a member submits a batch of commands or a linearizable read, and messages are
//! delivered until that member has the outcome. Frames are encoded and decoded as on the wire, with
//! one allocation each for the bytes that a transport would deliver.

mod cluster;

use cluster::{Cluster, Request};
use mosaik_bench_support::{allocations::Counting, steps::Steps};

#[global_allocator]
static ALLOCATOR: Counting = Counting;

fn main() {
    let mut steps = Steps::from_args();
    for (role, on_leader) in [("leader", true), ("follower", false)] {
        for batch in [1, 64, 1024] {
            let name = format!("groups-core/{role}/{batch}/16B");
            steps.run(&name, batch as usize, || Cluster::new(on_leader, Request::Commands(batch)));
        }
        steps
            .run(&format!("groups-core/{role}/read"), 1, || Cluster::new(on_leader, Request::Read));
    }
}
