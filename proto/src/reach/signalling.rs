//! Signalling channels, which carry introductions and relayed packets. An introduction has two such
//! *legs*, one on each side of the introducer.

use bytes::Bytes;
use serde::Serialize;

use super::{context::Cx, events::Output, frames};
use crate::{
    ids::{ChannelId, LinkId, PeerId},
    limits,
    support::{
        invariants::{Check, Invariants},
        resources::Resources,
        sorted::SortedMap,
    },
    wire::{self, CloseCode, Frame, FrameReader, Head, Protocol, header},
};

#[derive(Debug)]
struct Leg {
    peer: PeerId,
    reader: FrameReader,
    /// The number of bytes written that the transport has not sent yet.
    unsent: u64,
}

/// All signalling channels of a node.
#[derive(Debug, Default)]
pub(super) struct Legs {
    all: SortedMap<ChannelId, Leg>,
    per_peer: SortedMap<PeerId, usize>,
    pub(super) resources: Resources,
}

impl Legs {
    /// Opens a signalling channel to a neighbour, if the limits allow it.
    pub(super) fn open(
        &mut self,
        peer: PeerId,
        link: LinkId,
        cx: &mut Cx<'_>,
    ) -> Option<ChannelId> {
        let channel = self.resources.next_channel(Protocol::Control);
        self.add(channel, peer).then(|| {
            cx.out.push(Output::Open(link, channel));
            channel
        })
    }

    /// Registers a signalling channel. Returns false if that would exceed a limit.
    pub(super) fn add(&mut self, channel: ChannelId, peer: PeerId) -> bool {
        let of_peer = self.per_peer.get(&peer).copied().unwrap_or(0);
        let room =
            self.all.len() < 2 * limits::RELAY_PAIRS && of_peer < limits::RELAY_PAIRS_PER_PEER;
        if room {
            self.per_peer.insert(peer, of_peer + 1);
            self.all.insert(channel, Leg { peer, reader: FrameReader::new(), unsent: 0 });
        }
        room
    }

    /// Returns the neighbour at the other end of a channel.
    pub(super) fn peer(&self, channel: ChannelId) -> Option<PeerId> {
        self.all.get(&channel).map(|leg| leg.peer)
    }

    /// Returns the next complete frame, or `None` if there is none or the channel is closed.
    pub(super) fn read(
        &mut self,
        channel: ChannelId,
        chunk: &mut Bytes,
    ) -> Option<Result<Frame, CloseCode>> {
        let read = self.all.get_mut(&channel)?.reader.read(chunk, frames::call_limit);
        read.map_err(|_| CloseCode::PROTOCOL_VIOLATION).transpose()
    }

    pub(super) fn send(
        &mut self,
        channel: ChannelId,
        kind: u8,
        message: &impl Serialize,
        cx: &mut Cx<'_>,
    ) {
        self.write(channel, kind, wire::encode(message), cx);
    }

    /// Sends a tunnelled packet, or drops it if the queue is full so that the inner connection
    /// slows down. Returns true if it was sent.
    pub(super) fn forward(&mut self, channel: ChannelId, packet: Bytes, cx: &mut Cx<'_>) -> bool {
        let share = limits::RELAY_DEBT / self.all.len().max(1) as u64;
        let room =
            self.all.get(&channel).is_some_and(|leg| leg.unsent < share.min(limits::TUNNEL_DEBT));
        if room {
            self.write(channel, frames::PACKET, packet, cx);
        }
        room
    }

    pub(super) fn drained(&mut self, channel: ChannelId, bytes: u32) {
        if let Some(leg) = self.all.get_mut(&channel) {
            leg.unsent = leg.unsent.saturating_sub(bytes.into());
        }
    }

    pub(super) fn close(&mut self, channel: ChannelId, code: CloseCode, cx: &mut Cx<'_>) {
        let Some(leg) = self.all.remove(&channel) else { return };
        if let Some(count) = self.per_peer.remove(&leg.peer).filter(|count| *count > 1) {
            self.per_peer.insert(leg.peer, count - 1);
        }
        cx.out.push(Output::Close(channel, code));
    }

    fn write(&mut self, channel: ChannelId, kind: u8, body: Bytes, cx: &mut Cx<'_>) {
        let Some(leg) = self.all.get_mut(&channel) else { return };
        let head = Head::new().with(&header(kind, body.len() as u32));
        leg.unsent += (head.len() + body.len()) as u64;
        cx.out.push(Output::Write(channel, head, body));
    }
}

impl Invariants for Legs {
    fn check_invariants(&self, check: &Check) {
        let mut per_peer = SortedMap::new();
        for leg in check.each(self.all.values()) {
            *per_peer.entry(leg.peer).or_insert(0) += 1;
        }
        assert_eq!(self.per_peer, per_peer, "signalling channels by peer");
        assert!(
            self.all.len() <= 2 * limits::RELAY_PAIRS,
            "{} signalling channels",
            self.all.len()
        );
    }
}
