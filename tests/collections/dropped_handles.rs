//! GRP-147, GRP-148, EVT-46: dropping the last handle of a replica in memory loses nothing silently.

use std::time::Duration;

use futures::{FutureExt as _, StreamExt as _};
use mosaik::{
    GroupKey,
    collections::{Lock, Log, Map, Queue, Store, eventual},
    driver::Network,
    groups::Notice,
};
use mosaik_sim::Cluster;
use mosaik_testkit::{TempDir, soon};

use crate::common::{
    counter, log,
    simulated_nodes::{Node, Nodes as _, modelled},
};

/// Longer than any handover.
const SETTLE: Duration = Duration::from_secs(8);

fn start<const N: usize>(seed: u64) -> (Cluster, [Node; N]) {
    let mut sim = modelled(seed);
    let nodes = [(); N].map(|()| sim.start_node(|builder| builder));
    (sim, nodes)
}

fn map(node: &Node) -> Map<u64, u64> {
    Map::new(&node.network, "map")
}

fn crdt(node: &Node) -> eventual::Map<u64, u64> {
    eventual::Map::new(&node.network, "crdt")
}

fn groups(network: &Network) -> usize {
    network.groups().admins().len()
}

/// Opens both maps on every node, and waits until all have one entry.
fn replicate(sim: &mut Cluster, nodes: &[Node]) -> Vec<(Map<u64, u64>, eventual::Map<u64, u64>)> {
    let all: Vec<_> = nodes.iter().map(|node| (map(node), crdt(node))).collect();
    sim.wait(all[0].0.insert(0, 0)).expect("committed");
    sim.wait(all[0].1.insert(0, 0)).expect("applied");
    sim.pass(2 * SETTLE);
    assert!(all.iter().all(|(map, crdt)| map.len() == 1 && crdt.len() == 1));
    all
}

#[track_caller]
fn assert_entries(sim: &mut Cluster, node: &Node, entries: usize) {
    let map = map(node);
    let crdt = crdt(node);
    sim.pass(SETTLE);
    sim.wait(map.remove(&u64::MAX)).expect("the replica accepts writes");
    assert_eq!([map.len(), crdt.len()], [entries; 2]);
}

#[test]
fn every_kind_keeps_its_writes_and_does_not_delay_the_shutdown() {
    let (mut sim, [node]) = start(1);
    let network = &node.network;
    for round in 1..=3 {
        sim.wait(async {
            let queue = Queue::<u64>::new(network, "queue");
            queue.push(round).await.expect("committed");
            let log = Log::<u64>::new(network, "log");
            log.append(round).await.expect("committed");
            let list = <Store>::new(network, "store").vec::<u64>("list");
            list.push_back(round).await.expect("committed");
            assert_eq!([queue.len(), log.len(), list.len()], [round as usize; 3]);
            let group = counter::join(network, GroupKey::from_secret("group"));
            group.execute(1).await.expect("committed");
            assert_eq!(counter::value(&group).await, round as i64);
        });
        sim.pass(SETTLE);
    }
    assert!(sim.within(Duration::from_secs(1), network.shutdown()).is_some());
}

#[test]
fn writes_that_outlive_their_handle_are_kept() {
    let (mut sim, [node]) = start(1);
    for key in 0..2 {
        drop(map(&node).insert(key, 0));
        drop(crdt(&node).insert(key, 0));
        sim.pass(SETTLE);
    }
    assert_entries(&mut sim, &node, 2);
}

#[test]
fn a_kept_replica_serves_readers_and_outlasts_a_visiting_writer() {
    let (mut sim, nodes) = start::<2>(1);
    drop(replicate(&mut sim, &nodes[..1]));
    for node in &nodes {
        sim.pass(SETTLE);
        let reader = Map::<u64, u64>::reader(&node.network, "map");
        sim.wait_until(|| reader.try_len() == Ok(1));
    }
    let _visitor = replicate(&mut sim, &nodes[1..]);
    sim.wait(nodes[1].network.shutdown());
    assert_entries(&mut sim, &nodes[0], 1);
}

#[test]
fn deleting_or_clearing_on_any_node_frees_a_kept_replica() {
    for deleter in 0..2 {
        let (mut sim, nodes) = start::<2>(1);
        let closed = replicate(&mut sim, &nodes[..1])[0].1.when().closed();
        sim.pass(SETTLE);
        sim.wait(map(&nodes[deleter]).delete()).expect("deleted");
        let cleared = crdt(&nodes[deleter]);
        sim.wait_until(|| cleared.try_len() == Ok(1));
        sim.wait(cleared.clear()).expect("applied");
        drop(cleared);
        sim.wait(closed);
        sim.wait_until(|| nodes.iter().all(|node| groups(&node.network) == 0));
        assert_entries(&mut sim, &nodes[0], 0);
    }
}

#[test]
fn members_that_drop_together_or_in_turn_leave_a_replica() {
    for (seed, gap_us) in (0..).zip([0, 200, 1_000, 5_000, 30_000, 8_000_000]) {
        for members in [2, 3] {
            let (mut sim, nodes) = start::<3>(seed);
            for handles in replicate(&mut sim, &nodes[..members]) {
                drop(handles);
                sim.pass(Duration::from_micros(gap_us));
            }
            sim.pass(SETTLE);
            let kept: usize = nodes.iter().map(|node| groups(&node.network)).sum();
            assert!(kept == 1 || gap_us < 1_000_000, "{kept} members stay after their handovers");
            assert_entries(&mut sim, &nodes[2], 1);
        }
    }
}

#[test]
fn handles_may_come_and_go_during_handovers() {
    for seed in 0..4 {
        let (mut sim, nodes) = start::<3>(seed);
        let mut all = replicate(&mut sim, &nodes);
        for key in 1..20 {
            let node = &nodes[(key * (seed + 1) / 2 % 3) as usize];
            all.pop();
            sim.pass(Duration::from_micros(key * key * 37 % 3_000));
            sim.wait(crdt(node).insert(key, 0)).expect("applied");
            sim.wait(map(node).insert(key, 0)).expect("committed");
        }
        assert_entries(&mut sim, &nodes[0], 20);
    }
}

#[test]
fn a_failed_handover_keeps_the_replica() {
    let (mut sim, nodes) = start::<2>(1);
    let first = replicate(&mut sim, &nodes[..1]);
    let successor = (map(&nodes[1]), crdt(&nodes[1]));
    sim.wait_until(|| successor.0.try_len() == Ok(1) && successor.1.try_len() == Ok(1));
    sim.crash(nodes[1].host);
    drop(first);
    sim.pass(2 * SETTLE);
    assert_eq!([map(&nodes[0]).try_len(), crdt(&nodes[0]).try_len()], [Ok(1), Ok(1)]);
}

#[test]
fn locks_sessions_and_unused_collections_end_with_their_handles() {
    let (mut sim, [node]) = start(1);
    let network = &node.network;
    sim.wait(async {
        drop(Lock::new(network, "lock").lock().await.expect("locked"));
        network.groups().singleton(GroupKey::from_secret("task"), async |_| ()).await;
        Map::<u8, u8>::new(network, "unused").when().online().await;
        Map::<u8, u8>::new(network, "presence").insert_ephemeral(1, 1).await.expect("committed");
        let group = counter::join(network, GroupKey::from_secret("group"));
        group.execute(1).await.expect("committed");
        group.leave().await;
        let mixed = map(&node);
        mixed.insert(1, 1).await.expect("committed");
        mixed.insert_ephemeral(2, 2).await.expect("committed");
    });
    sim.pass(SETTLE);
    assert_eq!(groups(network), 1);
    let mixed = map(&node);
    sim.wait(mixed.insert_ephemeral(3, 3)).expect("committed");
    sim.pass(SETTLE);
    assert_eq!([1, 2, 3].map(|key| mixed.get(&key)), [Some(1), None, Some(3)]);
}

#[test]
fn a_handle_for_each_request_erases_nothing_even_without_autopilot() {
    let mut sim = modelled(1);
    let node = sim.start_node(|builder| builder.without_autopilot());
    sim.wait(map(&node).insert(1, 1)).expect("committed");
    sim.wait(crdt(&node).insert(1, 1)).expect("applied");
    sim.pass(SETTLE);
    assert_eq!((map(&node).get(&1), crdt(&node).get(&1)), (Some(1), Some(1)));
}

#[test]
fn grp_148_the_last_member_that_leaves_reports_the_loss() {
    let mut sim = modelled(1);
    let nodes = sim.connected::<2>();
    let groups = nodes.each_ref().map(|node| counter::join(node, GroupKey::from_secret("grp-148")));
    sim.wait(groups[0].execute(1)).expect("committed");
    sim.pass(SETTLE);
    for (group, is_last) in groups.into_iter().zip([false, true]) {
        let mut notices = group.admin().notices();
        let id = mosaik::proto::Short(group.id()).to_string();
        sim.wait(group.leave());
        sim.pass(SETTLE);
        let notice = notices.next().now_or_never().flatten().and_then(Result::ok);
        assert_eq!(notice, is_last.then_some(Notice::HandoverFailed));
        let is_loss = |line: &str| line.contains(&id) && line.contains("they are lost");
        assert_eq!(log::warnings().lines().any(is_loss), is_last);
    }
}

#[test]
fn a_kept_replica_gives_way_to_another_version_of_its_types() {
    let (mut sim, [node]) = start(1);
    {
        #[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
        struct User {
            id: u8,
        }
        let users = Map::new(&node.network, "grp-147-types");
        sim.wait(users.insert(1_u8, User { id: 1 })).expect("committed");
    }
    sim.pass(SETTLE);
    {
        #[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
        struct User {
            id: u8,
            age: u8,
        }
        let users = Map::new(&node.network, "grp-147-types");
        sim.wait(users.insert(1_u8, User { id: 1, age: 1 })).expect("committed");
    }
    let is_loss = |line: &str| line.contains("grp-147-types") && line.contains("they are lost");
    assert!(log::warnings().lines().any(is_loss));
}

#[test]
fn another_version_replaces_the_replica_only_while_it_waits() {
    mod old {
        #[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
        pub(super) struct User {
            pub(super) id: u8,
        }
    }
    mod new {
        #[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
        pub(super) struct User {
            id: u8,
            age: u8,
        }
    }
    let (mut sim, [node]) = start(1);
    let open_old = || Map::<u8, old::User>::new(&node.network, "users");
    let open_new = || Map::<u8, new::User>::new(&node.network, "users");
    let users = open_old();
    sim.wait(users.insert(1, old::User { id: 1 })).expect("committed");
    sim.assert_pending(SETTLE, open_new().when().online());
    drop(users);
    sim.pass(SETTLE);
    let users = open_old();
    assert_eq!(users.len(), 1);

    let next = open_new();
    sim.pass(SETTLE);
    drop(users);
    sim.wait(next.when().online());
}

#[tokio::test]
async fn a_join_with_storage_does_not_adopt_a_kept_replica() -> anyhow::Result<()> {
    let network = mosaik::Network::builder(mosaik::NetworkId::random())
        .with_addresses(([127, 0, 0, 1], 0))
        .build()
        .await?;
    let dir = TempDir::new();
    let builder = || {
        network
            .groups()
            .with_key(GroupKey::from_secret("kept"))
            .with_state_machine(counter::Counter::default())
    };
    soon(builder().join().execute(1)).await?;
    soon(builder().with_data_dir(dir.join("data")).join().execute(1)).await?;
    assert!(dir.join("data").read_dir()?.next().is_some(), "nothing was stored");
    Ok(())
}
