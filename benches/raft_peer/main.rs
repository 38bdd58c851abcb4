//! The Raft core compared with tikv's `raft`. `../proto/raft_core/main.rs` describes the measurement.

mod raft_rs;

use mosaik_bench_support::{allocations::Counting, raft_cluster, raft_rows, steps::Steps};

#[global_allocator]
static ALLOCATOR: Counting = Counting;

fn main() {
    let mut steps = Steps::from_args();
    for (name, batch, payload) in raft_rows::all() {
        let ours = steps.measure(&name, batch, || raft_cluster::Cluster::new(batch, payload));
        let peer = format!("{name}/raft-rs");
        let theirs = steps.measure(&peer, batch, || raft_rs::Cluster::new(batch, payload));
        if let Some(ours) = ours {
            ours.print(&name, theirs.map(|cost| ("raft-rs", cost)));
        }
    }
}
