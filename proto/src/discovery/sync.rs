//! Anti-entropy sync, which merges two catalogs in two round trips.

use alloc::{collections::BTreeSet, vec::Vec};

use super::{
    CommandError, DiscoveryCore, PeerEntryVersion, Step, Timer,
    frames::{Listed, ListedVersion, Message, Range},
    send_queue::{Gossip, SendQueue, SyncFrame},
};
use crate::{
    ids::{LinkId, PeerId, RequestId},
    limits,
    wire::CloseCode,
};

/// A sync round that this node started on a connection.
#[derive(Debug)]
pub(super) struct Round {
    nonce: u64,
    /// True while only the fingerprint was sent.
    probed: bool,
    /// The requests that complete with this round.
    pub(super) requests: BTreeSet<RequestId>,
}

/// The result of comparing our version of one peer's record with the remote list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Same,
    Send,
    Need,
    /// The peer is marked down here, but not by the sender of the list.
    Alive,
}

impl DiscoveryCore {
    /// Handles a discovery frame received on `link`.
    pub(super) fn received(&mut self, link: LinkId, message: Message, step: &mut Step<'_>) {
        match message {
            Message::Have { range, versions } => self.answer_have(link, range, &versions, step),
            Message::Need { nonce, last, peers } => {
                self.answer_need(link, nonce, last, peers, step)
            }
            Message::Items(items) => {
                for item in items {
                    self.merge_item(item, link, step);
                }
            }
            Message::Probe { nonce, fingerprint } if fingerprint == self.catalog.fingerprint() => {
                self.on_done(link, nonce, step);
            }
            Message::Probe { nonce, .. } => self.mark(link, SyncFrame::List(nonce), step),
            Message::List(nonce) => self.answer_list(link, nonce),
            Message::Done(nonce) => self.on_done(link, nonce, step),
            Message::Synced(nonce) => self.round_over(link, nonce, step),
            Message::Suspect { peer, version } => self.on_suspect(peer, version, step),
            Message::Clock(wall) => self.on_clock(link, wall, step),
            Message::Hidden(hidden) => self.on_hidden(link, hidden, step),
            Message::Announce(hashes) => self.on_announce(link, hashes, step),
            Message::Pull(hashes) => self.on_pull(link, &hashes, step),
            Message::Pulled => self.on_pulled(link),
            Message::Digest { nonce, sums } => self.on_digest(link, nonce, &sums, step),
            Message::Diff { nonce, differs } => self.on_diff(link, nonce, &differs, step),
            Message::Redirect { nonce, contacts } => self.on_redirect(link, nonce, contacts, step),
            Message::Alarm { peer, version } => self.on_alarm(peer, version, Some(link), step),
        }
    }

    /// Starts a sync round, unless one is in progress. Waiting requests then start another when it
    /// ends.
    pub(super) fn begin_round(&mut self, link: LinkId, step: &mut Step<'_>) {
        let Some(&SendQueue { peer, gossip, .. }) = self.queues.get(&link) else { return };
        if self.rounds.contains_key(&link) {
            return;
        }
        let nonce = self.rng.next_u64();
        let requests = self.requests.attach(peer);
        // A request needs the guarantee of a full list (DISC-10). Other rounds avoid a long one.
        let long = self.catalog.held_count() > limits::SYNC_PROBE;
        let repair = gossip == Gossip::Active && !self.is_small();
        let frame = match gossip {
            _ if !requests.is_empty() => SyncFrame::Have { nonce, after: None },
            Gossip::Flood if long => SyncFrame::Probe(nonce),
            Gossip::Flood => SyncFrame::Have { nonce, after: None },
            _ if long || repair || self.is_large() => self.digest(nonce, step),
            _ => SyncFrame::Have { nonce, after: None },
        };
        let probed = matches!(frame, SyncFrame::Probe(_));
        self.queues.entry(link).and_modify(|queue| queue.begin(frame));
        self.start_gossip(link);
        self.rounds.insert(link, Round { nonce, requests, probed });
        self.timers.set(Timer::Round(link), Some(step.now.mono + limits::SYNC_TIMEOUT));
    }

    /// Starts the first round on a connection, if it does not carry gossip yet.
    pub(super) fn activate(&mut self, link: LinkId, step: &mut Step<'_>) {
        let inactive =
            |queue: &SendQueue| matches!(queue.gossip, Gossip::Idle | Gossip::Redirected);
        if self.queues.get(&link).is_some_and(inactive) {
            self.begin_round(link, step);
        }
    }

    /// Makes a connection carry gossip, because one end has started a round (DISC-25).
    pub(super) fn start_gossip(&mut self, link: LinkId) {
        let Some(queue) = self.queues.get_mut(&link) else { return };
        self.ready.insert(link);
        if matches!(queue.gossip, Gossip::Flood | Gossip::Active) {
            return;
        }
        queue.gossip = Gossip::Active;
        let peer = queue.peer;
        self.timers.cancel(&Timer::Activate(link));
        if self.timers.at(&Timer::Relay(peer)).is_some() {
            self.timers.cancel(&Timer::Relay(peer));
            self.relay(peer, Some(link));
        }
        self.repeat_alarms(link);
        self.review_role(link);
    }

    pub(super) fn is_round(&self, link: LinkId, nonce: u64) -> bool {
        self.rounds.get(&link).is_some_and(|round| round.nonce == nonce)
    }

    /// Ends a round that the peer started.
    pub(super) fn on_done(&mut self, link: LinkId, nonce: u64, step: &mut Step<'_>) {
        self.synced(link, step);
        match &mut self.join {
            Some(join) => _ = join.waiting.insert(link, nonce),
            None => self.mark(link, SyncFrame::Synced(nonce), step),
        }
    }

    /// Handles the end of a round, once the items that the peer has announced have arrived.
    pub(super) fn synced(&mut self, link: LinkId, step: &mut Step<'_>) {
        let Some(queue) = self.queues.get_mut(&link) else { return };
        queue.comparing = false;
        if self.pulls.delays_round(link) {
            return;
        }
        let (peer, served, revived) =
            (queue.peer, queue.served, core::mem::take(&mut queue.revived));
        self.mark_synced(peer);
        if revived {
            self.heal_partition(step);
        }
        if served {
            self.served_by(&peer, step);
        }
        self.review_seeds(step);
    }

    /// Restarts a sync round that timed out. Requests have their own deadlines.
    pub(super) fn round_timed_out(&mut self, link: LinkId, step: &mut Step<'_>) {
        if self.rounds.remove(&link).is_some() {
            self.begin_round(link, step);
        }
    }

    /// Schedules a sync to recover the updates that were dropped by the gossip rate limit.
    pub(super) fn repair_later(&mut self, link: LinkId, step: &mut Step<'_>) {
        if self.timers.at(&Timer::Repair(link)).is_none() {
            self.timers.set(Timer::Repair(link), Some(step.now.mono + limits::SYNC_TIMEOUT));
        }
    }

    /// Abandons the sync round of a closed connection. Each request is retried once (DISC-13).
    pub(super) fn abandon_round(&mut self, link: LinkId, step: &mut Step<'_>) {
        self.timers.cancel(&Timer::Round(link));
        self.timers.cancel(&Timer::Repair(link));
        let Some(round) = self.rounds.remove(&link) else { return };
        for request in round.requests {
            if !self.requests.try_again(request) {
                self.finish(request, Err(CommandError::LinkLost), step);
            }
        }
    }

    fn round_over(&mut self, link: LinkId, nonce: u64, step: &mut Step<'_>) {
        if !self.is_round(link, nonce) {
            return;
        }
        self.timers.cancel(&Timer::Round(link));
        let Some(round) = self.rounds.remove(&link) else { return };
        self.queues.entry(link).and_modify(|queue| queue.served = true);
        self.synced(link, step);
        for request in round.requests {
            self.finish(request, Ok(()), step);
        }
        let peer = self.queues.get(&link).map(|queue| queue.peer);
        if peer.is_some_and(|peer| self.requests.waits(peer)) {
            self.begin_round(link, step);
        }
    }

    /// Responds to a version list: queues the items that the peer lacks, and requests those that
    /// are newer there.
    fn answer_have(
        &mut self,
        link: LinkId,
        range: Range,
        versions: &[ListedVersion],
        step: &mut Step<'_>,
    ) {
        let is_new = range.after.is_none() && range.last && versions.len() <= limits::SYNC_PROBE;
        if is_new && self.redirect(link, range.nonce, step) {
            return;
        }
        self.start_gossip(link);
        let mut send = Vec::new();
        let mut need = Vec::new();
        let mut alive = Vec::new();
        let mut theirs = versions.iter().peekable();
        let mut walked = versions.len() as u64;
        let mut unknown_to_them = false;
        for peer in self.catalog.range(range.after, range.upto) {
            walked += 1;
            while let Some(unknown) = theirs.next_if(|(other, ..)| *other < peer) {
                need.extend(wanted(unknown));
            }
            let listed = theirs.next_if(|(other, ..)| *other == peer);
            unknown_to_them |= peer == self.me && listed.is_none();
            match self.compare(&peer, listed.map(|(_, version, listed)| (*version, *listed)), step)
            {
                Verdict::Same => {}
                Verdict::Send => send.push(peer),
                Verdict::Need => need.push(peer),
                Verdict::Alive => alive.push(peer),
            }
        }
        need.extend(theirs.filter_map(wanted));
        if unknown_to_them {
            self.refuses_us(link, step);
        }
        let Some(queue) = self.queues.get_mut(&link) else { return };
        if !queue.charge(step.now.mono, walked) {
            return self.close(link, CloseCode::BUSY, step);
        }
        send.into_iter().for_each(|peer| queue.promise(peer));
        self.ready.insert(link);
        if range.last || !need.is_empty() {
            let mark = SyncFrame::Need { nonce: range.nonce, last: range.last, peers: need };
            self.mark(link, mark, step);
        }
        alive.into_iter().for_each(|peer| self.reported_alive(peer, step));
    }

    fn compare(
        &self,
        peer: &PeerId,
        theirs: Option<(PeerEntryVersion, Listed)>,
        step: &Step<'_>,
    ) -> Verdict {
        let mine = self.catalog.listed(self.clocks.dated(step.now), peer).map(|(_, listed)| listed);
        let Some((version, theirs)) = theirs else {
            let known = matches!(mine, Some(Listed::Entry | Listed::Tombstone));
            return if known { Verdict::Send } else { Verdict::Same };
        };
        let ended = matches!(theirs, Listed::Tombstone | Listed::Floor);
        let rank = Some((version, ended));
        let ours = self.catalog.rank(peer);
        if ours > rank {
            Verdict::Send
        } else if ours < rank {
            let given = matches!(theirs, Listed::Entry | Listed::Tombstone);
            if given { Verdict::Need } else { Verdict::Same }
        } else {
            match (theirs, mine) {
                (Listed::Down, Some(Listed::Entry)) => Verdict::Send,
                (Listed::Entry, Some(Listed::Down)) => Verdict::Alive,
                _ => Verdict::Same,
            }
        }
    }

    /// Sends the full version list after the peer reported that the fingerprints differ.
    fn answer_list(&mut self, link: LinkId, nonce: u64) {
        let round = self.rounds.get_mut(&link).filter(|round| round.nonce == nonce);
        let asked = round.is_some_and(|round| core::mem::replace(&mut round.probed, false));
        if let (true, Some(queue)) = (asked, self.queues.get_mut(&link)) {
            queue.begin(SyncFrame::Have { nonce, after: None });
            self.ready.insert(link);
        }
    }

    /// Queues the items that the responder requested, followed by `Done` after the last request.
    fn answer_need(
        &mut self,
        link: LinkId,
        nonce: u64,
        last: bool,
        peers: Vec<PeerId>,
        step: &mut Step<'_>,
    ) {
        if !self.is_round(link, nonce) {
            return;
        }
        if peers.contains(&self.me) {
            self.refuses_us(link, step);
        }
        let Some(queue) = self.queues.get_mut(&link) else { return };
        if !queue.charge(step.now.mono, peers.len() as u64) {
            return self.close(link, CloseCode::BUSY, step);
        }
        for peer in peers {
            if self.catalog.rank(&peer).is_some() {
                queue.promise(peer);
            }
        }
        self.ready.insert(link);
        if last {
            self.mark(link, SyncFrame::Done(nonce), step);
        }
    }

    pub(super) fn mark(&mut self, link: LinkId, mark: SyncFrame, step: &mut Step<'_>) {
        let Some(queue) = self.queues.get_mut(&link) else { return };
        if queue.mark(mark) {
            self.ready.insert(link);
        } else {
            self.close(link, CloseCode::BUSY, step);
        }
    }
}

/// Returns the id of a listed peer that is unknown here, if the sender can provide its item.
const fn wanted((peer, _, listed): &ListedVersion) -> Option<PeerId> {
    match listed {
        Listed::Entry | Listed::Tombstone => Some(*peer),
        Listed::Down | Listed::Floor => None,
    }
}
