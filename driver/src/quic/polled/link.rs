//! A link: a connection whose two keys are proved.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use mosaik_proto::{PeerId, ids::ChannelId, reach::flow::Flow, time::Instant};
use quinn::{Dir, StreamId, VarInt};
use quinn_proto::Connection;

use crate::quic::{
    allowance::Count, config::LINK_WINDOW, handshakes::HandshakePermit, link::EXPORTER, tls,
};

/// How often the round-trip time of a link in use is read.
const RTT_EVERY: Duration = Duration::from_secs(1);

/// What a handshake has proved.
#[derive(Clone, Copy, Debug)]
pub(super) struct Proof {
    pub(super) peer: PeerId,
    /// A secret that only the two ends of the connection share.
    pub(super) binding: [u8; 32],
}

impl Proof {
    /// `None` if the other end proved no key.
    pub(super) fn of(conn: &Connection) -> Option<Self> {
        let session = conn.crypto_session();
        let peer = tls::proved_peer(session.peer_identity())?;
        let mut binding = [0; 32];
        session.export_keying_material(&mut binding, EXPORTER, &[]).ok()?;
        Some(Self { peer, binding })
    }
}

/// A link as its node sees it.
pub(super) struct Link {
    /// Channels by their streams.
    pub(super) channels: BTreeMap<StreamId, ChannelId>,
    /// Channels of ours that have no stream yet, because the other end allows no more.
    pub(super) waiting: VecDeque<ChannelId>,
    allowance: Count,
    /// The permit of a link that the other end made, until it is admitted or ends.
    permit: Option<HandshakePermit>,
    rtt_at: Instant,
    /// The flow of data, if we dialled the link to another host.
    pub(super) flow: Option<Flow>,
}

impl Link {
    pub(super) fn new(permit: Option<HandshakePermit>, flow: Option<Flow>, now: Instant) -> Self {
        Self {
            channels: BTreeMap::new(),
            waiting: VecDeque::new(),
            allowance: Count::default(),
            permit,
            rtt_at: now,
            flow,
        }
    }

    /// Gives an admitted link all that a link has. Later calls do nothing.
    pub(super) fn admit(&mut self, conn: &mut Connection) {
        if self.allowance.admit() {
            conn.set_receive_window(VarInt::from_u32(LINK_WINDOW));
            self.allow_more(conn);
            self.permit = None;
        }
    }

    /// Allows the other end more channels if it uses half of those that it may have.
    pub(super) fn allow_more(&mut self, conn: &mut Connection) {
        let open = conn.streams().remote_open_streams(Dir::Bi) as u32;
        if let Some(channels) = self.allowance.grown(open) {
            conn.set_max_concurrent_streams(Dir::Bi, VarInt::from_u32(channels));
        }
    }

    /// The round-trip time, now and then.
    pub(super) fn sample_rtt(&mut self, conn: &Connection, now: Instant) -> Option<Duration> {
        let due = now.since(self.rtt_at) >= RTT_EVERY;
        due.then(|| {
            self.rtt_at = now;
            conn.rtt()
        })
    }
}
