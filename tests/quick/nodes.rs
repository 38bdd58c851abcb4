//! Starts the nodes of a test.

use futures::future::join_all;
use mosaik::{
    Network, NetworkBuilder, NetworkId,
    driver::{self, book::Books},
};
use mosaik_testkit::soon;

/// Returns the builder of a node that finds only its seeds and the peers that it dials.
pub(crate) fn isolated(id: NetworkId) -> NetworkBuilder {
    Network::builder(id).with_books(Books::isolated())
}

pub(crate) async fn start(builder: NetworkBuilder) -> Network {
    soon(builder.build()).await.expect("a node")
}

/// Starts `N` connected nodes in a new network.
pub(crate) async fn connected<const N: usize>() -> [Network; N] {
    let id = NetworkId::random();
    let nodes = join_all((0..N).map(|_| start(isolated(id)))).await;
    for (position, node) in nodes.iter().enumerate() {
        for peer in &nodes[..position] {
            soon(node.discovery().sync_with(peer.local().addr())).await.expect("a connection");
        }
    }
    nodes.try_into().expect("there are N nodes")
}

/// Checks that a stream reaches one node from the other.
pub(crate) async fn assert_delivers(from: &driver::Network, to: &driver::Network) {
    let producer = from.streams().produce::<u64>();
    let mut consumer = to.streams().consume::<u64>();
    soon(producer.when().subscribed()).await;
    soon(producer.send(7)).await.expect("the node runs");
    assert_eq!(soon(consumer.recv()).await, Some(7));
}
