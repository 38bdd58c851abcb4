//! iroh without relays or address lookup. A call opens a bidirectional stream.
//!
//! iroh has byte streams but no items. The publisher therefore prefixes each item with its length
//! and writes 64 KiB at a time. This is the best case, because no item is sent before a buffer is
//! full.

use std::time::Instant;

use anyhow::{Context as _, Result};
use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use iroh::{
    Endpoint, EndpointAddr, RelayMode,
    endpoint::{Connection, presets::Minimal},
};
use tokio::{io::AsyncReadExt as _, sync::OnceCell};

use super::Messaging;
use crate::{end::End, meter::Latencies};

const ALPN: &[u8] = b"bench";
const BUFFER: usize = 64 * 1024;
/// The maximum size of a request or a response.
const CALL_BYTES: usize = 1024 * 1024;

pub(crate) struct Iroh {
    endpoint: Endpoint,
    /// The first connection, which the bulk stream shares with round trips and calls.
    connection: OnceCell<Connection>,
}

impl Iroh {
    async fn bind(end: &End) -> Result<Endpoint> {
        let builder = Endpoint::builder(Minimal).relay_mode(RelayMode::Disabled);
        let builder = builder.clear_ip_transports().bind_addr(end.any_port())?;
        Ok(builder.alpns(vec![ALPN.to_vec()]).bind().await?)
    }

    async fn accept(&self) -> Result<Connection> {
        Ok(self.endpoint.accept().await.context("the endpoint is closed")?.await?)
    }

    async fn connection(&self) -> Result<&Connection> {
        self.connection.get_or_try_init(|| self.accept()).await
    }
}

impl Messaging for Iroh {
    type Caller = Connection;

    async fn listen(end: &End) -> Result<(Self, String)> {
        let endpoint = Self::bind(end).await?;
        let address = format!("{}@{}", endpoint.id(), endpoint.bound_sockets()[0]);
        Ok((Self { endpoint, connection: OnceCell::new() }, address))
    }

    async fn connect(end: &End, address: &str) -> Result<Self> {
        let (id, socket) = address.split_once('@').context("expected ID@ADDRESS")?;
        let server = EndpointAddr::new(id.parse()?).with_ip_addr(socket.parse()?);
        let endpoint = Self::bind(end).await?;
        Ok(Self { connection: endpoint.connect(server, ALPN).await?.into(), endpoint })
    }

    async fn publish(&self, item: Bytes, subscribers: usize) -> Result<()> {
        let mut streams = Vec::new();
        for nth in 0..subscribers {
            let connection =
                if nth == 0 { self.connection().await?.clone() } else { self.accept().await? };
            // A client subscribes by opening an empty stream.
            connection.accept_uni().await?;
            streams.push(connection.open_uni().await?);
        }
        loop {
            let mut buffer = BytesMut::with_capacity(BUFFER + 4 + item.len());
            while buffer.len() < BUFFER {
                buffer.put_u32(item.len() as u32);
                buffer.put_slice(&item);
            }
            let buffer = buffer.freeze();
            for stream in &mut streams {
                stream.write_chunk(buffer.clone()).await?;
            }
        }
    }

    async fn subscribe(&self, on_item: impl Fn(usize) + Send + Sync + 'static) -> Result<()> {
        let connection = self.connection().await?;
        connection.open_uni().await?.finish()?;
        let mut stream = connection.accept_uni().await?;
        let mut buffer = BytesMut::with_capacity(BUFFER);
        while stream.read_buf(&mut buffer).await? > 0 {
            while let Some(length) =
                buffer.first_chunk().map(|length| u32::from_be_bytes(*length) as usize)
                && buffer.len() >= 4 + length
            {
                buffer.advance(4);
                on_item(buffer.split_to(length).len());
            }
            buffer.reserve(BUFFER);
        }
        Ok(())
    }

    async fn echo(&self) -> Result<()> {
        let (mut send, mut recv) = self.connection().await?.accept_bi().await?;
        tokio::io::copy(&mut recv, &mut send).await?;
        Ok(())
    }

    async fn ping(&self, item: Bytes, latencies: &Latencies) -> Result<()> {
        let (mut send, mut recv) = self.connection().await?.open_bi().await?;
        let mut response = vec![0; item.len()];
        loop {
            let start = Instant::now();
            send.write_all(&item).await?;
            recv.read_exact(&mut response).await?;
            latencies.record(start);
        }
    }

    async fn answer(&self) -> Result<()> {
        let connection = self.connection().await?;
        loop {
            let (mut send, mut recv) = connection.accept_bi().await?;
            tokio::spawn(async move {
                send.write_all(&recv.read_to_end(CALL_BYTES).await?).await?;
                anyhow::Ok(send.finish()?)
            });
        }
    }

    async fn caller(&self) -> Result<Connection> {
        self.connection().await.cloned()
    }

    async fn call(connection: &Connection, argument: Bytes) -> Result<Bytes> {
        let (mut send, mut recv) = connection.open_bi().await?;
        send.write_chunk(argument).await?;
        send.finish()?;
        Ok(recv.read_to_end(CALL_BYTES).await?.into())
    }
}
