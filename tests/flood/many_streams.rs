//! Measures the memory of many busy streams between two nodes with small budgets.

use futures::future::join_all;
use mosaik::{Bytes, Network, NetworkId, discovery, proto::limits::MEMORY_BUDGET_MIN};
use mosaik_testkit::{
    alone::in_own_process,
    long_run,
    memory::{Memory, reset_peak},
    soon,
};

const STREAMS: usize = 100;
/// The bytes that each consumer reads before it stalls.
const READ_BYTES: usize = 600 * 1024;
/// What each end of a stream may hold beyond the budget, besides two items.
const STREAM_BYTES: usize = 64 * 1024;

async fn node(network: NetworkId) -> Network {
    let builder = Network::builder(network)
        .with_addresses([([127, 0, 0, 1], 0).into()])
        .with_discovery(discovery::Config::builder().no_auto_bootstrap())
        .with_memory_budget(MEMORY_BUDGET_MIN);
    soon(builder.build()).await.expect("a node")
}

async fn assert_within_budgets(item_bytes: usize) {
    let network = NetworkId::random();
    let source = node(network).await;
    let sink = node(network).await;
    soon(sink.discovery().sync_with(source.local().addr())).await.expect("the nodes connect");
    let mut producers = Vec::new();
    let mut consumers = Vec::new();
    for number in 0..STREAMS {
        let id = format!("stream-{number}");
        let producer = source.streams().producer::<Bytes>().with_stream_id(&*id);
        let producer = producer.disconnect_lagging(false).build().expect("a producer");
        consumers.push(sink.streams().consumer::<Bytes>().with_stream_id(&*id).build());
        soon(producer.when().subscribed()).await;
        producers.push(producer);
    }

    let item = Bytes::from(vec![7; item_bytes]);
    reset_peak();
    let before = Memory::now();
    for producer in producers {
        let item = item.clone();
        tokio::spawn(async move { while producer.send(item.clone()).await.is_ok() {} });
    }
    let readers = consumers.iter_mut().map(|consumer| async {
        for _ in 0..READ_BYTES / item_bytes {
            assert_eq!(consumer.next().await.as_ref(), Some(&item));
        }
    });
    long_run(join_all(readers)).await;

    let growth = Memory::now().growth_since(&before);
    let per_node = MEMORY_BUDGET_MIN as usize + STREAMS * (STREAM_BYTES + 2 * item_bytes);
    println!("grew by {growth} bytes, of {} that are allowed", 2 * per_node);
    assert!(growth < 2 * per_node);
}

#[tokio::test]
async fn win_15_streams_of_small_items_stay_within_the_budget() {
    if in_own_process(module_path!(), "win_15_streams_of_small_items_stay_within_the_budget") {
        assert_within_budgets(1_024).await;
    }
}

#[tokio::test]
async fn win_15_streams_of_large_items_stay_within_the_budget() {
    if in_own_process(module_path!(), "win_15_streams_of_large_items_stay_within_the_budget") {
        assert_within_budgets(40_000).await;
    }
}
