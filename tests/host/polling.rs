//! Programs that only poll their handles, or keep nothing else.

use std::time::Duration;

use mosaik::{collections::Map, driver::Network, streams::Consumer};
use mosaik_testkit::{alone::in_own_process, soon};

use crate::common::{
    log, nodes,
    simulated_nodes::{Nodes as _, modelled},
};

/// Polls the two sides of a stream until they are connected, well before a lonely node would search
/// by itself.
fn assert_connects<P>(
    open: impl FnOnce(&Network) -> P,
    mut produce: impl FnMut(&mut P),
    mut consume: impl FnMut(&mut Consumer<u8>),
) {
    let mut cluster = modelled(1);
    let [a, b] = cluster.unconnected();
    let (mut producer, mut consumer) = (open(&a), b.streams().consume());
    for _ in 0..100 {
        produce(&mut producer);
        consume(&mut consumer);
        cluster.pass(Duration::from_millis(20));
    }
    assert!(consumer.producers().any(|channel| channel.is_connected()));
}

#[test]
fn disc_51_polling_starts_the_search_for_peers() {
    let open = |node: &Network| node.streams().produce::<u8>();
    assert_connects(open, |producer| _ = producer.try_send(1), |consumer| _ = consumer.try_recv());
    assert_connects(
        open,
        |producer| _ = producer.is_online(),
        |consumer| _ = consumer.when().subscribed().is_condition_met(),
    );
}

#[tokio::test]
async fn dropping_the_last_network_warns_only_of_handles_that_stay_open() {
    let name = "dropping_the_last_network_warns_only_of_handles_that_stay_open";
    if !in_own_process(module_path!(), name) {
        return;
    }
    log::record_info();
    let warnings = || log::lines("its last `Network` was dropped");
    for (keeps_handle, shuts_down, expected) in
        [(false, false, 0), (true, true, 0), (true, false, 1)]
    {
        let [node] = nodes().await;
        let map = Map::<u8, u8>::new(&node, "map");
        let closed = node.closed();
        if shuts_down {
            drop(node.shutdown());
        }
        drop(node);
        let _map = keeps_handle.then_some(map);
        soon(closed).await;
        tokio::task::yield_now().await;
        assert_eq!(warnings(), expected);
    }
}
