//! Shutdown scenarios for nodes, producers and consumers.

use std::{net::SocketAddr, time::Duration};

use futures_util::future::join_all;
use mosaik_proto::{PeerId, discovery::EndpointAddr, ids::StreamId};

use super::{Bench, Harness, connect, fill, numbers, pair, produce, send_all, subscribed, take};
use crate::{
    discovery::{Error, RecvError},
    streams::{StreamDef, consumer::TryRecvError, producer},
};

/// NODE-02, LINK-12, DISC-35: shutting a node down resolves all pending futures and stops all of
/// its tasks.
pub async fn node_02_shutdown_with_work_in_flight<H: Harness>(bench: Bench<H>) {
    let (a, b) = pair(&bench).await;
    let producer = a.streams().producer_of(numbers());
    let producer =
        producer.disconnect_lagging(false).build().expect("the stream has no producer yet");
    let consumer = b.streams().consumer_of(numbers()).with_window(8, 1 << 16).build();
    subscribed(&bench, &producer, &consumer).await;
    // Set up pending work: a blocked producer, a consumer without a producer, a producer without a
    // consumer, a dial to a missing peer, and conditions that never hold.
    let unread = fill(&bench, &producer).await;
    let full = producer.send(unread);
    let other = StreamDef::<u64>::with_stream_id(StreamId::hash(b"other"));
    let offline = a.streams().producer_of(other).build().expect("the stream has no producer yet");
    let waiting = offline.send(1);
    let third = StreamDef::<u64>::with_stream_id(StreamId::hash(b"third"));
    let mut starved = a.streams().consumer_of(third).build();
    let nobody: SocketAddr = ([127, 0, 0, 1], 9).into();
    let nobody = EndpointAddr::new(PeerId::from_bytes([3; 32]), [nobody]);
    let sync = a.discovery().sync_with(nobody);
    let mut events = a.discovery().events();
    let me = a.local().id();
    let (ended, again) = (a.shutdown(), a.shutdown());
    assert!(matches!(bench.soon(full).await, Err(producer::Error::Closed(Some(_)))));
    assert!(matches!(bench.soon(waiting).await, Err(producer::Error::Closed(Some(1)))));
    assert_eq!(bench.soon(starved.recv()).await, None);
    assert_eq!(bench.soon(sync).await, Err(Error::ShuttingDown));
    bench.soon(async { while events.recv().await != Err(RecvError::Closed) {} }).await;
    bench.soon(ended).await;
    bench.soon(again).await;
    bench.soon(a.closed()).await;
    bench.soon(producer.when().offline()).await;
    bench.soon(consumer.when().unsubscribed()).await;
    // Handles that outlive their node resolve, and start nothing.
    assert_eq!(a.discovery().sync_with(b.local().addr()).await, Err(Error::ShuttingDown));
    assert_eq!(a.streams().consumer_of(third).build().recv().await, None);
    bench.until(|| bench.tasks(me) == 0).await;
}

/// STR-24, STR-26, STR-27: `flush` waits for delivery to local and remote consumers, and a shutdown
/// delivers the remaining items to a slow consumer.
pub async fn str_27_what_was_accepted_arrives<H: Harness>(bench: Bench<H>) {
    let (a, b) = pair(&bench).await;
    let producer = produce(&a);
    let mut own = a.streams().consumer_of(numbers()).with_own(true).build();
    let mut consumer = b.streams().consumer_of(numbers()).with_window(8, 1 << 16).build();
    bench.soon(producer.when().subscribed().minimum_of(2)).await;
    bench.soon(producer.send(0)).await.expect("online");
    bench.soon(producer.flush()).await.expect("the node runs");
    assert_eq!(own.try_recv(), Ok(0));
    assert_eq!(consumer.try_recv(), Ok(0));
    send_all(&bench, &producer, 1..100).await;
    let (peer, ended) = (a.local().id(), a.shutdown());
    for item in 1..100 {
        let (taken, from) = bench.soon(consumer.recv_from()).await.expect("an item");
        assert_eq!((taken, from.peer, from.number), (item, peer, item));
    }
    bench.soon(ended).await;
    assert!(take(&bench, &mut own, 99).await.into_iter().eq(1..100));
    assert_eq!((producer.missed(), consumer.missed()), (0, 0));
}

/// STR-60, STR-61: a node that shuts down unsubscribes, and forwards the items that it has received.
pub async fn str_61_a_shutdown_lets_a_consumer_finish<H: Harness>(bench: Bench<H>) {
    let (a, b) = pair(&bench).await;
    let results = StreamDef::<u64>::with_stream_id(StreamId::hash(b"results"));
    let source = produce(&a);
    let mut input = b.streams().consumer_of(numbers()).build();
    let output = b.streams().producer_of(results).build().expect("the stream has no producer yet");
    let mut sink = a.streams().consumer_of(results).build();
    subscribed(&bench, &source, &input).await;
    subscribed(&bench, &output, &sink).await;
    send_all(&bench, &source, 0..20).await;
    bench.soon(source.flush()).await.expect("the node runs");
    let stats = input.stats().clone();
    let local = b.local().clone();
    bench.spawn(async move {
        while let Some(item) = input.next().await {
            input.when().unsubscribed().await;
            local.sleep(Duration::from_millis(5)).await;
            _ = output.send(item).await;
        }
    });
    bench.until(|| stats.datums() == 1).await;
    bench.soon(b.shutdown_within(Duration::from_secs(600))).await;
    assert!(take(&bench, &mut sink, 20).await.into_iter().eq(0..20));
}

/// STR-62: a closed consumer unsubscribes, returns its items, and ends.
pub async fn str_62_a_closed_consumer_keeps_its_items<H: Harness>(bench: Bench<H>) {
    let (a, b) = pair(&bench).await;
    let producer = produce(&a);
    let mut unused = b.streams().consumer_of(numbers()).build();
    unused.close();
    assert_eq!(bench.soon(unused.next()).await, None);
    let mut consumer = b.streams().consumer_of(numbers()).build();
    subscribed(&bench, &producer, &consumer).await;
    send_all(&bench, &producer, 0..20).await;
    bench.soon(producer.flush()).await.expect("the node runs");
    assert_eq!(consumer.try_recv(), Ok(0));
    consumer.close();
    bench.soon(producer.when().unsubscribed()).await;
    consumer.close();
    for item in 1..20 {
        let (taken, from) = bench.soon(consumer.recv_from()).await.expect("an item");
        assert_eq!((taken, from.peer, from.number), (item, a.local().id(), item));
    }
    assert_eq!(bench.soon(consumer.next()).await, None);
    assert_eq!((consumer.try_recv(), consumer.missed()), (Err(TryRecvError::Disconnected), 0));
}

/// STR-13, DISC-01: dropping a thousand handles withdraws their streams from the peer entry,
/// notifies their peers and leaks no tasks.
pub async fn str_13_a_thousand_handles<H: Harness>(bench: Bench<H>) {
    let (a, b) = pair(&bench).await;
    let stream = |number: usize| {
        StreamDef::<u64>::with_stream_id(StreamId::hash(format!("stream {number}").as_bytes()))
    };
    let before = bench.tasks(a.local().id());
    let producers: Vec<_> = (0..500)
        .map(|number| {
            a.streams().producer_of(stream(number)).build().expect("the stream has no producer yet")
        })
        .collect();
    let consumers: Vec<_> =
        (0..500).map(|number| b.streams().consumer_of(stream(number)).build()).collect();
    bench.soon(join_all(producers.iter().map(|each| each.when().subscribed()))).await;
    assert_eq!(a.discovery().me().entry().streams().len(), 500);
    let ends: Vec<_> = consumers.iter().map(|consumer| consumer.when().unsubscribed()).collect();
    drop(producers);
    bench.soon(join_all(ends)).await;
    drop(consumers);
    assert!(a.discovery().me().entry().streams().is_empty());
    bench.until(|| bench.tasks(a.local().id()) <= before).await;
    // The node still works afterwards.
    let producer = produce(&a);
    let mut consumer = b.streams().consumer_of(numbers()).build();
    subscribed(&bench, &producer, &consumer).await;
    bench.soon(producer.send(1)).await.expect("online");
    assert_eq!(bench.soon(consumer.recv()).await, Some(1));
}

/// LINK-12, DISC-35: dropping the last handle of a network shuts it down.
pub async fn link_12_dropped_networks<H: Harness>(bench: Bench<H>) {
    let names: Vec<_> = (0..4).map(|number| format!("node {number}")).collect();
    let networks: Vec<_> = names.iter().map(|name| bench.node(name)).collect();
    for network in &networks[1..] {
        connect(&bench, network, &networks[0]).await;
    }
    let everybody = |network: &crate::Network| network.discovery().catalog().peers_count() == 3;
    bench.until(|| networks.iter().all(everybody)).await;
    let closed: Vec<_> = networks.iter().map(crate::Network::closed).collect();
    drop(networks);
    bench.soon(join_all(closed)).await;
    bench.until(|| names.iter().all(|name| bench.tasks(Bench::<H>::id(name)) == 0)).await;
}
