//! The one loop that dials the candidates of all address sources (DISC-65 to DISC-68).
//!
//! One live candidate is enough, because gossip supplies the other peers. So few attempts run at
//! once, and each keeps its place until the catalogs are synced. Dead candidates must not hide that
//! one, so the [`Window`] widens while nothing answers.

mod table;
mod window;

use alloc::vec::Vec;
use core::{net::SocketAddr, time::Duration};

use self::{
    table::{Key, Name, Table},
    window::Window,
};
use super::{
    Candidate, CandidateSource, Probe, connect_reasons::ConnectReason, context::Cx,
    peer_search::Search, timer::Timer,
};
use crate::{
    ids::PeerId,
    limits,
    support::{address::Address, paths::HandshakeFailure, sorted::SortedMap},
    time::{Instant, earliest},
};

/// The candidates, and the attempts to reach them.
#[derive(Debug, Default)]
pub(super) struct DialLoop {
    table: Table,
    /// An attempt outlives the withdrawal of its candidate, which may still run (DISC-54).
    attempts: SortedMap<Key, Attempt>,
    windows: [Window; CandidateSource::ALL.len()],
    /// True if the candidates have to be reviewed at the end of this step.
    is_stale: bool,
}

/// Why earlier failures no longer mean anything (DISC-68).
#[derive(Clone, Copy, Debug)]
pub(super) enum Restart {
    /// The node has a new ticket, secret or admission policy.
    Admission,
    /// The node's address has changed.
    Moved,
    /// A further search has begun.
    Search,
}

#[derive(Debug)]
struct Attempt {
    stage: Stage,
    since: Instant,
    /// True if it counts against the window of its source.
    is_first: bool,
    /// True if the search before a bootstrap waits for it.
    is_awaited: bool,
}

#[derive(Debug)]
enum Stage {
    /// The `open` addresses have been asked for their key. `has_silent` is true once a probe failed.
    Probing { open: Vec<Address>, has_silent: bool },
    /// The peer is being dialled, or is connected and has not synced.
    Dialling(PeerId),
    /// The peer has refused this node, whose ticket or tag may be only seconds late.
    Refused(PeerId),
}

impl DialLoop {
    /// Replaces the candidates of a source.
    pub(super) fn supply(
        &mut self,
        source: CandidateSource,
        candidates: Vec<Candidate>,
        search: &mut Search,
        cx: &mut Cx<'_>,
    ) {
        self.is_stale = true;
        for key in self.table.supply(source, candidates, search, cx) {
            // Its addresses are out of date.
            self.finish(key, search, cx);
        }
    }

    /// Makes the candidates untried.
    pub(super) fn restart(&mut self, cause: Restart, cx: &Cx<'_>) {
        self.is_stale = true;
        self.table.restart(cause, cx);
    }

    /// Gives the attempts the time that their dials have gained (LINK-48).
    pub(super) fn extend_attempts(&mut self, lost: Duration, now: Instant) {
        for attempt in self.attempts.values_mut() {
            attempt.since = now.min(attempt.since + lost);
        }
    }

    pub(super) const fn on_timeout(&mut self) {
        self.is_stale = true;
    }

    /// Plans a review, because a peer that the node has lost may be a candidate.
    pub(super) fn on_peer_lost(&self, cx: &mut Cx<'_>) {
        if !self.table.is_empty() {
            let soon = Some(cx.now.mono + limits::CANDIDATE_REVIEW);
            cx.timers.set(Timer::Candidates, earliest([soon, cx.timers.at(&Timer::Candidates)]));
        }
    }

    /// DISC-59: probes the saved addresses of a wanted peer. The links core has set the pace.
    pub(super) fn locate(&mut self, peer: PeerId, search: &mut Search, cx: &mut Cx<'_>) {
        let key = Key { source: CandidateSource::Saved, name: Name::Peer(peer) };
        let is_dialled = self.attempts.get(&key).is_some_and(|attempt| attempt.peer().is_some());
        if !is_dialled && self.table.has_rested(&key, cx.now.mono) {
            self.is_stale = true;
            self.start(key, search, cx);
        }
    }

    /// Dials the peer that has answered a probe.
    pub(super) fn on_identified(
        &mut self,
        Probe(addr): Probe,
        peer: Option<PeerId>,
        search: &mut Search,
        cx: &mut Cx<'_>,
    ) {
        for attempt in self.attempts.values_mut() {
            if let Stage::Probing { open, has_silent } = &mut attempt.stage {
                *has_silent |= peer.is_none() && open.contains(&addr);
                open.retain(|other| *other != addr);
            }
        }
        let Some(peer) = peer else { return };
        for (key, addrs) in self.table.identify(addr, peer) {
            if table::is_known(&peer, cx) {
                self.end(key, cx);
            } else {
                self.dial(key, peer, addrs, search, cx);
            }
        }
    }

    /// Ends the attempts to reach a peer. `failure` is `None` if the peer has not answered.
    pub(super) fn on_failed(
        &mut self,
        peer: PeerId,
        failure: Option<HandshakeFailure>,
        search: &mut Search,
        cx: &mut Cx<'_>,
    ) {
        let may_be_late =
            matches!(failure, Some(HandshakeFailure::Ticket { .. } | HandshakeFailure::Denied));
        let failed = self.attempts.iter().filter(|(_, attempt)| attempt.peer() == Some(peer));
        for key in Vec::from_iter(failed.map(|(key, _)| *key)) {
            self.is_stale = true;
            let is_other = |it: &&Attempt| matches!(it.stage, Stage::Refused(by) if by != peer);
            let has_room =
                self.attempts.values().filter(is_other).count() < limits::CANDIDATE_DIALS;
            match self.attempts.get_mut(&key) {
                Some(attempt) if may_be_late && has_room && attempt.is_awaited => {
                    attempt.stage = Stage::Refused(peer);
                    attempt.is_first = false;
                }
                _ => self.finish(key, search, cx),
            }
            if failure.is_some() {
                self.table.mark_refused(&key);
            }
            if failure == Some(HandshakeFailure::Foreign) {
                self.table.mark_foreign(&key, cx.now.mono);
            }
        }
    }

    /// Ends a step: ends the attempts that are over, and starts others in their place.
    #[inline]
    pub(super) fn advance(&mut self, search: &mut Search, cx: &mut Cx<'_>) {
        if !self.attempts.is_empty() {
            self.finish_attempts(search, cx);
        }
        if self.is_stale {
            self.review(search, cx);
        }
    }

    fn finish_attempts(&mut self, search: &mut Search, cx: &mut Cx<'_>) {
        let is_over = |attempt: &Attempt| match &attempt.stage {
            _ if attempt.deadline() <= cx.now.mono => true,
            Stage::Probing { .. } => false,
            Stage::Dialling(peer) | Stage::Refused(peer) => {
                cx.connections.is_linked(peer) && !search.is_waiting_for(peer)
            }
        };
        let over = self.attempts.iter().filter(|(_, attempt)| is_over(attempt));
        for (key, is_taken) in Vec::from_iter(over.map(|(key, it)| (*key, it.is_taken()))) {
            self.finish(key, search, cx);
            if is_taken {
                self.table.mark_foreign(&key, cx.now.mono);
            }
        }
    }

    fn review(&mut self, search: &mut Search, cx: &mut Cx<'_>) {
        let now = cx.now.mono;
        let due = self.table.review(|key| self.attempts.contains_key(key), cx);
        let mut next = due.next;
        let mut is_awaited = due.is_later_awaited;
        for source in CandidateSource::ALL {
            let first =
                self.attempts.iter().filter(|(key, it)| key.source == source && it.is_first);
            let first = Vec::from_iter(first.map(|(_, attempt)| attempt.peer()));
            let is_syncing = first.iter().flatten().any(|peer| cx.connections.is_linked(peer));
            let width = self.windows[source as usize].update(source, is_syncing, now);
            let mut untried = due.untried.iter().filter(|key| key.source == source).peekable();
            for key in untried.by_ref().take(width.saturating_sub(first.len())) {
                self.start(*key, search, cx);
            }
            let widens = self.windows[source as usize].plan(source, untried.peek().is_some(), now);
            next = earliest([next, widens]);
            is_awaited |= untried.any(|key| self.table.is_awaited(key));
            self.retry(source, &due.tried, search, cx);
        }
        for (key, attempt) in &self.attempts {
            let until = attempt.awaited_until(key.source).filter(|until| *until > now);
            is_awaited |= until.is_some();
            next = earliest([next, until, Some(attempt.deadline().max(now))]);
        }
        search.await_candidates(is_awaited);
        cx.timers.set(Timer::Candidates, next);
        self.is_stale = false;
    }

    fn retry(
        &mut self,
        source: CandidateSource,
        due: &[Key],
        search: &mut Search,
        cx: &mut Cx<'_>,
    ) {
        let most = if source == CandidateSource::Dht {
            limits::DHT_RETRIES
        } else {
            limits::CANDIDATE_DIALS
        };
        let running =
            self.attempts.iter().filter(|(key, it)| key.source == source && it.is_retry());
        let room = most.saturating_sub(running.count());
        for key in due.iter().filter(|key| key.source == source).take(room) {
            self.start(*key, search, cx);
        }
    }

    fn start(&mut self, key: Key, search: &mut Search, cx: &mut Cx<'_>) {
        let is_awaited = self.table.is_awaited(&key);
        let Some((mut addrs, is_first)) = self.table.begin(&key, cx.now.mono) else { return };
        let stage = match key.name {
            // A dial to a stale address would delay the dial to the current one.
            Name::Peer(peer) if key.source != CandidateSource::Saved => {
                if is_awaited {
                    search.wait_for(peer);
                }
                let udp = addrs.into_iter().filter_map(Address::udp);
                cx.want(peer, ConnectReason::Candidate, udp.collect());
                Stage::Dialling(peer)
            }
            Name::Peer(_) | Name::Address(_) => {
                let ours = cx.catalog.local();
                addrs.retain(|addr| ours.is_none_or(|it| it.addresses().all(|own| own != *addr)));
                search.probe(&addrs);
                Stage::Probing { open: addrs, has_silent: false }
            }
        };
        self.attempts.insert(key, Attempt { stage, since: cx.now.mono, is_first, is_awaited });
    }

    /// Continues an attempt with a dial. The probe may belong to one that has been replaced.
    fn dial(
        &mut self,
        key: Key,
        peer: PeerId,
        addrs: Vec<SocketAddr>,
        search: &mut Search,
        cx: &mut Cx<'_>,
    ) {
        let probing = self.attempts.get(&key);
        if probing.is_some_and(|attempt| attempt.peer().is_some()) {
            return;
        }
        let is_first = probing.is_some_and(|attempt| attempt.is_first);
        let is_awaited = probing.is_some_and(|attempt| attempt.is_awaited);
        let stage = Stage::Dialling(peer);
        self.attempts.insert(key, Attempt { stage, since: cx.now.mono, is_first, is_awaited });
        self.is_stale = true;
        if is_awaited {
            search.wait_for(peer);
        }
        cx.want(peer, ConnectReason::Candidate, addrs);
    }

    /// Ends an attempt, and the search's wait for a peer that it has not reached.
    fn finish(&mut self, key: Key, search: &mut Search, cx: &mut Cx<'_>) {
        match self.end(key, cx) {
            Some(peer) if !cx.connections.is_linked(&peer) => search.forget(&peer),
            Some(_) => self.windows[key.source as usize] = Window::default(),
            None => {}
        }
    }

    /// Ends an attempt. Returns its peer, unless another attempt dials that too.
    fn end(&mut self, key: Key, cx: &mut Cx<'_>) -> Option<PeerId> {
        let attempt = self.attempts.remove(&key)?;
        self.is_stale = true;
        self.table.back_off(&key, cx);
        let peer = attempt.peer()?;
        if self.attempts.values().any(|other| other.peer() == Some(peer)) {
            return None;
        }
        cx.release(peer, ConnectReason::Candidate);
        Some(peer)
    }
}

impl Attempt {
    const fn peer(&self) -> Option<PeerId> {
        match self.stage {
            Stage::Probing { .. } => None,
            Stage::Dialling(peer) | Stage::Refused(peer) => Some(peer),
        }
    }

    const fn is_retry(&self) -> bool {
        !self.is_first && !matches!(self.stage, Stage::Refused(_))
    }

    /// Returns true if every address belongs to another key, or to this node.
    const fn is_taken(&self) -> bool {
        matches!(&self.stage, Stage::Probing { open, has_silent: false } if open.is_empty())
    }

    fn deadline(&self) -> Instant {
        match &self.stage {
            Stage::Probing { open, .. } if open.is_empty() => self.since,
            _ => self.since + limits::ATTEMPT,
        }
    }

    /// Nothing says that a saved peer still runs, so its silence delays a start only briefly.
    fn awaited_until(&self, source: CandidateSource) -> Option<Instant> {
        let is_doubtful = source == CandidateSource::Saved && self.peer().is_none();
        let until = if is_doubtful { self.since + limits::SAVED_WAIT } else { self.deadline() };
        self.is_awaited.then_some(until)
    }
}
