//! Many streams between two nodes.

use mosaik_proto::ids::StreamId;

use super::{Bench, Harness, connect};

/// The number of streams in each direction. The first is too many to list by id in a peer entry.
const STREAMS: [u64; 2] = [1_100, 200];

/// LINK-10, DISC-09: two nodes have more than a thousand streams; each of them works.
pub async fn link_10_more_than_a_thousand_streams<H: Harness>(bench: Bench<H>) {
    let nodes = [bench.node("a"), bench.node("b")];
    connect(&bench, &nodes[0], &nodes[1]).await;
    let (mut producers, mut consumers) = (Vec::new(), Vec::new());
    for (way, (from, to)) in [(&nodes[0], &nodes[1]), (&nodes[1], &nodes[0])].iter().enumerate() {
        for n in 0..STREAMS[way] {
            let id = StreamId::from_u128(u128::from(n) << 1 | way as u128);
            let producer = from.streams().producer::<u64>().with_stream_id(id).build();
            producers.push(producer.expect("the stream has no producer yet"));
            consumers.push(to.streams().consumer::<u64>().with_stream_id(id).build());
        }
    }
    for (n, (producer, consumer)) in (0..).zip(producers.iter().zip(&mut consumers)) {
        bench.soon(producer.when().subscribed()).await;
        bench.soon(producer.send(n)).await.expect("consumed");
        assert_eq!(bench.soon(consumer.recv()).await, Some(n));
    }
}
