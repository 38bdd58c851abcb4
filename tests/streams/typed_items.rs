//! Tests sending and receiving typed items.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::SinkExt;
use mosaik::{
    streams::{StreamDef, producer},
    *,
};
use mosaik_sim::Cluster;
use mosaik_testkit::{eventually, soon};

use crate::common::{
    CodecError, Data1, Data2, discover_all, is_ready, nodes,
    simulated_nodes::Nodes,
    streams::{assert_delivers, expect_range, sender, stream_pair, subscription},
    unconnected_nodes,
};

fn text(n: usize) -> Data1 {
    Data1(format!("item {n}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn send_and_receive() -> anyhow::Result<()> {
    let (_nodes, producer, mut consumer) = stream_pair::<Data1>().await;
    soon(producer.when().subscribed()).await;
    assert!(producer.is_online());
    assert_delivers(&producer, &mut consumer, text(1)).await;
    producer.try_send(text(2))?;
    assert_eq!(soon(consumer.recv()).await, Some(text(2)));
    assert_eq!(consumer.try_recv(), Err(streams::consumer::TryRecvError::Empty));
    producer.send(text(3)).await?;
    eventually(|| consumer.try_recv() == Ok(text(3))).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn many_items_in_order() -> anyhow::Result<()> {
    const ITEMS: u64 = 100_000;
    let (_nodes, producer, mut consumer) = stream_pair::<Data2>().await;
    soon(producer.when().subscribed()).await;
    let sending = tokio::spawn(sender(&producer, (0..ITEMS).map(Data2)));
    expect_range(&mut consumer, 0..ITEMS).await;
    sending.await?;
    assert_eq!(consumer.stats().datums(), ITEMS);
    // No duplicate arrives before the next item.
    assert_delivers(&producer, &mut consumer, Data2(ITEMS)).await;
    Ok(())
}

#[test]
fn sends_wait_for_the_first_consumer() {
    let mut sim = Cluster::empty(1);
    let [n0, n1] = sim.connected();
    let producer = n0.streams().produce::<Data1>();
    assert!(!producer.is_online());
    let error = producer.try_send(text(1)).expect_err("offline");
    assert_eq!(error, producer::Error::Offline(text(1)));
    assert_ne!(error, producer::Error::Full(text(1)));
    assert_eq!(error.into_inner(), Some(text(1)), "the datum comes back");

    // A parked send is woken by the first consumer, through every interface.
    let mut sink = producer.clone();
    let mut parked = [
        sim.spawn({
            let producer = producer.clone();
            async move { producer.send(text(2)).await }
        }),
        sim.spawn(async move { SinkExt::send(&mut sink, text(3)).await }),
    ];
    sim.pass(Duration::from_secs(2));
    assert!(parked.iter_mut().all(|task| !is_ready(task)));
    let mut consumer = n1.streams().consume::<Data1>();
    for task in parked {
        sim.wait(task).expect("sent");
    }
    let mut got = [sim.wait(consumer.next()), sim.wait(consumer.next())];
    got.sort_by_key(|item| item.clone().map(|item| item.0));
    assert_eq!(got, [Some(text(2)), Some(text(3))]);
    assert!(producer.is_online());
}

#[tokio::test]
async fn a_dropped_send_sends_nothing() {
    let [n0, n1] = nodes().await;
    let producer = n0.streams().produce::<Data1>();
    assert!(!is_ready(producer.send(text(1))));
    let mut consumer = n1.streams().consume::<Data1>();
    assert_delivers(&producer, &mut consumer, text(2)).await;
}

/// A producer that is always online accepts items without consumers. Later consumers miss them.
#[tokio::test]
async fn an_eager_producer_and_a_full_buffer() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let producer = n0
        .streams()
        .producer::<Data1>()
        .online_when(|c| c.minimum_of(0))
        .with_buffer_size(3)
        .build()?;
    soon(producer.when().online()).await;
    // The test does not yield to the event loop, so the send queue only fills.
    let mut refused = None;
    for n in 0..10 {
        if let Err(error) = producer.try_send(text(n)) {
            refused = Some((n, error));
            break;
        }
    }
    assert_eq!(refused, Some((3, producer::Error::Full(text(3)))));
    soon(producer.send(text(3))).await?;
    eventually(|| is_ready(producer.send(text(4)))).await;
    // Items that are still in the send queue would go to the consumer.
    soon(producer.flush()).await?;
    let mut consumer = n1.streams().consume::<Data1>();
    soon(producer.when().subscribed()).await;
    soon(producer.send(text(5))).await?;
    assert_eq!(soon(consumer.next()).await, Some(text(5)), "only later items arrive");
    Ok(())
}

/// A sink waits for room instead of reporting that it is full.
#[tokio::test]
async fn a_full_buffer_blocks_the_sender() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let mut producer = n0.streams().producer::<Data2>().with_buffer_size(1).build()?;
    let mut consumer = n1.streams().consume::<Data2>();
    soon(producer.when().online()).await;
    let send = async {
        for n in 0..500 {
            SinkExt::send(&mut producer, Data2(n)).await.expect("no error");
        }
        let more = futures::stream::iter((500..1_000).map(|n| Ok(Data2(n))));
        producer.send_all(&mut { more }).await.expect("no error");
    };
    let receive = async {
        for n in 0..1_000 {
            assert_eq!(consumer.next().await, Some(Data2(n)));
        }
    };
    soon(async { tokio::join!(send, receive) }).await;
    Ok(())
}

#[tokio::test]
async fn closing_a_handle_closes_that_handle() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let mut first = n0.streams().produce::<Data1>();
    let second = first.clone();
    let mut consumer = n1.streams().consume::<Data1>();
    soon(first.when().online()).await;
    SinkExt::<Data1>::flush(&mut first).await?;
    SinkExt::<Data1>::close(&mut first).await?;
    assert_eq!(first.try_send(text(1)), Err(producer::Error::Closed(Some(text(1)))));
    assert_eq!(soon(first.send(text(1))).await, Err(producer::Error::Closed(Some(text(1)))));
    assert_eq!(SinkExt::send(&mut first, text(1)).await, Err(producer::Error::Closed(None)));
    assert_delivers(&second, &mut consumer, text(2)).await;
    Ok(())
}

#[test]
fn one_producer_per_stream_and_node() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [n0, n1] = sim.connected();
    let first = n0.streams().producer::<Data1>().with_max_consumers(7).build()?;
    let second = n0.streams().produce::<Data1>();
    let third = match n0.streams().producer::<Data1>().with_max_consumers(1).build() {
        Err(error @ producer::BuilderError::AlreadyExists(_)) => {
            assert!(error.to_string().contains(&first.stream_id().to_string()));
            let producer::BuilderError::AlreadyExists(producer) = error else { unreachable!() };
            producer
        }
        other => panic!("a second producer of one stream: {other:?}"),
    };
    assert_eq!((second.config().max_consumers, third.config().max_consumers), (7, 7));
    let mut consumer = n1.streams().consume::<Data1>();
    sim.wait(third.when().online());
    drop((first, third));
    sim.wait(assert_delivers(&second, &mut consumer, text(1)));

    // Another id with the same type is another stream.
    const OTHER: StreamDef<Data1> = StreamDef::with_stream_id(unique_id!("other"));
    let other = n0.streams().producer_of(OTHER).build()?;
    assert_eq!(other.stream_id(), unique_id!("other"));
    let mut of_other = n1.streams().consumer_of(OTHER).build();
    sim.wait(assert_delivers(&other, &mut of_other, text(2)));
    sim.assert_pending(Duration::from_secs(2), consumer.next());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn several_producers_and_consumers() {
    const ITEMS: u64 = 2_000;
    let all: [Network; 5] = nodes().await;
    let producers: Vec<_> = all[..3].iter().map(|n| n.streams().produce::<Data2>()).collect();
    let mut consumers: Vec<_> = all[3..].iter().map(|n| n.streams().consume::<Data2>()).collect();
    // Two consumers of one stream on one node both get everything.
    consumers.push(all[4].streams().consume::<Data2>());
    for producer in &producers {
        soon(producer.when().subscribed().minimum_of(3)).await;
    }
    for consumer in &consumers {
        soon(consumer.when().subscribed().minimum_of(3)).await;
    }
    for (p, producer) in producers.into_iter().enumerate() {
        let peers: BTreeSet<_> = producer.consumers().map(|c| c.peer().id()).collect();
        assert_eq!(peers, all[3..].iter().map(|n| n.local().id()).collect());
        tokio::spawn(async move {
            for n in 0..ITEMS {
                producer.send(Data2(n * 3 + p as u64)).await.expect("sent");
            }
            std::future::pending::<()>().await;
        });
    }
    for consumer in &mut consumers {
        let mut next = [0, 1, 2];
        for _ in 0..3 * ITEMS {
            let Data2(value) = soon(consumer.next()).await.expect("an item");
            let producer = (value % 3) as usize;
            assert_eq!(value, next[producer], "each producer's items in order");
            next[producer] += 3;
        }
    }
}

#[tokio::test]
async fn channels_report_peers_and_statistics() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    n1.discovery().add_tags("consumer")?;
    let producer = n0.streams().produce::<Data1>();
    let mut consumer = n1.streams().consume::<Data1>();
    assert_eq!(producer.consumers().count(), 0);
    let [of_producer, of_consumer] = subscription(&producer, &consumer).await;
    for info in [&of_producer, &of_consumer] {
        assert_eq!(info.stream_id(), producer.stream_id());
        assert_eq!(info.producer_id(), n0.local().id());
        assert_eq!(info.consumer_id(), n1.local().id());
        assert_eq!(info.state(), streams::State::Connected);
        assert!(info.is_connected());
    }
    assert_eq!(of_producer.peer().id(), n1.local().id());
    assert_eq!(of_consumer.peer().id(), n0.local().id());
    assert!(of_producer.peer().tags().contains(&"consumer".into()));

    let size = Datum::encode(&text(0))?.len() as u64;
    for n in 0..10 {
        producer.send(text(n)).await?;
    }
    // The channel's statistics count delivered items, and the consumer's count those that were
    // read.
    eventually(|| of_producer.stats().datums() == 10 && of_consumer.stats().datums() == 10).await;
    assert_eq!(of_producer.stats().bytes(), 10 * size);
    assert_eq!(of_consumer.stats().bytes(), 10 * size);
    assert_eq!(consumer.stats().datums(), 0);
    for _ in 0..4 {
        soon(consumer.next()).await.expect("an item");
    }
    assert_eq!((consumer.stats().datums(), consumer.stats().bytes()), (4, 4 * size));
    let shown = consumer.stats().to_string();
    assert!(
        shown.starts_with("uptime: ") && shown.ends_with(", datums: 4, bytes: 28 B"),
        "{shown}"
    );
    assert!(of_consumer.stats().uptime().is_some());

    let (over, other) = (of_producer.disconnected(), of_consumer.disconnected());
    assert!(!is_ready(of_producer.disconnected()));
    drop(consumer);
    soon(over).await;
    soon(other).await;
    Ok(())
}

/// A datum encoded by hand: two bytes, big-endian. Odd numbers have no encoding, and zero cannot be
/// read.
#[derive(Debug, PartialEq)]
struct Even(u16);

impl Datum for Even {
    type EncodeError = CodecError;
    type DecodeError = CodecError;

    fn encode(&self) -> Result<Bytes, CodecError> {
        self.0.is_multiple_of(2).then(|| self.0.to_be_bytes().to_vec().into()).ok_or(CodecError)
    }

    fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        match bytes {
            [0, 0] => Err(CodecError),
            [high, low] => Ok(Self(u16::from_be_bytes([*high, *low]))),
            _ => Err(CodecError),
        }
    }
}

#[tokio::test]
async fn a_datum_with_a_custom_encoding() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let producer = n0.streams().produce::<Even>();
    assert_eq!(producer.stream_id(), StreamId::from(std::any::type_name::<Even>()));
    let mut consumer = n1.streams().consume::<Even>();
    soon(producer.send(Even(2))).await?;
    let Err(producer::Error::Encoding(item, CodecError)) = producer.send(Even(3)).await else {
        panic!()
    };
    assert_eq!(item, Even(3), "the error returns the item");
    // An item that cannot be decoded is skipped, and does not end the stream.
    producer.send(Even(0)).await?;
    producer.send(Even(4)).await?;
    assert_eq!(soon(consumer.next()).await, Some(Even(2)));
    assert_eq!(soon(consumer.next()).await, Some(Even(4)));
    Ok(())
}

/// Items that exceed the consumer's type: they are skipped, and the node lives on.
#[tokio::test]
async fn datums_that_cannot_be_decoded() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let producer = n0.streams().producer::<u64>().with_stream_id("typed").build()?;
    let mut consumer = n1.streams().consumer::<u16>().with_stream_id("typed").build();
    soon(producer.send(u64::MAX)).await?;
    soon(producer.send(7)).await?;
    assert_eq!(soon(consumer.next()).await, Some(7), "a decodable item still arrives");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn large_items() -> anyhow::Result<()> {
    const MIB: usize = 1024 * 1024;
    let (_nodes, producer, mut consumer) = stream_pair::<Vec<u8>>().await;
    soon(producer.when().online()).await;
    for size in [5 * MIB, 0, 1, 5 * MIB, 70_000] {
        let item: Vec<u8> = (0..size).map(|i| (i * 7) as u8).collect();
        soon(producer.send(item.clone())).await?;
        let got = soon(consumer.next()).await.expect("an item");
        assert!(got == item, "{size} bytes arrived differently");
    }
    let error = producer.send(vec![0; 9 * MIB]).await.expect_err("above the limit");
    assert!(
        matches!(&error, producer::Error::TooLarge(item, bytes)
        if item.len() == 9 * MIB && *bytes > 9 * MIB),
        "{error:?}"
    );
    assert_delivers(&producer, &mut consumer, vec![1]).await;
    Ok(())
}

/// A node does not consume from itself.
#[test]
fn a_node_ignores_its_own_producers_by_default() {
    let mut sim = Cluster::empty(1);
    let n = sim.start_node(|builder| builder).network;
    let producer = n.streams().produce::<Data1>();
    let consumer = n.streams().consume::<Data1>();
    sim.assert_pending(Duration::from_secs(2), producer.when().subscribed());
    assert_eq!(consumer.producers().count(), 0);
    assert!(consumer.is_online(), "a consumer is online without producers, by default");
}

#[tokio::test]
async fn streams_work_without_a_sync() {
    let [n0, n1] = unconnected_nodes().await;
    let producer = Arc::new(n0.streams().produce::<Data1>());
    let mut consumer = n1.streams().consume::<Data1>();
    n1.discovery().dial(n0.local().id()).await;
    assert_delivers(&producer, &mut consumer, text(1)).await;
    discover_all([&n0, &n1]).await;
}
