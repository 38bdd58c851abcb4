//! Core NATS with its defaults. It holds no publisher back for a slow subscriber, so not all that is published is counted.

use std::time::Duration;

use anyhow::{Context as _, Result};
use async_nats::Client;
use bytes::Bytes;
use futures::StreamExt as _;

use super::{System, Trips};

impl System for Client {
    async fn listen(server: &str) -> Result<(Self, String)> {
        Ok((async_nats::connect(server).await?, server.to_owned()))
    }

    async fn connect(address: &str) -> Result<Self> {
        Ok(async_nats::connect(address).await?)
    }

    async fn publish(self, item: Bytes, _: usize) -> Result<()> {
        loop {
            Self::publish(&self, "items", item.clone()).await?;
        }
    }

    async fn subscribe(self, got: impl Fn(usize) + Send + Sync + 'static) -> Result<()> {
        let mut items = Self::subscribe(&self, "items").await?;
        while let Some(item) = items.next().await {
            got(item.payload.len());
        }
        Ok(())
    }

    async fn echo(self) -> Result<()> {
        let mut pings = Self::subscribe(&self, "ping").await?;
        while let Some(ping) = pings.next().await {
            Self::publish(&self, "pong", ping.payload).await?;
        }
        Ok(())
    }

    async fn ping(self, item: Bytes, trips: &mut Trips) -> Result<()> {
        let mut pongs = Self::subscribe(&self, "pong").await?;
        // Pings are lost until the other end has subscribed.
        loop {
            Self::publish(&self, "ping", item.clone()).await?;
            if tokio::time::timeout(Duration::from_secs(1), pongs.next()).await.is_ok() {
                break;
            }
        }
        while trips.another() {
            Self::publish(&self, "ping", item.clone()).await?;
            pongs.next().await.context("the subscription ended")?;
        }
        Ok(())
    }
}
