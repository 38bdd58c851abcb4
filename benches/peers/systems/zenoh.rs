//! zenoh in peer mode over TCP, TLS or QUIC, without scouting. Publishers block when the link is
//! full, subscribers use callbacks, and round trips and queries bypass batching.

use std::{
    future::pending,
    time::{Duration, Instant},
};

use anyhow::{Error, Result};
use bytes::Bytes;
use tokio::{task::block_in_place, time::sleep};
use zenoh::{
    Config, Session, Wait as _,
    bytes::ZBytes,
    pubsub::Publisher,
    qos::CongestionControl,
    query::{ConsolidationMode, Querier},
};

use super::{
    Messaging,
    setup::{CERTIFICATE, KEY, free_addresses, write_certificate},
};
use crate::{end::End, meter::Latencies, system::System};

/// The interval between checks for a matching subscriber or queryable.
const POLL: Duration = Duration::from_millis(5);

pub(crate) struct Zenoh(Session);

impl Zenoh {
    async fn open(listen: &[&str], connect: &[&str]) -> Result<Self> {
        let mut config = Config::default();
        for (key, value) in [
            ("scouting/multicast/enabled", "false"),
            ("scouting/gossip/enabled", "false"),
            ("listen/endpoints", &format!("{listen:?}")),
            ("connect/endpoints", &format!("{connect:?}")),
            ("transport/link/tls/root_ca_certificate", &format!("{CERTIFICATE:?}")),
            ("transport/link/tls/listen_certificate", &format!("{CERTIFICATE:?}")),
            ("transport/link/tls/listen_private_key", &format!("{KEY:?}")),
        ] {
            config.insert_json5(key, value).map_err(Error::msg)?;
        }
        zenoh::open(config).await.map(Self).map_err(Error::msg)
    }

    /// Returns a publisher once it has a subscriber.
    async fn publisher(&self, key: &'static str, express: bool) -> Result<Publisher<'static>> {
        let builder = self.0.declare_publisher(key).congestion_control(CongestionControl::Block);
        let publisher = builder.express(express).await.map_err(Error::msg)?;
        while !publisher.matching_status().await.map_err(Error::msg)?.matching() {
            sleep(POLL).await;
        }
        Ok(publisher)
    }
}

impl Messaging for Zenoh {
    type Caller = Querier<'static>;

    async fn listen(end: &End) -> Result<(Self, String)> {
        write_certificate(end)?;
        let [address] = free_addresses(end)?;
        let address = match end.system {
            System::ZenohTls => format!("tls/{address}"),
            System::ZenohQuic => format!("quic/{address}"),
            _ => format!("tcp/{address}"),
        };
        Ok((Self::open(&[&address], &[]).await?, address))
    }

    async fn connect(_: &End, address: &str) -> Result<Self> {
        Self::open(&[], &[address]).await
    }

    async fn publish(&self, item: Bytes, _: usize) -> Result<()> {
        let (publisher, item) = (self.publisher("items", false).await?, ZBytes::from(item));
        block_in_place(|| {
            loop {
                publisher.put(item.clone()).wait().map_err(Error::msg)?;
            }
        })
    }

    async fn subscribe(&self, on_item: impl Fn(usize) + Send + Sync + 'static) -> Result<()> {
        let subscriber =
            self.0.declare_subscriber("items").callback(move |item| on_item(item.payload().len()));
        let _subscriber = subscriber.await.map_err(Error::msg)?;
        pending().await
    }

    async fn echo(&self) -> Result<()> {
        let pongs = self.publisher("pong", true).await?;
        let pings = self.0.declare_subscriber("ping");
        let pings = pings.callback(move |ping| drop(pongs.put(ping.payload().clone()).wait()));
        let _pings = pings.await.map_err(Error::msg)?;
        pending().await
    }

    async fn ping(&self, item: Bytes, latencies: &Latencies) -> Result<()> {
        let pongs = self.0.declare_subscriber("pong").await.map_err(Error::msg)?;
        let (pings, item) = (self.publisher("ping", true).await?, ZBytes::from(item));
        block_in_place(|| {
            loop {
                let start = Instant::now();
                pings.put(item.clone()).wait().map_err(Error::msg)?;
                pongs.recv().map_err(Error::msg)?;
                latencies.record(start);
            }
        })
    }

    async fn answer(&self) -> Result<()> {
        let queryable = self.0.declare_queryable("echo").callback(|query| {
            let payload = query.payload().cloned().unwrap_or_default();
            drop(query.reply("echo", payload).express(true).wait());
        });
        let _queryable = queryable.await.map_err(Error::msg)?;
        pending().await
    }

    async fn caller(&self) -> Result<Self::Caller> {
        let builder = self.0.declare_querier("echo").consolidation(ConsolidationMode::None);
        let builder = builder.congestion_control(CongestionControl::Block);
        let querier = builder.express(true).await.map_err(Error::msg)?;
        while !querier.matching_status().await.map_err(Error::msg)?.matching() {
            sleep(POLL).await;
        }
        Ok(querier)
    }

    async fn call(querier: &Self::Caller, argument: Bytes) -> Result<Bytes> {
        let replies = querier.get().payload(argument).await.map_err(Error::msg)?;
        let reply = replies.recv_async().await.map_err(Error::msg)?;
        let sample = reply.into_result().map_err(Error::msg)?;
        Ok(sample.payload().to_bytes().into_owned().into())
    }
}
