//! zenoh between peers over TCP, without scouting: publishers that block, subscribers with callbacks, and round trips that
//! bypass batching.

use std::{future::pending, net::TcpListener, time::Duration};

use anyhow::{Error, Result};
use bytes::Bytes;
use tokio::task::block_in_place;
use zenoh::{Config, Session, Wait as _, bytes::ZBytes, pubsub::Publisher, qos::CongestionControl};

use super::{System, Trips};
use crate::LOOPBACK;

impl System for Session {
    async fn listen(_: &str) -> Result<(Self, String)> {
        let address = format!("tcp/{}", TcpListener::bind(LOOPBACK)?.local_addr()?);
        Ok((open(&[&address], &[]).await?, address))
    }

    async fn connect(address: &str) -> Result<Self> {
        open(&[], &[address]).await
    }

    async fn publish(self, item: Bytes, _: usize) -> Result<()> {
        let (publisher, item) = (publisher(&self, "items", false).await?, ZBytes::from(item));
        block_in_place(|| {
            loop {
                publisher.put(item.clone()).wait().map_err(Error::msg)?;
            }
        })
    }

    async fn subscribe(self, got: impl Fn(usize) + Send + Sync + 'static) -> Result<()> {
        let subscriber =
            self.declare_subscriber("items").callback(move |item| got(item.payload().len()));
        let _subscriber = subscriber.await.map_err(Error::msg)?;
        pending().await
    }

    async fn echo(self) -> Result<()> {
        let pongs = publisher(&self, "pong", true).await?;
        let pings = self
            .declare_subscriber("ping")
            .callback(move |ping| drop(pongs.put(ping.payload().clone()).wait()));
        let _pings = pings.await.map_err(Error::msg)?;
        pending().await
    }

    async fn ping(self, item: Bytes, trips: &mut Trips) -> Result<()> {
        let pongs = self.declare_subscriber("pong").await.map_err(Error::msg)?;
        let (pings, item) = (publisher(&self, "ping", true).await?, ZBytes::from(item));
        block_in_place(|| {
            while trips.another() {
                pings.put(item.clone()).wait().map_err(Error::msg)?;
                pongs.recv().map_err(Error::msg)?;
            }
            Ok(())
        })
    }
}

async fn open(listen: &[&str], connect: &[&str]) -> Result<Session> {
    let mut config = Config::default();
    for (key, value) in [
        ("scouting/multicast/enabled", "false"),
        ("scouting/gossip/enabled", "false"),
        ("listen/endpoints", &format!("{listen:?}")),
        ("connect/endpoints", &format!("{connect:?}")),
    ] {
        config.insert_json5(key, value).map_err(Error::msg)?;
    }
    zenoh::open(config).await.map_err(Error::msg)
}

/// A publisher, once it has a subscriber.
async fn publisher(
    session: &Session,
    key: &'static str,
    express: bool,
) -> Result<Publisher<'static>> {
    let builder = session.declare_publisher(key).congestion_control(CongestionControl::Block);
    let publisher = builder.express(express).await.map_err(Error::msg)?;
    while !publisher.matching_status().await.map_err(Error::msg)?.matching() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    Ok(publisher)
}
