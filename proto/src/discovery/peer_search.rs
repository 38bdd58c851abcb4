//! The search that precedes the bootstrap of a group: has this node heard from every peer that
//! might already have it? (DISC-55 to DISC-57) A node that stays alone has its driver search the
//! address sources (DISC-51).

use alloc::{boxed::Box, collections::BTreeSet, vec::Vec};
use core::{net::SocketAddr, time::Duration};

use super::{
    Abilities, Candidate, CandidateSource, Catalog, Config, Output, Probe, SearchObstacles,
    context::Cx,
    liveness::Liveness,
    obstacles::Obstacles,
    seeds::{Contact, MissingSeeds, NamedSeed, Seeds},
    timer::Timer,
};
use crate::{
    core::Outbox,
    ids::PeerId,
    limits,
    support::{address::Address, paths::HandshakeFailure, sorted::SortedMap},
    time::{Instant, earliest},
};

/// An optional event for the peer search that precedes the bootstrap of a group.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum SearchEvent {
    /// The application needs peers, so search the address sources now. Joining a group implies
    /// this.
    Start,
    /// The driver has address sources left to read (true), or has reported all their peers (false).
    Reading(bool),
    /// A recovery needs a fresh search, for which the driver reads its sources again (GRP-172).
    Repeat,
    /// Groups may bootstrap without waiting for seeds.
    Solo,
    /// The node listens on a configured port, so it may be a seed of other nodes.
    FixedPort,
    /// Adds or updates a seed that is configured by name. Add each before the first group is
    /// joined, and report the peers that answer as `Found` too.
    Seed(NamedSeed),
    /// A packet from this address was meant for an earlier process on our port.
    Stray(SocketAddr),
    /// The other processes of this host that run a node with the same network and secret, except
    /// monitoring clients. They replace the earlier ones (DISC-83).
    Processes(BTreeSet<PeerId>),
    /// The current candidates of an address source, which replace its earlier ones. The node
    /// chooses among them, and dials them with backoff (DISC-65).
    Candidates(CandidateSource, Vec<Candidate>),
    /// The DHT is enabled and has never answered (false), or has answered a lookup (true). Report
    /// the former before the first group is joined, and the latter after the lookup's candidates.
    DhtAnswered(bool),
    /// This peer has answered a probe, or none has.
    Identified(Probe, Option<PeerId>),
    /// A peer is being dialled without an address. A node reports this to itself.
    Unlocated(PeerId),
    /// The admission policy has changed. A node reports this to itself.
    PolicyChanged,
    /// The links core has recorded a refusal. A node reports this to itself.
    Refusals,
    /// A bootstrap needs fresh answers from the seeds (DISC-81). A node reports this to itself.
    ConfirmSeeds,
}

/// The state of the search.
#[derive(Debug, Default)]
pub(super) struct Search {
    seeds: Seeds,
    /// True once the driver was asked to search its address sources, or if it must not be.
    sought: bool,
    sources: Sources,
    /// Peers that were found or have connected, and have neither synced nor failed.
    pending: BTreeSet<PeerId>,
    /// Connected peers whose catalogs have been merged into ours.
    synced: BTreeSet<PeerId>,
    strays: BTreeSet<SocketAddr>,
    /// True while the dial loop has not tried the candidates that the search has found.
    awaits_candidates: bool,
    /// Until when records are expected that were rejected because of clock skew.
    records_until: Option<Instant>,
    /// The probes of the dial loop's attempts, until the next status carries them.
    probes: Vec<Probe>,
    obstacles: Obstacles,
    /// The processes of this host, and whether each has answered with a refusal.
    processes: SortedMap<PeerId, bool>,
    /// The number of the last failed handshake that was handled.
    last_failure: u64,
    started: Instant,
    /// The part of the node's lost time that the search has accounted for.
    lost_time: Duration,
    /// True once the first search has been followed by another.
    is_repeated: bool,
    /// The number of finished confirmations of the seeds.
    confirmations: u64,
    solo: bool,
    fixed_port: bool,
    /// True if `status` may be out of date.
    stale: bool,
    /// True from [`Output::SearchDue`] until the review.
    review_requested: bool,
    status: SearchStatus,
}

/// The driver's progress through its address sources.
#[derive(Clone, Copy, Debug, Default)]
enum Sources {
    #[default]
    Unreported,
    Reading,
    Read(Instant),
}

/// What groups have to wait for before they bootstrap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SearchStatus {
    /// Whether the search is still running, or `None` if the driver does not report on its address
    /// sources.
    pub looking: Option<bool>,
    /// The seeds that are missing, while the node has not reached enough of them.
    pub seeds: Option<MissingSeeds>,
    /// The ids of all known seeds, for as long as that lasts.
    pub awaited: Option<BTreeSet<PeerId>>,
    /// Until when eventual collections wait for the missing record of a seed, or for one that was
    /// rejected because of clock skew.
    pub seeds_until: Option<Instant>,
    /// What may hide a cluster from the search.
    pub obstacles: SearchObstacles,
    /// The probes that the driver has to start now. Each is listed once.
    pub probes: Vec<Probe>,
    /// The number of finished confirmations of the seeds, if a bootstrap needs one.
    pub(crate) confirmations: Option<u64>,
    /// The processes of this host that do not answer (DISC-83).
    pub(crate) silent_processes: BTreeSet<PeerId>,
    /// True once the network is known to be founded (DISC-82).
    pub(crate) is_founded: bool,
}

impl Search {
    pub(super) fn new(config: &Config, now: Instant) -> Self {
        Self {
            seeds: Seeds::new(config.bootstrap.clone()),
            sought: config.no_automatic_bootstrap,
            started: now,
            stale: true,
            ..Self::default()
        }
    }

    pub(super) fn is_seed(&self, peer: &PeerId) -> bool {
        self.seeds.contains(peer)
    }

    pub(super) fn seeds(&self) -> impl Iterator<Item = PeerId> {
        self.seeds.ids()
    }

    /// Returns true if the seeds for which `has_answered` holds complete a confirmation.
    pub(super) fn are_enough_seeds(
        &self,
        catalog: &Catalog,
        has_answered: impl Fn(&PeerId) -> bool,
    ) -> bool {
        self.solo || self.seeds.shortfall(has_answered, |seed| is_founded(seed, catalog)) == 0
    }

    pub(super) const fn on_seeds_confirmed(&mut self) {
        self.stale = true;
        self.confirmations += 1;
    }

    /// Returns the time that the node has lost to lag since the last call. A search that is waiting
    /// for peers lasts that much longer, as their dials do (LINK-48).
    pub(super) fn take_lost_time(&mut self, cx: &Cx<'_>) -> Option<Duration> {
        let total = cx.paths.lost_time;
        if total == self.lost_time {
            return None;
        }
        let lost = total.saturating_sub(core::mem::replace(&mut self.lost_time, total));
        if let Sources::Read(at) = &mut self.sources
            && self.status.looking == Some(true)
            && !self.pending.is_empty()
        {
            *at = cx.now.mono.min(*at + lost);
        }
        Some(lost)
    }

    pub(super) const fn is_reading(&self) -> bool {
        matches!(self.sources, Sources::Reading)
    }

    pub(super) fn is_waiting_for(&self, peer: &PeerId) -> bool {
        self.pending.contains(peer)
    }

    /// Returns true if the search waits for the candidates that this source supplies now.
    pub(super) fn awaits(&self, source: CandidateSource, now: Instant) -> bool {
        match (self.sources, source) {
            (Sources::Reading, _) => true,
            (Sources::Read(at), CandidateSource::Books) => now < at + limits::SEARCH_TIMEOUT,
            (Sources::Read(_), CandidateSource::Dht) => self.obstacles.is_dht_silent(),
            (Sources::Read(_), CandidateSource::Saved) | (Sources::Unreported, _) => false,
        }
    }

    pub(super) const fn await_candidates(&mut self, awaits: bool) {
        self.stale |= core::mem::replace(&mut self.awaits_candidates, awaits) != awaits;
    }

    pub(super) fn await_records(&mut self, until: Option<Instant>) {
        self.stale |= core::mem::replace(&mut self.records_until, until) != until;
    }

    pub(super) fn probe(&mut self, addrs: &[Address]) {
        self.stale = true;
        self.probes.extend(addrs.iter().copied().map(Probe));
    }

    pub(super) fn on_new_ticket(&mut self, now: Instant) {
        self.stale = true;
        self.obstacles.on_new_ticket(now);
    }

    /// Records and returns the handshake that has failed since the last call, if any.
    pub(super) fn take_failure(&mut self, cx: &Cx<'_>) -> Option<(PeerId, HandshakeFailure)> {
        let refused = &cx.paths.refused;
        let last = core::mem::replace(&mut self.last_failure, refused.failures);
        let (peer, failure) = refused.last_failure.filter(|_| last != refused.failures)?;
        self.stale = true;
        self.obstacles.on_failure(peer, failure, cx.now.mono);
        self.processes.entry(peer).and_modify(|has_refused| *has_refused = true);
        Some((peer, failure))
    }

    /// Asks for a review, once, if the status may be out of date.
    pub(super) fn request_review(&mut self, out: &mut Outbox<Output>) {
        if self.stale && !core::mem::replace(&mut self.review_requested, true) {
            out.push(Output::SearchDue);
        }
    }

    /// Keeps the search open until this peer has synced or failed.
    pub(super) fn wait_for(&mut self, peer: PeerId) {
        if self.pending.len() < limits::HINTS && !self.synced.contains(&peer) {
            self.stale |= self.pending.insert(peer);
        }
    }

    /// Stops waiting for a connected peer with which no sync is planned.
    pub(super) fn stop_waiting(&mut self, peer: &PeerId) {
        self.stale |= self.pending.remove(peer);
    }

    /// Forgets a peer that is not connected.
    pub(super) fn forget(&mut self, peer: &PeerId) {
        self.stale |= self.pending.remove(peer) | self.synced.remove(peer);
    }

    /// Plans a review, because this node's record may now say that the network was founded.
    pub(super) const fn on_own_record(&mut self) {
        self.stale |= self.status.seeds.is_some();
    }

    /// Starts or cancels the timer that triggers a search for peers after a period alone (DISC-51).
    pub(super) fn on_peers_changed(&mut self, cx: &mut Cx<'_>) {
        self.stale = true;
        let alone = !self.sought
            && cx.connections.peers().all(|peer| cx.catalog.is_guest(peer))
            && (cx.catalog.signed_count() == 0
                || cx.catalog.signed_peers().all(|entry| entry.is_guest()));
        if !alone {
            cx.timers.cancel(&Timer::Seek);
        } else if !cx.is_armed(Timer::Seek) {
            cx.arm(Timer::Seek, limits::LONELY_AFTER);
        }
    }

    /// Asks the driver to search for peers. This happens at most once, because the driver then
    /// keeps searching.
    pub(super) fn seek(&mut self, cx: &mut Cx<'_>) {
        cx.timers.cancel(&Timer::Seek);
        if !core::mem::replace(&mut self.sought, true) {
            cx.out.push(Output::Seek);
        }
    }

    /// Notes that the time for which the search waits for peers has passed.
    pub(super) const fn on_timeout(&mut self) {
        self.stale = true;
    }

    pub(super) fn on_event(&mut self, event: SearchEvent, cx: &mut Cx<'_>) {
        self.stale = true;
        match event {
            SearchEvent::Start => self.seek(cx),
            SearchEvent::Reading(true) => self.sources = Sources::Reading,
            SearchEvent::Reading(false) => self.sources = Sources::Read(cx.now.mono),
            SearchEvent::Repeat => self.repeat(cx),
            SearchEvent::Solo => self.solo = true,
            SearchEvent::Processes(peers) => {
                let has_refused = |peer| self.processes.get(&peer) == Some(&true);
                self.processes = peers.into_iter().map(|peer| (peer, has_refused(peer))).collect();
            }
            SearchEvent::FixedPort => self.fixed_port = true,
            SearchEvent::Seed(seed) => self.seeds.update(seed),
            SearchEvent::DhtAnswered(yes) => self.obstacles.on_dht(yes, cx.now.mono),
            // These are for other parts.
            SearchEvent::ConfirmSeeds
            | SearchEvent::Candidates(..)
            | SearchEvent::Identified(..)
            | SearchEvent::Unlocated(_)
            | SearchEvent::PolicyChanged
            | SearchEvent::Refusals => {}
            SearchEvent::Stray(addr) => {
                self.strays.extend((self.strays.len() < limits::STRAYS).then_some(addr));
            }
        }
    }

    /// Begins a search that also waits for a dial of each seed that is not connected.
    fn repeat(&mut self, cx: &Cx<'_>) {
        self.sources = Sources::Reading;
        self.is_repeated = true;
        for seed in Vec::from_iter(self.seeds.ids()) {
            if seed != cx.me
                && !cx.connections.is_linked(&seed)
                && cx.catalog.tombstone(&seed).is_none()
            {
                self.wait_for(seed);
            }
        }
    }

    /// Keeps the search open until a connected peer has synced again, or is lost.
    pub(super) fn wait_for_round(&mut self, peer: PeerId) {
        self.stale |= self.pending.insert(peer);
    }

    /// Updates the status of the search. Outputs it if it has changed.
    pub(super) fn review(&mut self, liveness: &Liveness, cx: &mut Cx<'_>) {
        self.review_requested = false;
        if !core::mem::take(&mut self.stale) {
            return;
        }
        let now = cx.now.mono;
        let catalog = &*cx.catalog;
        let connected = self.synced.iter().any(|peer| !catalog.is_guest(peer));
        let contact = |peer: &PeerId| {
            if catalog.tombstone(peer).is_some() {
                Contact::Departed
            } else if self.synced.contains(peer) {
                Contact::Synced
            } else if catalog.signed(peer).is_some() && !liveness.is_silent(peer) {
                Contact::Alive
            } else {
                Contact::None
            }
        };
        // The record of a peer with a wrong clock arrives after the sync with it.
        let is_unknown = |peer: &PeerId| {
            matches!(contact(peer), Contact::None)
                || catalog.get(peer).is_none() && catalog.tombstone(peer).is_none()
        };
        // A connected seed has yet to supersede the tombstone of its former process (DISC-05).
        let is_awaited = |peer: &PeerId| {
            is_unknown(peer) || catalog.tombstone(peer).is_some() && cx.connections.is_linked(peer)
        };
        let dialling = self.seeds.lacks_any(cx.me, is_awaited) && !self.solo;
        let seeds_until =
            dialling.then(|| self.started + limits::EVENTUAL_ABSENT).max(self.records_until);
        let reached = self.seeds.reached(cx.me, connected, contact);
        let seeds = self.seeds.missing(&reached, |seed| is_founded(seed, catalog));
        let seeds = seeds.filter(|_| !self.solo);
        let is_silent = |peer: &PeerId| contact(peer) == Contact::None && !self.solo;
        let silent = self.processes.iter().filter(|(peer, refused)| !**refused && is_silent(peer));
        let silent_processes = silent.map(|(peer, _)| *peer).collect();
        // The record of an outdated peer does not last, because every dial to it fails.
        let is_outdated = |peer: &PeerId| {
            catalog.get(peer).is_some_and(|entry| !entry.abilities().has(Abilities::BASELINE))
        };
        let sees = |peer: &PeerId| connected && !is_unknown(peer) && !is_outdated(peer);
        let obstacles = self.obstacles.review(sees, now);
        let obstacles = if self.solo { SearchObstacles::NONE } else { obstacles };
        let (looking, until) = self.looking(connected, cx);
        cx.timers.set(Timer::Search, earliest([until, self.obstacles.deadline()]));
        let awaited = seeds.as_ref().map(|_| self.seeds.ids().collect());
        let status = SearchStatus {
            looking,
            seeds,
            awaited,
            seeds_until,
            obstacles,
            probes: core::mem::take(&mut self.probes),
            confirmations: (self.seeds.len() > 0).then_some(self.confirmations),
            silent_processes,
            is_founded: self.status.is_founded || self.learns_of_founding(&reached, cx.catalog),
        };
        if self.status != status {
            self.status.clone_from(&status);
            self.status.probes.clear();
            cx.out.push(Output::Search(Box::new(status)));
        }
    }

    /// Records that the catalog of a connected peer has been merged into ours.
    pub(super) fn mark_synced(&mut self, peer: PeerId) {
        self.stop_waiting(&peer);
        self.stale |= self.synced.insert(peer);
    }

    /// Returns whether the search continues, if the driver reports its sources, and when to look again.
    fn looking(&self, connected: bool, cx: &Cx<'_>) -> (Option<bool>, Option<Instant>) {
        let at = match self.sources {
            Sources::Unreported => return (None, None),
            Sources::Reading => return (Some(true), None),
            Sources::Read(at) => at,
        };
        let syncing = (!self.pending.is_empty()).then(|| at + limits::SEARCH_TIMEOUT);
        let until = syncing.max(self.listen_until(connected, cx)).filter(|at| *at > cx.now.mono);
        let is_sampling = self.seeds.is_sampling() && !self.solo;
        (Some(until.is_some() || self.awaits_candidates || is_sampling), until)
    }

    /// DISC-82: true if the `reached` seeds show that the network was founded. A seed that was not given
    /// the list cannot count the others, so it believes any node that could.
    fn learns_of_founding(&self, reached: &BTreeSet<PeerId>, catalog: &Catalog) -> bool {
        let is_founded = |peer: &PeerId| is_founded(peer, catalog);
        if self.seeds.len() == 0 {
            return self.synced.iter().any(is_founded);
        }
        // The flag costs every node an update. That of a client only serves to tell its seeds.
        let me = catalog.local_id();
        let has_disk = catalog.local().is_some_and(|it| it.abilities().has(Abilities::DATA_DIR));
        let is_client = !(has_disk || self.fixed_port || self.seeds.contains(&me));
        let is_large = catalog.signed_count() > limits::FULL_MESH_PEERS;
        if is_client && is_large && reached.iter().all(is_founded) {
            return false;
        }
        self.seeds.vouch(me, |seed| reached.contains(seed), is_founded)
    }

    /// DISC-57: a seed that restarts empty knows no peers, so it waits for them to dial it.
    fn listen_until(&self, connected: bool, cx: &Cx<'_>) -> Option<Instant> {
        // After a pause, connections prove dead and are replaced, and mDNS may ignore the first query.
        if let Sources::Read(at) = self.sources
            && self.is_repeated
        {
            return Some(at + limits::LISTEN_AS_SEED);
        }
        let Self { seeds, strays, started, solo, fixed_port, .. } = self;
        let well_known = *fixed_port || seeds.is_only(&cx.me);
        if *solo || !well_known || cx.now.mono.since(*started) >= limits::SEARCH_TIMEOUT {
            return None;
        }
        let wait = if !strays.iter().all(|addr| self.is_synced_with(addr, cx.catalog)) {
            limits::SEARCH_TIMEOUT
        } else if seeds.is_only(&cx.me) && !connected {
            limits::LISTEN_AS_SEED
        } else {
            limits::LISTEN
        };
        Some(*started + wait)
    }

    /// True if this address belongs to a synced peer or to this node.
    fn is_synced_with(&self, source: &SocketAddr, catalog: &Catalog) -> bool {
        let ip = source.ip().to_canonical();
        let mut peers = self.synced.iter().filter_map(|peer| catalog.signed(peer));
        if source.port() == 0 {
            // Over TCP only the host is known, and a proxy on this host hides even that.
            let has_ip =
                |entry: &super::SignedPeerEntry| entry.addresses().any(|at| at.socket().ip() == ip);
            let is_hidden = ip.is_loopback() || catalog.local().is_some_and(has_ip);
            return peers.any(|entry| is_hidden || has_ip(entry));
        }
        let mut addrs = peers.chain(catalog.local()).flat_map(|entry| &entry.address().addrs);
        addrs.any(|addr| addr.port() == source.port() && (addr.ip() == ip || ip.is_loopback()))
    }
}

/// True if the record of a peer, or of this node, says that the network was founded.
fn is_founded(node: &PeerId, catalog: &Catalog) -> bool {
    let own = catalog.local().filter(|own| own.id() == *node);
    own.or_else(|| catalog.signed(node)).is_some_and(|it| it.abilities().has(Abilities::FOUNDED))
}
