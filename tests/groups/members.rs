//! Tests group membership: handles, observers, initial members, tickets and operator requests.

use std::time::Duration;

use futures::future::join_all;
use mosaik::{
    groups::{Blocked, CommandError, LeadershipPreference, NoOp, OperatorError, Rejection, Role},
    *,
};
use mosaik_sim::Cluster;
use mosaik_testkit::{eventually, soon};

use crate::common::{
    Pass,
    counter::{Counter, join, join_fast, leader_of, member, online, status_where, value},
    nodes,
    simulated_nodes::Nodes,
    strong_read,
};

fn observe(node: &driver::Network, key: GroupKey) -> Group<Counter> {
    join_fast(node, key, Counter { observes: true, ..Counter::default() })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_without_a_state_machine_elects_a_leader() {
    let nodes = nodes::<3>().await;
    let key = GroupKey::random();
    let groups: Vec<Group<NoOp>> =
        nodes.iter().map(|node| node.groups().with_key(key).join()).collect();
    join_all(groups.iter().map(|group| soon(group.when().leader_elected()))).await;
    // Members that connected late may each have bootstrapped a cluster.
    eventually(|| groups.iter().all(|group| group.leader() == groups[0].leader())).await;
    soon(groups[0].execute(())).await.expect("the unit command commits");
}

/// With one thread for everything, a lock held across an await would block for ever.
#[tokio::test(flavor = "current_thread")]
async fn joining_and_leaving_during_handshakes_does_not_deadlock() {
    let nodes = nodes::<3>().await;
    let keys: Vec<_> = (0..8).map(|_| GroupKey::random()).collect();
    for round in 0..6 {
        let mut groups = Vec::new();
        for key in &keys {
            groups.extend(nodes.iter().map(|node| join(node, *key)));
            // Drop some handles before their members have connected to the others.
            for _ in 0..round {
                tokio::task::yield_now().await;
            }
            if groups.len() % 2 == 0 {
                drop(groups.swap_remove(round));
            }
        }
    }
    let groups: Vec<_> = nodes.iter().map(|node| join(node, keys[0])).collect();
    online(&groups).await;
    soon(groups[0].execute(1)).await.expect("the command commits");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_leaves_when_its_last_handle_is_dropped() {
    let nodes = nodes::<2>().await;
    let key = GroupKey::random();
    let (first, other) = (join(&nodes[0], key), join(&nodes[1], key));
    let second = join(&nodes[0], key);
    let third = first.clone();
    soon(first.when().online()).await;
    soon(first.execute(1)).await.expect("the command commits");
    // A sole in-memory member loses its commands when it leaves, so wait for a second voter.
    status_where(&first, |status| status.voters.len() == 2).await;
    let closed = first.when().closed();
    drop(first);
    drop(third);
    soon(second.execute(1)).await.expect("the second handle keeps working");
    assert_eq!(value(&second).await, 2);
    drop(second);
    soon(closed).await;
    soon(other.when().online()).await;
    soon(other.execute(1)).await.expect("alone");
    eventually(|| other.bonds().is_empty()).await;
    assert!(nodes[0].discovery().me().entry().groups().is_empty(), "not advertised any more");
    let again = join(&nodes[0], key);
    soon(again.when().online()).await;
    assert_eq!(strong_read(&again).await, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn observers_replicate_and_read_but_neither_vote_nor_write() {
    let nodes = nodes::<3>().await;
    let key = GroupKey::random();
    let observer = observe(&nodes[2], key);
    let groups = [join(&nodes[0], key), join(&nodes[1], key)];
    online(&groups).await;
    soon(groups[0].execute(5)).await.expect("the command commits");
    soon(observer.when().online()).await;
    assert_eq!(strong_read(&observer).await, 5);
    soon(observer.when().committed().reaches(1)).await;
    let refused = soon(observer.execute(1)).await.expect_err("observers cannot write");
    assert!(matches!(refused, CommandError::Rejected(_, Rejection::ReadOnly)), "{refused:?}");
    let me = nodes[2].local().id();
    let leader = leader_of(&groups).await;
    let status = groups[leader].status();
    assert!(status.voters.iter().all(|member| member.replica.peer != me));
    assert!(!observer.status().can_vote);
    // A writer's handle upgrades the member.
    let writer = join(&nodes[2], key);
    soon(writer.execute(1)).await.expect("the command commits");
    status_where(&writer, |status| status.can_vote).await;
    let refused = soon(observer.execute(1)).await.expect_err("this handle still reads only");
    assert!(matches!(refused, CommandError::Rejected(_, Rejection::ReadOnly)));
}

#[test]
fn observers_do_not_bootstrap_a_group() {
    let mut sim = Cluster::empty(1);
    let nodes = sim.connected::<2>();
    let key = GroupKey::from_secret("group");
    let groups = [observe(&nodes[0], key), observe(&nodes[1], key)];
    // Three seconds is several times as long as a bootstrap takes.
    sim.assert_pending(Duration::from_secs(3), groups[0].when().online());
    assert!(groups.iter().all(|group| group.leader().is_none()));
}

#[test]
fn the_status_lists_voters_and_their_progress() {
    let mut sim = Cluster::empty(1);
    let nodes = sim.connected::<3>();
    let groups = nodes.each_ref().map(|node| join(node, GroupKey::from_secret("group")));
    sim.wait(online(&groups));
    assert_eq!(groups[0].config().consensus().bootstrap_delay.as_secs(), 3);
    assert_eq!(groups[0].config().group_id(), groups[0].id());
    let index = sim.wait(groups[0].execute(1)).expect("the command commits");
    let leader = sim.wait(leader_of(&groups));
    let full = groups[leader].when().status_is(move |status| {
        let known = status.voters.iter().all(|member| member.lag.is_some() && member.linked);
        let full = status.tolerates == 1 && status.voters.len() == 3;
        (full && known && status.committed == index).then_some(status.clone())
    });
    let status = sim.wait(full);
    assert_eq!((status.role, status.tolerates, status.blocked), (Role::Leader, 1, None));
    assert!(status.lineage.is_some() && status.online);
    assert_eq!(groups[leader].log_position().index(), index);
}

#[test]
fn leadership_is_transferred_on_request() {
    let mut sim = Cluster::empty(1);
    let nodes = sim.connected::<3>();
    let groups = nodes.each_ref().map(|node| join(node, GroupKey::from_secret("group")));
    sim.wait(online(&groups));
    sim.wait(groups[0].execute(1)).expect("the command commits");
    let leader = sim.wait(leader_of(&groups));
    let next = (leader + 1) % 3;
    let refused = sim.wait(groups[next].transfer(None));
    assert_eq!(refused, Err(OperatorError::NotLeader));
    sim.wait(status_where(&groups[leader], |status| status.voters.len() == 3));
    sim.wait(groups[leader].transfer(nodes[next].local().id())).expect("leadership is transferred");
    sim.wait(groups[next].when().is_leader());
    sim.wait(groups[leader].when().is_follower());
    sim.wait(groups[leader].execute(1)).expect("the command commits");
    let refused = sim.wait(groups[next].recover([nodes[leader].local().id()]));
    assert!(refused.is_err(), "there is nothing to recover");
}

#[test]
fn commands_wait_for_missing_founders() {
    let mut sim = Cluster::empty(1);
    let nodes = sim.connected::<3>();
    let key = GroupKey::from_secret("group");
    let found =
        |node: &driver::Network| member(node, key, Counter::default()).with_founders(3).join();
    let mut groups = vec![found(&nodes[0]), found(&nodes[1])];
    // The leader reports that initial members are missing.
    let blocked = groups.iter().map(|group| {
        let waits = |status: &groups::Status| matches!(status.blocked, Some(Blocked::Founders));
        group.when().status_is(move |status| waits(status).then_some(()))
    });
    sim.wait(futures::future::select_all(blocked));
    let mut waits = groups[0].execute(1);
    sim.assert_pending(Duration::from_secs(2), &mut waits);
    groups.push(found(&nodes[2]));
    sim.wait(waits).expect("the command commits once all founders have joined");
    sim.wait(online(&groups));
    let leader = sim.wait(leader_of(&groups));
    sim.wait(status_where(&groups[leader], |status| status.voters.len() == 3));
}

#[tokio::test(flavor = "multi_thread")]
async fn members_without_a_ticket_are_refused() {
    let nodes = nodes::<3>().await;
    let pass = Pass::new("members");
    let key = GroupKey::from(&pass);
    let join = |node: &Network| member(node, key, Counter::default()).require_ticket(pass).join();
    pass.grant(&nodes[..2]);
    let groups: Vec<_> = nodes.iter().map(join).collect();
    online(&groups[..2]).await;
    soon(groups[0].execute(1)).await.expect("the command commits");
    assert_eq!(groups[2].bonds().len(), 0);
    assert_eq!(groups[0].bonds().iter().count(), 1);
    nodes[2].discovery().add_ticket(pass.ticket()).expect("room for a ticket");
    eventually(|| groups[2].bonds().len() == 2).await;
    soon(groups[2].when().online()).await;
    assert_eq!(strong_read(&groups[2]).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn bonds_notify_watchers_of_changes() {
    let nodes = nodes::<3>().await;
    let key = GroupKey::random();
    let first = join(&nodes[0], key);
    let bonds = first.bonds();
    assert!(bonds.is_empty());
    let _others = [join(&nodes[1], key), join(&nodes[2], key)];
    while bonds.len() < 2 {
        soon(bonds.changed()).await;
    }
    let bond = bonds.get(&nodes[1].local().id()).expect("bonded");
    assert!(!bond.is_terminated());
    drop(_others);
    soon(bond.terminated()).await;
    while !bonds.is_empty() {
        soon(bonds.changed()).await;
    }
}

#[test]
fn leadership_preferences_have_names() {
    assert_eq!(LeadershipPreference::reluctant(), LeadershipPreference::Reluctant { factor: 3 });
}
