//! The introducer's role: introduces two neighbours to each other and relays their packets.

use core::time::Duration;

use super::{
    ReachCore,
    context::{Cx, Timer},
    events::{Counter, Report},
    frames::{self, Party},
    signalling::Legs,
    status::{RelayMode, Way},
};
use crate::{
    ids::{ChannelId, PeerId, Side},
    limits,
    support::{invariants::Check, sorted::SortedMap, token_bucket::Bucket},
    time::Instant,
    wire::{CloseCode, Frame},
};

/// The forwarding state for one direction of an introduced pair.
#[derive(Debug)]
struct Splice {
    to: ChannelId,
    /// The signalling frame that may still arrive in this direction.
    expected: Option<u8>,
    /// True if packets are relayed for this pair.
    relayed: bool,
}

/// The pairs of peers that this node has introduced or is relaying for.
#[derive(Debug)]
pub(super) struct Relay {
    splices: SortedMap<ChannelId, Splice>,
    /// The relay rate limit in bytes per second for all pairs together. Zero disables relaying.
    rate: u64,
    bucket: Bucket,
}

impl Relay {
    pub(super) fn new(rate: u64) -> Self {
        Self { splices: SortedMap::new(), rate, bucket: Bucket::default() }
    }

    pub(super) fn has(&self, channel: ChannelId) -> bool {
        self.splices.contains_key(&channel)
    }

    pub(super) fn pairs(&self) -> usize {
        self.splices.len() / 2
    }

    /// INV-REACH-2: channels are spliced in pairs, and both are open.
    pub(super) fn check_invariants(&self, legs: &Legs, check: &Check) {
        for (channel, splice) in check.each(&self.splices) {
            let back = self.splices.get(&splice.to).map(|other| other.to);
            assert_eq!(back, Some(*channel), "the splice of {:?}", splice.to);
            assert!(legs.peer(*channel).is_some(), "the closed {channel:?} is spliced");
        }
    }

    /// Removes the pair that a channel belongs to, and returns its other channel.
    pub(super) fn remove(&mut self, channel: ChannelId) -> Option<ChannelId> {
        let other = self.splices.remove(&channel)?.to;
        self.splices.remove(&other);
        Some(other)
    }

    /// Closes all pairs at shutdown with `MOVED`, so that the peers look for another relay.
    pub(super) fn close(&mut self, legs: &mut Legs, cx: &mut Cx<'_>) {
        self.rate = 0;
        for channel in core::mem::take(&mut self.splices).into_keys() {
            legs.close(channel, CloseCode::MOVED, cx);
        }
    }

    fn try_charge(&mut self, bytes: u32, now: Instant) -> bool {
        let time = |bytes: u64| Duration::from_nanos(bytes * 1_000_000_000 / self.rate.max(1));
        self.bucket.take(time(bytes.into()), time(limits::RELAY_BURST), now)
    }
}

impl ReachCore {
    /// Forwards an introduction request to the neighbour that it names (REACH-07, REACH-12).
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
            // A relay-only caller has no other path to the peer, so connect to it for the caller's
            // retry.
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
        self.legs.send(other, frames::RING, &self.verified_party(caller, call, relayed), cx);
        self.review_soon(cx);
        Ok(())
    }

    /// Forwards a frame to the other channel of its pair (REACH-11).
    pub(super) fn forward_frame(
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
                self.relay.try_charge(bytes, cx.now) && self.legs.forward(to, frame.payload, cx);
            cx.report(Report::Count(if sent { Counter::Relayed(bytes) } else { Counter::Dropped }));
        } else if splice.expected.take() != Some(frame.kind) {
            return Err(CloseCode::PROTOCOL_VIOLATION);
        } else if frame.kind == frames::GO {
            self.legs.send(to, frames::GO, &frames::read::<bool>(&frame)?, cx);
        } else {
            let callee = self.legs.peer(channel).ok_or(CloseCode::UNEXPECTED)?;
            let answer = self.verified_party(callee, frames::read(&frame)?, relayed);
            self.legs.send(to, frames::ANSWER, &answer, cx);
        }
        Ok(())
    }

    /// Returns true if this node relays for `caller`: it must be publicly reachable, or have been
    /// dialled directly by the caller (REACH-13).
    fn relays_for(&self, caller: &PeerId) -> bool {
        let came = self.neighbours.get(caller).is_some_and(|caller| {
            caller.side == Side::Listener && matches!(caller.way, Way::Direct | Way::Tcp)
        });
        self.mode == RelayMode::Auto && self.relay.rate > 0 && (came || !self.is_closed())
    }

    /// Replaces the id and address that a peer claims with its authenticated id and observed
    /// address (INV-REACH-3).
    fn verified_party(&self, peer: PeerId, claimed: Party, relayed: bool) -> Party {
        let seen = self.neighbours.get(&peer).and_then(|neighbour| neighbour.remote());
        Party { peer, seen: seen.filter(|_| !claimed.hidden), relayed, ..claimed }
    }
}
