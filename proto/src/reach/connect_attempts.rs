//! Connection attempts: a direct dial first, then an introduction through each introducer in turn.

use alloc::vec::Vec;
use core::{net::SocketAddr, time::Duration};

use super::{
    ReachCore,
    context::{Cx, Timer},
    events::{Output, Report},
    status::{RelayMode, Way},
};
use crate::{
    discovery::{Abilities, PeerEntry},
    ids::PeerId,
    limits,
    links::Steer,
    support::paths::DialError,
    time::Instant,
    wire::CloseCode,
};

/// The interval at which an attempt checks whether the link to an introducer is up.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long to wait for the link to an introducer, and before retrying one that did not know the
/// peer.
const INTRODUCER_TIMEOUT: Duration = Duration::from_secs(2);

/// One attempt to connect to a peer, or to replace its link with a better one.
#[derive(Debug)]
pub(super) struct Attempt {
    /// True if the links core is waiting for the result.
    pub(super) awaited: bool,
    /// The error of the direct dial, or `None` while it is running.
    failure: Option<DialError>,
    /// The introducers that were tried, and when.
    called: Vec<(PeerId, Instant)>,
    began: Instant,
}

impl ReachCore {
    /// Starts a connection attempt requested by the links core (REACH-05).
    pub(super) fn on_dial(&mut self, peer: PeerId, mut addrs: Vec<SocketAddr>, cx: &mut Cx<'_>) {
        let silent_addrs = self.neighbours.take_silent_addr(&peer);
        addrs.retain(|addr| Some(*addr) != silent_addrs);
        self.begin_attempt(peer, Some(addrs), true, cx);
    }

    /// Tries to replace a link that is relayed, uses TCP or has lost its path (REACH-08, REACH-14,
    /// TCP-04).
    pub(super) fn improve(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        let Some(linked) = self.neighbours.get_mut(&peer) else { return };
        // A link without a path would have timed out by now, so this one works.
        linked.stale.take_if(|since| cx.now.since(*since) > limits::STALE_MAX);
        let entry = cx.env.catalog.get(&peer);
        let hidden = self.mode == RelayMode::Only
            || self.udp.is_off
            || entry.is_some_and(|it| it.address().addrs.is_empty());
        if let Some(entry) = entry.filter(|_| linked.way == Way::Tcp && !hidden) {
            let addrs = entry.address().addrs.iter().copied().take(limits::ROUND_ADDRS).collect();
            self.timers.set(Timer::Improve(peer), Some(cx.now + limits::ROUND_QUIET));
            let is_near = cx.env.paths.min_rtt(&peer).is_some_and(|it| it <= limits::UDP_PROBE / 4);
            let is_repeated = core::mem::replace(&mut linked.is_udp_silent, true);
            return cx.report(match is_repeated && is_near {
                true => Report::ProbeUdp { peer, addrs },
                false => Report::Punch { peer, addrs },
            });
        }
        let (addrs, again) = match (linked.stale, linked.remote()) {
            (Some(_), Some(remote)) => {
                let signed = entry.into_iter().flat_map(|entry| &entry.address().addrs).copied();
                let last = (!linked.access.closed).then_some(remote);
                (Some(last.into_iter().chain(signed).collect()), cx.now + limits::REDIAL_MIN)
            }
            (_, None) if !hidden => (None, cx.now + limits::ROUND_QUIET),
            _ => return,
        };
        self.timers.set(Timer::Improve(peer), Some(again));
        if !self.attempts.contains_key(&peer) {
            self.begin_attempt(peer, addrs, false, cx);
        }
    }

    fn begin_attempt(
        &mut self,
        peer: PeerId,
        addrs: Option<Vec<SocketAddr>>,
        awaited: bool,
        cx: &mut Cx<'_>,
    ) {
        let access = cx.env.catalog.get(&peer).map(PeerEntry::access);
        // REACH-13: a relay-only node reveals its address only to its seeds and relays.
        let conceal = self.mode == RelayMode::Only
            && access.as_ref().is_some_and(|access| !self.may_be_via(&peer, access));
        let addrs = addrs.filter(|_| !conceal);
        let failure = addrs.is_none().then_some(DialError::NoAddress);
        self.attempts.insert(peer, Attempt { awaited, failure, called: Vec::new(), began: cx.now });
        cx.out.extend(addrs.map(|addrs| Output::Dial(peer, addrs)));
        if failure.is_some() || access.is_some_and(|access| access.closed) {
            self.advance_attempt(peer, cx);
        } else {
            self.timers.set(Timer::Attempt(peer), Some(cx.now + limits::INTRODUCTION_AFTER));
        }
    }

    pub(super) fn on_dial_failed(&mut self, peer: PeerId, reason: DialError, cx: &mut Cx<'_>) {
        let Some(attempt) = self.attempts.get_mut(&peer) else { return };
        attempt.failure = Some(reason);
        match reason {
            // The peer was reached and refused, which it would also do on any other path.
            DialError::Closed(_) => self.end_attempt(peer, cx),
            _ => self.advance_attempt(peer, cx),
        }
    }

    /// Advances an attempt: tries the next introducer, waits for one, or fails.
    pub(super) fn advance_attempt(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        if !self.attempts.contains_key(&peer) || self.calls.pending(peer).is_some() {
            return;
        }
        let introducers = self.introducers(peer, cx);
        let Some(attempt) = self.attempts.get_mut(&peer) else { return };
        let dialling = attempt.failure.is_none();
        let recent = attempt
            .called
            .iter()
            .filter(|(_, at)| !dialling || cx.now.since(*at) < INTRODUCER_TIMEOUT);
        let recent: Vec<_> = recent.map(|(by, _)| *by).collect();
        let untried = introducers.iter().filter(|by| !recent.contains(by));
        let (ready, unlinked): (Vec<&PeerId>, _) =
            untried.partition(|by| self.neighbours.usable(by).is_some());
        let more = attempt.called.len() < limits::INTRODUCTIONS_PER_ATTEMPT;
        let coming = !unlinked.is_empty() && cx.now.since(attempt.began) < INTRODUCER_TIMEOUT;
        if let Some(by) = ready.first().filter(|_| more) {
            attempt.called.push((**by, cx.now));
            if self.call(peer, **by, cx) {
                return;
            }
        } else if !dialling && !coming && !self.rounds.is_running(&peer, cx.now) {
            return self.end_attempt(peer, cx);
        } else if dialling && (!more || introducers.is_empty()) {
            return;
        }
        self.timers.set(Timer::Attempt(peer), Some(cx.now + POLL_INTERVAL));
    }

    /// Returns the possible introducers for a peer, the most promising first (REACH-07). Dials the
    /// peer's own relays if none of them is connected.
    fn introducers(&mut self, peer: PeerId, cx: &mut Cx<'_>) -> Vec<PeerId> {
        let (catalog, entry) = (cx.env.catalog, cx.env.catalog.get(&peer));
        let unsupported = entry.is_some_and(|entry| !entry.abilities().has(Abilities::REACH));
        if self.mode == RelayMode::Off || unsupported || self.neighbours.usable(&peer).is_some() {
            return Vec::new();
        }
        if self.is_off_limits(&peer, cx) {
            return Vec::new();
        }
        let mut all = entry.map(|entry| entry.access().via).unwrap_or_default();
        all.retain(|by| *by != catalog.local_id() && *by != peer && catalog.get(by).is_some());
        if all.iter().all(|by| self.neighbours.usable(by).is_none()) {
            all.iter().for_each(|by| self.lease(*by, cx));
        }
        let mut near = self.neighbours.nearest.clone();
        near.retain(|by| *by != peer);
        // Shuffle all but the nearest, so that the next attempt tries different ones.
        self.rng.shuffle(near.get_mut(1..).unwrap_or_default());
        all.extend(self.publisher.via.iter().filter(|by| **by != peer));
        all.extend(near);
        all
    }

    /// Ends an attempt and its introduction, and reports the failure if the links core is still
    /// waiting.
    pub(super) fn end_attempt(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        self.timers.cancel(&Timer::Attempt(peer));
        if let Some(Attempt { awaited: true, failure, .. }) = self.attempts.remove(&peer) {
            self.udp.on_attempt_ended(peer, self.neighbours.get(&peer).is_some());
            cx.out.push(Output::DialFailed(peer, failure.unwrap_or(DialError::Timeout)));
        }
        if let Some(channel) = self.calls.pending(peer) {
            self.close_introduction(channel, CloseCode::CANCELLED, cx);
        }
        self.plan_round(peer, cx);
    }

    /// Keeps a link to a peer for the duration of an introduction. After that, an open tunnel keeps
    /// it alive like any other channel.
    pub(super) fn lease(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        self.timers.set(Timer::Lease(peer), Some(cx.now + limits::ATTEMPT));
        cx.out.push(Output::Steer(Steer::Want(peer)));
    }

    pub(super) fn end_lease(&self, peer: PeerId, cx: &mut Cx<'_>) {
        if !self.publisher.via.contains(&peer) {
            cx.out.push(Output::Steer(Steer::Unwant(peer)));
        }
    }
}
