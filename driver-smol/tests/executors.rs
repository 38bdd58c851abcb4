//! Tests that nodes run on each kind of executor that an application may use.

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    sync::{Arc, Mutex},
    thread,
};

use mosaik_driver::{discovery::ConfigBuilder, runtime::Runtime as _};
use mosaik_driver_smol::{Executor, Network, Smol};
use mosaik_proto::NetworkId;

async fn node(network: NetworkId, runtime: Smol) -> Network {
    Network::builder(network)
        .with_runtime(runtime)
        .with_addresses([SocketAddr::from(([127, 0, 0, 1], 0))])
        .with_discovery(ConfigBuilder::default().no_auto_bootstrap())
        .build()
        .await
        .expect("a node")
}

/// Runs two nodes that connect, exchange an item each way and shut down. Returns the names of the
/// threads that they ran on.
async fn two_nodes(runtime: Smol) -> BTreeSet<Option<String>> {
    let seen = Arc::new(Mutex::new(BTreeSet::new()));
    let network = NetworkId::random();
    let (a, b) = (node(network, runtime.clone()).await, node(network, runtime).await);
    b.discovery().sync_with(a.local().addr()).await.expect("the nodes connect");
    for (from, to) in [(&a, &b), (&b, &a)] {
        let recorded = Arc::clone(&seen);
        let producer = from
            .streams()
            .producer::<u64>()
            // The predicate runs in the event loop.
            .require(move |_| {
                let name = thread::current().name().map(str::to_owned);
                recorded.lock().expect("no panic").insert(name);
                true
            })
            .build()
            .expect("a producer");
        let mut consumer = to.streams().consume::<u64>();
        producer.when().subscribed().await;
        producer.send(7).await.expect("sent");
        assert_eq!(consumer.next().await, Some(7));
    }
    a.shutdown().await;
    b.shutdown().await;
    let seen = seen.lock().expect("no panic");
    seen.clone()
}

fn this_thread() -> BTreeSet<Option<String>> {
    BTreeSet::from([thread::current().name().map(str::to_owned)])
}

fn are_pool_threads(seen: &BTreeSet<Option<String>>) -> bool {
    !seen.is_empty()
        && seen.iter().all(|name| name.as_ref().is_some_and(|name| name.starts_with("mosaik-smol")))
}

#[test]
fn in_block_on_tasks_run_on_the_shared_pool() {
    let seen = smol::block_on(two_nodes(Smol::default()));
    assert!(are_pool_threads(&seen), "{seen:?}");
}

#[test]
fn nodes_run_inside_a_smol_task() {
    let seen = smol::block_on(smol::spawn(two_nodes(Smol::default())));
    assert!(are_pool_threads(&seen), "{seen:?}");
}

#[test]
fn nodes_run_on_the_thread_of_a_custom_executor() {
    let executor = Arc::new(Executor::new());
    let here = Smol::on(Arc::clone(&executor));
    let seen = smol::block_on(executor.run(two_nodes(here)));
    assert_eq!(seen, this_thread());
}

#[test]
fn nodes_run_inside_a_runtime_without_timers_or_io() {
    let other = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    let seen = other.block_on(two_nodes(Smol::default()));
    assert!(are_pool_threads(&seen), "{seen:?}");
}

/// A task that blocks stops neither the pool nor other nodes.
#[test]
fn a_task_that_blocks_does_not_stop_the_pool() {
    let runtime = Smol::default().runtime();
    for _ in 0..3 {
        let (go, stop) = std::sync::mpsc::channel();
        let (done, end) = futures::channel::oneshot::channel();
        runtime.spawn(async move { done.send(stop.recv()).expect("the receiver is alive") });
        runtime.spawn(async move { go.send(()).expect("the other task is waiting") });
        assert_eq!(smol::block_on(end).expect("no panic"), Ok(()));
        // Sockets and timers still work.
        smol::block_on(two_nodes(Smol::default()));
    }
}
