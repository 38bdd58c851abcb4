//! Tests that application faults, such as panics, do not break streams or the node.

use std::panic::{AssertUnwindSafe, catch_unwind};

use futures::{FutureExt as _, future::join_all};
use mosaik::*;
use mosaik_testkit::{eventually, soon};

use crate::common::{
    Data1, Data2, no_auto_bootstrap, node, nodes,
    streams::{assert_delivers, stream_pair, take},
};

/// A datum that panics while it is encoded or decoded.
#[derive(Debug, PartialEq)]
struct PanickingDatum(u8);

const IN_ENCODE: u8 = 1;
const IN_DECODE: u8 = 2;

impl Datum for PanickingDatum {
    type EncodeError = std::convert::Infallible;
    type DecodeError = std::convert::Infallible;

    fn encode(&self) -> Result<Bytes, Self::EncodeError> {
        assert!(self.0 != IN_ENCODE, "deliberate");
        Ok(vec![self.0].into())
    }

    fn decode(bytes: &[u8]) -> Result<Self, Self::DecodeError> {
        assert!(bytes[0] != IN_DECODE, "deliberate");
        Ok(Self(bytes[0]))
    }
}

/// A panic in a codec reaches the caller, and the stream continues afterwards.
#[tokio::test]
async fn a_codec_that_panics() {
    let (_nodes, producer, mut consumer) = stream_pair::<PanickingDatum>().await;
    soon(producer.when().subscribed()).await;
    for n in [7, IN_ENCODE, 8, IN_DECODE, 9] {
        let result = catch_unwind(AssertUnwindSafe(|| producer.try_send(PanickingDatum(n))));
        assert_eq!(result.is_err(), n == IN_ENCODE, "{n}");
    }
    let mut got = Vec::new();
    for _ in 0..4 {
        let next = soon(AssertUnwindSafe(consumer.next()).catch_unwind()).await;
        got.push(next.ok().flatten());
    }
    assert_eq!(
        got,
        [Some(PanickingDatum(7)), Some(PanickingDatum(8)), None, Some(PanickingDatum(9))]
    );
}

/// A producer is repeatedly created and dropped, faster than its peers can discover it.
#[tokio::test(flavor = "multi_thread")]
async fn a_producer_is_rapidly_opened_and_dropped() {
    let [n0, n1] = nodes().await;
    let mut consumer = n1.streams().consume::<Data2>();
    for round in 0..20 {
        for _ in 0..10 {
            drop(n0.streams().produce::<Data2>());
        }
        let producer = n0.streams().produce::<Data2>();
        assert_delivers(&producer, &mut consumer, Data2(round)).await;
        assert!(n0.discovery().me().streams().contains(producer.stream_id()));
    }
}

/// Handles are opened, cloned, used and dropped on many threads at once.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn handles_are_used_on_many_threads() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let mut consumer = n1.streams().consume::<Data2>();
    let keep = n0.streams().produce::<Data2>();
    soon(keep.when().subscribed()).await;
    let tasks = (0..50).map(|task| {
        let streams = n0.streams().clone();
        tokio::spawn(async move {
            for n in 0..20 {
                let producer = streams.produce::<Data2>().clone();
                producer.send(Data2(task * 20 + n)).await.expect("sent");
            }
        })
    });
    for task in soon(join_all(tasks)).await {
        task?;
    }
    let mut got = take(&mut consumer, 1_000).await;
    for task in 0..50 {
        let of_task: Vec<_> = got.iter().copied().filter(|n| n / 20 == task).collect();
        assert!(of_task.is_sorted(), "in order of each sender");
    }
    got.sort_unstable();
    assert!(got.into_iter().eq(0..1_000), "each once");
    assert_eq!(n0.discovery().me().streams().len(), 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn two_hundred_streams_between_two_nodes() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let mut pairs = Vec::new();
    for n in 0..200 {
        let id = StreamId::from_u64(n);
        let from = if n % 2 == 0 { (&n0, &n1) } else { (&n1, &n0) };
        let producer = from.0.streams().producer::<Data2>().with_stream_id(id).build()?;
        pairs.push((producer, from.1.streams().consumer::<Data2>().with_stream_id(id).build()));
    }
    for (n, (producer, _)) in pairs.iter().enumerate() {
        soon(producer.send(Data2(n as u64))).await?;
    }
    for (n, (_, consumer)) in pairs.iter_mut().enumerate() {
        assert_eq!(soon(consumer.next()).await, Some(Data2(n as u64)));
    }
    let streams = |n: &Network| n.discovery().me().streams().len();
    assert_eq!((streams(&n0), streams(&n1)), (100, 100));
    drop(pairs);
    assert_eq!((streams(&n0), streams(&n1)), (0, 0));
    Ok(())
}

/// One stream id with two types on one node is a bug of the program, and panics.
#[tokio::test]
async fn two_types_under_one_stream_id_panic() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let first = n0.streams().producer::<Data1>().with_stream_id("typed").build()?;
    let second = catch_unwind(AssertUnwindSafe(|| {
        n0.streams().producer::<Data2>().with_stream_id("typed").build().is_ok()
    }));
    assert!(second.is_err(), "it panics, as the documentation says");
    let mut consumer = n1.streams().consumer::<Data1>().with_stream_id("typed").build();
    assert_delivers(&first, &mut consumer, Data1("fine".into())).await;
    Ok(())
}

/// Syncs that are cancelled, or whose peer leaves during them, do not disturb the node.
#[tokio::test]
async fn aborted_syncs_do_not_disturb_the_node() -> anyhow::Result<()> {
    let id = NetworkId::random();
    let a = node(id, no_auto_bootstrap()).await;
    for _ in 0..100 {
        drop(a.discovery().sync_with(SecretKey::generate().public()));
    }
    let mut syncs = Vec::new();
    for _ in 0..5 {
        let b = node(id, no_auto_bootstrap()).await;
        syncs.push(a.discovery().sync_with(b.local().addr()));
        drop(b);
    }
    // A sync may succeed or fail, but it must end.
    soon(join_all(syncs)).await;
    let c = node(id, no_auto_bootstrap()).await;
    soon(a.discovery().sync_with(c.local().addr())).await?;
    eventually(|| a.discovery().catalog().peers_count() == 1).await;
    assert!(a.discovery().catalog().get(&c.local().id()).is_some());
    Ok(())
}
