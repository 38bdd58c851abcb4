//! Routes each input of discovery to its parts, and runs them in order.
//!
//! Each part owns one concern and keeps its state private. All work on the catalog, the connections
//! and the timers through [`Cx`]. A part is handed the parts that it needs, which are all above it
//! in this table:
//!
//! | part | state |
//! |---|---|
//! | [`Clocks`] | the peers' wall clocks, and the common time |
//! | [`Intake`] | rejected records, and conflicts over this node's own |
//! | [`Zones`] | this node's zones, and what their members were told |
//! | [`Redials`] | the peers that are marked down |
//! | [`Topology`] | the overlay neighbours and the seeds |
//! | [`Detector`] | suspicions, which the parts above may read, and the reports of other nodes |
//! | [`Search`] | what groups wait for before they bootstrap |
//! | [`Dials`] | the peers that the application or the driver has named |
//! | [`DialLoop`] | the candidates of the address sources |
//! | [`SavedPeers`] | the peers to save for the next start |
//! | [`Pulls`], [`Forwarder`] | the items that were announced to this node, and by it |
//! | [`Requests`], [`Rounds`] | the `sync_with` calls, and the sync rounds that this node started |
//! | [`Join`] | a redirected join |
//! | [`SeedConfirmation`] | the seeds that have answered since a group wanted to bootstrap |
//!
//! A part never calls one below it: it returns what has happened, and this module does what follows.
//! [`Parts::handle`] gives the order of a step, and the rest gives the order in which the parts learn of
//! a connection, of a [sync round](sync_rounds), and of a [change to a peer](peer_changes).

mod peer_changes;
mod sync_rounds;

use alloc::vec::Vec;

use super::{
    Command, Config, Input, Output, SearchEvent, SignedPeerEntry, announce,
    clocks::Clocks,
    context::Cx,
    departure::Departure,
    detector::Detector,
    dial_loop::{DialLoop, Restart},
    dials::Dials,
    forward::Forwarder,
    frames::{self, Message},
    join::Join,
    merge::{Intake, Source},
    peer_search::Search,
    publish,
    pull::{self, Pulls},
    redials::Redials,
    repair,
    requests::Requests,
    saved_peers::SavedPeers,
    seed_confirmation::SeedConfirmation,
    send_queue::{Gossip, SendQueue, SyncFrame},
    sync::{self, Rounds},
    timer::Timer,
    topology::Topology,
    validate::Candidate,
    zones::Zones,
};
use crate::{
    ids::{LinkId, PeerId, RequestId, Side},
    limits,
    support::paths::{DownReason, HandshakeFailure},
    time::Instant,
    wire::CloseCode,
};

/// The parts of discovery. See the module documentation.
#[derive(Debug)]
pub(super) struct Parts {
    phase: Phase,
    pub(super) clocks: Clocks,
    pub(super) intake: Intake,
    pub(super) zones: Zones,
    redials: Redials,
    topology: Topology,
    detector: Detector,
    search: Search,
    dials: Dials,
    dial_loop: DialLoop,
    pub(super) saved: SavedPeers,
    pulls: Pulls,
    forwarder: Forwarder,
    requests: Requests,
    pub(super) rounds: Rounds,
    join: Option<Join>,
    confirmation: Option<SeedConfirmation>,
}

#[derive(Debug)]
enum Phase {
    /// No step has run yet.
    New,
    Running,
    Departing(Departure),
}

impl Parts {
    pub(super) fn new(config: &Config, me: PeerId, now: Instant) -> Self {
        Self {
            phase: Phase::New,
            clocks: Clocks::default(),
            intake: Intake::new(),
            zones: Zones::new(),
            redials: Redials::default(),
            topology: Topology::new(me),
            detector: Detector::new(now),
            search: Search::new(config, now),
            dials: Dials::default(),
            dial_loop: DialLoop::default(),
            saved: SavedPeers::default(),
            pulls: Pulls::default(),
            forwarder: Forwarder::default(),
            requests: Requests::default(),
            rounds: Rounds::default(),
            join: None,
            confirmation: None,
        }
    }

    /// Runs one step.
    pub(super) fn handle(&mut self, event: Input, cx: &mut Cx<'_>) {
        // First, because a stall is measured against the timers as the last step left them.
        self.detector.observe(cx.now, cx.timers.next());
        if let Some(lost) = self.search.take_lost_time(cx) {
            self.dial_loop.extend_attempts(lost, cx.now.mono);
        }
        // Before the wall clock is observed, which would otherwise seem to have been set.
        if let Input::Suspended(time) = event {
            self.clocks.on_suspended(time);
        }
        let clock_was_set = self.clocks.observe(cx.now);
        if matches!(self.phase, Phase::New) {
            self.start(cx);
        }
        if let Phase::Departing(departure) = &mut self.phase {
            departure.handle(event, cx);
        } else {
            // Before the event, whose records are validated by the common time.
            if clock_was_set {
                self.clocks.on_clock_set(cx);
                self.settle_clocks(cx);
            }
            self.on_input(event, cx);
        }
        if !self.is_departing() {
            // After the event, so that no item is requested that has arrived in this step.
            for link in self.pulls.request_missing(cx) {
                self.on_synced(link, cx);
            }
            self.confirm_seeds(cx);
            // The end of a round can revive peers, whose records then join this batch.
            self.forwarder.announce_batch(cx);
            // After the rounds, so that no peer is dialled whose record they have brought.
            self.dial_loop.advance(&mut self.search, cx);
        }
        // The parts have only queued their frames, so the updates of one step coalesce.
        cx.connections.flush(cx.catalog, cx.now, self.clocks.dated(cx.now), cx.out);
        // Last, so that the other cores know the peers that were found before the search ends.
        self.search.request_review(cx.out);
    }

    pub(super) fn is_seed(&self, peer: &PeerId) -> bool {
        self.topology.is_seed(peer) || self.search.is_seed(peer)
    }

    pub(super) const fn is_departing(&self) -> bool {
        matches!(self.phase, Phase::Departing(_))
    }

    fn start(&mut self, cx: &mut Cx<'_>) {
        self.phase = Phase::Running;
        self.topology.dial_seeds(cx);
        if cx.config.local_discovery {
            self.search.seek(cx);
        }
    }

    // --- routing ----------------------------------------------------------------------------

    fn on_input(&mut self, event: Input, cx: &mut Cx<'_>) {
        match event {
            Input::Timeout => {
                // The timers beyond the limit fire in the next step.
                for _ in 0..limits::TIMERS_PER_STEP {
                    let Some(timer) = cx.timers.pop_due(cx.now.mono) else { break };
                    self.on_timer(timer, cx);
                }
            }
            Input::Local(entry) => {
                self.search.on_own_record();
                debug_assert_eq!(entry.id(), cx.me);
                if cx.catalog.local().is_some_and(|earlier| entry.has_ticket_beyond(earlier)) {
                    self.search.on_new_ticket(cx.now.mono);
                    self.dial_loop.restart(Restart::Admission, cx);
                }
                if cx.catalog.set_local(entry) {
                    self.relay(cx.me, None, cx);
                }
            }
            Input::Connected { peer, link, side, entry } => {
                self.on_connected(peer, link, side, entry, cx);
            }
            Input::Disconnected { peer, link, reason } => {
                self.on_disconnected(peer, link, reason, cx);
            }
            Input::Unreachable { peer, foreign } => self.on_unreachable(peer, foreign, cx),
            Input::Frame { peer: _, link, kind, payload } => {
                let Some(queue) = cx.connections.queue(link).filter(|queue| !queue.closed) else {
                    return;
                };
                let agreed = kind < frames::ANNOUNCE || queue.gossip != Gossip::Flood;
                match Message::decode(kind, &payload) {
                    Ok(message) if agreed => self.on_message(link, message, cx),
                    _ => cx.close(link, CloseCode::PROTOCOL_VIOLATION),
                }
            }
            Input::Drained { link, bytes } => {
                cx.connections.update(link, |queue| queue.drained(bytes));
            }
            Input::Found(peers) => self.dials.on_found(peers, &mut self.search, cx),
            Input::Command { request, command } => self.on_command(request, command, cx),
            Input::Cancel(request) => self.requests.cancel(request, cx),
            Input::Depart(tombstone) => {
                self.requests.refuse_all(cx);
                self.rounds = Rounds::default();
                self.phase = Phase::Departing(Departure::begin(tombstone, cx));
            }
            Input::Silent(link, silent) => {
                self.detector.on_silence(link, silent, &self.topology, cx);
            }
            Input::Suspended(_) => {}
            Input::Retry => {
                self.redials.retry(cx);
                self.dial_loop.restart(Restart::Moved, cx);
            }
            Input::Zones(ours) => self.zones.enter(ours, cx),
            Input::Search(event) => self.on_search(event, cx),
            Input::ReviewSearch => self.search.review(self.detector.liveness(), cx),
        }
    }

    /// GRP-172: asks for the records that this node may have missed.
    fn refresh_catalog(&mut self, cx: &mut Cx<'_>) {
        self.redials.retry(cx);
        let is_large = self.topology.is_large();
        let informed = cx
            .connections
            .queues()
            .filter(|(_, it)| it.gossips(is_large) && !cx.catalog.is_guest(&it.peer));
        let mut peers = Vec::from_iter(informed.map(|(_, queue)| queue.peer));
        cx.rng.shuffle(&mut peers);
        for peer in peers.into_iter().take(limits::SEARCH_ROUNDS) {
            if let Some(link) = cx.connections.link(&peer) {
                self.search.wait_for_round(peer);
                self.begin_round(link, cx);
            }
        }
    }

    fn on_search(&mut self, event: SearchEvent, cx: &mut Cx<'_>) {
        if matches!(event, SearchEvent::Repeat) {
            self.refresh_catalog(cx);
        }
        let Self { dial_loop, search, .. } = self;
        match event {
            SearchEvent::Candidates(source, all) => dial_loop.supply(source, all, search, cx),
            SearchEvent::Identified(probe, peer) => {
                dial_loop.on_identified(probe, peer, search, cx)
            }
            SearchEvent::Unlocated(peer) => dial_loop.locate(peer, search, cx),
            SearchEvent::ConfirmSeeds => _ = self.confirmation.get_or_insert_default(),
            SearchEvent::PolicyChanged => dial_loop.restart(Restart::Admission, cx),
            SearchEvent::Refusals => {
                if let Some((peer, failure)) = search.take_failure(cx) {
                    dial_loop.on_failed(peer, Some(failure), search, cx);
                }
            }
            event => {
                let was_reading = search.is_reading();
                search.on_event(event, cx);
                // A further search must not rely on the failures of an earlier one.
                if search.is_reading() && !was_reading {
                    dial_loop.restart(Restart::Search, cx);
                }
            }
        }
    }

    fn on_timer(&mut self, timer: Timer, cx: &mut Cx<'_>) {
        match timer {
            Timer::Start | Timer::Batch | Timer::Leave => {}
            Timer::Announce => announce::on_timeout(cx),
            Timer::Raise => self.intake.raise_pending(cx),
            Timer::Clocks => self.settle_clocks(cx),
            Timer::Seek => self.search.seek(cx),
            Timer::Search => self.search.on_timeout(),
            Timer::Candidates => self.dial_loop.on_timeout(),
            Timer::Overlay => self.choose_neighbours(cx),
            Timer::Request(request) => self.requests.on_timeout(request, cx),
            Timer::Round(link) => {
                if self.rounds.on_timeout(link) {
                    self.begin_round(link, cx);
                }
            }
            Timer::Repair(link) => self.begin_round(link, cx),
            Timer::DelayedDial(peer) => self.topology.want_neighbour(peer, cx),
            Timer::Silence(peer) => {
                if self.detector.on_deadline(peer, &self.topology, cx) {
                    self.mark_down(peer, cx);
                }
            }
            Timer::Checked(peer) => self.detector.expire_report(peer, cx),
            Timer::PeriodicRepair => {
                if let Some(link) = repair::draw_neighbour(cx) {
                    self.begin_round(link, cx);
                }
                repair::schedule_periodic(&self.topology, cx);
            }
            Timer::Activate(link) => self.activate(link, cx),
            Timer::Pull(link) => self.pulls.release(link),
            Timer::Relay(peer) => self.relay(peer, None, cx),
            Timer::Join => self.on_join_timeout(cx),
            Timer::Probe(link) => self.topology.review_role(link, cx),
            Timer::Backlog => self.detector.start_checks(&self.topology, cx),
            Timer::Budget => self.redials.refill_budget(cx),
            Timer::Forget(peer) => {
                self.redials.forget(peer, self.topology.is_configured(&peer, cx), cx);
                self.dial_loop.on_peer_lost(cx);
            }
            Timer::Redial(peer) => self.redials.redial(peer, cx),
            Timer::Redialled(peer) => self.redials.redialled(peer, cx),
            Timer::Hint(peer) => self.dials.on_timeout(peer, &mut self.search, cx),
            Timer::Purge(peer) => {
                let was_visible = cx.catalog.purge(cx.now.mono, peer);
                self.on_record_removed(peer, was_visible, cx);
            }
            Timer::Tombstone(peer) => cx.catalog.forget_tombstone(&peer),
            Timer::Member(peer) => self.zones.check_member(peer, cx),
        }
    }

    fn on_message(&mut self, link: LinkId, message: Message, cx: &mut Cx<'_>) {
        match message {
            Message::Have { range, versions } => self.on_have(link, range, &versions, cx),
            Message::Need { nonce, last, peers } if self.rounds.is_running(link, nonce) => {
                sync::answer_need(link, nonce, last, peers, cx);
            }
            Message::Diff { nonce, differs } if self.rounds.is_running(link, nonce) => {
                repair::answer_diff(link, nonce, &differs, self.clocks.dated(cx.now), cx);
            }
            Message::Redirect { nonce, contacts } if self.rounds.is_running(link, nonce) => {
                self.on_answer(link);
                self.on_redirect(link, nonce, contacts, cx);
            }
            Message::Synced(nonce) if self.rounds.is_running(link, nonce) => {
                self.on_answer(link);
                self.end_round(link, cx);
            }
            // These answer a round that has ended.
            Message::Need { .. }
            | Message::Diff { .. }
            | Message::Redirect { .. }
            | Message::Synced(_) => {}
            Message::Items(items) => {
                for item in items {
                    self.merge_item(item, link, cx);
                }
            }
            Message::Probe { nonce, fingerprint } if fingerprint == cx.catalog.fingerprint() => {
                self.on_done(link, nonce, cx);
            }
            Message::Probe { nonce, .. } => cx.mark(link, SyncFrame::List(nonce)),
            Message::List(nonce) => self.rounds.on_list(link, nonce, cx),
            Message::Done(nonce) => self.on_done(link, nonce, cx),
            Message::Digest { nonce, sums } => self.on_digest(link, nonce, &sums, cx),
            Message::Suspect { peer, version } => {
                self.detector.on_suspect(peer, version, &self.topology, cx);
            }
            Message::Alarm { peer, version } => {
                self.detector.on_alarm(peer, version, Some(link), &self.topology, cx);
            }
            Message::Clock(wall) => self.clocks.on_clock(link, wall, cx),
            Message::Hidden(hidden) => {
                if let Some(peer) = cx.connections.queue(link).map(|queue| queue.peer)
                    && cx.catalog.set_hidden(&peer, hidden)
                {
                    self.show(peer, None, cx);
                }
            }
            Message::Announce(hashes) => {
                self.pulls.on_announce(link, hashes, &mut self.redials, cx);
            }
            Message::Pull(hashes) => pull::answer(link, &hashes, cx),
            Message::Pulled => self.pulls.on_pulled(link, cx),
        }
    }

    fn on_command(&mut self, request: RequestId, command: Command, cx: &mut Cx<'_>) {
        let result = match command {
            Command::Dial(peers) => self.dials.dial(peers, &mut self.search, &self.topology, cx),
            Command::SyncWith(peer) => {
                if let Some(link) = self.requests.sync_with(request, peer, cx) {
                    self.begin_round(link, cx);
                }
                return;
            }
            Command::Feed(entry) => {
                // The driver publishes a fed record before it is validated, so a rejection has to
                // correct that. A known record is not an error.
                let peer = entry.id();
                if self.merge_entry(Candidate::Signed(entry), Source::Feed, cx).is_err() {
                    publish::again(peer, cx);
                }
                Ok(())
            }
            Command::Insert(entry) => publish::insert_unsigned(entry, cx),
            Command::Remove(peer) => {
                publish::remove_unsigned(peer, cx);
                Ok(())
            }
            Command::ClearUnsigned => {
                publish::clear_unsigned(cx);
                Ok(())
            }
        };
        cx.out.push(Output::Reply { request, result });
    }

    // --- connections ------------------------------------------------------------------------

    fn on_connected(
        &mut self,
        peer: PeerId,
        link: LinkId,
        side: Side,
        entry: SignedPeerEntry,
        cx: &mut Cx<'_>,
    ) {
        debug_assert_eq!(entry.id(), peer);
        let old = cx.connections.bind(peer, link).and_then(|old| self.remove_queue(old, cx));
        let mut queue = old.map_or_else(|| SendQueue::new(peer, cx.now.mono), SendQueue::renewed);
        // Monitoring clients only receive items, and announce none.
        let pulls = !entry.is_guest() && cx.catalog.local().is_some_and(|ours| !ours.is_guest());
        queue.gossip = if pulls { Gossip::Idle } else { Gossip::Flood };
        queue.clock = true;
        cx.connections.insert_queue(link, queue);
        cx.connections.wake(link);
        // Before the record is merged, which releases the reasons for which the peer was dialled.
        let needs_sync = !pulls || self.topology.needs_gossip(&peer, cx);
        let rank = (entry.update_version(), false);
        let merged = self.merge_entry(Candidate::Signed(entry), Source::Hello(link), cx);
        let revived = self.revive(peer, cx);
        if let Some(queue) = cx.connections.queue_mut(link) {
            queue.revived = revived;
            if merged.is_err() && cx.catalog.rank(&peer) > Some(rank) {
                // The peer has to learn of the newer version of its own record, and exceed it.
                queue.push(peer);
            }
        }
        self.search.on_peers_changed(cx);
        // The overlay claims the connection before the hint is released, so it stays wanted.
        if !self.topology.is_large() {
            self.choose_neighbours(cx);
        }
        self.topology.want_neighbour(peer, cx);
        self.dials.end_hint(peer, &mut self.search, cx);
        self.zones.check_member(peer, cx);
        if needs_sync || self.requests.waits(peer) {
            self.plan_first_round(peer, link, side, cx);
        }
        // Last, because the role depends on whether the connection carries gossip.
        self.topology.review_role(link, cx);
    }

    fn on_disconnected(&mut self, peer: PeerId, link: LinkId, reason: DownReason, cx: &mut Cx<'_>) {
        let Some(queue) = self.remove_queue(link, cx) else { return };
        if cx.connections.unbind(&peer, link) {
            self.search.forget(&peer);
            self.dial_loop.on_peer_lost(cx);
            self.detector.on_link_lost(peer, reason, &self.topology, cx);
        }
        self.search.on_peers_changed(cx);
        if queue.gossips(true) {
            self.topology.review_seeds(self.detector.liveness(), cx);
        }
    }

    fn on_unreachable(&mut self, peer: PeerId, foreign: bool, cx: &mut Cx<'_>) {
        if foreign {
            self.requests.on_foreign_peer(peer, cx);
            self.dials.end_hint(peer, &mut self.search, cx);
        }
        if !cx.connections.is_linked(&peer) {
            self.search.forget(&peer);
        }
        let failure = foreign.then_some(HandshakeFailure::Foreign);
        self.dial_loop.on_failed(peer, failure, &mut self.search, cx);
        self.detector.on_dial_failed(peer, &self.topology, cx);
        self.redials.on_dial_failed(peer, cx);
    }

    /// Makes every part forget a connection that was closed or replaced.
    fn remove_queue(&mut self, link: LinkId, cx: &mut Cx<'_>) -> Option<SendQueue> {
        let queue = cx.connections.remove_queue(link)?;
        self.rounds.abandon(link, &mut self.requests, cx);
        for timer in [Timer::Activate(link), Timer::Pull(link), Timer::Probe(link)] {
            cx.timers.cancel(&timer);
        }
        self.clocks.forget(link);
        self.zones.forget(link);
        self.pulls.forget(link);
        if let Some(join) = &mut self.join {
            join.forget(link);
        }
        Some(queue)
    }

    /// Recomputes the overlay neighbours, and then everything that depends on them.
    fn choose_neighbours(&mut self, cx: &mut Cx<'_>) {
        for peer in self.topology.choose(cx) {
            self.topology.dial_neighbour(peer, cx);
            if let Some(link) = cx.connections.link(&peer)
                && let Some(queue) = cx.connections.queue(link)
                && !queue.gossips(self.topology.is_large())
            {
                self.activate(link, cx);
            }
        }
        for link in cx.connections.ids() {
            self.topology.review_role(link, cx);
        }
        self.topology.review_seeds(self.detector.liveness(), cx);
        repair::schedule_periodic(&self.topology, cx);
    }
}
