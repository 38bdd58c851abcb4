//! Accepted items are delivered, also if the producer's program ends right after it sent them.

use std::time::Duration;

use mosaik::{
    streams::{StreamEvent, producer::Error},
    *,
};
use mosaik_sim::Cluster;
use mosaik_testkit::{eventually, soon, timeout};
use tokio::task::{JoinHandle, spawn_blocking};

use crate::common::{
    Data2, is_ready, no_auto_bootstrap, nodes,
    simulated_nodes::Nodes,
    streams::{expect_range, send_range},
};

/// Runs a node that dials `peer` on its own runtime, which stops abruptly when `main` returns, as a
/// process would.
fn program<F>(peer: &Network, main: impl FnOnce(Network) -> F + Send + 'static) -> JoinHandle<()>
where
    F: Future<Output = anyhow::Result<()>>,
{
    let (network, addr) = (*peer.network_id(), peer.local().addr());
    let program = std::thread::spawn(move || {
        let runtime = tokio::runtime::Runtime::new()?;
        let node = runtime
            .block_on(Network::builder(network).with_discovery(no_auto_bootstrap()).build())?;
        runtime.block_on(node.discovery().dial(addr));
        let result = runtime.block_on(main(node));
        runtime.shutdown_background();
        result
    });
    spawn_blocking(|| program.join().expect("no panic").expect("the program succeeds"))
}

/// STR-24: items are delivered even if the sender exits as soon as `flush` returns.
#[tokio::test(flavor = "multi_thread")]
async fn str_24_flushed_items_survive_the_senders_exit() -> anyhow::Result<()> {
    let [node] = nodes().await;
    for round in 0..5 {
        let mut consumer = node.streams().consume::<Data2>();
        program(&node, |network| async move {
            let producer = network.streams().produce::<Data2>();
            send_range(&producer, 0..100).await;
            producer.flush().await?;
            std::mem::forget(network);
            Ok(())
        })
        .await?;
        for n in 0..100 {
            assert_eq!(soon(consumer.next()).await, Some(Data2(n)), "round {round}");
        }
    }
    Ok(())
}

/// STR-27: a program may exit once `shutdown` returns, even if its consumers have not read
/// everything.
#[tokio::test(flavor = "multi_thread")]
async fn str_27_shutdown_delivers_accepted_items() -> anyhow::Result<()> {
    let [node] = nodes().await;
    for round in 0..5 {
        let mut quick = node.streams().consume::<Data2>();
        let mut narrow = node.streams().consumer::<Data2>().with_window(3, 1_000).build();
        let program = program(&node, |network| async move {
            let producer = network.streams().produce::<Data2>();
            producer.when().subscribed().minimum_of(2).await;
            send_range(&producer, 0..100).await;
            network.shutdown_within(timeout()).await;
            assert!(matches!(producer.send(Data2(100)).await, Err(Error::Closed(_))));
            Ok(())
        });
        for n in 0..100 {
            assert_eq!(soon(narrow.next()).await, Some(Data2(n)), "round {round}");
        }
        soon(program).await?;
        for n in 0..100 {
            assert_eq!(soon(quick.next()).await, Some(Data2(n)), "round {round}");
        }
    }
    Ok(())
}

/// STR-27: the default timeout of a shutdown leaves a slow consumer the time to read everything.
#[test]
fn str_27_shutdown_waits_for_consumers_by_default() {
    let mut sim = Cluster::empty(1);
    let [n0, n1] = sim.connected();
    let producer = n0.streams().produce::<Data2>();
    let mut narrow = n1.streams().consumer::<Data2>().with_window(3, 1_000).build();
    sim.wait(send_range(&producer, 0..100));
    sim.assert_pending(Duration::from_secs(2), n0.shutdown());
    sim.wait(expect_range(&mut narrow, 0..100));
    sim.wait(n0.closed());
}

/// STR-27: a shutdown waits for a stalled consumer up to the given timeout, and reports the missed
/// items.
#[tokio::test(flavor = "multi_thread")]
async fn str_27_shutdown_reports_items_undelivered_at_its_deadline() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let producer = n0.streams().producer::<Data2>().disconnect_lagging(false).build()?;
    let stuck = n1.streams().consumer::<Data2>().with_window(2, 1_000).build();
    soon(producer.when().subscribed()).await;
    send_range(&producer, 0..10).await;
    let info = producer.consumers().next().expect("a consumer");
    eventually(|| info.stats().datums() == 2).await;
    let (mut events, waits) = (producer.events(), producer.flush());
    let end = n0.shutdown_within(Duration::from_secs(3_600));
    assert!(!is_ready(end), "the shutdown is still waiting");
    soon(n0.shutdown_within(Duration::ZERO)).await;
    assert!(matches!(soon(waits).await, Err(Error::Closed(None))));
    let peer = n1.local().id();
    assert_eq!(soon(events.recv()).await?, StreamEvent::Gap { peer, first: 2, last: 9 });
    assert_eq!(producer.missed(), 8);
    drop(stuck);
    Ok(())
}

/// A shutdown does not wait if there is nothing to deliver, even with a send pending on a producer
/// without consumers.
#[tokio::test]
async fn shutdown_does_not_wait_without_pending_items() -> anyhow::Result<()> {
    let [n0, _n1] = nodes().await;
    let producer = n0.streams().produce::<Data2>();
    soon(producer.flush()).await?;
    let waits = tokio::spawn(async move { producer.send(Data2(1)).await });
    tokio::task::yield_now().await;
    soon(n0.shutdown_within(Duration::from_secs(3_600))).await;
    assert!(matches!(soon(waits).await?, Err(Error::Closed(Some(Data2(1))))));
    Ok(())
}
