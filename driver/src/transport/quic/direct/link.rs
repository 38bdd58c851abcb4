//! A link of the polled transport: a mutually authenticated QUIC connection.

use std::{collections::VecDeque, net::IpAddr, time::Duration};

use mosaik_proto::{
    PeerId,
    ids::{ChannelId, Side},
    internal::{Flow, sorted::SortedMap},
    time::Instant,
};
use quinn::{Dir, StreamId, VarInt};
use quinn_proto::Connection;

use super::{
    bulk::LinkBulk,
    flow_windows::{MIN_SEND_WINDOW, ReceiveWindow},
    scheduler::Scheduler,
};
use crate::transport::quic::{
    config::{LINK_WINDOW, STRANGER_CHANNELS},
    handshake_limit::HandshakePermit,
    stream_limit, tls,
};

/// The interval at which an active link's round-trip time is sampled.
const RTT_INTERVAL: Duration = Duration::from_secs(1);

/// The peer identity and channel binding that a TLS handshake established.
#[derive(Clone, Copy, Debug)]
pub(super) struct HandshakeResult {
    pub(super) peer: PeerId,
    /// A secret that only the two ends of the connection share.
    pub(super) binding: [u8; 32],
}

impl HandshakeResult {
    /// Reads the result of a connection's handshake. Returns `None` if the peer did not
    /// authenticate.
    pub(super) fn of(conn: &Connection) -> Option<Self> {
        let session = conn.crypto_session();
        let peer = tls::authenticated_peer(session.peer_identity())?;
        let mut binding = [0; 32];
        session.export_keying_material(&mut binding, tls::EXPORTER, &[]).ok()?;
        Some(Self { peer, binding })
    }
}

/// A link's channels, scheduler and flow control state.
pub(super) struct Link {
    pub(super) side: Side,
    /// The number of channels that the peer has opened.
    pub(super) accepted: u64,
    /// `None` if the link's bulk data cannot use TCP.
    pub(super) bulk: Option<Box<LinkBulk>>,
    /// The channel id of each QUIC stream.
    pub(super) channels: SortedMap<StreamId, ChannelId>,
    /// Outgoing channels that have no stream yet, because the peer's limit is reached.
    pub(super) waiting: VecDeque<ChannelId>,
    pub(super) scheduler: Scheduler,
    /// Bytes of bulk data that QUIC may hold until the peer acknowledges them.
    pub(super) send_window: u64,
    pub(super) receive_window: ReceiveWindow,
    channel_limit: u32,
    /// The handshake permit of an incoming link, held until the link is admitted or closed.
    permit: Option<HandshakePermit>,
    rtt_at: Instant,
    /// Detects when steady incoming traffic stops. It is set only on links that we dialled over TCP,
    /// or directly to another host.
    pub(super) flow: Option<Flow>,
    /// The local address of the route to the peer, as of the last change of the host's interfaces.
    pub(super) source: Option<IpAddr>,
}

impl Link {
    pub(super) fn new(
        side: Side,
        permit: Option<HandshakePermit>,
        flow: Option<Flow>,
        now: Instant,
    ) -> Self {
        Self {
            side,
            accepted: 0,
            bulk: None,
            channels: SortedMap::new(),
            waiting: VecDeque::new(),
            scheduler: Scheduler::default(),
            send_window: MIN_SEND_WINDOW,
            receive_window: ReceiveWindow::new(now),
            channel_limit: STRANGER_CHANNELS,
            permit,
            rtt_at: now,
            flow,
            source: None,
        }
    }

    /// Raises the receive window and channel limit, and releases the handshake permit. Later calls
    /// do nothing.
    pub(super) fn admit(&mut self, conn: &mut Connection) {
        if !self.is_admitted() {
            self.receive_window.resize(conn, LINK_WINDOW.into());
            self.allow_more(conn);
            self.permit = None;
        }
    }

    pub(super) const fn is_admitted(&self) -> bool {
        self.receive_window.is_open()
    }

    /// Returns true if a record of bulk data waits for earlier bytes of its channel.
    pub(super) fn has_waiting_record(&self) -> bool {
        self.bulk.as_ref().is_some_and(|bulk| bulk.is_waiting())
    }

    /// Returns false for a stream of the peer that has not been accepted yet.
    pub(super) fn has_seen(&self, stream: StreamId) -> bool {
        let is_ours = stream.initiator().is_client() == (self.side == Side::Dialer);
        is_ours || stream.index() < self.accepted
    }

    /// Raises the peer's channel limit if more than half of it is in use.
    pub(super) fn allow_more(&mut self, conn: &mut Connection) {
        let open = conn.streams().remote_open_streams(Dir::Bi) as u32;
        let channels = stream_limit::for_open(open);
        if self.is_admitted() && channels > self.channel_limit {
            self.channel_limit = channels;
            conn.set_max_concurrent_streams(Dir::Bi, VarInt::from_u32(channels));
        }
    }

    /// Returns true if the round-trip time must be reported now.
    pub(super) fn poll_rtt_report(&mut self, now: Instant) -> bool {
        let is_due = now.since(self.rtt_at) >= RTT_INTERVAL;
        if is_due {
            self.rtt_at = now;
        }
        is_due
    }
}
