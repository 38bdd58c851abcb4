//! mosaik with its defaults.

use anyhow::{Context as _, Result};
use bytes::Bytes;
use mosaik::{Network, proto::discovery::EndpointAddr};

use super::{System, Trips};
use crate::node;

impl System for Network {
    async fn listen(_: &str) -> Result<(Self, String)> {
        let node = node().await?;
        let address = node.local().addr().to_string();
        Ok((node, address))
    }

    async fn connect(address: &str) -> Result<Self> {
        let node = node().await?;
        node.discovery().sync_with(address.parse::<EndpointAddr>()?).await?;
        Ok(node)
    }

    async fn publish(self, item: Bytes, subscribers: usize) -> Result<()> {
        let producer = self.streams().produce::<Bytes>();
        producer.when().subscribed().minimum_of(subscribers).await;
        loop {
            producer.send(item.clone()).await?;
        }
    }

    async fn subscribe(self, got: impl Fn(usize) + Send + Sync + 'static) -> Result<()> {
        let mut consumer = self.streams().consume::<Bytes>();
        while let Some(item) = consumer.next().await {
            got(item.len());
        }
        Ok(())
    }

    async fn echo(self) -> Result<()> {
        let mut pings = self.streams().consumer::<Bytes>().with_stream_id("ping").build();
        let pongs = self.streams().producer::<Bytes>().with_stream_id("pong").build()?;
        while let Some(item) = pings.next().await {
            pongs.send(item).await?;
        }
        Ok(())
    }

    async fn ping(self, item: Bytes, trips: &mut Trips) -> Result<()> {
        let pings = self.streams().producer::<Bytes>().with_stream_id("ping").build()?;
        let mut pongs = self.streams().consumer::<Bytes>().with_stream_id("pong").build();
        pings.when().subscribed().await;
        pongs.when().subscribed().await;
        while trips.another() {
            pings.send(item.clone()).await?;
            pongs.next().await.context("the stream ended")?;
        }
        Ok(())
    }
}
