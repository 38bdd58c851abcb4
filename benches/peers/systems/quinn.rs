//! Raw quinn on tokio, which shows what QUIC can reach without mosaik's protocol above it.
//!
//! The endpoint and the transport have quinn's default settings, which include CUBIC, MTU discovery
//! and segmentation offload. Two things are as in mosaik, because their defaults would slow quinn
//! down: the cipher is AES-128-GCM from *ring*, and the socket has buffers of 2 MiB.
//!
//! Each subscriber has a connection with one stream of length-prefixed items, and a task that
//! writes it. Small items are packed into writes of 64 KiB, and large ones are not copied. The
//! subscriber copies only the items that span chunks. Round trips have a stream of their own with a
//! higher priority, and each call opens a stream.

use std::{net::UdpSocket, sync::Arc, time::Instant};

use anyhow::{Context as _, Result};
use bytes::{BufMut as _, Bytes, BytesMut};
use quinn::{
    ClientConfig, Connection, Endpoint, EndpointConfig, RecvStream, SendStream, ServerConfig,
    TokioRuntime,
    crypto::rustls::QuicClientConfig,
    rustls::{
        self, CipherSuite, RootCertStore,
        pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
    },
};
use socket2::SockRef;
use tokio::sync::OnceCell;

use super::{
    Messaging,
    setup::{CERTIFICATE, KEY, write_certificate},
};
use crate::{
    end::{End, spawn},
    meter::Latencies,
    role::Role,
};

const SOCKET_BUFFER: usize = 2 << 20;
/// The size of a write of small items.
const BATCH: usize = 64 << 10;
/// The maximum number of chunks per read.
const CHUNKS: usize = 64;
/// The size of an item's length prefix.
const PREFIX: usize = 4;
/// The maximum size of a request or a response.
const CALL_BYTES: usize = 1 << 20;

pub(crate) struct Quinn {
    endpoint: Endpoint,
    /// The first connection, which the bulk stream shares with round trips and calls.
    connection: OnceCell<Connection>,
}

impl Quinn {
    fn bind(end: &End, server: Option<ServerConfig>) -> Result<Endpoint> {
        let socket = UdpSocket::bind(end.any_port())?;
        SockRef::from(&socket).set_recv_buffer_size(SOCKET_BUFFER)?;
        SockRef::from(&socket).set_send_buffer_size(SOCKET_BUFFER)?;
        Ok(Endpoint::new(EndpointConfig::default(), server, socket, Arc::new(TokioRuntime))?)
    }

    async fn accept(&self) -> Result<Connection> {
        Ok(self.endpoint.accept().await.context("the endpoint is closed")?.await?)
    }

    async fn connection(&self) -> Result<&Connection> {
        self.connection.get_or_try_init(|| self.accept()).await
    }
}

impl Messaging for Quinn {
    type Caller = Connection;

    async fn listen(end: &End) -> Result<(Self, String)> {
        write_certificate(end)?;
        let chain = vec![CertificateDer::from_pem_file(CERTIFICATE)?];
        let config = ServerConfig::with_single_cert(chain, PrivateKeyDer::from_pem_file(KEY)?)?;
        let endpoint = Self::bind(end, Some(config))?;
        let address = endpoint.local_addr()?.to_string();
        Ok((Self { endpoint, connection: OnceCell::new() }, address))
    }

    async fn connect(end: &End, address: &str) -> Result<Self> {
        let endpoint = Self::bind(end, None)?;
        let name = end.link.ip(Role::Server).to_string();
        let connection = endpoint.connect_with(client_config()?, address.parse()?, &name)?.await?;
        Ok(Self { endpoint, connection: connection.into() })
    }

    async fn publish(&self, item: Bytes, subscribers: usize) -> Result<()> {
        let mut connections = vec![self.connection().await?.clone()];
        while connections.len() < subscribers {
            connections.push(self.accept().await?);
        }
        for connection in connections {
            // A client subscribes by opening an empty stream.
            connection.accept_uni().await?;
            spawn(send_items(connection.open_uni().await?, item.clone()));
        }
        std::future::pending().await
    }

    async fn subscribe(&self, on_item: impl Fn(usize) + Send + Sync + 'static) -> Result<()> {
        let connection = self.connection().await?;
        connection.open_uni().await?.finish()?;
        let mut stream = connection.accept_uni().await?;
        let mut chunks = [const { Bytes::new() }; CHUNKS];
        let mut items = Items::default();
        while let Some(count) = stream.read_chunks(&mut chunks).await? {
            for chunk in &mut chunks[..count] {
                items.push(&std::mem::take(chunk), |item| on_item(item.len()));
            }
        }
        Ok(())
    }

    async fn echo(&self) -> Result<()> {
        let (mut send, mut recv) = self.connection().await?.accept_bi().await?;
        send.set_priority(1)?;
        while let Some(chunk) = recv.read_chunk(usize::MAX, true).await? {
            send.write_chunk(chunk.bytes).await?;
        }
        Ok(())
    }

    async fn ping(&self, item: Bytes, latencies: &Latencies) -> Result<()> {
        let (mut send, mut recv) = self.connection().await?.open_bi().await?;
        let mut response = vec![0; item.len()];
        loop {
            let start = Instant::now();
            send.write_chunk(item.clone()).await?;
            recv.read_exact(&mut response).await?;
            latencies.record(start);
        }
    }

    async fn answer(&self) -> Result<()> {
        let connection = self.connection().await?;
        loop {
            let (send, recv) = connection.accept_bi().await?;
            tokio::spawn(answer_call(send, recv));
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

/// Trusts the server's certificate, and offers only AES-128-GCM.
fn client_config() -> Result<ClientConfig> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(CERTIFICATE)?)?;
    #[allow(deprecated, reason = "mosaik uses ring (ADR 0020)")]
    let mut provider = rustls::crypto::ring::default_provider();
    provider.cipher_suites.retain(|it| it.suite() == CipherSuite::TLS13_AES_128_GCM_SHA256);
    let tls = rustls::ClientConfig::builder_with_provider(Arc::new(provider))
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Ok(ClientConfig::new(Arc::new(QuicClientConfig::try_from(tls)?)))
}

async fn send_items(mut stream: SendStream, item: Bytes) -> Result<()> {
    let prefix = Bytes::copy_from_slice(&u32::try_from(item.len())?.to_be_bytes());
    loop {
        if item.len() >= BATCH {
            stream.write_all_chunks(&mut [prefix.clone(), item.clone()]).await?;
        } else {
            let mut batch = BytesMut::with_capacity(BATCH + PREFIX + item.len());
            while batch.len() < BATCH {
                batch.put_slice(&prefix);
                batch.put_slice(&item);
            }
            stream.write_chunk(batch.freeze()).await?;
        }
    }
}

async fn answer_call(mut send: SendStream, mut recv: RecvStream) -> Result<()> {
    send.write_chunk(recv.read_to_end(CALL_BYTES).await?.into()).await?;
    Ok(send.finish()?)
}

/// Splits the chunks of a stream into items.
#[derive(Default)]
struct Items {
    /// The start of an item that continues in the next chunk, with its prefix.
    partial: Vec<u8>,
}

impl Items {
    fn push(&mut self, mut chunk: &[u8], on_item: impl Fn(&[u8])) {
        while !self.partial.is_empty() && !chunk.is_empty() {
            let missing = frame_size(&self.partial).unwrap_or(PREFIX) - self.partial.len();
            let (more, rest) = chunk.split_at(missing.min(chunk.len()));
            self.partial.extend_from_slice(more);
            chunk = rest;
            if frame_size(&self.partial) == Some(self.partial.len()) {
                on_item(&self.partial[PREFIX..]);
                self.partial.clear();
            }
        }
        while let Some((frame, rest)) = frame_size(chunk).and_then(|it| chunk.split_at_checked(it))
        {
            on_item(&frame[PREFIX..]);
            chunk = rest;
        }
        self.partial.extend_from_slice(chunk);
    }
}

/// Returns the size of the first item with its prefix, if `bytes` has the whole prefix.
fn frame_size(bytes: &[u8]) -> Option<usize> {
    Some(PREFIX + u32::from_be_bytes(*bytes.first_chunk()?) as usize)
}
