//! The search that precedes the bootstrap of a group: has this node heard from every peer that
//! might already have it? (DISC-55 to DISC-57)

use alloc::{boxed::Box, collections::BTreeSet, vec::Vec};
use core::net::SocketAddr;

use super::{
    DiscoveryCore, EndpointAddr, Output, Step, Timer,
    seeds::{Contact, MissingSeeds, NamedSeed, Seeds},
};
use crate::{core::Outbox, ids::PeerId, limits, time::Instant};

/// An optional event for the peer search that precedes the bootstrap of a group.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum SearchEvent {
    /// The application needs peers, so search the address sources now. Joining a group implies
    /// this.
    Start,
    /// The driver has address sources left to read (true), or has reported all their peers (false).
    /// A node treats [`Fact::Looking`](crate::groups::Fact::Looking) the same way.
    Reading(bool),
    /// Groups may bootstrap without waiting for seeds.
    Solo,
    /// The node listens on a configured port, so it may be a seed of other nodes.
    FixedPort,
    /// Adds or updates a seed that is configured by name. Add each before the first group is
    /// joined, and report the peers that answer as `Found` too.
    Seed(NamedSeed),
    /// A packet from this address was meant for an earlier process on our port.
    Stray(SocketAddr),
}

/// The state of the search.
#[derive(Debug)]
pub(super) struct Search {
    pub(super) seeds: Seeds,
    sources: Sources,
    /// Peers that were found or have connected, and have neither synced nor failed.
    pending: BTreeSet<PeerId>,
    /// Connected peers whose catalogs have been merged into ours.
    synced: BTreeSet<PeerId>,
    strays: BTreeSet<SocketAddr>,
    started: Instant,
    solo: bool,
    fixed_port: bool,
    /// True if `status` may be out of date.
    pub(super) stale: bool,
    /// True from [`Output::SearchDue`] until the review.
    review_requested: bool,
    status: SearchStatus,
}

/// The driver's progress through its address sources.
#[derive(Clone, Copy, Debug)]
enum Sources {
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
    /// While the record of any seed is missing: until when eventual collections wait for it.
    pub seeds_until: Option<Instant>,
}

impl Search {
    pub(super) fn new(seeds: Vec<EndpointAddr>, now: Instant) -> Self {
        Self {
            seeds: Seeds::new(seeds),
            sources: Sources::Unreported,
            pending: BTreeSet::new(),
            synced: BTreeSet::new(),
            strays: BTreeSet::new(),
            started: now,
            solo: false,
            fixed_port: false,
            stale: true,
            review_requested: false,
            status: SearchStatus::default(),
        }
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
}

impl DiscoveryCore {
    pub(super) fn on_search(&mut self, event: SearchEvent, step: &mut Step<'_>) {
        let search = &mut self.search;
        search.stale = true;
        match event {
            SearchEvent::Start => self.seek(step),
            SearchEvent::Reading(true) => search.sources = Sources::Reading,
            SearchEvent::Reading(false) => search.sources = Sources::Read(step.now.mono),
            SearchEvent::Solo => search.solo = true,
            SearchEvent::FixedPort => search.fixed_port = true,
            SearchEvent::Seed(seed) => search.seeds.update(seed),
            SearchEvent::Stray(addr) => {
                search.strays.extend((search.strays.len() < limits::STRAYS).then_some(addr));
            }
        }
    }

    /// Updates the status of the search. Outputs it if it has changed.
    pub(super) fn review_search(&mut self, step: &mut Step<'_>) {
        self.search.review_requested = false;
        if !core::mem::take(&mut self.search.stale) {
            return;
        }
        let now = step.now.mono;
        let Self { search, catalog, liveness, .. } = self;
        let connected = search.synced.iter().any(|peer| !catalog.is_guest(peer));
        let contact = |peer: &PeerId| {
            if catalog.tombstone(peer).is_some() {
                Contact::Departed
            } else if search.synced.contains(peer) {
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
        let dialling = search.seeds.lacks_any(self.me, is_unknown) && !search.solo;
        let seeds_until = dialling.then(|| search.started + limits::EVENTUAL_ABSENT);
        let seeds = search.seeds.review(self.me, connected, contact).filter(|_| !search.solo);
        let looking = match search.sources {
            Sources::Unreported => None,
            Sources::Reading => Some(true),
            Sources::Read(at) => {
                let syncing = (!search.pending.is_empty()).then(|| at + limits::SEARCH_TIMEOUT);
                let until = syncing.max(self.listen_until(now, connected)).filter(|at| *at > now);
                self.timers.set(Timer::Search, until);
                Some(until.is_some() || self.search.seeds.is_sampling() && !self.search.solo)
            }
        };
        let awaited = seeds.as_ref().map(|_| self.search.seeds.ids().collect());
        let status = SearchStatus { looking, seeds, awaited, seeds_until };
        if self.search.status != status {
            self.search.status.clone_from(&status);
            step.out.push(Output::Search(Box::new(status)));
        }
    }

    /// Records that the catalog of a connected peer has been merged into ours.
    pub(super) fn mark_synced(&mut self, peer: PeerId) {
        self.search.stop_waiting(&peer);
        self.search.stale |= self.search.synced.insert(peer);
        self.seeds.entry(peer).and_modify(|seed| seed.reached = true);
    }

    /// DISC-57: a seed that restarts empty knows no peers, so it waits for them to dial it.
    fn listen_until(&self, now: Instant, connected: bool) -> Option<Instant> {
        let Search { seeds, strays, started, solo, fixed_port, .. } = &self.search;
        let well_known = *fixed_port || seeds.is_only(&self.me);
        if *solo || !well_known || now.since(*started) >= limits::SEARCH_TIMEOUT {
            return None;
        }
        let wait = if !strays.iter().all(|addr| self.is_synced_with(addr)) {
            limits::SEARCH_TIMEOUT
        } else if seeds.is_only(&self.me) && !connected {
            limits::LISTEN_AS_SEED
        } else {
            limits::LISTEN
        };
        Some(*started + wait)
    }

    /// True if this address belongs to a synced peer or to this node.
    fn is_synced_with(&self, source: &SocketAddr) -> bool {
        let ip = source.ip().to_canonical();
        let mut peers = self.search.synced.iter().filter_map(|peer| self.catalog.signed(peer));
        if source.port() == 0 {
            // Over TCP only the host is known, and a proxy on this host hides even that.
            let has_ip =
                |entry: &super::SignedPeerEntry| entry.addresses().any(|at| at.socket().ip() == ip);
            let is_hidden = ip.is_loopback() || self.catalog.local().is_some_and(has_ip);
            return peers.any(|entry| is_hidden || has_ip(entry));
        }
        let mut addrs = peers.chain(self.catalog.local()).flat_map(|entry| &entry.address().addrs);
        addrs.any(|addr| addr.port() == source.port() && (addr.ip() == ip || ip.is_loopback()))
    }
}
