//! Lost quorum and split brain: what operators are told, and how they recover.

use std::fs;

use futures::StreamExt;
use mosaik::{
    collections::{Change, RetireError, SyncError, Version},
    groups::{Blocked, Role},
};
use mosaik_testkit::{eventually, soon};

use crate::{
    collections::cluster::{Cluster, Host, voters_are},
    common::discover_all,
};

#[tokio::test]
async fn a_survivor_reports_lost_quorum_and_recovers() {
    let (cluster, [a, b, c]) = Cluster::with_hosts(["a", "b", "c"]).await;
    a.put(1).await;
    let (admin, gone) = (a.map.admin(), [b.kill(), c.kill()]);
    let [b, c] = gone.map(|peer| peer.to_string());
    eventually(|| a.logged(&["WARN", "no quorum", "\"config\"", &b, &c])).await;
    let why = soon(a.node.why("config")).await.to_string();
    assert!(why.contains("no quorum") && why.contains(&b), "{why}");
    let (read, retired) = tokio::join!(soon(a.map.sync()), soon(admin.retire()));
    assert!(matches!(read, Err(SyncError::Unavailable(Blocked::NoQuorum { .. }))), "{read:?}");
    assert!(matches!(retired, Err(RetireError::Unavailable(_))), "{retired:?}");

    let d = cluster.start("d", &[&a]).await;
    soon(admin.recover(gone)).await.expect("recovered");
    d.put(2).await;
    assert_eq!(d.keys().await, [0, 1, 2]);
    assert!(a.logged(&["INFO", "quorum restored"]));
}

#[tokio::test]
async fn a_restart_without_quorum_loads_the_committed_state() {
    let (cluster, [a, b, c]) = Cluster::with_hosts(["a", "b", "c"]).await;
    a.put(1).await;
    // The other two can commit the write before it is durable here, which GRP-64 requires.
    a.keys().await;
    a.until(|status| status.durable >= status.committed).await;
    drop((b, c));
    a.stop().await;
    let a = cluster.start("a", &[]).await;
    soon(a.map.when().loaded()).await;
    assert_eq!(a.map.keys().collect::<Vec<_>>(), [0, 1]);
    assert!(!a.map.admin().status().online);
}

#[tokio::test]
async fn every_survivor_logs_a_missing_voter_and_its_return() {
    let (cluster, [a, b, c]) = Cluster::with_hosts(["a", "b", "c"]).await;
    let missing = c.id().to_string();
    c.stop().await;
    for host in [&a, &b] {
        eventually(|| host.logged(&["WARN", "voter unreachable", &missing])).await;
        // The survivors may be electing a leader.
        host.until(|status| {
            status.leader.is_some_and(|leader| {
                host.logged(&["INFO", &format!("leader={leader} term={}", status.term.0)])
            })
        })
        .await;
        assert!(!host.logged(&["no quorum"]));
    }
    let _c = cluster.start("c", &[&a, &b]).await;
    for host in [&a, &b] {
        eventually(|| host.logged(&["INFO", "all voters are reachable"])).await;
    }
}

#[tokio::test]
async fn the_smaller_of_two_clusters_stops_and_keeps_its_files_when_it_yields() {
    let (cluster, [d, e]) = Cluster::with_hosts(["d", "e"]).await;
    let [a, b, c] = cluster.bootstrap(["a", "b", "c"]).await;
    for key in 10..20 {
        d.put(key).await;
    }
    let lineage = a.map.admin().status().lineage.expect("bootstrapped");
    discover_all([&a, &b, &c, &d, &e].map(|host| &host.node)).await;
    for host in [&d, &e] {
        host.until(|status| status.blocked == Some(Blocked::Stopped(lineage))).await;
        assert!(host.logged(&["ERROR", &lineage.to_string()]));
    }
    a.put(1).await;
    let refused = soon(d.map.insert(2, 2)).await.expect_err("read-only").to_string();
    assert!(refused.contains("admin().yield_to"), "{refused}");

    let leader = if d.map.admin().status().role == Role::Leader { &d } else { &e };
    soon(leader.map.admin().yield_to(lineage)).await.expect("yielded");
    voters_are(&[&a, &b, &c, &d, &e]).await;
    for host in [&d, &e] {
        assert_eq!(host.keys().await, [0, 1]);
        assert!(host.logged(&["ERROR", "discarded"]));
        let files = fs::read_dir(host.dir.join(host.map.group_id().to_string())).expect("a store");
        assert!(files.flatten().any(|it| it.file_name().to_string_lossy().contains(".before-")));
    }
}

/// Checks that a watch from a discarded version starts with a reset, even once the surviving history
/// has more writes than the discarded one had.
async fn resets(writer: &Host, hosts: &[&Host], discarded: Version) {
    let first = soon(writer.map.insert(20, 20)).await.expect("committed");
    for key in 21..40 {
        writer.put(key).await;
    }
    for host in hosts {
        let keys = host.keys().await;
        let change = soon(host.map.changes_since(discarded).next()).await;
        let Some(Change::Reset { entries, .. }) = change else { panic!("{change:?}") };
        assert!(entries.iter().map(|(key, _)| key).eq(&keys));
    }
    assert!(first > discarded, "{first:?} after {discarded:?}");
}

#[tokio::test]
async fn grp_94_a_watch_is_reset_after_a_recovery() {
    let (cluster, [a, b, c]) = Cluster::with_hosts(["a", "b", "c"]).await;
    a.stop().await;
    b.put(10).await;
    let (discarded, gone) = (b.map.version(), [b.kill(), c.kill()]);
    let a = cluster.start("a", &[]).await;
    soon(a.map.when().loaded()).await;
    soon(a.map.admin().recover(gone)).await.expect("recovered");
    let d = cluster.start("d", &[&a]).await;
    resets(&a, &[&a, &d], discarded).await;
}

#[tokio::test]
async fn grp_95_a_watch_is_reset_after_a_yield() {
    let (cluster, [a]) = Cluster::with_hosts(["a"]).await;
    let [b] = cluster.bootstrap(["b"]).await;
    for key in 10..15 {
        b.put(key).await;
    }
    let (discarded, mut running) = (b.map.version(), a.map.changes());
    let reverted = b.map.admin().when().committed().reverted();
    let lineage = a.map.admin().status().lineage.expect("bootstrapped");
    discover_all([&a.node, &b.node]).await;
    b.until(|status| status.blocked == Some(Blocked::Stopped(lineage))).await;
    soon(b.map.admin().yield_to(lineage)).await.expect("yielded");
    resets(&a, &[&a, &b], discarded).await;
    assert!(matches!(soon(running.next()).await, Some(Change::Reset { .. })));
    assert!(soon(reverted).await.is_zero(), "it is polled only after the jump");
}
