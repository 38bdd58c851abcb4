//! A peer with a valid key that can write any bytes.

use std::{net::Ipv4Addr, sync::Arc};

use mosaik::{
    Bytes, CloseCode, Criteria, Network, NetworkId, PeerId, SecretKey, StreamId,
    driver::transport::{ChunkRead as _, ChunkWrite as _, Link as _, Transport as _},
    proto::{
        internal::{FrameReader, header},
        links::{DialError, DownReason},
        wire::{self, Frame, Head, PROTOCOL_VERSION},
    },
};
use mosaik_driver::conformance::StandaloneTransport;
use mosaik_driver::internal::{StandaloneChannel, StandaloneLink};
use mosaik_fixtures::bare_transport::bare_transport;
use mosaik_testkit::soon;

use super::{
    CONTROL, HELLO, READY, STREAM,
    entries::{Fields, hello},
};

/// A malicious peer with its own key and transport.
pub(crate) struct Hostile {
    pub(crate) network: NetworkId,
    pub(crate) key: SecretKey,
    /// The fields of the peer entry that it sends.
    pub(crate) fields: Fields,
    pub(crate) transport: Arc<StandaloneTransport>,
}

impl Hostile {
    pub(crate) fn new(network: NetworkId) -> Self {
        Self::bound(network, Ipv4Addr::LOCALHOST.octets())
    }

    /// Binds the peer to an address of its own within loopback.
    pub(crate) fn bound(network: NetworkId, ip: [u8; 4]) -> Self {
        let key = SecretKey::generate();
        let transport = Arc::new(bare_transport(&key, ip));
        let mut fields = Fields::honest(network, &key);
        fields.addrs = transport.local_addrs();
        Self { network, key, fields, transport }
    }

    pub(crate) fn id(&self) -> PeerId {
        self.key.public()
    }

    /// Returns the peer's current entry, correctly encoded and signed.
    pub(crate) fn entry(&self) -> Vec<u8> {
        self.fields.signed(&self.key)
    }

    /// Returns a valid `HELLO` payload with the peer's current entry.
    pub(crate) fn hello(&self) -> Vec<u8> {
        hello(PROTOCOL_VERSION, self.network, 0, &self.entry())
    }

    pub(crate) async fn try_connect(&self, to: &Network) -> Result<Raw, DialError> {
        let addrs = to.local().addr().addrs.into_iter().collect();
        let link = soon(self.transport.dial(to.local().id(), addrs)).await?;
        link.admitted();
        Ok(Raw { link, home: self.transport.clone() })
    }

    /// Opens a link without sending anything.
    pub(crate) async fn connect(&self, to: &Network) -> Raw {
        self.try_connect(to).await.expect("a link")
    }

    /// Opens a link and completes the handshake. Returns the link and its control channel.
    pub(crate) async fn join(&self, to: &Network) -> (Raw, Pipe) {
        let raw = self.connect(to).await;
        let mut control = raw.open(CONTROL).await;
        control.frame(HELLO, &self.hello()).await;
        let answer = control.next().await.expect("a hello");
        assert_eq!(answer.kind, HELLO);
        control.frame(READY, &[]).await;
        (raw, control)
    }
}

/// A link on which the test speaks the protocol, or breaks it.
#[derive(Clone)]
pub(crate) struct Raw {
    pub(crate) link: StandaloneLink,
    /// The transport, kept because dropping it closes its links.
    pub(crate) home: Arc<StandaloneTransport>,
}

impl Raw {
    /// Opens a channel with this first byte.
    pub(crate) async fn open(&self, first: u8) -> Pipe {
        let mut pipe = self.open_silent().await;
        pipe.send(&[first]).await;
        pipe
    }

    /// Opens a channel without sending anything, so the other end does not see it yet.
    pub(crate) async fn open_silent(&self) -> Pipe {
        soon(self.link.open()).await.map(Pipe::new).expect("a channel")
    }

    /// Opens a stream channel that begins with these bytes.
    pub(crate) async fn stream(&self, bytes: &[u8]) -> Pipe {
        let mut pipe = self.open(STREAM).await;
        pipe.send(bytes).await;
        pipe
    }

    /// The next channel that the other end opens.
    pub(crate) async fn accept(&self) -> Pipe {
        soon(self.link.accept()).await.map(Pipe::new).expect("a channel")
    }

    /// Waits for the end of the link, and returns the reason.
    pub(crate) async fn down(&self) -> DownReason {
        soon(self.link.closed()).await
    }

    /// Waits until the other end closes the link, and returns the code.
    pub(crate) async fn closed(&self) -> CloseCode {
        match self.down().await {
            DownReason::Closed(code) => code,
            other => panic!("the link ended by {other:?}"),
        }
    }

    pub(crate) fn close(&self) {
        self.link.close(CloseCode::CANCELLED);
    }
}

/// Both directions of a channel.
pub(crate) struct Pipe {
    read: StandaloneChannel,
    write: StandaloneChannel,
    reader: FrameReader,
    chunks: Vec<Bytes>,
    rest: Bytes,
}

impl Pipe {
    fn new((read, write): (StandaloneChannel, StandaloneChannel)) -> Self {
        let (reader, rest) = (FrameReader::new(), Bytes::new());
        Self { read, write, reader, chunks: Vec::new(), rest }
    }

    /// Writes bytes. An error is ignored, because the other end may have closed the channel
    /// already.
    pub(crate) async fn send(&mut self, bytes: &[u8]) {
        let _ = soon(self.write.write(Head::new(), Bytes::copy_from_slice(bytes))).await;
    }

    pub(crate) async fn frame(&mut self, kind: u8, payload: &[u8]) {
        self.send(&frame(kind, payload)).await;
    }

    /// Reads the protocol byte of a channel that the other end opened.
    pub(crate) async fn first(&mut self) -> u8 {
        self.more().await.expect("a byte");
        self.rest.split_to(1)[0]
    }

    /// Reads the next frame from the other end.
    pub(crate) async fn next(&mut self) -> Result<Frame, DownReason> {
        loop {
            if let Some(frame) = self.reader.read(&mut self.rest, |_| Some(u32::MAX)).expect("any")
            {
                return Ok(frame);
            }
            self.more().await?;
        }
    }

    async fn more(&mut self) -> Result<(), DownReason> {
        while self.chunks.is_empty() {
            if !soon(self.read.read(&mut self.chunks)).await? {
                return Err(DownReason::Finished);
            }
        }
        self.rest = self.chunks.remove(0);
        Ok(())
    }

    /// Waits until the other end closes the channel, or the link with it, and returns the code.
    pub(crate) async fn ended(&mut self) -> CloseCode {
        loop {
            match self.next().await {
                Ok(_) => {}
                Err(DownReason::Closed(code)) => return code,
                Err(other) => panic!("the channel ended by {other:?}"),
            }
        }
    }
}

/// A frame with the correct length.
pub(crate) fn frame(kind: u8, payload: &[u8]) -> Vec<u8> {
    [&header(kind, payload.len() as u32), payload].concat()
}

/// The header of a frame, without its payload.
pub(crate) fn announced(kind: u8, length: u32) -> Vec<u8> {
    header(kind, length).to_vec()
}

/// Encodes a valid `SUBSCRIBE` frame.
pub(crate) fn subscribe(stream: &StreamId) -> Vec<u8> {
    subscribe_with(stream, (1_000, 1_000_000), None)
}

/// Encodes a `SUBSCRIBE` frame with this initial credit and resume position.
pub(crate) fn subscribe_with(
    stream: &StreamId,
    grant: (u64, u64),
    resume: Option<(u64, u64)>,
) -> Vec<u8> {
    let window = (1_000u64, 1_000_000u64);
    frame(1, &wire::encode(&(stream, Criteria::default(), window, grant, resume, 0u64)))
}

/// Encodes the `ACCEPT` frame of a lossless producer, with its incarnation and next sequence
/// number.
pub(crate) fn accept(incarnation: u64, next: u64) -> Vec<u8> {
    frame(3, &wire::encode(&(incarnation, next, 0u8)))
}
