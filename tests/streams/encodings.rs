//! Tests that the sender refuses values that could never be decoded, and that both ends report
//! values that one consumer cannot decode.

use std::{fmt::Debug, time::Duration};

use mosaik::{
    streams::{
        StreamEvent,
        consumer::Consumer,
        producer::{Error, Producer},
    },
    *,
};
use mosaik_sim::Cluster;
use mosaik_testkit::soon;
use serde::{Deserialize, Serialize};

use crate::common::{nodes, simulated_nodes::Nodes};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct V1 {
    id: u32,
    name: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct V2 {
    id: u32,
    name: String,
    #[serde(default)]
    tags: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Skips {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    a: Option<u8>,
    b: u8,
    c: Vec<u8>,
}

async fn pair<P: Datum, C: Datum>(
    from: &driver::Network,
    to: &driver::Network,
) -> (Producer<P>, Consumer<C>) {
    let producer = from.streams().producer::<P>().with_stream_id("both").build();
    let consumer = to.streams().consumer::<C>().with_stream_id("both").build();
    let producer = producer.unwrap_or_else(|_| panic!("the stream already has a producer"));
    soon(producer.when().subscribed()).await;
    (producer, consumer)
}

async fn refuses<D: Datum + Debug>(item: D, cause: &str) {
    let [n0, n1] = nodes().await;
    let (producer, _consumer) = pair::<D, D>(&n0, &n1).await;
    let error = producer.send(item).await.expect_err("the value cannot be decoded");
    let (words, back) = (error.to_string(), error.into_inner());
    assert!(words.contains("Cbor<T>") && words.contains(cause), "{words}");
    assert!(back.is_some());
}

#[tokio::test]
async fn undecodable_values_are_refused() {
    refuses(Skips { a: None, b: 1, c: vec![] }, "skip_serializing_if").await;
    // Without its first field this value would decode as another one.
    refuses(Skips { a: None, b: 1, c: vec![9, 0] }, "skip_serializing_if").await;
    refuses(serde_json::json!({ "a": 1 }), "serde_json::Value").await;
}

/// An encoding error is returned without waiting for a consumer.
#[tokio::test]
async fn an_encoding_error_does_not_wait_for_a_consumer() {
    let [node] = nodes().await;
    let skips = node.streams().produce::<Skips>();
    let refused = soon(skips.send(Skips { a: None, b: 1, c: vec![] })).await;
    assert!(matches!(refused, Err(Error::Encoding(..))));
    let bytes = node.streams().produce::<Bytes>();
    let large = proto::limits::ITEM_BYTES + 1;
    assert!(matches!(soon(bytes.send(vec![0; large].into())).await, Err(Error::TooLarge(..))));
}

/// STR-25: both ends count the items that the consumer cannot decode, and the stream continues.
#[test]
fn str_25_both_ends_report_undecodable_items() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [n0, n1] = sim.connected();
    let (producer, mut consumer) = sim.wait(pair::<u64, u16>(&n0, &n1));
    let (mut theirs, mut ours) = (producer.events(), consumer.events());
    for id in 0..3 {
        sim.wait(producer.send(u64::MAX - id))?;
    }
    assert!(sim.wait(producer.flush()).is_ok());
    sim.assert_pending(Duration::from_secs(2), consumer.next());
    assert_eq!(consumer.missed(), 3);
    sim.wait_until(|| producer.missed() == 3);
    let mut heard = [0, 0];
    for (events, heard) in [&mut theirs, &mut ours].into_iter().zip(&mut heard) {
        while *heard < 3 {
            match sim.wait(events.recv())? {
                StreamEvent::Undecodable { items, last, .. } => {
                    *heard += items;
                    assert_eq!(*heard, last + 1);
                }
                StreamEvent::Connected { .. } => {}
                other => panic!("{other:?}"),
            }
        }
    }
    Ok(())
}

/// Two versions of a type read each other in `Cbor`.
#[tokio::test]
async fn cbor_versions_of_a_type_are_compatible() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let (new, mut old) = pair::<Cbor<V2>, Cbor<V1>>(&n0, &n1).await;
    new.send(Cbor(V2 { id: 1, name: "a".into(), tags: vec!["t".into()] })).await?;
    assert_eq!(soon(old.next()).await, Some(Cbor(V1 { id: 1, name: "a".into() })));
    drop((new, old));
    let [n0, n1] = nodes().await;
    let (old, mut new) = pair::<Cbor<V1>, Cbor<V2>>(&n0, &n1).await;
    old.send(Cbor(V1 { id: 2, name: "b".into() })).await?;
    let read = V2 { id: 2, name: "b".into(), tags: vec![] };
    assert_eq!(soon(new.next()).await, Some(Cbor(read)));
    Ok(())
}

#[tokio::test]
async fn self_describing_values_travel_as_cbor() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let (producer, mut consumer) = pair(&n0, &n1).await;
    let item = Cbor(serde_json::json!({ "a": [1, null, "x"], "b": { "c": -1.5 } }));
    producer.send(item.clone()).await?;
    assert_eq!(soon(consumer.next()).await, Some(item));
    Ok(())
}
