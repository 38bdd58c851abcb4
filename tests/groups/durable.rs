//! Tests that groups with a data directory keep acknowledged commands across restarts.

use futures::future::join_all;
use mosaik::{
    driver::book::Books,
    groups::{self, Blocked, Notice, StoreFault},
    *,
};
use mosaik_testkit::{TempDir, soon};

use crate::common::{
    counter::{Counter, join_durable, online, status_where, store_fault, value},
    discover_all, numbered_node, numbered_nodes, strong_read, when_online,
};

fn join_all_in(nodes: &[Network], key: GroupKey, dirs: &TempDir) -> Vec<Group<Counter>> {
    let all = nodes.iter().enumerate();
    all.map(|(i, node)| join_durable(node, key, &dirs.join(i.to_string()))).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_group_resumes_with_its_state() {
    let (id, key, dirs) = (NetworkId::random(), GroupKey::random(), TempDir::new());
    for round in 0..3 {
        let nodes = numbered_nodes(id, 3).await;
        let groups = join_all_in(&nodes, key, &dirs);
        online(&groups).await;
        for (i, group) in groups.iter().enumerate() {
            let before = 30 * round + 10 * i as i64;
            assert_eq!(strong_read(group).await, before);
            soon(group.execute_many([1; 10])).await.expect("the command commits");
        }
        // The durable position is published once per heartbeat.
        status_where(&groups[0], |status| status.durable > 0).await;
        // All members shut down gracefully at the same time.
        join_all(nodes.iter().map(|node| soon(node.shutdown()))).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_durable_member_keeps_its_commands() {
    let (id, key, dirs) = (NetworkId::random(), GroupKey::random(), TempDir::new());
    for round in 0..2 {
        let node = numbered_node(id, 1).await;
        let group = when_online!(join_durable(&node, key, dirs.path()));
        assert_eq!(soon(group.execute(1)).await.expect("the command commits"), round + 1);
        assert_eq!(value(&group).await, i64::from(round) + 1);
        soon(node.shutdown()).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_whose_directory_was_deleted_catches_up() {
    let (id, key, dirs) = (NetworkId::random(), GroupKey::random(), TempDir::new());
    let mut nodes = numbered_nodes(id, 3).await;
    let mut groups = join_all_in(&nodes, key, &dirs);
    online(&groups).await;
    soon(groups[0].execute_many([1; 10])).await.expect("the command commits");
    // Wait until one crash is harmless: before that, the change of voters may still be under way.
    join_all(groups.iter().map(|group| status_where(group, |status| status.tolerates == 1))).await;
    let (gone, group) = (nodes.remove(2), groups.remove(2));
    let before = group.status().replica.expect("the member has a replica id");
    soon(gone.shutdown()).await;
    drop((gone, group));
    std::fs::remove_dir_all(dirs.path().join("2")).expect("deleted");
    soon(groups[0].execute(1)).await.expect("two of three voters are a quorum");
    let back = numbered_node(id, 3).await;
    nodes.push(back);
    discover_all(&nodes).await;
    let group = when_online!(join_durable(&nodes[2], key, &dirs.path().join("2")));
    assert_eq!(strong_read(&group).await, 11);
    let replica = group.status().replica.expect("the member has a replica id");
    assert_eq!(replica.peer, before.peer);
    assert_ne!(replica.id, before.id, "an empty store gets a new replica id");
    // The member becomes a voter again, by a committed change.
    soon(groups[0].execute(1)).await.expect("the command commits");
    status_where(&group, move |status| status.voters.iter().any(|it| it.replica == replica)).await;
}

/// STORE-20: a member whose log was deleted knows that it belonged to a cluster, and does not
/// bootstrap a new one.
#[tokio::test(flavor = "multi_thread")]
async fn a_single_member_whose_log_was_deleted_does_not_bootstrap() {
    let (id, key, dirs) = (NetworkId::random(), GroupKey::random(), TempDir::new());
    let first = numbered_node(id, 1).await;
    let group = join_durable(&first, key, dirs.path());
    soon(group.execute(1)).await.expect("the command commits");
    let store = dirs.path().join(group.id().to_string());
    soon(first.shutdown()).await;
    for file in std::fs::read_dir(store).expect("its store") {
        let path = file.expect("a file").path();
        if path.extension().is_some_and(|ending| ending == "wal") {
            std::fs::remove_file(path).expect("deleted");
        }
    }
    // The second start finds a new log, and still remembers the lost one.
    for _ in 0..2 {
        let again = numbered_node(id, 1).await;
        let group = join_durable(&again, key, dirs.path());
        let away = |status: &groups::Status| {
            matches!(status.blocked, Some(Blocked::HistoryAway { aside: Some(_), .. }))
        };
        status_where(&group, away).await;
        soon(again.shutdown()).await;
    }
    let again = numbered_node(id, 1).await;
    let group = join_durable(&again, key, dirs.path());
    let empty =
        |status: &groups::Status| matches!(status.blocked, Some(Blocked::HistoryAway { .. }));
    status_where(&group, empty).await;
    soon(group.recover([])).await.expect("the forced recovery succeeds");
    soon(group.execute(1)).await.expect("the command commits");
    assert_eq!(value(&group).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_in_use_is_left_alone() {
    let (key, dirs) = (GroupKey::random(), TempDir::new());
    let first = numbered_node(NetworkId::random(), 1).await;
    let group = when_online!(join_durable(&first, key, dirs.path()));
    soon(group.execute(1)).await.expect("the command commits");
    let second = numbered_node(NetworkId::random(), 2).await;
    let intruder = join_durable(&second, key, dirs.path());
    let fault = store_fault(&intruder).await;
    assert!(matches!(fault, StoreFault::Failed(why) if why.contains("in use")));
    soon(group.execute(1)).await.expect("the owner is not disturbed");
    let mut notices = intruder.notices().with_history();
    assert!(matches!(soon(notices.recv()).await, Ok(Notice::StoreLost(_))));
    // A member that waits for a locked directory gets it once it is released.
    soon(second.shutdown()).await;
    soon(first.shutdown()).await;
    let again = numbered_node(*first.network_id(), 1).await;
    let group = when_online!(join_durable(&again, key, dirs.path()));
    assert_eq!(value(&group).await, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_is_joined_again_at_once_waits_for_its_store() {
    let (id, key, dirs) = (NetworkId::random(), GroupKey::random(), TempDir::new());
    let node = numbered_node(id, 1).await;
    let mut group = when_online!(join_durable(&node, key, dirs.path()));
    // At each join the old member may be leaving, may have left, or may still hold its store.
    for round in 1..=40 {
        soon(group.execute(1)).await.expect("the command commits");
        drop(group);
        for _ in 0..round % 10 {
            tokio::task::yield_now().await;
        }
        group = when_online!(join_durable(&node, key, dirs.path()));
        assert_eq!(value(&group).await, round);
    }
}

/// GRP-56: a second member that writes immediately, without the first one's address, finds it
/// instead of bootstrapping its own cluster.
#[tokio::test(flavor = "multi_thread")]
async fn a_late_member_joins_the_existing_cluster() {
    let (id, key, dirs) = (NetworkId::random(), GroupKey::random(), TempDir::new());
    let books = Books::isolated();
    let mut all = Vec::new();
    for name in ["first", "second"] {
        let node =
            soon(Network::builder(id).with_books(books.clone()).build()).await.expect("a node");
        let group = join_durable(&node, key, &dirs.join(name));
        soon(group.execute(1)).await.expect("the command commits");
        all.push((node, group));
    }
    for (_, group) in &all {
        // A local read may precede the other member's write.
        assert_eq!(strong_read(group).await, 2);
    }
}
