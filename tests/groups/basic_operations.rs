//! Tests the basics of groups: bootstrap, reads and writes on any member, and leader failover.

use futures::future::try_join_all;
use mosaik::{
    groups::{CommandError, IndexRange},
    *,
};
use mosaik_sim::Cluster;
use mosaik_testkit::soon;

use crate::common::{
    counter::{Counter, join, leader_of, online, online_counters, value},
    simulated_nodes::Nodes,
    strong_read,
};

#[test]
fn three_members_form_and_agree_on_a_leader() {
    let mut sim = Cluster::empty(1);
    let nodes = sim.connected::<3>();
    let groups = nodes.each_ref().map(|node| join(node, GroupKey::from_secret("group")));
    sim.wait(online(&groups));
    let leader = sim.wait(groups[0].when().leader_elected());
    for group in &groups {
        sim.wait(group.when().leader_is(leader));
        assert_eq!(group.id(), groups[0].id());
        sim.wait_until(|| group.bonds().len() == 2);
        assert!(group.bonds().iter().all(|bond| bond.peer().id() != group_node(group, &nodes)));
    }
    assert_eq!(groups.iter().filter(|group| group.is_leader()).count(), 1);
}

fn group_node(group: &Group<Counter>, nodes: &[driver::Network]) -> PeerId {
    let replica = group.status().replica.expect("the member has a replica id");
    assert!(nodes.iter().any(|node| node.local().id() == replica.peer));
    replica.peer
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_of_any_member_are_applied_by_all() {
    let (_nodes, groups) = online_counters::<3>().await;
    let mut last = groups::Index::ZERO;
    for (group, by) in groups.iter().zip([1, 10, 100]) {
        let index = soon(group.execute(by)).await.expect("the command commits");
        assert!(index > last, "indexes increase");
        last = index;
        assert!(group.committed() >= index, "applied here");
    }
    assert_eq!(last, 3);
    for group in &groups {
        let strong = strong_read(group).await;
        assert_eq!(strong, 111);
        assert_eq!(strong.state_position(), 3);
        soon(group.when().committed().reaches(3)).await;
        assert_eq!(soon(group.query((), Weak)).await.expect("at once"), 111);
        assert_eq!(soon(group.when().log().reaches(last)).await, 3);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn batched_commands_get_consecutive_indexes_in_order() {
    let (_nodes, groups) = online_counters::<3>().await;
    for (round, group) in groups.iter().enumerate() {
        let range: IndexRange =
            soon(group.execute_many(1..=100)).await.expect("the command commits");
        let first = 1 + 100 * round as u64;
        assert_eq!(range, groups::Index(first)..=groups::Index(first + 99));
        assert_eq!(soon(group.when().committed().reaches(range)).await, first + 99);
    }
    let fed = soon(groups[1].feed_many([1, 2, 3])).await.expect("in the leader's log");
    assert_eq!(*fed.end(), 303);
    assert_eq!(soon(groups[1].feed(4)).await.expect("in the leader's log"), 304);
    for group in &groups {
        soon(group.when().committed().reaches(304)).await;
        assert_eq!(value(group).await, 3 * 5050 + 10);
    }
    let none = soon(groups[0].execute_many([])).await;
    assert!(matches!(none, Err(CommandError::NoCommands)));
}

/// A command is committed even if its future is dropped.
#[tokio::test(flavor = "multi_thread")]
async fn a_command_is_committed_even_if_its_future_is_dropped() {
    let (_nodes, groups) = online_counters::<3>().await;
    for group in &groups {
        drop(group.execute(5));
        drop(group.feed(6));
        drop(group.execute_many([7, 8]));
    }
    for group in &groups {
        soon(group.when().committed().reaches(12)).await;
        assert_eq!(value(group).await, 3 * 26);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_leader_loses_no_acknowledged_command() {
    let (nodes, groups) = online_counters::<3>().await;
    let leader = leader_of(&groups).await;
    let sent = groups.iter().flat_map(|group| (0..50).map(|_| group.execute(1)));
    soon(try_join_all(sent)).await.expect("the command commits");
    let mut members: Vec<_> = nodes.into_iter().zip(groups).collect();
    let (node, group) = members.remove(leader);
    let before = node.local().id();
    drop(node);
    drop(group);
    for (done, (_, group)) in members.iter().enumerate() {
        let another = move |leader: PeerId| (leader != before).then_some(());
        soon(group.when().status_is(move |status| status.leader.and_then(another))).await;
        soon(group.when().online()).await;
        let sum = strong_read(group).await;
        assert_eq!(sum, 150 + done as i64);
        soon(group.execute(1)).await.expect("the command commits");
    }
    for (_, group) in &members {
        soon(group.when().committed().reaches(152)).await;
        assert_eq!(value(group).await, 152);
    }
}
