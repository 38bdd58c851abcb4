//! The caller and the callee of an introduction: signalling, hole punching, and the fallback to a
//! relay tunnel.

use alloc::vec::Vec;
use core::{net::SocketAddr, time::Duration};

use super::{
    ReachCore,
    context::{Cx, Timer},
    events::{Counter, Output, Report},
    frames::{self, Party},
    hole_punching::Lead,
    status::RelayMode,
};
use crate::{
    ids::{ChannelId, LinkId, PeerId},
    limits,
    links::Steer,
    support::sorted::{SortedMap, SortedSet},
    time::Instant,
    wire::{CloseCode, Frame},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The caller has been waiting for the ANSWER frame since this time.
    Calling(Instant),
    /// The callee has sent its ANSWER frame.
    Answered,
    /// Both ends are hole punching, if that is possible.
    Round,
    /// The caller is dialling through the relay tunnel.
    Tunnelling,
    /// The relay tunnel carries this link.
    Carrying(LinkId),
    /// The relayed link has closed, but its last packet may still be in flight.
    Lingering,
}

#[derive(Debug)]
struct Call {
    /// What is known about the remote end.
    other: Party,
    /// True if this node is the caller.
    ours: bool,
    stage: Stage,
}

/// The introductions in which this node is the caller or the callee.
#[derive(Debug, Default)]
pub(super) struct Calls {
    all: SortedMap<ChannelId, Call>,
    by_peer: SortedSet<(PeerId, ChannelId)>,
}

impl Calls {
    pub(super) fn has(&self, channel: ChannelId) -> bool {
        self.all.contains_key(&channel)
    }

    /// Returns the channel of our outgoing introduction to a peer, unless it already carries a
    /// link.
    pub(super) fn pending(&self, peer: PeerId) -> Option<ChannelId> {
        let calls = self.by_peer.range((peer, ChannelId(0))..=(peer, ChannelId(u64::MAX)));
        calls.map(|(_, channel)| *channel).find(|channel| {
            let call = &self.all[channel];
            call.ours && !matches!(call.stage, Stage::Carrying(_) | Stage::Lingering)
        })
    }

    fn add(&mut self, channel: ChannelId, call: Call) {
        self.by_peer.insert((call.other.peer, channel));
        self.all.insert(channel, call);
    }
}

impl ReachCore {
    /// Asks the neighbour `by` for an introduction to `peer` (REACH-07). Returns false if no
    /// channel can be opened.
    pub(super) fn call(&mut self, peer: PeerId, by: PeerId, cx: &mut Cx<'_>) -> bool {
        let Some(path) = cx.env.paths.get(&by) else { return false };
        let Some(channel) = self.legs.open(by, path.link, cx) else { return false };
        let other = self.party(peer);
        self.legs.send(channel, frames::CALL, &other, cx);
        self.calls.add(channel, Call { other, ours: true, stage: Stage::Calling(cx.now) });
        self.timers.set(Timer::Call(channel), Some(cx.now + limits::INTRODUCTION + 4 * path.rtt));
        true
    }

    /// Accepts a signalling channel from a neighbour, unless that exceeds its limits.
    pub(super) fn on_accepted(&mut self, channel: ChannelId, peer: PeerId, cx: &mut Cx<'_>) {
        let allowed = self.neighbours.get_mut(&peer).is_some_and(|neighbour| {
            neighbour.remote().is_some()
                && neighbour.try_charge(limits::INTRODUCTION_SPACING, cx.now)
        });
        if allowed && self.legs.add(channel, peer) {
            self.timers.set(Timer::Call(channel), Some(cx.now + 2 * limits::TUNNEL_DIAL));
        } else {
            cx.out.push(Output::Close(channel, CloseCode::BUSY));
        }
    }

    /// Answers an introduction that an introducer has forwarded.
    pub(super) fn answer(
        &mut self,
        channel: ChannelId,
        other: Party,
        cx: &mut Cx<'_>,
    ) -> Result<(), CloseCode> {
        let me = cx.env.catalog.local_id();
        if self.mode == RelayMode::Off || other.peer == me || !cx.env.policy.may_try(&other.peer) {
            return Err(CloseCode::NOT_ADMITTED);
        }
        self.may_meet(channel, &other, cx).ok_or(CloseCode::NOT_ADMITTED)?;
        self.legs.send(channel, frames::ANSWER, &self.party(me), cx);
        self.calls.add(channel, Call { other, ours: false, stage: Stage::Answered });
        Ok(())
    }

    pub(super) fn on_call_frame(
        &mut self,
        channel: ChannelId,
        frame: Frame,
        cx: &mut Cx<'_>,
    ) -> Result<(), CloseCode> {
        let call = self.calls.all.get_mut(&channel).ok_or(CloseCode::UNEXPECTED)?;
        match (frame.kind, call.stage) {
            (frames::PACKET, _) => {
                cx.report(Report::Packet { tunnel: channel, packet: frame.payload })
            }
            (frames::ANSWER, Stage::Calling(since)) => {
                let other = Party { peer: call.other.peer, ..frames::read(&frame)? };
                (call.other, call.stage) = (other, Stage::Round);
                self.may_meet(channel, &other, cx).ok_or(CloseCode::NOT_ADMITTED)?;
                self.begin_round(channel, other, cx.now.since(since), cx);
            }
            (frames::GO, Stage::Answered) => {
                call.stage = Stage::Round;
                if frames::read(&frame)? {
                    self.timers.set(Timer::Punch(channel), Some(cx.now + limits::ROUND_LEAD));
                } else {
                    self.punch(channel, cx);
                }
            }
            _ => return Err(CloseCode::PROTOCOL_VIOLATION),
        }
        Ok(())
    }

    /// Schedules the simultaneous dial and the fallback to the relay, as the caller (REACH-07 to
    /// REACH-09).
    fn begin_round(&mut self, channel: ChannelId, other: Party, trip: Duration, cx: &mut Cx<'_>) {
        let we = self.party(other.peer);
        let possible = !(we.hidden || we.varies && other.varies || self.avoids_udp(&other.peer));
        let seen = other.seen.filter(|_| possible);
        let mut began = self.rounds.began(&other.peer);
        if let Some(lead) = seen.and_then(|seen| self.rounds.lead(&other.peer, seen, cx.now)) {
            self.legs.send(channel, frames::GO, &(lead == Lead::Caller), cx);
            let late = if lead == Lead::Callee { limits::ROUND_LEAD } else { Duration::ZERO };
            began = Some(cx.now + trip / 2 + late);
            self.timers.set(Timer::Punch(channel), began);
        }
        // If neither end has a NAT, a slow handshake is more likely due to loss or load, so wait
        // longer.
        let theirs = cx.env.catalog.get(&other.peer).map(|entry| entry.access());
        let nat = self.addresses.is_translated() || theirs.is_some_and(|it| it.nat || it.closed);
        let timeout = if nat { limits::RELAY_AFTER.max(2 * trip) } else { limits::ROUND };
        self.timers.set(Timer::Call(channel), Some(began.map_or(cx.now, |at| at + timeout)));
    }

    /// Punches a hole by dialling the peer's observed address and the addresses that it signed
    /// (INV-REACH-3).
    pub(super) fn punch(&mut self, channel: ChannelId, cx: &mut Cx<'_>) {
        let Some(Party { peer, seen: Some(seen), .. }) =
            self.calls.all.get(&channel).map(|call| call.other)
        else {
            return;
        };
        if self.mode == RelayMode::Only || self.avoids_udp(&peer) {
            return;
        }
        self.rounds.begin(peer, seen, cx.now);
        // A publicly reachable host lets the peer dial, because a link survives address changes
        // only at its dialling end.
        let open = self.checks.passed().any(|addr| addr.is_ipv4() == seen.is_ipv4())
            && !self.addresses.is_translated();
        if open && cx.env.catalog.get(&peer).is_some_and(|entry| entry.access().closed) {
            return;
        }
        let mut addrs = Vec::from([seen]);
        if let Some(entry) = cx.env.catalog.get(&peer) {
            let signed =
                entry.access().public.into_iter().chain(entry.address().addrs.iter().copied());
            let further = |addr: &SocketAddr| *addr != seen && !addr.ip().is_loopback();
            addrs.extend(signed.filter(further).take(limits::ROUND_ADDRS - 1));
        }
        cx.report(Report::Punch { peer, addrs });
    }

    /// Handles the timeout of an introduction. Failed hole punching falls back to the relay, and
    /// any other stage ends the introduction (REACH-09).
    pub(super) fn on_call_timer(&mut self, channel: ChannelId, cx: &mut Cx<'_>) {
        let call = self.calls.all.get_mut(&channel);
        let Some(call) = call.filter(|call| call.ours && call.stage == Stage::Round) else {
            return self.close_introduction(channel, CloseCode::TIMEOUT, cx);
        };
        let peer = call.other.peer;
        if self.rounds.is_running(&peer, cx.now) {
            cx.report(Report::Count(Counter::RoundLost));
        }
        if self.neighbours.get(&peer).is_some_and(|linked| linked.stale.is_none()) {
            self.end_attempt(peer, cx);
        } else if call.other.relayed {
            call.stage = Stage::Tunnelling;
            self.timers.set(Timer::Call(channel), Some(cx.now + limits::TUNNEL_DIAL));
            cx.report(Report::Tunnel { peer, tunnel: channel });
        } else {
            self.close_introduction(channel, CloseCode::CANCELLED, cx);
        }
    }

    /// Assigns a link to its tunnel and returns the relay. A tunnel accepts one link, and only from
    /// the introduced peer (REACH-11).
    pub(super) fn carry(
        &mut self,
        channel: ChannelId,
        link: LinkId,
        peer: PeerId,
    ) -> Option<PeerId> {
        let call = self.calls.all.get_mut(&channel)?;
        if call.other.peer != peer || matches!(call.stage, Stage::Carrying(_) | Stage::Lingering) {
            return None;
        }
        call.stage = Stage::Carrying(link);
        self.timers.cancel(&Timer::Call(channel));
        self.legs.peer(channel)
    }

    /// Keeps a tunnel open briefly after its link has closed, so that the close code reaches the
    /// peer.
    pub(super) fn linger(&mut self, channel: ChannelId, until: Instant) {
        if let Some(call) = self.calls.all.get_mut(&channel) {
            call.stage = Stage::Lingering;
            self.timers.set(Timer::Call(channel), Some(until));
        }
    }

    /// Removes an introduction, and closes its relayed link or continues its attempt (INV-REACH-2).
    pub(super) fn end_call(&mut self, channel: ChannelId, code: CloseCode, cx: &mut Cx<'_>) {
        let Some(call) = self.calls.all.remove(&channel) else { return };
        self.calls.by_peer.remove(&(call.other.peer, channel));
        match call.stage {
            Stage::Carrying(link) => cx.out.push(Output::Steer(Steer::Lose { link, code })),
            Stage::Lingering => {}
            _ if call.ours => self.advance_attempt(call.other.peer, cx),
            _ => {}
        }
    }

    /// Describes this node's NAT for a frame that names `peer`.
    fn party(&self, peer: PeerId) -> Party {
        // Without an address to dial, the other end starts no round either.
        let hidden = self.mode == RelayMode::Only || self.udp.is_off;
        Party { peer, seen: None, relayed: false, varies: self.addresses.seen.varies, hidden }
    }
}
