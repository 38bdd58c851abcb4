//! Core NATS with its default settings. `nats-server` is a third process on the server's host.
//!
//! NATS disconnects a slow subscriber instead of applying backpressure, so only the items that
//! arrive are counted. With TLS, the publisher's connection to the local server is encrypted too.

pub(crate) mod jetstream;

use std::{
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use async_nats::{Client, ConnectOptions};
use bytes::Bytes;
use futures::StreamExt as _;
use tokio::{
    net::TcpStream,
    time::{sleep, timeout},
};

use super::{
    Messaging,
    setup::{CERTIFICATE, KEY, free_addresses, write_certificate},
};
use crate::{end::End, meter::Latencies, process::Process};

/// The interval between attempts to reach a server or a subscriber that is still starting.
const RETRY: Duration = Duration::from_millis(10);

pub(crate) struct Nats {
    client: Client,
    _server: Option<Process>,
}

impl Nats {
    /// Sends requests to `subject` until a subscriber answers.
    async fn await_responder(&self, subject: &'static str) {
        while self.client.request(subject, Bytes::new()).await.is_err() {
            sleep(RETRY).await;
        }
    }

    /// Answers the first `count` requests to `subject` with their payload.
    async fn respond(&self, subject: &'static str, count: usize) -> Result<()> {
        let mut requests = self.client.subscribe(subject).await?.take(count);
        while let Some(request) = requests.next().await {
            self.client.publish(request.reply.context("not a request")?, request.payload).await?;
        }
        Ok(())
    }
}

impl Messaging for Nats {
    type Caller = Client;

    async fn listen(end: &End) -> Result<(Self, String)> {
        let ([address], mut server) = (free_addresses(end)?, Command::new("nats-server"));
        server.args(["--addr", &address.ip().to_string(), "--port", &address.port().to_string()]);
        if end.system.uses_tls() {
            write_certificate(end)?;
            server.args(["--tls", "--tlscert", CERTIFICATE, "--tlskey", KEY]);
        }
        let server = Process::start(server.stdout(Stdio::null()).stderr(Stdio::null()))?;
        while TcpStream::connect(address).await.is_err() {
            sleep(RETRY).await;
        }
        let (address, _server) = (address.to_string(), Some(server));
        Ok((Self { _server, ..Self::connect(end, &address).await? }, address))
    }

    async fn connect(end: &End, address: &str) -> Result<Self> {
        let mut options = ConnectOptions::new();
        if end.system.uses_tls() {
            options = options.require_tls(true).add_root_certificates(CERTIFICATE.into());
        }
        Ok(Self { client: options.connect(address).await?, _server: None })
    }

    async fn publish(&self, item: Bytes, subscribers: usize) -> Result<()> {
        self.respond("subscribed", subscribers).await?;
        loop {
            self.client.publish("items", item.clone()).await?;
        }
    }

    async fn subscribe(&self, on_item: impl Fn(usize) + Send + Sync + 'static) -> Result<()> {
        let mut items = self.client.subscribe("items").await?;
        self.await_responder("subscribed").await;
        loop {
            on_item(items.next().await.context("the subscription ended")?.payload.len());
        }
    }

    async fn echo(&self) -> Result<()> {
        let mut pings = self.client.subscribe("ping").await?;
        self.respond("echoing", 1).await?;
        loop {
            let ping = pings.next().await.context("the subscription ended")?;
            self.client.publish("pong", ping.payload).await?;
        }
    }

    async fn ping(&self, item: Bytes, latencies: &Latencies) -> Result<()> {
        let mut pongs = self.client.subscribe("pong").await?;
        self.await_responder("echoing").await;
        loop {
            let start = Instant::now();
            self.client.publish("ping", item.clone()).await?;
            let pong = timeout(Duration::from_secs(10), pongs.next()).await;
            pong.context("no response within 10 s")?.context("the subscription ended")?;
            latencies.record(start);
        }
    }

    async fn answer(&self) -> Result<()> {
        self.respond("echo", usize::MAX).await
    }

    async fn caller(&self) -> Result<Client> {
        self.await_responder("echo").await;
        Ok(self.client.clone())
    }

    async fn call(client: &Client, argument: Bytes) -> Result<Bytes> {
        Ok(client.request("echo", argument).await?.payload)
    }
}
