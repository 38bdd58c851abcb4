//! A state machine without `fresh` whose member has to discard its log (GRP-19).

use std::error::Error;

use mosaik::{
    groups::{ApplyContext, Blocked, Image, SnapshotMachine, StateMachine},
    *,
};
use mosaik_testkit::{eventually, soon};

use crate::common::{
    counter::{fast_elections, machine, member},
    discover_all, isolated_nodes, strong_read,
};

macro_rules! sum {
    ($name:ident, $sync:ident) => {
        struct $name(i64);

        impl StateMachine for $name {
            type Command = i64;
            type QueryResult = i64;
            machine!($sync, "sum");

            fn apply(&mut self, by: i64, _: &dyn ApplyContext) {
                self.0 += by;
            }

            fn query(&self, (): ()) -> i64 {
                self.0
            }
        }
    };
}

sum!(WithSnapshots, SnapshotSync);
sum!(WithoutSnapshots, LogReplaySync);

impl SnapshotMachine for WithSnapshots {
    fn freeze(&self) -> Image {
        Image::new(self.0.to_le_bytes().to_vec())
    }

    fn restore(&self, bytes: &[u8]) -> Result<Self, Box<dyn Error + Send + Sync>> {
        Ok(Self(i64::from_le_bytes(bytes.try_into()?)))
    }
}

/// Connects two in-memory clusters of a cache that have each added 1. One of them discards its log.
async fn merged<M: StateMachine<Command = i64>>(
    machine: fn() -> M,
) -> ([Group<M>; 2], [Network; 2]) {
    let (nodes, key) = (isolated_nodes::<2>(NetworkId::random()).await, GroupKey::random());
    let cache =
        |node| member(node, key, machine()).with_consensus_config(fast_elections()).lossy_cache();
    let groups = nodes.each_ref().map(|node| cache(node).join());
    for group in &groups {
        soon(group.execute(1)).await.expect("committed");
    }
    discover_all(&nodes).await;
    eventually(|| groups[0].status().lineage == groups[1].status().lineage).await;
    (groups, nodes)
}

fn fenced(group: &Group<impl StateMachine>) -> Option<String> {
    match &group.status().blocked {
        Some(Blocked::Fenced(why)) => Some(why.clone()),
        _ => None,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_state_machine_with_snapshots_returns_to_its_initial_state() {
    let (groups, _nodes) = merged(|| WithSnapshots(100)).await;
    assert_eq!(groups.iter().find_map(fenced), None);
    for group in &groups {
        assert_eq!(*strong_read(group).await.result(), 101);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn any_other_state_machine_is_told_to_implement_fresh() {
    let (groups, _nodes) = merged(|| WithoutSnapshots(100)).await;
    let why = groups.iter().find_map(fenced).expect("one member has stopped");
    assert!(why.contains("`StateMachine::fresh`"), "{why}");
}
