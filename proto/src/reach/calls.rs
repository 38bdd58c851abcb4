//! The two ends of a call: the answer, the round in which both dial, and the tunnel if that fails.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::{net::SocketAddr, time::Duration};

use super::{
    Reach,
    context::{Cx, Timer},
    frames::{self, Party},
    rounds::Lead,
    status::RelayMode,
    vocabulary::{Action, Counter, Report},
};
use crate::{
    ids::{ChannelId, LinkId, PeerId},
    limits,
    links::Steer,
    time::Instant,
    wire::{CloseCode, Frame},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The caller has waited for the answer since then.
    Calling(Instant),
    /// The callee has answered.
    Answered,
    /// Both ends dial, if a round is possible.
    Round,
    /// The caller dials through the tunnel.
    Tunnelling,
    /// The tunnel carries this link.
    Carrying(LinkId),
    /// The link has ended, and its last packet may still be on its way.
    Lingering,
}

#[derive(Debug)]
struct Call {
    /// The other end, as far as it is known.
    other: Party,
    /// True at the caller.
    ours: bool,
    stage: Stage,
}

/// The calls of which this node is an end.
#[derive(Debug, Default)]
pub(super) struct Calls {
    all: BTreeMap<ChannelId, Call>,
    by_peer: BTreeSet<(PeerId, ChannelId)>,
}

impl Calls {
    pub(super) fn has(&self, channel: ChannelId) -> bool {
        self.all.contains_key(&channel)
    }

    /// Our own call to a peer, until it carries a link.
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

impl Reach {
    /// REACH-07: calls a peer through a neighbour. False if there is no room for the call.
    pub(super) fn call(&mut self, peer: PeerId, by: PeerId, cx: &mut Cx<'_>) -> bool {
        let Some(path) = cx.env.paths.get(&by) else { return false };
        let Some(channel) = self.legs.open(by, path.link, cx) else { return false };
        let other = self.party(peer);
        self.legs.send(channel, frames::CALL, &other, cx);
        self.calls.add(channel, Call { other, ours: true, stage: Stage::Calling(cx.now) });
        self.timers.set(Timer::Call(channel), Some(cx.now + limits::INTRODUCTION + 4 * path.rtt));
        true
    }

    /// Takes a leg that a neighbour opened, within its share.
    pub(super) fn on_accepted(&mut self, channel: ChannelId, peer: PeerId, cx: &mut Cx<'_>) {
        let allowed = self.neighbours.get_mut(&peer).is_some_and(|neighbour| {
            neighbour.remote().is_some() && neighbour.affords(limits::INTRODUCTION_SPACING, cx.now)
        });
        if allowed && self.legs.add(channel, peer) {
            self.timers.set(Timer::Call(channel), Some(cx.now + 2 * limits::TUNNEL_DIAL));
        } else {
            cx.out.push(Action::Close { channel, code: CloseCode::BUSY });
        }
    }

    /// Answers a call that an introducer passes on.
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

    /// REACH-07 to REACH-09: the caller sets the moment at which both dial, and that at which it turns to the relay.
    fn begin_round(&mut self, channel: ChannelId, other: Party, trip: Duration, cx: &mut Cx<'_>) {
        let we = self.party(other.peer);
        let possible = !(we.hidden || we.varies && other.varies);
        let seen = other.seen.filter(|_| possible);
        let mut began = self.rounds.began(&other.peer);
        if let Some(lead) = seen.and_then(|seen| self.rounds.lead(&other.peer, seen, cx.now)) {
            self.legs.send(channel, frames::GO, &(lead == Lead::Caller), cx);
            let late = if lead == Lead::Callee { limits::ROUND_LEAD } else { Duration::ZERO };
            began = Some(cx.now + trip / 2 + late);
            self.timers.set(Timer::Punch(channel), began);
        }
        // Without a NAT in sight a late link is more likely a lost packet or a busy host.
        let theirs = cx.env.catalog.get(&other.peer).map(|entry| entry.access());
        let nat = self.addresses.is_translated() || theirs.is_some_and(|it| it.nat || it.closed);
        let patience = if nat { limits::RELAY_AFTER.max(2 * trip) } else { limits::ROUND };
        self.timers.set(Timer::Call(channel), Some(began.map_or(cx.now, |at| at + patience)));
    }

    /// INV-REACH-3: dials where the introducer sees the other end, and what that end has signed.
    pub(super) fn punch(&mut self, channel: ChannelId, cx: &mut Cx<'_>) {
        let Some(Party { peer, seen: Some(seen), .. }) =
            self.calls.all.get(&channel).map(|call| call.other)
        else {
            return;
        };
        if self.mode == RelayMode::Only {
            return;
        }
        self.rounds.begin(peer, seen, cx.now);
        // An open host has no hole to punch, and a link that the other end dials survives the moves of that end.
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

    /// REACH-09: a round without a link leads to the tunnel; every other stage ends with its time.
    pub(super) fn on_call_timer(&mut self, channel: ChannelId, cx: &mut Cx<'_>) {
        let call = self.calls.all.get_mut(&channel);
        let Some(call) = call.filter(|call| call.ours && call.stage == Stage::Round) else {
            return self.hang_up(channel, CloseCode::TIMEOUT, cx);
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
            self.hang_up(channel, CloseCode::CANCELLED, cx);
        }
    }

    /// REACH-11: puts a link into its tunnel, and returns the relay. A tunnel takes one link, of the peer of its call.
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

    /// Keeps a tunnel for a while after its link, so that the other end learns why that ended.
    pub(super) fn linger(&mut self, channel: ChannelId, until: Instant) {
        if let Some(call) = self.calls.all.get_mut(&channel) {
            call.stage = Stage::Lingering;
            self.timers.set(Timer::Call(channel), Some(until));
        }
    }

    /// INV-REACH-2: ends what depended on a call.
    pub(super) fn end_call(&mut self, channel: ChannelId, code: CloseCode, cx: &mut Cx<'_>) {
        let Some(call) = self.calls.all.remove(&channel) else { return };
        self.calls.by_peer.remove(&(call.other.peer, channel));
        match call.stage {
            Stage::Carrying(link) => cx.out.push(Action::Steer(Steer::Lose { link, code })),
            Stage::Lingering => {}
            _ if call.ours => self.go_on(call.other.peer, cx),
            _ => {}
        }
    }

    /// Our own part in a frame that names `peer`.
    fn party(&self, peer: PeerId) -> Party {
        let (varies, hidden) = (self.addresses.seen.varies, self.mode == RelayMode::Only);
        Party { peer, seen: None, relayed: false, varies, hidden }
    }
}
