//! A link of the task-based transport: a mutually authenticated QUIC connection.

use std::{
    sync::{Arc, Mutex, OnceLock},
    time::Duration,
};

use mosaik_proto::{PeerId, links::DownReason, wire::CloseCode};
use quinn::{Connection, ConnectionError};

use super::channel::{QuicRead, QuicWrite};
use crate::{
    sync::watch::lock,
    transport::{
        Link,
        quic::{
            close_reason::{Closing, var_int},
            config,
            handshake_limit::HandshakePermit,
            stream_limit::{ChannelLimit, OpenChannelGuard},
            tls,
        },
    },
};

/// A connection to an authenticated peer. Clones share the connection, which closes when the last
/// clone and the last channel are dropped.
#[derive(Clone, Debug)]
pub struct QuicLink {
    connection: Connection,
    peer: PeerId,
    binding: [u8; 32],
    closing: Closing,
    channel_limit: ChannelLimit,
    /// The handshake permit of an incoming link, held until the link is admitted or closed.
    permit: Arc<Mutex<Option<HandshakePermit>>>,
}

impl QuicLink {
    /// Wraps an established connection. Returns `None` if the peer did not authenticate.
    pub(super) fn new(
        connection: Connection,
        transport: Arc<OnceLock<CloseCode>>,
        permit: Option<HandshakePermit>,
    ) -> Option<Self> {
        let peer = tls::authenticated_peer(connection.peer_identity())?;
        let mut binding = [0; 32];
        connection.export_keying_material(&mut binding, tls::EXPORTER, &[]).ok()?;
        let closing = Closing::new(transport);
        let (channel_limit, permit) = (ChannelLimit::default(), Arc::new(Mutex::new(permit)));
        Some(Self { connection, peer, binding, closing, channel_limit, permit })
    }
}

impl Link for QuicLink {
    type Read = QuicRead;
    type Write = QuicWrite;

    fn peer(&self) -> PeerId {
        self.peer
    }

    fn binding(&self) -> [u8; 32] {
        self.binding
    }

    fn rtt(&self) -> Duration {
        self.connection.rtt()
    }

    fn admitted(&self) {
        config::raise_receive_window(&self.connection);
        self.channel_limit.admit(&self.connection);
        drop(lock(&self.permit).take());
    }

    /// Opens a channel, waiting while the peer's limit on open channels is reached.
    async fn open(&self) -> Result<(QuicRead, QuicWrite), DownReason> {
        self.channel(self.connection.open_bi().await, None)
    }

    async fn accept(&self) -> Result<(QuicRead, QuicWrite), DownReason> {
        let streams = self.connection.accept_bi().await;
        let open_guard =
            streams.is_ok().then(|| Arc::new(self.channel_limit.opened(&self.connection)));
        self.channel(streams, open_guard)
    }

    fn close(&self, code: CloseCode) {
        self.closing.with(code);
        drop(lock(&self.permit).take());
        self.connection.close(var_int(code), code.name().unwrap_or_default().as_bytes());
    }

    async fn closed(&self) -> DownReason {
        self.closing.down_reason(&self.connection.closed().await)
    }
}

impl QuicLink {
    fn channel(
        &self,
        streams: Result<(quinn::SendStream, quinn::RecvStream), ConnectionError>,
        open_guard: Option<Arc<OpenChannelGuard>>,
    ) -> Result<(QuicRead, QuicWrite), DownReason> {
        match streams {
            Ok((write, read)) => Ok((
                QuicRead::new(read, self.closing.clone(), open_guard.clone()),
                QuicWrite::new(write, self.closing.clone(), open_guard),
            )),
            Err(error) => Err(self.closing.down_reason(&error)),
        }
    }
}
