//! mosaik nodes in this process that send items or make round trips through the public API.

use std::time::{Duration, Instant};

use mosaik::{
    NetworkId, StreamId,
    discovery::Config,
    proto::discovery::EndpointAddr,
    streams::{Consumer, Producer},
};
use mosaik_bench_support::runtime::{Node, NodeRuntime};

use crate::flow::{Flow, Item, PACK, Small, receive};

async fn node(runtime: &NodeRuntime, network: NetworkId) -> Node {
    runtime.node(network, Config::builder().no_auto_bootstrap()).await
}

/// Starts a producer and `fan_out` consumers, each on a separate node.
pub(crate) async fn flow<D: Item>(runtime: &NodeRuntime, fan_out: usize) -> Flow {
    let (mut flow, network) = (Flow::new(), NetworkId::random());
    let origin = node(runtime, network).await;
    let producer = origin.streams().produce::<D>();
    for _ in 0..fan_out {
        let node = node(runtime, network).await;
        node.discovery().sync_with(origin.local().addr()).await.expect("the nodes connect");
        let mut consumer = node.streams().consume::<D>();
        consumer.when().subscribed().await;
        let count = flow.counter();
        flow.keep.push(Box::new(node));
        runtime.spawn(async move {
            while let Some(item) = consumer.next().await {
                receive(&count, item.number());
            }
        });
    }
    producer.when().subscribed().minimum_of(fan_out).await;
    flow.keep.push(Box::new(origin));
    let mut gate = flow.gate();
    runtime.spawn(async move {
        let (template, stride) = (D::first(), (PACK / D::BYTES).clamp(1, 64) as u64);
        for number in 0.. {
            if number % stride == 0 {
                gate.opened().await;
            }
            if producer.send(template.numbered(number)).await.is_err() {
                return;
            }
        }
    });
    flow
}

/// Starts a node that produces the stream `out` and consumes the stream `into`.
async fn duplex(
    runtime: &NodeRuntime,
    out: &str,
    into: &str,
) -> (Node, Producer<Small>, Consumer<Small>) {
    let node = node(runtime, NetworkId::from("mosaik.bench.pingpong")).await;
    let producer = node.streams().producer().with_stream_id(StreamId::from(out)).build();
    let consumer = node.streams().consumer().with_stream_id(StreamId::from(into)).build();
    (node, producer.expect("the stream has no other producer"), consumer)
}

/// Starts a node that sends every item back.
pub(crate) async fn echo(runtime: &NodeRuntime) -> Node {
    let (node, out, mut into) = duplex(runtime, "back", "there").await;
    runtime.spawn(async move {
        while let Some(item) = into.next().await
            && out.send(item).await.is_ok()
        {}
    });
    node
}

/// A node with a stream to an [`echo`] node and a stream back.
pub(crate) struct PingPong {
    node: Node,
    streams: Option<(Producer<Small>, Consumer<Small>)>,
}

impl PingPong {
    pub(crate) async fn to(runtime: &NodeRuntime, echo: EndpointAddr) -> Self {
        let (node, out, into) = duplex(runtime, "there", "back").await;
        node.discovery().sync_with(echo).await.expect("the nodes connect");
        out.when().subscribed().await;
        into.when().subscribed().await;
        Self { node, streams: Some((out, into)) }
    }

    /// Makes one round trip at a time for `time`, and returns their latencies. Needs tokio.
    pub(crate) async fn run(&mut self, time: Duration) -> Vec<Duration> {
        let (out, mut into) = self.streams.take().expect("runs do not overlap");
        let run = tokio::spawn(async move {
            let mut trips = Vec::new();
            let (start, template) = (Instant::now(), Small::first());
            while start.elapsed() < time {
                let sent = Instant::now();
                let number = trips.len() as u64;
                out.send(template.numbered(number)).await.expect("the stream is open");
                let item = into.next().await.expect("the item returns");
                assert_eq!(item.number(), number);
                trips.push(sent.elapsed());
            }
            (trips, out, into)
        });
        let (trips, out, into) = run.await.expect("the task does not panic");
        self.streams = Some((out, into));
        trips
    }

    pub(crate) async fn shutdown(self) {
        self.node.shutdown().await;
    }
}

/// Starts a flow that makes one round trip at a time, and counts each as an item.
pub(crate) async fn round_trips(runtime: &NodeRuntime) -> Flow {
    let (mut flow, echo) = (Flow::new(), echo(runtime).await);
    let PingPong { node, streams } = PingPong::to(runtime, echo.local().addr()).await;
    let (out, mut into) = streams.expect("no run has started");
    let (mut gate, count) = (flow.gate(), flow.counter());
    flow.keep.push(Box::new([node, echo]));
    runtime.spawn(async move {
        for number in 0.. {
            gate.opened().await;
            let Ok(()) = out.send(Small::first().numbered(number)).await else { return };
            let Some(item) = into.next().await else { return };
            receive(&count, item.number());
        }
    });
    flow
}
