//! Membership changes keep the quorum and every acknowledged write.

use futures::StreamExt;
use mosaik::{
    collections::{Error, Map, RetireError, Store, SyncError},
    groups::Role,
    *,
};
use mosaik_testkit::soon;

use crate::collections::cluster::{Cluster, Host, voters_are};

#[tokio::test]
async fn scaling_down_closes_other_handles_and_keeps_the_last_node_writable() {
    let (_cluster, mut hosts) = Cluster::with_hosts(["a", "b", "c"]).await;
    hosts.sort_by_key(|host| host.map.admin().status().role != Role::Leader);
    let [leader, follower, last] = hosts;
    for (key, host) in [(1, leader), (2, follower)] {
        host.put(key).await;
        let reader = Map::<u32, u32>::reader(&host.node, "config");
        let mut watch = reader.changes();
        soon(host.map.admin().retire()).await.expect("retired");
        assert!(soon(watch.next()).await.is_none());
        assert!(matches!(soon(host.map.insert(9, 9)).await, Err(Error::NetworkDown)));
        assert_eq!(soon(reader.sync()).await, Err(SyncError::Closed));
        assert_eq!(soon(reader.admin().retire()).await, Ok(()), "idempotent");
        host.kill();
    }
    last.put(3).await;
    assert_eq!(last.keys().await, [0, 1, 2, 3]);
}

#[tokio::test]
async fn a_node_retires_from_all_groups_except_where_it_is_the_last_voter() {
    let (_cluster, [a, b]) = Cluster::with_hosts(["a", "b"]).await;
    let (shop, reader) = (<Store>::new(&a.node, "shop"), <Store>::reader(&b.node, "shop"));
    let _unused = (<Store>::new(&a.node, "empty"), <Store>::reader(&a.node, "absent"));
    let sold = shop.counter("sold");
    soon(sold.add(1)).await.expect("committed");
    soon(reader.when().online()).await;

    let error = soon(a.node.retire()).await.expect_err("a reader cannot take over");
    let failed: Vec<_> = error.failed.iter().map(|(admin, why)| (admin.name(), why)).collect();
    assert_eq!(failed, [(Some("shop"), &RetireError::LastVoter)]);
    assert_eq!(a.node.groups().admins().len(), 1);
    soon(sold.add(1)).await.expect("still writable");

    let successor = <Store>::new(&b.node, "shop");
    soon(a.node.retire()).await.expect("retired");
    a.kill();
    assert_eq!(soon(successor.counter("sold").add(1)).await.expect("committed").1, 3);
    b.put(1).await;
}

#[tokio::test]
async fn a_retired_node_can_join_again() {
    let (_cluster, [a, mut b]) = Cluster::with_hosts(["a", "b"]).await;
    soon(b.node.retire()).await.expect("retired");
    a.put(1).await;
    b.map = Map::new(&b.node, "config");
    voters_are(&[&a, &b]).await;
    assert_eq!(b.keys().await, [0, 1]);
}

#[tokio::test]
async fn a_dead_member_is_removed_before_another_can_retire() {
    let (_cluster, [a, b, c]) = Cluster::with_hosts(["a", "b", "c"]).await;
    soon(a.map.admin().remove_member(c.id())).await.expect_err("it is reachable");
    let dead = c.kill();
    for host in [&a, &b] {
        host.until(|it| it.online && it.tolerates == 0 && it.leader != Some(dead)).await;
    }
    let (leader, follower) =
        if a.map.admin().status().role == Role::Leader { (a, b) } else { (b, a) };
    let admin = follower.map.admin();
    assert_eq!(soon(admin.retire()).await, Err(RetireError::WouldLoseQuorum(vec![dead])));
    soon(admin.remove_member(dead)).await.expect("removed");
    soon(admin.retire()).await.expect("retired");
    follower.kill();
    leader.put(1).await;
}

#[tokio::test]
async fn a_one_off_writer_that_stops_gives_up_its_vote() {
    let (cluster, [server]) = Cluster::with_hosts(["server"]).await;
    let tool = cluster.start("tool", &[&server]).await;
    tool.put(1).await;
    voters_are(&[&server, &tool]).await;
    tool.stop().await;
    server.put(2).await;
    server.stop().await;
    assert_eq!(cluster.start("server", &[]).await.keys().await, [0, 1, 2]);
}

#[tokio::test]
async fn a_non_voting_writer_can_be_killed() {
    let (cluster, [server]) = Cluster::with_hosts(["server"]).await;
    let config = CollectionConfig::default().non_voting();
    let tool = cluster.start_with("tool", &[&server], config).await;
    soon(tool.map.insert(1, 1)).await.expect("a write before it is online");
    assert_eq!(tool.keys().await, [0, 1]);
    assert!(!tool.map.admin().status().can_vote);
    tool.kill();
    server.put(2).await;
    assert_eq!(server.map.admin().status().voters.len(), 1);
}

#[tokio::test]
async fn a_replacement_restores_redundancy() {
    let (cluster, [a, b, c]) = Cluster::with_hosts(["a", "b", "c"]).await;
    c.kill();
    for host in [&a, &b] {
        host.until(|status| status.tolerates == 0).await;
    }
    a.put(1).await;
    let d = cluster.start("d", &[&a, &b]).await;
    takes_the_place_of_the_missing_voter(&d).await;
    b.kill();
    a.put(2).await;
    assert_eq!(d.keys().await, [0, 1, 2]);
}

#[tokio::test]
async fn all_hosts_are_replaced_one_by_one() {
    let (cluster, hosts) = Cluster::with_hosts(["a", "b", "c"]).await;
    let mut hosts = Vec::from(hosts);
    for (key, name) in (1..).zip(["d", "e", "f"]) {
        hosts.remove(0).stop().await;
        let new = cluster.start(name, &[&hosts[0], &hosts[1]]).await;
        new.put(key).await;
        takes_the_place_of_the_missing_voter(&new).await;
        hosts.push(new);
    }
    for host in &hosts {
        assert_eq!(host.keys().await, [0, 1, 2, 3]);
    }
}

/// The change that promotes `new` also removes the missing voter, without `dead_voter_timeout`.
async fn takes_the_place_of_the_missing_voter(new: &Host) {
    new.until(|status| status.voters.iter().any(|voter| voter.replica.peer == new.id())).await;
    for _ in 0..2 {
        new.put(0).await;
    }
    assert_eq!(new.map.admin().status().voters.len(), 3);
    soon(new.map.admin().redundant()).await;
}
