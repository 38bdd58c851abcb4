//! The middle of a call: introducing two neighbours to each other, and passing their packets on.

use alloc::collections::BTreeMap;
use core::time::Duration;

use super::{
    Reach,
    bucket::Bucket,
    context::{Cx, Timer},
    frames::{self, Party},
    legs::Legs,
    status::{RelayMode, Way},
    vocabulary::{Counter, Report},
};
use crate::{
    ids::{ChannelId, PeerId, Side},
    limits,
    time::Instant,
    wire::{CloseCode, Frame},
};

/// One direction of a pair.
#[derive(Debug)]
struct Splice {
    to: ChannelId,
    /// The one kind of frame besides packets that may still come.
    expected: Option<u8>,
    /// True if packets are passed on.
    relayed: bool,
}

/// The pairs that a node has introduced.
#[derive(Debug)]
pub(super) struct Relay {
    splices: BTreeMap<ChannelId, Splice>,
    /// Bytes per second for all pairs; zero if the node relays for nobody.
    rate: u64,
    bucket: Bucket,
}

impl Relay {
    pub(super) fn new(rate: u64) -> Self {
        Self { splices: BTreeMap::new(), rate, bucket: Bucket::default() }
    }

    pub(super) fn has(&self, channel: ChannelId) -> bool {
        self.splices.contains_key(&channel)
    }

    pub(super) fn pairs(&self) -> usize {
        self.splices.len() / 2
    }

    /// Forgets the pair of a leg, and returns its other leg.
    pub(super) fn remove(&mut self, channel: ChannelId) -> Option<ChannelId> {
        let other = self.splices.remove(&channel)?.to;
        self.splices.remove(&other);
        Some(other)
    }

    /// Sends all pairs to look for another relay, because this node ends.
    pub(super) fn close(&mut self, legs: &mut Legs, cx: &mut Cx<'_>) {
        self.rate = 0;
        for channel in core::mem::take(&mut self.splices).into_keys() {
            legs.close(channel, CloseCode::MOVED, cx);
        }
    }

    fn affords(&mut self, bytes: u32, now: Instant) -> bool {
        let time = |bytes: u64| Duration::from_nanos(bytes * 1_000_000_000 / self.rate.max(1));
        self.bucket.take(time(bytes.into()), time(limits::RELAY_BURST), now)
    }
}

impl Reach {
    /// REACH-07, REACH-12: passes a call on to the neighbour that it names.
    pub(super) fn introduce(
        &mut self,
        channel: ChannelId,
        call: Party,
        cx: &mut Cx<'_>,
    ) -> Result<(), CloseCode> {
        let caller = self.legs.peer(channel).ok_or(CloseCode::UNEXPECTED)?;
        if !matches!(self.mode, RelayMode::Auto | RelayMode::Client) || caller == call.peer {
            return Err(CloseCode::NOT_ADMITTED);
        }
        let Some(link) = self.neighbours.usable(&call.peer).map(|callee| callee.link) else {
            // A hidden caller has no other way to an open peer; its next call finds the link.
            if call.hidden && cx.env.catalog.get(&call.peer).is_some() {
                self.lease(call.peer, cx);
            }
            return Err(CloseCode::UNKNOWN_PEER);
        };
        let other = self.legs.open(call.peer, link, cx).ok_or(CloseCode::BUSY)?;
        let relayed = self.relays_for(&caller);
        for (from, to, kind) in [(channel, other, frames::GO), (other, channel, frames::ANSWER)] {
            self.relay.splices.insert(from, Splice { to, expected: Some(kind), relayed });
        }
        self.timers.cancel(&Timer::Call(channel));
        self.legs.send(other, frames::RING, &self.vouch(caller, call, relayed), cx);
        self.review_soon(cx);
        Ok(())
    }

    /// REACH-11: passes a frame on to the other leg of its pair.
    pub(super) fn pass_on(
        &mut self,
        channel: ChannelId,
        frame: Frame,
        cx: &mut Cx<'_>,
    ) -> Result<(), CloseCode> {
        let splice = self.relay.splices.get_mut(&channel).ok_or(CloseCode::UNEXPECTED)?;
        let (to, relayed) = (splice.to, splice.relayed);
        if frame.kind == frames::PACKET && relayed {
            let bytes = frame.payload.len() as u32;
            let sent =
                self.relay.affords(bytes, cx.now) && self.legs.forward(to, frame.payload, cx);
            cx.report(Report::Count(if sent { Counter::Relayed(bytes) } else { Counter::Dropped }));
        } else if splice.expected.take() != Some(frame.kind) {
            return Err(CloseCode::PROTOCOL_VIOLATION);
        } else if frame.kind == frames::GO {
            self.legs.send(to, frames::GO, &frames::read::<bool>(&frame)?, cx);
        } else {
            let callee = self.legs.peer(channel).ok_or(CloseCode::UNEXPECTED)?;
            let answer = self.vouch(callee, frames::read(&frame)?, relayed);
            self.legs.send(to, frames::ANSWER, &answer, cx);
        }
        Ok(())
    }

    /// REACH-13: open nodes relay. To a caller that simply dialled it a node is open, whatever a check said.
    fn relays_for(&self, caller: &PeerId) -> bool {
        let came = self
            .neighbours
            .get(caller)
            .is_some_and(|caller| caller.side == Side::Listener && caller.way == Way::Direct);
        self.mode == RelayMode::Auto && self.relay.rate > 0 && (came || !self.is_closed())
    }

    /// INV-REACH-3: puts the proved key and the seen address in the place of what an end claims.
    fn vouch(&self, peer: PeerId, claimed: Party, relayed: bool) -> Party {
        let seen = self.neighbours.get(&peer).and_then(|neighbour| neighbour.remote());
        Party { peer, seen: seen.filter(|_| !claimed.hidden), relayed, ..claimed }
    }
}
