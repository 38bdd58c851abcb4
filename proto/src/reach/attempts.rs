//! Attempts to get a link: the direct dial first, then one introducer after the other.

use alloc::vec::Vec;
use core::{net::SocketAddr, time::Duration};

use super::{
    Reach,
    context::{Cx, Timer},
    status::RelayMode,
    vocabulary::Action,
};
use crate::{
    discovery::{Abilities, PeerEntry},
    ids::PeerId,
    limits,
    links::Steer,
    paths::DialError,
    time::Instant,
    wire::CloseCode,
};

/// Time between two looks for an introducer whose link is being made.
const LOOK_AGAIN: Duration = Duration::from_millis(100);
/// Time for the link to an introducer, and before one that knew nothing is asked again.
const PATIENCE: Duration = Duration::from_secs(2);

/// One attempt to get a link with a peer, or a better one.
#[derive(Debug)]
pub(super) struct Attempt {
    /// True while links wait for the outcome.
    pub(super) owed: bool,
    /// The end of the direct dial; `None` while that runs.
    failure: Option<DialError>,
    /// The introducers that were called, and when.
    called: Vec<(PeerId, Instant)>,
    began: Instant,
}

impl Reach {
    /// REACH-05: begins the attempt that links ask for.
    pub(super) fn on_dial(&mut self, peer: PeerId, mut addrs: Vec<SocketAddr>, cx: &mut Cx<'_>) {
        let mute = self.neighbours.take_mute(&peer);
        addrs.retain(|addr| Some(*addr) != mute);
        self.begin_attempt(peer, Some(addrs), true, cx);
    }

    /// REACH-08, REACH-14: begins an attempt beside a link that is relayed, or has lost its path.
    pub(super) fn improve(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        let Some(linked) = self.neighbours.get_mut(&peer) else { return };
        // A link without a path would have ended by now.
        linked.stale.take_if(|since| cx.now.since(*since) > limits::STALE_MAX);
        let entry = cx.env.catalog.get(&peer);
        let hidden =
            self.mode == RelayMode::Only || entry.is_some_and(|it| it.address().addrs.is_empty());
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
        owed: bool,
        cx: &mut Cx<'_>,
    ) {
        let access = cx.env.catalog.get(&peer).map(PeerEntry::access);
        // REACH-13: a hidden node shows itself to the peers that it begins with, and to its relays.
        let shy = self.mode == RelayMode::Only
            && access.as_ref().is_some_and(|access| !self.may_be_via(&peer, access));
        let addrs = addrs.filter(|_| !shy);
        let failure = addrs.is_none().then_some(DialError::NoAddress);
        self.attempts.insert(peer, Attempt { owed, failure, called: Vec::new(), began: cx.now });
        cx.out.extend(addrs.map(|addrs| Action::Dial { peer, addrs }));
        if failure.is_some() || access.is_some_and(|access| access.closed) {
            self.go_on(peer, cx);
        } else {
            self.timers.set(Timer::Attempt(peer), Some(cx.now + limits::INTRODUCTION_AFTER));
        }
    }

    pub(super) fn on_dial_failed(&mut self, peer: PeerId, reason: DialError, cx: &mut Cx<'_>) {
        let Some(attempt) = self.attempts.get_mut(&peer) else { return };
        attempt.failure = Some(reason);
        match reason {
            // The peer is there and refuses; it would on any other way too.
            DialError::Closed(_) => self.end_attempt(peer, cx),
            _ => self.go_on(peer, cx),
        }
    }

    /// Calls through the next introducer, waits for one, or gives up.
    pub(super) fn go_on(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        if !self.attempts.contains_key(&peer) || self.calls.pending(peer).is_some() {
            return;
        }
        let introducers = self.introducers(peer, cx);
        let Some(attempt) = self.attempts.get_mut(&peer) else { return };
        let dialling = attempt.failure.is_none();
        let recent =
            attempt.called.iter().filter(|(_, at)| !dialling || cx.now.since(*at) < PATIENCE);
        let recent: Vec<_> = recent.map(|(by, _)| *by).collect();
        let untried = introducers.iter().filter(|by| !recent.contains(by));
        let (ready, unlinked): (Vec<&PeerId>, _) =
            untried.partition(|by| self.neighbours.usable(by).is_some());
        let more = attempt.called.len() < limits::INTRODUCTIONS_PER_ATTEMPT;
        let coming = !unlinked.is_empty() && cx.now.since(attempt.began) < PATIENCE;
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
        self.timers.set(Timer::Attempt(peer), Some(cx.now + LOOK_AGAIN));
    }

    /// REACH-07: the peers that may pass a call on, the likeliest first. Links to those that the callee names are made.
    fn introducers(&mut self, peer: PeerId, cx: &mut Cx<'_>) -> Vec<PeerId> {
        let (catalog, entry) = (cx.env.catalog, cx.env.catalog.get(&peer));
        let deaf = entry.is_some_and(|entry| !entry.abilities().has(Abilities::REACH));
        if self.mode == RelayMode::Off || deaf || self.neighbours.usable(&peer).is_some() {
            return Vec::new();
        }
        let mut all = entry.map(|entry| entry.access().via).unwrap_or_default();
        all.retain(|by| *by != catalog.local_id() && *by != peer && catalog.get(by).is_some());
        if all.iter().all(|by| self.neighbours.usable(by).is_none()) {
            all.iter().for_each(|by| self.lease(*by, cx));
        }
        let mut near = self.neighbours.nearest.clone();
        near.retain(|by| *by != peer);
        // Chance picks all but the nearest, so that the next attempt asks others.
        self.rng.shuffle(near.get_mut(1..).unwrap_or_default());
        all.extend(self.publisher.via.iter().filter(|by| **by != peer));
        all.extend(near);
        all
    }

    /// Ends an attempt and its call. Links hear of the failure if they still wait.
    pub(super) fn end_attempt(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        self.timers.cancel(&Timer::Attempt(peer));
        if let Some(Attempt { owed: true, failure, .. }) = self.attempts.remove(&peer) {
            cx.out.push(Action::DialFailed { peer, reason: failure.unwrap_or(DialError::Timeout) });
        }
        if let Some(channel) = self.calls.pending(peer) {
            self.hang_up(channel, CloseCode::CANCELLED, cx);
        }
        self.plan_round(peer, cx);
    }

    /// Wants a link with a peer for as long as a call may take. A tunnel then keeps it, as every channel does.
    pub(super) fn lease(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        self.timers.set(Timer::Lease(peer), Some(cx.now + limits::ATTEMPT));
        cx.out.push(Action::Steer(Steer::Want(peer)));
    }

    pub(super) fn end_lease(&self, peer: PeerId, cx: &mut Cx<'_>) {
        if !self.publisher.via.contains(&peer) {
            cx.out.push(Action::Steer(Steer::Unwant(peer)));
        }
    }
}
