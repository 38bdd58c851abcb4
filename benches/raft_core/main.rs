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

mod cluster;
mod rows;
#[path = "../support/steps.rs"]
mod steps;

fn main() {
    let mut steps = steps::Steps::from_args();
    for (name, batch, payload) in rows::all() {
        steps.run(&name, batch, || cluster::Cluster::new(batch, payload));
    }
}
