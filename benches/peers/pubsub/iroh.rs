//! iroh without relays and address lookup. It has streams of bytes and no items, so the publisher puts a length in front of
//! each and writes 64 KiB at a time, which is the best case: no item has to leave before a buffer is full.

use anyhow::{Context as _, Result};
use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use iroh::{
    Endpoint, EndpointAddr, RelayMode,
    endpoint::{Connection, presets::Minimal},
};
use tokio::io::AsyncReadExt as _;

use super::{System, Trips};
use crate::LOOPBACK;

const ALPN: &[u8] = b"bench";
const BUFFER: usize = 64 * 1024;

/// An endpoint, with the address of the other end if it is the one that dials.
pub(super) struct Iroh(Endpoint, Option<EndpointAddr>);

impl Iroh {
    async fn connection(&self) -> Result<Connection> {
        Ok(match self.1.clone() {
            Some(other) => self.0.connect(other, ALPN).await?,
            None => self.0.accept().await.context("the endpoint is closed")?.await?,
        })
    }
}

impl System for Iroh {
    async fn listen(_: &str) -> Result<(Self, String)> {
        let endpoint = bind().await?;
        let address = format!("{}@{}", endpoint.id(), endpoint.bound_sockets()[0]);
        Ok((Self(endpoint, None), address))
    }

    async fn connect(address: &str) -> Result<Self> {
        let (id, socket) = address.split_once('@').context("no address of iroh")?;
        Ok(Self(bind().await?, Some(EndpointAddr::new(id.parse()?).with_ip_addr(socket.parse()?))))
    }

    async fn publish(self, item: Bytes, subscribers: usize) -> Result<()> {
        let mut streams = Vec::new();
        for _ in 0..subscribers {
            streams.push(self.connection().await?.open_uni().await?);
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

    async fn subscribe(self, got: impl Fn(usize) + Send + Sync + 'static) -> Result<()> {
        let mut stream = self.connection().await?.accept_uni().await?;
        let mut buffer = BytesMut::with_capacity(BUFFER);
        while stream.read_buf(&mut buffer).await? > 0 {
            while let Some(length) =
                buffer.first_chunk().map(|length| u32::from_be_bytes(*length) as usize)
                && buffer.len() >= 4 + length
            {
                buffer.advance(4);
                got(buffer.split_to(length).len());
            }
            buffer.reserve(BUFFER);
        }
        Ok(())
    }

    async fn echo(self) -> Result<()> {
        let (mut send, mut recv) = self.connection().await?.accept_bi().await?;
        tokio::io::copy(&mut recv, &mut send).await?;
        Ok(())
    }

    async fn ping(self, item: Bytes, trips: &mut Trips) -> Result<()> {
        let (mut send, mut recv) = self.connection().await?.open_bi().await?;
        let mut answer = vec![0; item.len()];
        while trips.another() {
            send.write_all(&item).await?;
            recv.read_exact(&mut answer).await?;
        }
        Ok(())
    }
}

async fn bind() -> Result<Endpoint> {
    let builder = Endpoint::builder(Minimal).relay_mode(RelayMode::Disabled).clear_ip_transports();
    Ok(builder.bind_addr(LOOPBACK)?.alpns(vec![ALPN.to_vec()]).bind().await?)
}
