//! The application's view of the catalog: cheap, consistent snapshots.

use std::{
    sync::{
        Mutex,
        atomic::{AtomicI64, Ordering::Relaxed},
    },
    time::Duration,
};

use mosaik_proto::{
    NetworkId, PeerId,
    discovery::{Change, Config, News, PeerEntry, PeerEntryVersion, Refused, SignedPeerEntry},
    internal::{Tree, discovery::EntryRules, sorted::SortedMap},
    limits,
    time::{Instant, UnixMillis},
};

use super::catalog_event::Event;
use crate::{
    runtime::clock::Clock,
    sync::{
        broadcast::Broadcast,
        watch::{Watched, lock},
    },
    telemetry::metrics::NodeMetrics,
};

#[derive(Clone, Debug)]
struct KnownPeer {
    entry: SignedPeerEntry,
    since: Instant,
}

/// An immutable snapshot of all known peers. It is cheap to clone.
///
/// Iterators yield signed entries before unsigned ones, each ordered by peer id.
#[derive(Clone, Debug)]
pub struct Catalog {
    local: SignedPeerEntry,
    signed: Tree<PeerId, KnownPeer>,
    unsigned: Tree<PeerId, PeerEntry>,
    /// The round-trip time of each connected peer.
    rtts: Tree<PeerId, Duration>,
    /// Signed entries that were last updated before this time are hidden.
    hidden_before: Option<Instant>,
    max_rtt: Option<Duration>,
}

impl Catalog {
    /// Returns this node's signed entry.
    #[must_use]
    pub const fn local(&self) -> &SignedPeerEntry {
        &self.local
    }

    /// Returns this node's peer id.
    #[must_use]
    pub fn local_id(&self) -> PeerId {
        self.local.id()
    }

    /// Returns the id of the network.
    #[must_use]
    pub fn network_id(&self) -> &NetworkId {
        self.local.network_id()
    }

    /// Returns all other peers, signed entries first. Peers whose round-trip time is known to
    /// exceed `max_rtt` are omitted.
    pub fn peers(&self) -> impl DoubleEndedIterator<Item = &PeerEntry> {
        let near = self.known().filter(|known| self.is_within_max_rtt(known));
        near.map(|known| known.entry.entry()).chain(self.unsigned_peers())
    }

    /// Returns the signed entries of all other peers.
    pub fn signed_peers(&self) -> impl DoubleEndedIterator<Item = &SignedPeerEntry> {
        self.known().map(|known| &known.entry)
    }

    /// Returns the unsigned entries that the application inserted, except those since replaced by a
    /// signed entry.
    pub fn unsigned_peers(&self) -> impl DoubleEndedIterator<Item = &PeerEntry> {
        self.unsigned.values()
    }

    /// Returns the monitoring clients, such as `mosaik top`. [`get`](Self::get) finds them too, but
    /// all other lists, counts and events omit them, so that applications do not mistake them for
    /// members.
    pub fn guests(&self) -> impl DoubleEndedIterator<Item = &SignedPeerEntry> {
        self.signed.values().map(|known| &known.entry).filter(|entry| entry.is_guest())
    }

    /// Returns all entries, including this node's.
    pub fn iter(&self) -> impl Iterator<Item = &PeerEntry> {
        self.iter_signed().map(SignedPeerEntry::entry).chain(self.unsigned_peers())
    }

    /// Returns all signed entries, including this node's.
    pub fn iter_signed(&self) -> impl Iterator<Item = &SignedPeerEntry> {
        std::iter::once(&self.local).chain(self.signed_peers())
    }

    /// Returns the entry of a peer or of this node. A signed entry takes precedence over an
    /// unsigned one.
    #[must_use]
    pub fn get(&self, peer: &PeerId) -> Option<&PeerEntry> {
        if *peer == self.local.id() {
            return Some(self.local.entry());
        }
        match self.signed.get(peer).filter(|known| self.is_fresh(known)) {
            Some(known) => self.is_within_max_rtt(known).then(|| known.entry.entry()),
            None => self.unsigned.get(peer),
        }
    }

    /// Returns the signed entry of a peer or of this node.
    #[must_use]
    pub fn get_signed(&self, peer: &PeerId) -> Option<&SignedPeerEntry> {
        if *peer == self.local.id() {
            return Some(&self.local);
        }
        self.signed.get(peer).filter(|known| self.is_fresh(known)).map(|known| &known.entry)
    }

    /// Returns the smoothed round-trip time to a peer, or `None` if it is not connected.
    #[must_use]
    pub fn rtt(&self, peer: &PeerId) -> Option<Duration> {
        self.rtts.get(peer).copied()
    }

    /// Returns the number of other peers, including unsigned entries.
    #[must_use]
    pub fn peers_count(&self) -> usize {
        self.signed_peers_count() + self.unsigned.len()
    }

    /// Returns the number of other peers that have a signed entry.
    #[must_use]
    pub fn signed_peers_count(&self) -> usize {
        self.known().count()
    }

    fn known(&self) -> impl DoubleEndedIterator<Item = &KnownPeer> {
        self.signed.values().filter(|known| self.is_fresh(known) && !known.entry.is_guest())
    }

    fn is_fresh(&self, known: &KnownPeer) -> bool {
        self.hidden_before.is_none_or(|moment| known.since > moment)
    }

    fn is_within_max_rtt(&self, known: &KnownPeer) -> bool {
        match (self.max_rtt, self.rtt(&known.entry.id())) {
            (Some(limit), Some(rtt)) => rtt <= limit,
            _ => true,
        }
    }
}

/// The current catalog and the tombstones of departed peers.
#[derive(Debug)]
struct State {
    catalog: Catalog,
    /// The last entry version of each departed peer, so that it is not added again. Bounded like
    /// the catalog.
    departed_versions: SortedMap<PeerId, PeerEntryVersion>,
}

/// The driver's copy of the catalog, from which snapshots are taken. The event loop updates it, and
/// so do handles that add entries.
#[derive(Debug)]
pub(crate) struct CatalogMirror {
    state: Mutex<State>,
    /// A change counter that `catalog_changed` waits on.
    pub(crate) version: Watched<u64>,
    pub(crate) events: Broadcast<Event>,
    purge_after: Option<Duration>,
    /// Entries whose timestamp is further in the future than this are rejected.
    drift: Duration,
    /// The offset in milliseconds from the local clock to the time that peers agree on.
    correction: AtomicI64,
    clock: Clock,
}

impl CatalogMirror {
    pub(crate) fn new(
        local: SignedPeerEntry,
        config: &Config,
        clock: Clock,
        backlog: usize,
    ) -> Self {
        let catalog = Catalog {
            local,
            signed: Tree::default(),
            unsigned: Tree::default(),
            rtts: Tree::default(),
            hidden_before: None,
            max_rtt: config.max_rtt,
        };
        Self {
            state: Mutex::new(State { catalog, departed_versions: SortedMap::new() }),
            version: Watched::new(0),
            events: Broadcast::new(backlog),
            purge_after: config.purge_after,
            drift: config.max_time_drift.unwrap_or(limits::DRIFT_MAX),
            correction: AtomicI64::new(0),
            clock,
        }
    }

    /// Returns a snapshot of the current catalog.
    pub(crate) fn snapshot(&self) -> Catalog {
        let mut catalog = lock(&self.state).catalog.clone();
        catalog.hidden_before = self.purge_after.and_then(|after| {
            let now = self.clock.mono();
            (now.since(Instant::ZERO) >= after).then(|| now - after)
        });
        catalog
    }

    pub(crate) fn set_local(&self, entry: SignedPeerEntry) {
        self.write(|state| state.catalog.local = entry);
    }

    pub(crate) fn set_rtt(&self, peer: &PeerId, rtt: Option<Duration>) {
        let rtts = &mut lock(&self.state).catalog.rtts;
        match rtt {
            Some(rtt) => rtts.insert(*peer, rtt),
            None => rtts.remove(peer),
        };
    }

    /// Sets the clock offset in milliseconds that is used to validate the timestamps of entries.
    pub(crate) fn correct_dates(&self, by_ms: i64) {
        self.correction.store(by_ms, Relaxed);
    }

    /// Adds a signed entry immediately, before the event loop has seen it. Returns true if it
    /// passes the checks possible here. The discovery core may still reject it.
    pub(crate) fn feed(&self, entry: &SignedPeerEntry) -> bool {
        let now = self.clock.now();
        let (peer, version) = (entry.id(), entry.update_version());
        let date = now.wall.0.saturating_add_signed(self.correction.load(Relaxed));
        let newer = |State { catalog, departed_versions }: &State| {
            let rules = EntryRules {
                network: catalog.network_id(),
                now: UnixMillis(date),
                drift: self.drift,
            };
            let known = catalog.signed.get(&peer).map(|known| known.entry.update_version());
            let known = known.max(departed_versions.get(&peer).copied());
            let check_newer = || match known {
                _ if peer == catalog.local_id() => Err(Refused::Own { above: None }),
                Some(known) if known >= version => Err(Refused::Known),
                _ => Ok(()),
            };
            rules.check(entry, entry.payload_len(), check_newer).is_ok()
        };
        self.write_if(newer, |State { catalog, .. }| {
            catalog.unsigned.remove(&peer);
            catalog.signed.insert(peer, KnownPeer { entry: entry.clone(), since: now.mono });
        })
    }

    /// Adds an unsigned entry immediately. Returns false if the peer has a signed entry.
    pub(crate) fn insert(&self, entry: &PeerEntry) -> bool {
        let free = |state: &State| !state.catalog.signed.contains_key(&entry.id());
        self.write_if(free, |State { catalog, .. }| {
            catalog.unsigned.insert(entry.id(), entry.clone());
        })
    }

    pub(crate) fn remove(&self, peer: &PeerId) -> bool {
        let there = |state: &State| state.catalog.unsigned.contains_key(peer);
        self.write_if(there, |State { catalog, .. }| {
            catalog.unsigned.remove(peer);
        })
    }

    pub(crate) fn clear_unsigned(&self) -> bool {
        let any = |state: &State| !state.catalog.unsigned.is_empty();
        self.write_if(any, |state| state.catalog.unsigned = Tree::default())
    }

    /// Applies a change from the discovery core, updates the metrics and emits the event.
    pub(crate) fn on_change(&self, change: &Change, metrics: &NodeMetrics) {
        let metrics = &metrics.discovery;
        let of_guest = match change {
            Change::Entry { entry, .. } => entry.is_guest(),
            Change::Gone { peer, .. } => {
                lock(&self.state).catalog.signed.get(peer).is_some_and(|it| it.entry.is_guest())
            }
            Change::Unsigned(_) | Change::UnsignedGone(_) => false,
        };
        metrics.size.set(self.apply(change) as f64);
        self.events.send(match change {
            _ if of_guest => return,
            Change::Entry { entry, news: Some(News::Discovered), .. } => {
                metrics.discovered.increment(1);
                Event::PeerDiscovered(entry.entry().clone())
            }
            Change::Entry { entry, news: Some(News::Updated), .. } => {
                metrics.updated.increment(1);
                Event::PeerUpdated(entry.entry().clone())
            }
            Change::Gone { peer, departed: true } => {
                metrics.departed.increment(1);
                Event::PeerDeparted(*peer)
            }
            Change::Entry { news: None, .. }
            | Change::Gone { departed: false, .. }
            | Change::Unsigned(_)
            | Change::UnsignedGone(_) => return,
        });
    }

    /// Applies a change from the discovery core. Returns the number of signed entries.
    fn apply(&self, change: &Change) -> usize {
        self.write(|State { catalog, departed_versions }| match change {
            Change::Entry { entry, since, .. } => {
                departed_versions.remove(&entry.id());
                let known = KnownPeer { entry: entry.clone(), since: *since };
                catalog.signed.insert(entry.id(), known);
            }
            Change::Gone { peer, .. } => {
                if let Some(known) = catalog.signed.get(peer) {
                    departed_versions.insert(*peer, known.entry.update_version());
                    if departed_versions.len() > limits::CATALOG_PEERS {
                        departed_versions.pop_first();
                    }
                }
                catalog.signed.remove(peer);
            }
            Change::Unsigned(entry) => {
                catalog.unsigned.insert(entry.id(), entry.clone());
            }
            Change::UnsignedGone(peer) => {
                catalog.unsigned.remove(peer);
            }
        });
        lock(&self.state).catalog.signed.len()
    }

    fn write(&self, change: impl FnOnce(&mut State)) {
        change(&mut lock(&self.state));
        self.version.change(|version| *version += 1);
    }

    fn write_if(
        &self,
        condition: impl FnOnce(&State) -> bool,
        change: impl FnOnce(&mut State),
    ) -> bool {
        {
            let mut state = lock(&self.state);
            if !condition(&state) {
                return false;
            }
            change(&mut state);
        }
        self.version.change(|version| *version += 1);
        true
    }
}
