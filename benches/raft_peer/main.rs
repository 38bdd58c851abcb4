//! The Raft core compared with tikv's `raft`. `../raft_core/main.rs` describes the measurement.

#[path = "../raft_core/cluster.rs"]
mod cluster;
mod raft_rs;
#[path = "../raft_core/rows.rs"]
mod rows;
#[path = "../support/steps.rs"]
mod steps;

fn main() {
    let mut steps = steps::Steps::from_args();
    for (name, batch, payload) in rows::all() {
        let ours = steps.measure(&name, batch, || cluster::Cluster::new(batch, payload));
        let peer = format!("{name}/raft-rs");
        let theirs = steps.measure(&peer, batch, || raft_rs::Cluster::new(batch, payload));
        if let Some(ours) = ours {
            ours.print(&name, theirs.map(|cost| ("raft-rs", cost)));
        }
    }
}
