//! The baseline: the same bytes over plain quinn, with mosaik's transport settings.
//!
//! `packed` writes frames with a four-byte length prefix, 64 KiB at a time. `codec` also encodes and
//! decodes each payload, as mosaik does.

use std::{
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use mosaik::{
    __private::driver::quic::{
        IDLE_MAX, INITIAL_RTT, KEEP_ALIVE, LINK_WINDOW, MTU_DISCOVERY, MTU_MAX, SEND_WINDOW,
        SOCKET_BUFFER,
    },
    Bytes, BytesMut, SecretKey,
};
use quinn::{
    ClientConfig, Connection, Endpoint, EndpointConfig, RecvStream, SendStream, ServerConfig,
    TokioRuntime, TransportConfig, VarInt,
    crypto::rustls::{QuicClientConfig, QuicServerConfig},
};
use socket2::{Domain, Protocol, Socket, Type};

/// The receive window of a stream: 100 Mbit/s at 100 ms.
const CHANNEL_WINDOW: u32 = 1_280 * 1024;

use crate::{
    flow::{Flow, Item, PACK, Small, receive},
    tls,
};

/// The maximum number of chunks per read.
const CHUNKS: usize = 32;
/// The size of a frame's length prefix.
const LENGTH: usize = 4;

/// Whether the baseline copies each payload (`Packed`) or encodes and decodes it (`Codec`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Peer {
    Packed,
    Codec,
}

impl Peer {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Packed => "quinn-packed",
            Self::Codec => "quinn-codec",
        }
    }
}

fn transport() -> Arc<TransportConfig> {
    let idle = VarInt::from_u32(IDLE_MAX.as_millis() as u32);
    let mut config = TransportConfig::default();
    config
        .datagram_receive_buffer_size(None)
        .stream_receive_window(VarInt::from_u32(CHANNEL_WINDOW))
        .receive_window(VarInt::from_u32(LINK_WINDOW))
        .send_window(SEND_WINDOW)
        .keep_alive_interval(Some(KEEP_ALIVE))
        .max_idle_timeout(Some(idle.into()))
        .initial_rtt(INITIAL_RTT)
        .initial_mtu(MTU_MAX);
    if !MTU_DISCOVERY {
        config.mtu_discovery_config(None);
    }
    Arc::new(config)
}

fn endpoint(server: Option<ServerConfig>) -> Endpoint {
    let loopback = SocketAddr::from(([127, 0, 0, 1], 0));
    let socket = Socket::new(Domain::IPV4, Type::DGRAM, Some(Protocol::UDP)).expect("a socket");
    let _ = socket.set_recv_buffer_size(SOCKET_BUFFER);
    let _ = socket.set_send_buffer_size(SOCKET_BUFFER);
    socket.bind(&loopback.into()).expect("a bound socket");
    let runtime = Arc::new(TokioRuntime);
    let mut config = EndpointConfig::default();
    config.max_udp_payload_size(MTU_MAX).expect("the size is above QUIC's minimum");
    Endpoint::new(config, server, socket.into(), runtime).expect("an endpoint")
}

fn listener() -> Endpoint {
    let key = SecretKey::generate();
    let crypto = QuicServerConfig::try_from(tls::server(&key)).expect("a valid TLS configuration");
    let mut server = ServerConfig::with_crypto(Arc::new(crypto));
    server.transport_config(transport());
    endpoint(Some(server))
}

async fn dial(to: SocketAddr) -> (Connection, Endpoint) {
    let crypto = QuicClientConfig::try_from(tls::client()).expect("a valid TLS configuration");
    let mut client = ClientConfig::new(Arc::new(crypto));
    client.transport_config(transport());
    let dialer = endpoint(None);
    let dial = dialer.connect_with(client, to, "peer").expect("a connection attempt");
    (dial.await.expect("connected"), dialer)
}

async fn accept(listener: &Endpoint) -> Connection {
    listener.accept().await.expect("a connection attempt").await.expect("accepted")
}

/// Starts a listener and connects `count` endpoints to it.
async fn connected(count: usize) -> (Endpoint, Vec<(Connection, Connection, Endpoint)>) {
    let listener = listener();
    let to = listener.local_addr().expect("an address");
    let mut all = Vec::new();
    for _ in 0..count {
        let ((dialed, dialer), accepted) = tokio::join!(dial(to), accept(&listener));
        all.push((accepted, dialed, dialer));
    }
    (listener, all)
}

/// Opens a stream from the dialer. Returns the listener's end and the dialer's end.
async fn stream(
    listener: &Connection,
    dialer: &Connection,
) -> ((SendStream, RecvStream), (SendStream, RecvStream)) {
    let open = async {
        let (mut send, recv) = dialer.open_bi().await.expect("a stream");
        send.write_all(&[1]).await.expect("the first byte is transferred");
        (send, recv)
    };
    let accept = async {
        let (send, mut recv) = listener.accept_bi().await.expect("a stream");
        recv.read_exact(&mut [0]).await.expect("the first byte is transferred");
        (send, recv)
    };
    tokio::join!(accept, open)
}

/// Starts a listener that sends items to `fan_out` dialers, each over a separate connection.
pub(crate) async fn flow<D: Item>(peer: Peer, fan_out: usize) -> Flow {
    let mut flow = Flow::new();
    let (listener, connections) = connected(fan_out).await;
    flow.keep.push(Box::new(listener));
    for (near, far, endpoint) in connections {
        let ((mut out, _), (_, mut into)) = stream(&near, &far).await;
        flow.keep.push(Box::new((near, far, endpoint)));
        let count = flow.counter();
        let mut gate = flow.gate();
        flow.tasks.spawn(async move {
            let mut number = 0;
            let (template, mut pack) = (D::first(), BytesMut::new());
            let body = template.encode().expect("the item encodes");
            loop {
                gate.opened().await;
                pack.reserve(PACK + LENGTH + D::BYTES);
                while pack.len() + LENGTH + D::BYTES <= PACK.max(LENGTH + D::BYTES) {
                    pack.extend_from_slice(&(D::BYTES as u32).to_be_bytes());
                    if peer == Peer::Packed {
                        pack.extend_from_slice(&(number as f64).to_le_bytes());
                        pack.extend_from_slice(&body[8..]);
                    } else {
                        template.numbered(number).encode_into(&mut pack).expect("encoded");
                    }
                    number += 1;
                }
                out.write_chunk(pack.split().freeze()).await.expect("written");
            }
        });
        flow.tasks.spawn(async move {
            let mut frames = Frames::default();
            let mut chunks = [const { Bytes::new() }; CHUNKS];
            while let Ok(Some(taken)) = into.read_chunks(&mut chunks).await {
                for chunk in &mut chunks[..taken] {
                    frames.take(&std::mem::take(chunk), |payload| {
                        let number = match peer {
                            Peer::Packed => {
                                let (number, _) = payload
                                    .split_first_chunk()
                                    .expect("the item starts with its sequence number");
                                f64::from_le_bytes(*number) as u64
                            }
                            Peer::Codec => D::decode(payload).expect("the item decodes").number(),
                        };
                        receive(&count, number);
                    });
                }
            }
        });
    }
    flow
}

/// Reassembles frames from chunks. Only a frame that spans chunks is copied.
#[derive(Default)]
struct Frames {
    partial: Vec<u8>,
}

impl Frames {
    fn take(&mut self, mut chunk: &[u8], mut each: impl FnMut(&[u8])) {
        while !self.partial.is_empty() && !chunk.is_empty() {
            let whole = length(&self.partial).map_or(LENGTH, |length| LENGTH + length);
            let (more, rest) = chunk.split_at(chunk.len().min(whole - self.partial.len()));
            self.partial.reserve(whole - self.partial.len());
            self.partial.extend_from_slice(more);
            chunk = rest;
            if length(&self.partial).is_some_and(|length| LENGTH + length == self.partial.len()) {
                each(&self.partial[LENGTH..]);
                self.partial.clear();
            }
        }
        while let Some(frame) = length(chunk).and_then(|length| chunk.get(..LENGTH + length)) {
            each(&frame[LENGTH..]);
            chunk = &chunk[frame.len()..];
        }
        self.partial.extend_from_slice(chunk);
    }
}

fn length(bytes: &[u8]) -> Option<usize> {
    let (length, _) = bytes.split_first_chunk()?;
    Some(u32::from_be_bytes(*length) as usize)
}

/// Starts an endpoint that echoes frames of 32 bytes on one stream until the stream ends.
pub(crate) fn echo() -> SocketAddr {
    let listener = listener();
    let addr = listener.local_addr().expect("an address");
    tokio::spawn(async move {
        let Ok((mut out, mut into)) = accept(&listener).await.accept_bi().await else { return };
        let mut frame = [0; LENGTH + Small::BYTES];
        while into.read_exact(&mut frame).await.is_ok() {
            out.write_all(&frame).await.expect("echoed");
        }
    });
    addr
}

/// The client end of a stream to an [`echo`] server.
pub(crate) struct PingPong {
    stream: Option<(SendStream, RecvStream)>,
}

impl PingPong {
    pub(crate) async fn to(echo: SocketAddr) -> Self {
        let (connection, _) = dial(echo).await;
        Self { stream: Some(connection.open_bi().await.expect("a stream")) }
    }

    /// Makes one round trip at a time for `time`, and returns their latencies.
    pub(crate) async fn run(&mut self, time: Duration) -> Vec<Duration> {
        let (mut out, mut into) = self.stream.take().expect("runs do not overlap");
        let run = tokio::spawn(async move {
            let mut trips = Vec::new();
            let start = Instant::now();
            while start.elapsed() < time {
                let sent = Instant::now();
                let mut frame = [0; LENGTH + Small::BYTES];
                frame[..LENGTH].copy_from_slice(&(Small::BYTES as u32).to_be_bytes());
                frame[LENGTH..][..8].copy_from_slice(&(trips.len() as f64).to_le_bytes());
                let mut echo = [0; LENGTH + Small::BYTES];
                out.write_all(&frame).await.expect("sent");
                into.read_exact(&mut echo).await.expect("an echo");
                assert_eq!(frame, echo);
                trips.push(sent.elapsed());
            }
            (trips, out, into)
        });
        let (trips, out, into) = run.await.expect("the task does not panic");
        self.stream = Some((out, into));
        trips
    }
}
