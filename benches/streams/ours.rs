//! Our side: nodes in this process, as a program would use them.

use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};

use mosaik::{
    Network, NetworkId, StreamId,
    discovery::Config,
    proto::discovery::EndpointAddr,
    streams::{Consumer, Producer},
};

use crate::side::{Load, PACK, Side, Small, receive};

async fn node(network: NetworkId) -> Network {
    let loopback = SocketAddr::from(([127, 0, 0, 1], 0));
    Network::builder(network)
        .with_addresses([loopback])
        .with_discovery(Config::builder().no_auto_bootstrap())
        .build()
        .await
        .expect("a node")
}

async fn linked(from: &Network, network: NetworkId) -> Network {
    let node = node(network).await;
    node.discovery().sync_with(from.local().addr()).await.expect("the nodes meet");
    node
}

/// One producer and `fan_out` consumers, each a node.
pub(crate) async fn flow<D: Load>(fan_out: usize) -> Side {
    let mut side = Side::new();
    let network = NetworkId::random();
    let origin = node(network).await;
    let producer = origin.streams().produce::<D>();
    for _ in 0..fan_out {
        let node = linked(&origin, network).await;
        let mut consumer = node.streams().consume::<D>();
        consumer.when().subscribed().await;
        let count = side.counter();
        side.keep.push(Box::new(node));
        side.tasks.spawn(async move {
            while let Some(item) = consumer.next().await {
                receive(&count, item.number());
            }
        });
    }
    producer.when().subscribed().minimum_of(fan_out).await;
    side.keep.push(Box::new(origin));
    let mut gate = side.gate();
    side.tasks.spawn(async move {
        let template = D::first();
        for number in 0.. {
            if number % (PACK / D::BYTES).clamp(1, 64) as u64 == 0 {
                gate.opened().await;
            }
            producer.send(template.numbered(number)).await.expect("sent");
        }
    });
    side
}

/// A node with a stream in each direction.
async fn ends(out: &str, into: &str) -> (Network, Producer<Small>, Consumer<Small>) {
    let node = node(NetworkId::from("mosaik.bench.pingpong")).await;
    let producer = node.streams().producer().with_stream_id(StreamId::from(out)).build();
    let consumer = node.streams().consumer().with_stream_id(StreamId::from(into)).build();
    (node, producer.expect("a producer"), consumer)
}

/// A node that sends back every item.
pub(crate) async fn echo() -> Network {
    let (node, out, mut into) = ends("back", "there").await;
    tokio::spawn(async move {
        while let Some(item) = into.next().await {
            out.send(item).await.expect("echoed");
        }
    });
    node
}

/// A node with streams to and from an [`echo`].
pub(crate) struct PingPong {
    near: Network,
    ends: Option<(Producer<Small>, Consumer<Small>)>,
}

impl PingPong {
    pub(crate) async fn to(echo: EndpointAddr) -> Self {
        let (near, out, into) = ends("there", "back").await;
        near.discovery().sync_with(echo).await.expect("the nodes meet");
        out.when().subscribed().await;
        into.when().subscribed().await;
        Self { near, ends: Some((out, into)) }
    }

    /// Makes round trips, one after the other, and returns their times.
    pub(crate) async fn run(&mut self, time: Duration) -> Vec<Duration> {
        let (out, mut into) = self.ends.take().expect("runs follow each other");
        let run = tokio::spawn(async move {
            let mut trips = Vec::new();
            let (start, template) = (Instant::now(), Small::first());
            while start.elapsed() < time {
                let sent = Instant::now();
                let number = trips.len() as u64;
                out.send(template.numbered(number)).await.expect("sent");
                let item = into.next().await.expect("an echo");
                assert_eq!(item.number(), number);
                trips.push(sent.elapsed());
            }
            (trips, out, into)
        });
        let (trips, out, into) = run.await.expect("a run");
        self.ends = Some((out, into));
        trips
    }

    pub(crate) async fn end(self) {
        self.near.shutdown().await;
    }
}
