//! Tests that nodes on tokio and smol work in one program, with the same handles and declarations.

use std::time::Duration;

use mosaik::{declare::stream, discovery::Config, driver, *};
use mosaik_testkit::soon;

use crate::common::streams::assert_delivers;

stream!(Numbers = u64, "numbers", max_consumers: 4);

/// A library function that works with nodes on any runtime.
async fn relay(from: &driver::Network, to: &driver::Network, numbers: u64) {
    let producer = Numbers::online_producer(from);
    let mut consumer = Numbers::consumer(to);
    let producer = soon(producer).await;
    soon(producer.when().subscribed()).await;
    for number in 0..numbers {
        assert_delivers(&producer, &mut consumer, number).await;
    }
}

#[tokio::test]
async fn tokio_and_smol_nodes_work_in_one_program() {
    let network = NetworkId::random();
    let config = || Config::builder().no_auto_bootstrap();
    let on_tokio = Network::builder(network).with_discovery(config()).build().await;
    let on_tokio = on_tokio.expect("a node");
    let on_smol = mosaik_driver_smol::Network::builder(network).with_discovery(config()).build();
    let on_smol = on_smol.await.expect("a node");
    soon(on_smol.discovery().sync_with(on_tokio.local().addr())).await.expect("the nodes connect");
    soon(relay(&on_tokio, &on_smol, 100)).await;
    soon(relay(&on_smol, &on_tokio, 100)).await;
    soon(futures::future::join(on_tokio.shutdown(), on_smol.shutdown())).await;
}

/// A node can run on a tokio runtime other than the caller's.
#[test]
fn a_node_runs_on_a_given_tokio_runtime() {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let there = network::Tokio::on(runtime.handle().clone());
    mosaik_driver_smol::block_on(async {
        let build = || Network::builder("named").with_runtime(there.clone());
        let build = || build().with_discovery(Config::builder().no_auto_bootstrap()).build();
        let (a, b) = (build().await.expect("a node"), build().await.expect("a node"));
        b.discovery().sync_with(a.local().addr()).await.expect("the nodes connect");
        a.shutdown().await;
        b.shutdown().await;
    });
}

/// A program can sleep and run blocking work on a node's runtime without knowing which it is.
#[tokio::test]
async fn programs_can_sleep_and_block_on_the_nodes_runtime() {
    let on_tokio = Network::new(NetworkId::random()).await.expect("a node");
    let on_smol = mosaik_driver_smol::Network::new(NetworkId::random()).await.expect("a node");
    for network in [&*on_tokio, &*on_smol] {
        let node = network.local().clone();
        assert_eq!(soon(node.blocking(|| 7)).await, 7);
        let panics = tokio::spawn(node.blocking(|| panic!("deliberate")));
        assert!(soon(panics).await.expect_err("the panic reaches the caller").is_panic());
        assert!(soon(node.sleep(Duration::from_millis(1))).await, "the time has passed");
        let long = tokio::spawn(node.sleep(Duration::from_secs(24 * 3600)));
        soon(network.shutdown()).await;
        assert!(!soon(long).await.expect("no panic"), "the node has shut down");
    }
}
