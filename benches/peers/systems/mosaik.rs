//! mosaik with its default settings, except that nodes do not look for peers by themselves.

pub(crate) mod member;
pub(crate) mod pipeline;

use std::{
    future::pending,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use bytes::Bytes;
use mosaik::{
    Network, NetworkId, collections::Map, discovery::Config, functions::Caller,
    network::NetworkBuilder, proto::discovery::EndpointAddr,
};
use tokio::time::sleep;

use super::{Messaging, Store};
use crate::{
    end::End,
    meter::{Latencies, until},
    role::Role,
    system::System,
};

/// The usual port of a node that has a host to itself.
pub(crate) const PORT: u16 = 4400;

/// Returns the builder of a node on this end's host.
pub(crate) fn node(end: &End) -> NetworkBuilder {
    let builder = Network::builder(NetworkId::from("mosaik.bench.peers"));
    #[cfg(feature = "aws-lc-rs")]
    let builder = builder.with_crypto_provider(rustls::crypto::aws_lc_rs::default_provider());
    builder
        .with_open_access()
        .with_addresses([end.any_port()])
        .with_memory_budget(end.memory_budget)
        .with_congestion_control(end.congestion_control)
        .with_bulk_over_tcp(end.bulk_over_tcp)
        .with_mdns(false)
        .with_port_mapping(false)
        .with_discovery(Config::builder().no_auto_bootstrap())
}

/// Returns the builder of a node as in the recommended setup, with [`PORT`] on UDP and TCP.
fn node_on_port(end: &End) -> NetworkBuilder {
    let address = end.address_of(end.role, PORT);
    node(end).with_addresses([address]).with_tcp_address(address)
}

/// Returns the addresses of the founders of a cluster.
fn seeds(end: &End) -> String {
    Vec::from_iter(Role::founders().map(|role| end.address_of(role, PORT).to_string())).join(",")
}

/// Returns the builder of a node for streams and calls. Behind a firewall, the first one of a host
/// gets the open port, and further ones can only dial.
fn messaging_node(end: &End) -> NetworkBuilder {
    static IS_PORT_TAKEN: AtomicBool = AtomicBool::new(false);
    if end.system == System::MosaikOnePort && !IS_PORT_TAKEN.swap(true, Relaxed) {
        node_on_port(end)
    } else {
        node(end)
    }
}

/// Starts a node and connects it to the node at `address`.
pub(crate) async fn connect(builder: NetworkBuilder, address: &str) -> Result<Network> {
    let node = builder.build().await?;
    node.discovery().sync_with(address.parse::<EndpointAddr>()?).await?;
    Ok(node)
}

/// Opens the benchmark's map as one of its writers.
pub(crate) fn join_map(node: &Network) -> Map<String, Bytes> {
    Map::new(node, "map")
}

/// Waits until the map has three voters and `node` is their leader. The other end calls [`follow`].
pub(crate) async fn lead(node: &Network, map: &Map<String, Bytes>) -> Result<()> {
    let (admin, id) = (map.admin(), node.local().id());
    map.when().online().await;
    // A group adds its voters after the first command.
    map.clear().await?;
    until(|| admin.status().voters.len() == 3).await;
    admin.when().leader_is(id).await;
    Ok(())
}

/// Transfers the leadership to the other end's member, if one of `nodes` is elected first.
pub(crate) fn follow(nodes: &[Network], maps: &[Map<String, Bytes>]) {
    let local = Vec::from_iter(nodes.iter().map(|node| node.local().id()));
    for (map, &id) in maps.iter().zip(&local) {
        let (admin, local) = (map.admin(), local.clone());
        tokio::spawn(async move {
            loop {
                let status = admin.status();
                let remote =
                    status.voters.iter().map(|it| it.replica.peer).find(|it| !local.contains(it));
                if status.voters.len() == 3 && status.leader == remote {
                    return;
                } else if status.voters.len() == 3 && status.leader == Some(id) {
                    // A failed transfer is retried.
                    let _ = admin.transfer(remote).await;
                }
                sleep(Duration::from_millis(10)).await;
            }
        });
    }
}

/// Streams and functions of one node.
pub(crate) struct Mosaik(Network);

impl Messaging for Mosaik {
    type Caller = Caller<Bytes, Bytes, ()>;

    async fn listen(end: &End) -> Result<(Self, String)> {
        let node = messaging_node(end).build().await?;
        let address = node.local().addr().to_string();
        Ok((Self(node), address))
    }

    async fn connect(end: &End, address: &str) -> Result<Self> {
        connect(messaging_node(end), address).await.map(Self)
    }

    async fn publish(&self, item: Bytes, subscribers: usize) -> Result<()> {
        let producer = self.0.streams().produce::<Bytes>();
        producer.when().subscribed().minimum_of(subscribers).await;
        loop {
            producer.send(item.clone()).await?;
        }
    }

    async fn subscribe(&self, on_item: impl Fn(usize) + Send + Sync + 'static) -> Result<()> {
        let mut consumer = self.0.streams().consume::<Bytes>();
        loop {
            on_item(consumer.next().await.context("the stream ended")?.len());
        }
    }

    async fn echo(&self) -> Result<()> {
        let mut pings = self.0.streams().consumer::<Bytes>().with_stream_id("ping").build();
        let pongs = self.0.streams().producer::<Bytes>().with_stream_id("pong").build()?;
        loop {
            pongs.send(pings.next().await.context("the stream ended")?).await?;
        }
    }

    async fn ping(&self, item: Bytes, latencies: &Latencies) -> Result<()> {
        let pings = self.0.streams().producer::<Bytes>().with_stream_id("ping").build()?;
        let mut pongs = self.0.streams().consumer::<Bytes>().with_stream_id("pong").build();
        pings.when().subscribed().await;
        pongs.when().subscribed().await;
        loop {
            let start = Instant::now();
            pings.send(item.clone()).await?;
            pongs.next().await.context("the stream ended")?;
            latencies.record(start);
        }
    }

    async fn answer(&self) -> Result<()> {
        let handler = self.0.functions().handler().with_function_id("echo");
        let _handler = handler.serve(|argument: Bytes, _| async move { Ok::<_, ()>(argument) })?;
        pending().await
    }

    async fn caller(&self) -> Result<Self::Caller> {
        let caller: Self::Caller = self.0.functions().caller().with_function_id("echo").build();
        caller.when().online().await;
        Ok(caller)
    }

    async fn call(caller: &Self::Caller, argument: Bytes) -> Result<Bytes> {
        Ok(caller.call(argument).await?)
    }
}

/// The nodes of one process, and their handles to a `Map` that is stored in data directories.
pub(crate) struct MosaikMap {
    nodes: Vec<Network>,
    maps: Vec<Map<String, Bytes>>,
}

impl MosaikMap {
    /// Opens the map on each node. Also returns the address of the first node.
    fn open(nodes: Vec<Network>) -> (Self, String) {
        let address = nodes[0].local().addr().to_string();
        (Self { maps: nodes.iter().map(join_map).collect(), nodes }, address)
    }
}

impl Store for MosaikMap {
    async fn followers(end: &End) -> Result<(Self, String)> {
        let member = |name| node(end).with_data_dir(name).with_founders(3);
        let first = member("first").build().await?;
        let second = connect(member("second"), &first.local().addr().to_string()).await?;
        let (store, address) = Self::open(vec![first, second]);
        follow(&store.nodes, &store.maps);
        Ok((store, address))
    }

    async fn leader(end: &End) -> Result<Self> {
        let node = connect(node(end).with_data_dir("leader").with_founders(3), &end.server).await?;
        let (store, _) = Self::open(vec![node]);
        lead(&store.nodes[0], &store.maps[0]).await?;
        Ok(store)
    }

    async fn single(end: &End) -> Result<(Self, String)> {
        let node = node(end).with_data_dir("single").with_founders(1).build().await?;
        Ok(Self::open(vec![node]))
    }

    async fn connect(end: &End) -> Result<Self> {
        Ok(Self { nodes: vec![connect(node(end), &end.server).await?], maps: Vec::new() })
    }

    async fn put(&self, key: String, value: Bytes) -> Result<()> {
        Ok(self.maps[0].insert(key, value).await.map(drop)?)
    }

    async fn put_all(&self, pairs: Vec<(String, Bytes)>) -> Result<()> {
        Ok(self.maps[0].extend(pairs).await.map(drop)?)
    }

    async fn read_all(&self) -> Result<usize> {
        let reader = Map::<String, Bytes>::reader(&self.nodes[0], "map");
        reader.when().online().await;
        Ok(reader.len())
    }
}
