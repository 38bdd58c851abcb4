//! The Raft core: three members on one thread, with logs in memory and no network.
//!
//! ```text
//! cargo bench --bench raft_core [-- REGEX]
//! cargo bench --manifest-path benches/raft_peer/Cargo.toml    # compared with tikv's `raft`
//! ```
//!
//! A step proposes a batch of commands with fresh payloads, and delivers messages until the leader
//! has committed them. Building the batch is part of the step. Messages are moved without being
//! serialized, and logs are compacted every 65,536 commits. All figures are per command.

use mosaik_bench_support::{allocations::Counting, raft_cluster, raft_rows, steps::Steps};

#[global_allocator]
static ALLOCATOR: Counting = Counting;

fn main() {
    let mut steps = Steps::from_args();
    for (name, batch, payload) in raft_rows::all() {
        steps.run(&name, batch, || raft_cluster::Cluster::new(batch, payload));
    }
}
