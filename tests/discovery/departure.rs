//! Tests peers that leave gracefully, become unresponsive, restart, or belong to another network.

use std::time::{Duration, Instant};

use futures::future::join_all;
use mosaik::{
    discovery::{Event, RecvError},
    *,
};
use mosaik_sim::{Cluster, Fault, HostId};
use mosaik_testkit::{eventually, soon};

use crate::common::{
    Data1, discover_all, event, isolated_nodes, no_auto_bootstrap, node, node_with_key, nodes,
    simulated_nodes::Nodes,
};

pub(super) fn departed(event: &Event) -> Option<PeerId> {
    match event {
        Event::PeerDeparted(peer) => Some(*peer),
        Event::PeerDiscovered(_) | Event::PeerUpdated(_) => None,
    }
}

fn discovered(event: &Event) -> Option<PeerId> {
    match event {
        Event::PeerDiscovered(entry) => Some(entry.id()),
        Event::PeerDeparted(_) | Event::PeerUpdated(_) => None,
    }
}

const PURGE: Duration = Duration::from_secs(3);

/// Starts two unconnected nodes. The first purges entries after [`PURGE`].
pub(super) fn purging_pair(sim: &mut Cluster) -> [driver::Network; 2] {
    [sim.node(no_auto_bootstrap().with_purge_after(PURGE)), sim.node(no_auto_bootstrap())]
}

/// Dropping a node announces its departure. `sim/tests/worlds/latency_bounds.rs` checks that peers do
/// not wait for a timeout.
#[tokio::test]
async fn dropping_announces_departure() {
    let [a, b, c] = nodes().await;
    let mut events = [a.discovery().events(), c.discovery().events()];
    let gone = b.local().id();
    drop(b);
    for events in &mut events {
        assert_eq!(event(events, departed).await, gone);
    }
    assert!(a.discovery().catalog().get(&gone).is_none());
    assert_eq!(c.discovery().catalog().peers_count(), 1);
}

#[tokio::test]
async fn handles_do_not_keep_a_dropped_network_running() {
    let [a, b] = nodes().await;
    let mut events = a.discovery().events();
    let _handles = (
        b.streams().produce::<Data1>(),
        b.streams().consume::<Data1>(),
        b.discovery().clone(),
        b.streams().clone(),
        b.local().clone(),
        b.discovery().events(),
    );
    let gone = b.local().id();
    drop(b);
    assert_eq!(soon(event(&mut events, departed)).await, gone);
}

#[tokio::test]
async fn shutdown_resolves_after_peers_are_notified() {
    let [a, b] = nodes().await;
    let mut events = a.discovery().events();
    let gone = b.local().id();
    soon(b.shutdown()).await;
    soon(b.closed()).await;
    soon(b.shutdown()).await;
    assert_eq!(soon(event(&mut events, departed)).await, gone);

    // Handles that are left report that the node has shut down.
    let discovery = b.discovery();
    let error = soon(discovery.sync_with(a.local().addr())).await;
    assert_eq!(error, Err(discovery::Error::ShuttingDown));
    soon(discovery.dial(a.local().addr())).await;
    let closed = soon(discovery.events().recv()).await;
    assert_eq!(closed, Err(RecvError::Closed));
}

/// Nodes that have not heard of a departure do not bring the peer back.
#[tokio::test]
async fn departed_peers_are_not_revived() {
    let id = NetworkId::random();
    let [a, b, c] = isolated_nodes(id).await;
    discover_all([&a, &b]).await;
    // Node c has an entry for b, but no link to it.
    assert!(c.discovery().feed(b.discovery().me()));
    let gone = b.local().id();
    let mut events = a.discovery().events();
    soon(b.shutdown()).await;
    assert_eq!(event(&mut events, departed).await, gone);

    let mut of_c = c.discovery().events();
    soon(a.discovery().sync_with(c.local().addr())).await.expect("the nodes connect");
    assert!(a.discovery().catalog().get(&gone).is_none(), "revived");
    assert_eq!(event(&mut of_c, departed).await, gone);
    assert!(c.discovery().catalog().get(&gone).is_none());
    let d = node(id, no_auto_bootstrap()).await;
    for other in [&a, &c] {
        soon(d.discovery().sync_with(other.local().addr())).await.expect("the nodes connect");
    }
    assert_eq!(d.discovery().catalog().peers_count(), 2);
}

#[tokio::test]
async fn a_restart_with_the_same_key_is_the_same_peer() {
    let id = NetworkId::random();
    let key = SecretKey::generate();
    let a = node(id, no_auto_bootstrap()).await;
    let mut events = a.discovery().events();
    let first = node_with_key(id, key.clone()).await;
    discover_all([&a, &first]).await;
    let before = first.discovery().me().update_version();
    assert_eq!(event(&mut events, discovered).await, key.public());
    soon(first.shutdown()).await;
    assert_eq!(event(&mut events, departed).await, key.public());

    let second = node_with_key(id, key.clone()).await;
    discover_all([&second, &a]).await;
    assert_eq!(event(&mut events, discovered).await, key.public());
    let catalog = a.discovery().catalog();
    assert_eq!(catalog.peers_count(), 1);
    let entry = catalog.get(&key.public()).expect("known again");
    assert!(entry.update_version() > before);
    assert_eq!(entry.address(), &second.local().addr());
}

/// A second node with the same key starts while the first still appears alive, as after a crash.
#[test]
fn a_second_node_with_the_same_key_does_not_spin() {
    let mut sim = Cluster::empty(1);
    let a = sim.node(no_auto_bootstrap());
    let [one, two] = [(); 2].map(|()| {
        sim.start_node(move |builder| {
            builder.with_discovery(no_auto_bootstrap()).with_secret_key(SecretKey::from([1; 32]))
        })
        .network
    });
    for twin in [&one, &two] {
        sim.wait(twin.discovery().sync_with(a.local().addr())).expect("met");
    }
    let versions = || [&one, &two].map(|n| n.discovery().me().update_version().counter);
    let (start, before) = (sim.now(), versions());
    sim.pass(Duration::from_secs(4));
    let raised = versions().iter().zip(before).map(|(after, before)| after - before).max();
    let seconds = sim.now().since(start).as_secs();
    assert!(raised < Some(2 * seconds), "raised {raised:?} times within {seconds} s");
    assert_eq!(a.discovery().catalog().peers_count(), 1);
}

#[test]
fn networks_stay_apart() {
    let mut sim = Cluster::empty(1);
    let [a, b] = sim.isolated();
    let foreign = sim.foreign_node(no_auto_bootstrap());
    sim.wait(discover_all([&a, &b]));
    let mut events = foreign.discovery().events();
    let _consumer = foreign.streams().consume::<Data1>();
    let producer = a.streams().produce::<Data1>();
    // The sync may fail or not; only what it leaves behind is checked.
    let _ = sim.wait(foreign.discovery().sync_with(a.local().addr()));
    sim.wait(foreign.discovery().dial([a.local().addr(), b.local().addr()]));
    sim.assert_pending(Duration::from_secs(2), events.recv());
    assert_eq!(foreign.discovery().catalog().peers_count(), 0);
    assert_eq!(a.discovery().catalog().peers_count(), 1);
    assert_eq!(producer.consumers().count(), 0);
}

#[test]
fn an_announce_interval_keeps_an_entry_fresh() {
    let mut sim = Cluster::empty(1);
    let interval = Duration::from_millis(200);
    let fresh = no_auto_bootstrap().with_announce_interval(interval).with_announce_jitter(0.1);
    let purge = Duration::from_secs(4);
    let a = sim.node(no_auto_bootstrap().with_purge_after(purge));
    let fresh = sim.node(fresh);
    let stale = sim.node(no_auto_bootstrap());
    let mut events = a.discovery().events();
    sim.wait(discover_all([&a, &fresh, &stale]));
    let version = fresh.discovery().me().update_version();

    assert_eq!(sim.wait(event(&mut events, departed)), stale.local().id());
    assert!(fresh.discovery().me().update_version() > version.next().next());
    assert!(a.discovery().catalog().get(&fresh.local().id()).is_some());
    sim.wait_until(|| {
        let seen = a.discovery().catalog().get(&fresh.local().id()).map(|e| e.update_version());
        seen > Some(version.next().next())
    });
    // An entry that was only signed again causes no event.
    sim.assert_pending(purge + Duration::from_secs(1), events.recv());
}

/// A purged entry is hidden from reads at once, and its event follows; only a higher version comes
/// back.
#[test]
fn old_entries_are_purged() {
    let mut sim = Cluster::empty(1);
    let [a, b] = purging_pair(&mut sim);
    let mut events = a.discovery().events();
    let start = sim.now();
    sim.wait(discover_all([&a, &b]));
    assert_eq!(sim.wait(event(&mut events, discovered)), b.local().id());

    let there = || a.discovery().catalog().get(&b.local().id()).is_some();
    sim.wait_until(|| !there());
    assert!(sim.now().since(start) >= PURGE);
    let catalog = a.discovery().catalog();
    assert_eq!((catalog.peers_count(), catalog.signed_peers().count()), (0, 0));
    assert_eq!(sim.wait(event(&mut events, departed)), b.local().id());
    assert!(b.discovery().catalog().get(&a.local().id()).is_some(), "b does not purge entries");

    for _ in 0..3 {
        sim.wait(a.discovery().sync_with(b.local().addr())).expect("they are linked");
        assert!(!there(), "the same version is never admitted again");
    }
    sim.assert_pending(Duration::from_secs(2), events.recv());
    b.discovery().add_tags("alive").expect("a tag");
    assert_eq!(sim.wait(event(&mut events, discovered)), b.local().id());
    assert!(there());
    assert_eq!(sim.wait(event(&mut events, departed)), b.local().id());
}

/// Reads check an entry's age themselves, so purging works while the event loop is blocked.
#[test]
fn purged_entries_are_hidden_while_the_event_loop_is_blocked() {
    let mut sim = Cluster::empty(1);
    let [a, b] = purging_pair(&mut sim);
    sim.wait(discover_all([&a, &b]));
    assert_eq!(a.discovery().catalog().peers_count(), 1);
    sim.world().inject(Fault::Freeze(HostId(0), 2 * PURGE));
    sim.pass(PURGE + Duration::from_millis(50));
    let catalog = a.discovery().catalog();
    assert!(catalog.get(&b.local().id()).is_none());
    assert_eq!((catalog.peers_count(), catalog.peers().count(), catalog.iter().count()), (0, 0, 1));
}

/// By default, a live peer's entry is kept however old it is.
#[test]
fn live_peers_are_kept_by_default() {
    let mut sim = Cluster::empty(1);
    let [a, b] = sim.connected();
    let mut events = a.discovery().events();
    sim.assert_pending(Duration::from_secs(60), events.recv());
    assert!(a.discovery().catalog().get(&b.local().id()).is_some());
}

/// A node whose runtime is dropped sends no leave message, but its failure is detected.
#[test]
fn a_crash_without_a_leave_message_is_detected() {
    let runtime = || tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    let (alive, dying) = (runtime(), runtime());
    let id = NetworkId::random();
    let (a, c) = alive.block_on(async {
        (node(id, no_auto_bootstrap()).await, node(id, no_auto_bootstrap()).await)
    });
    let b = dying.block_on(node(id, no_auto_bootstrap()));
    let mut events = [&a, &c].map(|n| n.discovery().events());
    alive.block_on(discover_all([&a, &b, &c]));
    let consumer = alive.block_on(async { a.streams().consume::<Data1>() });
    let producer = b.streams().produce::<Data1>();
    alive.block_on(soon(producer.when().subscribed()));
    let gone = b.local().id();
    let start = Instant::now();
    dying.shutdown_background();
    alive.block_on(async {
        eventually(|| consumer.producers().count() == 0).await;
        let streams = start.elapsed();
        for events in &mut events {
            let left = soon(event(events, departed)).await;
            assert_eq!(left, gone);
        }
        println!("noticed by streams after {streams:?}, departed after {:?}", start.elapsed());
    });
    drop((b, producer));
}

#[tokio::test]
async fn two_hundred_nodes_start_in_one_process() {
    let id = NetworkId::random();
    let start = Instant::now();
    let all = soon(join_all((0..200).map(|_| node(id, no_auto_bootstrap())))).await;
    let took = start.elapsed();
    println!("200 nodes started in {took:?}");
    let mut ids: Vec<_> = all.iter().map(|n| n.local().id()).collect();
    ids.sort_unstable();
    ids.dedup();
    assert_eq!(ids.len(), 200);
    let ends: Vec<_> = all.iter().map(|n| n.closed()).collect();
    drop(all);
    soon(join_all(ends)).await;
}

/// Futures that wait for a network resolve when it is dropped.
#[tokio::test(flavor = "multi_thread")]
async fn pending_futures_resolve_when_the_network_is_dropped() {
    let [a, b] = nodes().await;
    let producer = a.streams().produce::<Data1>();
    let mut consumer = b.streams().consume::<Data1>();
    soon(producer.when().subscribed()).await;
    let ends = (a.closed(), b.closed());
    let never = a.discovery().sync_with(SecretKey::generate().public());
    let (offline, unsubscribed) = (producer.when().offline(), producer.when().unsubscribed());
    drop((a, b));
    assert_eq!(soon(consumer.next()).await, None);
    assert!(soon(producer.send(Data1("late".into()))).await.is_err());
    assert_eq!(soon(never).await, Err(discovery::Error::ShuttingDown));
    soon(offline).await;
    soon(unsubscribed).await;
    soon(async { tokio::join!(ends.0, ends.1) }).await;
    assert!(!producer.is_online() && producer.consumers().next().is_none());
}

/// No entry is signed after the leave message, because a newer version would revive the node for
/// its peers.
#[tokio::test]
async fn no_entry_is_signed_after_the_leave_message() -> anyhow::Result<()> {
    let [n0, _n1] = nodes().await;
    let group = n0.groups().with_key(GroupKey::random()).join();
    let last = n0.discovery().me();
    let closed = n0.shutdown();
    n0.discovery().add_tags("too late")?;
    drop(group);
    soon(closed).await;
    assert_eq!(n0.discovery().me(), last);
    Ok(())
}
