//! Lost and damaged stores, and how a group recovers from them.

use std::{fs, path::PathBuf, time::Duration};

use futures::future::{join_all, select_all};
use mosaik::{
    groups::{Blocked, Notice, Status},
    *,
};
use mosaik_sim::Cluster;
use mosaik_testkit::{TempDir, soon};

use crate::{
    common::{
        counter::{Counter, join_durable, online, status_where, value},
        discover_all, numbered_nodes,
        simulated_nodes::Nodes,
        strong_read,
    },
    support::files_below,
};

/// A group of three members, each with its own data directory.
struct ThreeMembers {
    id: NetworkId,
    key: GroupKey,
    dirs: TempDir,
    nodes: Vec<Network>,
    groups: Vec<Group<Counter>>,
}

impl ThreeMembers {
    async fn start() -> Self {
        let mut trio = Self {
            id: NetworkId::random(),
            key: GroupKey::random(),
            dirs: TempDir::new(),
            nodes: Vec::new(),
            groups: Vec::new(),
        };
        trio.restart().await;
        online(&trio.groups).await;
        soon(trio.groups[0].execute_many([1; 10])).await.expect("the command commits");
        trio.wait_until_redundant().await;
        trio
    }

    fn dir(&self, at: usize) -> PathBuf {
        self.dirs.path().join(at.to_string())
    }

    /// Starts the nodes again, with their former keys and directories.
    async fn restart(&mut self) {
        self.nodes = numbered_nodes(self.id, 3).await;
        let join = |at: usize| join_durable(&self.nodes[at], self.key, &self.dir(at));
        self.groups = (0..3).map(join).collect();
    }

    async fn stop(&mut self) {
        self.groups.clear();
        join_all(self.nodes.drain(..).map(|node| async move { soon(node.shutdown()).await })).await;
    }

    /// Waits until every member votes and has the whole log.
    async fn wait_until_redundant(&self) {
        let safe = |status: &Status| status.tolerates == 1 && status.voters.len() == 3;
        join_all(self.groups.iter().map(|group| status_where(group, safe))).await;
    }

    fn storage_id(&self, at: usize) -> groups::StorageId {
        self.groups[at].status().replica.expect("the member has a replica id").id
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn losing_two_of_three_stores_blocks_elections_until_recovery() {
    let mut trio = ThreeMembers::start().await;
    trio.stop().await;
    for lost in [1, 2] {
        fs::remove_dir_all(trio.dir(lost)).expect("deleted");
    }
    trio.restart().await;
    let needs = |status: &Status| match &status.blocked {
        Some(Blocked::NeedsRecovery { lost }) => Some(lost.clone()),
        _ => None,
    };
    let mut lost = soon(trio.groups[0].when().status_is(needs)).await;
    lost.sort();
    let mut named: Vec<_> = trio.nodes[1..].iter().map(|node| node.local().id()).collect();
    named.sort();
    assert_eq!(lost, named, "the status names the lost voters");
    let waits = trio.groups[1].execute(1);
    assert!(trio.groups.iter().all(|group| group.leader().is_none()));

    soon(trio.groups[0].recover(named)).await.expect("recovered");
    soon(trio.groups[0].when().online()).await;
    assert_eq!(value(&trio.groups[0]).await, 10, "the survivor's state is kept");
    // The command that was waiting meanwhile ends as acknowledged or as failed.
    let sum = if soon(waits).await.is_ok() { 11 } else { 10 };
    soon(trio.groups[2].execute(1)).await.expect("the group accepts writes again");
    for group in &trio.groups {
        soon(group.when().online()).await;
        // A weak query could miss a command that another member acknowledged just now.
        let value: i64 = strong_read(group).await.into();
        assert_eq!(value, sum + 1);
    }
    trio.wait_until_redundant().await;
}

#[test]
fn no_leader_is_ever_elected_after_two_of_three_stores_are_lost() {
    let dirs = TempDir::new();
    let dir = |at: usize| dirs.join(at.to_string());
    let key = GroupKey::from_secret("group");
    let mut sim = Cluster::empty(1);
    let start = |sim: &mut Cluster| {
        let nodes = [1, 2, 3].map(|number| sim.numbered(number));
        sim.wait(discover_all(&nodes));
        let groups = [0, 1, 2].map(|at| join_durable(&nodes[at], key, &dir(at)));
        (nodes, groups)
    };
    let (nodes, groups) = start(&mut sim);
    sim.wait(groups[0].execute(1)).expect("the command commits");
    sim.wait(join_all(groups.iter().map(|group| group.when().redundant())));
    sim.wait(join_all(nodes.iter().map(|node| node.shutdown())));
    for lost in [1, 2] {
        fs::remove_dir_all(dir(lost)).expect("deleted");
    }

    let (_nodes, groups) = start(&mut sim);
    let _waiting = groups[1].execute(1);
    let elected = select_all(groups.iter().map(|group| group.when().leader_elected()));
    sim.assert_pending(Duration::from_secs(30), elected);
    assert!(matches!(groups[0].status().blocked, Some(Blocked::NeedsRecovery { .. })));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flipped_byte_in_any_file_is_detected_and_the_member_catches_up() {
    let mut trio = ThreeMembers::start().await;
    let (at, mut sum) = (2, 10);
    // The position of the flipped byte, in eighths of the file.
    for place in [0, 1, 3, 4, 6, 8] {
        let before = trio.storage_id(at);
        trio.stop().await;
        let mut all = files_below(&trio.dir(at));
        all.retain(|file| fs::metadata(file).expect("its size").len() > 0);
        assert!(!all.is_empty(), "the member has files");
        for file in &all {
            let mut bytes = fs::read(file).expect("readable");
            let place = (bytes.len() - 1) * place / 8;
            bytes[place] ^= 0x10;
            fs::write(file, bytes).expect("writable");
        }
        trio.restart().await;
        let mut notices = trio.groups[at].notices().with_history();
        soon(trio.groups[at].when().online()).await;
        assert_eq!(value(&trio.groups[at]).await, sum, "{place}");
        soon(trio.groups[at].execute(1)).await.expect("the command commits");
        sum += 1;
        assert_ne!(trio.storage_id(at), before, "the corrupt store is not reused: {place}");
        let lost = soon(notices.recv()).await;
        assert!(matches!(lost, Ok(Notice::StoreLost(_))), "{place}: {lost:?}");
        trio.wait_until_redundant().await;
    }
}
