//! The catalog: the replicated peer records, plus this node's local view of which peers are down.

mod digest;
mod invariants;

use alloc::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    vec::Vec,
};
use core::{ops::Bound, panic::AssertUnwindSafe, time::Duration};

pub(super) use self::digest::bucket;
use self::digest::{weigh_local, weight};
use super::{
    PeerEntry, PeerEntryVersion, Presence, SignedPeerEntry, Tombstone,
    frames::{Item, ItemHash, Listed},
    rejection::Refused,
    zone_only::Hidden,
};
use crate::{
    ids::{NetworkId, PeerId},
    limits,
    support::address::Address,
    time::{Instant, Now},
};

/// A node's table of known peers and their signed records.
///
/// The replicated part is a CRDT: for each peer the highest version wins, and a tombstone beats the
/// record of the same version. Merging is therefore commutative, associative and idempotent
/// (DISC-01). Local state, such as whether a peer is down or purged, only decides which records are
/// *visible*. It never affects the merge.
#[derive(Clone, Debug)]
pub struct Catalog {
    network: NetworkId,
    me: PeerId,
    local: Option<SignedPeerEntry>,
    records: BTreeMap<PeerId, Record>,
    unsigned: BTreeMap<PeerId, PeerEntry>,
    /// Tombstones and purged versions, oldest first, which is the eviction order.
    ended: BTreeSet<(Instant, PeerId)>,
    /// Peers marked down, oldest first, which is the eviction order.
    down_peers: BTreeSet<(Instant, PeerId)>,
    /// The peers with a visible signed record, which may be few among many that are gone.
    visible: BTreeSet<PeerId>,
    /// The wrapping sum of all [`weight`]s, which is equal for equal catalogs.
    fingerprint: u128,
    /// The peer of each stored item, including this node's record.
    by_hash: BTreeMap<ItemHash, PeerId>,
    /// This node's zones. Nothing changes their validators through a catalog.
    zones: Option<Arc<AssertUnwindSafe<Vec<Presence>>>>,
}

/// The catalog's state for one peer.
#[derive(Clone, Debug)]
struct Record {
    held: Stored,
    /// When this node last saw the peer's version increase.
    since: Instant,
    /// When the peer was marked down at this version, if it was.
    down: Option<Instant>,
    hash: ItemHash,
}

#[derive(Clone, Debug)]
enum Stored {
    Entry(SignedPeerEntry),
    Tombstone(Tombstone),
    /// The record was purged locally. This version and lower ones are not accepted again.
    Floor(PeerEntryVersion),
}

/// The merge order of one peer's items: by version, then tombstones above records.
pub(super) type Rank = (PeerEntryVersion, bool);

impl Record {
    fn rank(&self) -> Rank {
        match &self.held {
            Stored::Entry(entry) => (entry.update_version(), false),
            Stored::Tombstone(tombstone) => (tombstone.version(), true),
            Stored::Floor(version) => (*version, true),
        }
    }

    fn weight(&self, peer: &PeerId) -> u128 {
        let (version, _) = self.rank();
        let kind = match self.held {
            Stored::Tombstone(_) => Listed::Tombstone,
            Stored::Entry(_) if self.down.is_some() => Listed::Down,
            // A purged version hashes like the record, because neither side has anything to send.
            Stored::Entry(_) | Stored::Floor(_) => Listed::Entry,
        };
        weight(peer, version, kind)
    }

    fn listed(&self, now: Now) -> Option<Listed> {
        match &self.held {
            Stored::Entry(_) if self.down.is_some() => Some(Listed::Down),
            Stored::Entry(_) => Some(Listed::Entry),
            Stored::Tombstone(tombstone)
                if age(now, self.since, tombstone) >= limits::TOMBSTONE_LISTED =>
            {
                None
            }
            Stored::Tombstone(_) => Some(Listed::Tombstone),
            Stored::Floor(_) => Some(Listed::Floor),
        }
    }

    fn visible(&self) -> Option<&SignedPeerEntry> {
        match &self.held {
            Stored::Entry(entry) if self.down.is_none() => Some(entry),
            Stored::Entry(_) | Stored::Tombstone(_) | Stored::Floor(_) => None,
        }
    }
}

/// The effect of merging a peer record into the catalog.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Merged {
    /// The peer was not visible before.
    Discovered,
    /// A visible record has new content.
    Updated,
    /// A visible record has a new version but the same content.
    Resigned,
}

impl Catalog {
    /// Creates the empty catalog of node `me` in `network`.
    #[must_use]
    pub const fn new(network: NetworkId, me: PeerId) -> Self {
        Self {
            network,
            me,
            local: None,
            records: BTreeMap::new(),
            unsigned: BTreeMap::new(),
            ended: BTreeSet::new(),
            down_peers: BTreeSet::new(),
            visible: BTreeSet::new(),
            fingerprint: 0,
            by_hash: BTreeMap::new(),
            zones: None,
        }
    }

    /// Returns the visible record of another peer, preferring a signed one to an unsigned one.
    #[must_use]
    pub fn get(&self, peer: &PeerId) -> Option<&PeerEntry> {
        self.signed(peer).map(SignedPeerEntry::entry).or_else(|| self.unsigned.get(peer))
    }

    /// Returns the signed record of another peer, unless the peer is down or has left.
    #[must_use]
    pub fn signed(&self, peer: &PeerId) -> Option<&SignedPeerEntry> {
        self.records.get(peer)?.visible()
    }

    /// Returns the visible signed record of a peer whose id starts with these bytes.
    pub(crate) fn signed_by_prefix(&self, prefix: &[u8]) -> Option<&SignedPeerEntry> {
        let first = PeerId::from_bytes(super::known_data::padded(prefix));
        self.signed(
            self.visible.range(first..).next().filter(|it| it.as_bytes().starts_with(prefix))?,
        )
    }

    /// Returns the unsigned record of a peer, if the application inserted one.
    #[must_use]
    pub fn unsigned(&self, peer: &PeerId) -> Option<&PeerEntry> {
        self.unsigned.get(peer)
    }

    /// Returns the visible records of all other peers, signed and unsigned, ordered by id.
    pub fn peers(&self) -> impl Iterator<Item = &PeerEntry> {
        let mut signed = self.signed_peers().map(SignedPeerEntry::entry).peekable();
        let mut unsigned = self.unsigned.values().peekable();
        core::iter::from_fn(move || match (signed.peek(), unsigned.peek()) {
            (Some(a), Some(b)) if a.id() == b.id() => {
                unsigned.next();
                signed.next()
            }
            (Some(a), Some(b)) if a.id() > b.id() => unsigned.next(),
            (Some(_), _) => signed.next(),
            (None, _) => unsigned.next(),
        })
    }

    /// Returns the visible signed records of all other peers, ordered by id.
    pub fn signed_peers(&self) -> impl Iterator<Item = &SignedPeerEntry> {
        // A scan is faster than lookups, unless most records are of peers that are gone.
        let sparse = self.records.len() > 4 * self.visible.len();
        let found = sparse.then(|| self.visible.iter().filter_map(|peer| self.records.get(peer)));
        let scanned = (!sparse).then(|| self.records.values());
        found.into_iter().flatten().chain(scanned.into_iter().flatten()).filter_map(Record::visible)
    }

    /// Returns this node's own record, or `None` until it has been signed.
    #[must_use]
    pub const fn local(&self) -> Option<&SignedPeerEntry> {
        self.local.as_ref()
    }

    /// Returns this node's id.
    #[must_use]
    pub const fn local_id(&self) -> PeerId {
        self.me
    }

    /// Returns the id of this node's network.
    #[must_use]
    pub const fn network_id(&self) -> &NetworkId {
        &self.network
    }

    /// Returns the number of other peers with a visible signed record.
    #[must_use]
    pub fn signed_count(&self) -> usize {
        self.visible.len()
    }

    /// Returns the number of unsigned records.
    #[must_use]
    pub fn unsigned_count(&self) -> usize {
        self.unsigned.len()
    }

    /// Returns the number of peers stored, including those that are down, purged or have left.
    #[doc(hidden)]
    #[must_use]
    pub fn held_count(&self) -> usize {
        self.records.len()
    }

    /// Returns the tombstone of a peer that left and has not returned.
    #[must_use]
    pub fn tombstone(&self, peer: &PeerId) -> Option<&Tombstone> {
        match &self.records.get(peer)?.held {
            Stored::Tombstone(tombstone) => Some(tombstone),
            Stored::Entry(_) | Stored::Floor(_) => None,
        }
    }

    /// Returns the version at which this node marked a peer as down, if it did.
    #[doc(hidden)]
    #[must_use]
    pub fn given_up(&self, peer: &PeerId) -> Option<PeerEntryVersion> {
        let record = self.records.get(peer)?;
        record.down.map(|_| record.rank().0)
    }

    /// Returns the last known record of a peer, even if it is marked down.
    pub(crate) fn last_record(&self, peer: &PeerId) -> Option<&PeerEntry> {
        match &self.records.get(peer)?.held {
            Stored::Entry(entry) => Some(entry.entry()),
            Stored::Tombstone(_) | Stored::Floor(_) => None,
        }
    }

    /// Returns the addresses in that record.
    pub(crate) fn last_addrs(&self, peer: &PeerId) -> Vec<Address> {
        self.last_record(peer).into_iter().flat_map(PeerEntry::addresses).collect()
    }

    /// Returns when this node last saw the version of a peer's record increase.
    #[must_use]
    pub fn since(&self, peer: &PeerId) -> Option<Instant> {
        self.records.get(peer).map(|record| record.since)
    }

    /// Inserts a signed record regardless of its version. Intended for tests of other cores.
    pub fn set(&mut self, entry: SignedPeerEntry) {
        if entry.id() == self.me {
            self.set_local(entry);
        } else {
            self.install(Instant::ZERO, entry.id(), Stored::Entry(entry));
        }
    }

    // --- the replicated state ---------------------------------------------------------------

    /// Replaces this node's own record. Returns false if `entry` is not newer.
    pub(super) fn set_local(&mut self, mut entry: SignedPeerEntry) -> bool {
        entry.hide(self.local.as_ref().and_then(|local| local.hidden()));
        let newer =
            self.local.as_ref().is_none_or(|old| entry.update_version() > old.update_version());
        if newer {
            let old = self.local.as_ref().map_or(0, |old| weigh_local(old));
            let new = weigh_local(&entry);
            self.fingerprint = self.fingerprint.wrapping_sub(old).wrapping_add(new);
            self.by_hash.remove(&(old as ItemHash));
            self.by_hash.insert(new as ItemHash, self.me);
            self.local = Some(entry);
        }
        newer
    }

    /// Returns the merge rank of what is stored about a peer, which may be this node.
    pub(super) fn rank(&self, peer: &PeerId) -> Option<Rank> {
        if *peer == self.me {
            return self.local.as_ref().map(|entry| (entry.update_version(), false));
        }
        self.records.get(peer).map(Record::rank)
    }

    /// Merges a validated peer record. If `kept` is true, it is stored even when the catalog is
    /// full.
    pub(super) fn merge_entry(
        &mut self,
        now: Instant,
        entry: SignedPeerEntry,
        kept: bool,
    ) -> Result<Merged, Refused> {
        let peer = entry.id();
        debug_assert_ne!(peer, self.me);
        match self.records.get(&peer) {
            None if !kept => self.make_room()?,
            // Clients that connect and go would otherwise fill the catalog without a limit.
            None => _ = self.make_room(),
            Some(record) if record.rank() >= (entry.update_version(), false) => {
                return Err(Refused::Known);
            }
            Some(_) => {}
        }
        let merged = match self.signed(&peer) {
            None => Merged::Discovered,
            Some(old) if old.has_same_content(&entry) => Merged::Resigned,
            Some(_) => Merged::Updated,
        };
        self.install(now, peer, Stored::Entry(entry));
        Ok(merged)
    }

    /// Merges a validated tombstone. Returns true if it replaced a visible record. Tombstones of
    /// unknown peers are rejected when the catalog is full, so that they cannot evict useful ones.
    pub(super) fn merge_tombstone(
        &mut self,
        now: Instant,
        tombstone: Tombstone,
    ) -> Result<bool, Refused> {
        let peer = tombstone.peer();
        debug_assert_ne!(peer, self.me);
        match self.rank(&peer) {
            Some(rank) if rank >= (tombstone.version(), true) => return Err(Refused::Known),
            None if !self.has_room_for_end_of(&peer) => return Err(Refused::Full),
            Some(_) | None => {}
        }
        let gone = self.signed(&peer).is_some();
        self.install(now, peer, Stored::Tombstone(tombstone));
        Ok(gone)
    }

    /// Drops an expired tombstone.
    pub(super) fn forget_tombstone(&mut self, peer: &PeerId) {
        if self.tombstone(peer).is_some() {
            self.remove(peer);
        }
    }

    // --- local state ------------------------------------------------------------------------

    /// Marks a peer as down at its current version. Returns true if it was visible.
    pub(super) fn mark_down(&mut self, now: Instant, peer: PeerId) -> bool {
        let Some(record) = self.records.get_mut(&peer) else { return false };
        if record.visible().is_none() {
            return false;
        }
        let before = record.weight(&peer);
        record.down = Some(now);
        let change = record.weight(&peer).wrapping_sub(before);
        self.fingerprint = self.fingerprint.wrapping_add(change);
        self.down_peers.insert((now, peer));
        self.set_visible(peer, false);
        true
    }

    /// Drops a peer that is marked down.
    pub(super) fn forget_down(&mut self, peer: &PeerId) {
        if self.given_up(peer).is_some() {
            self.remove(peer);
        }
    }

    /// Makes a peer visible again. Returns true if it was marked down.
    pub(super) fn revive(&mut self, peer: &PeerId) -> bool {
        let Some(record) = self.records.get_mut(peer) else { return false };
        let before = record.weight(peer);
        let Some(at) = record.down.take() else { return false };
        let change = record.weight(peer).wrapping_sub(before);
        self.fingerprint = self.fingerprint.wrapping_add(change);
        self.down_peers.remove(&(at, *peer));
        self.set_visible(*peer, true);
        true
    }

    /// Replaces a stale record with just its version. Returns true if the record was visible.
    pub(super) fn purge(&mut self, now: Instant, peer: PeerId) -> bool {
        let Some(Record { held: Stored::Entry(entry), .. }) = self.records.get(&peer) else {
            return false;
        };
        let version = entry.update_version();
        let gone = self.signed(&peer).is_some();
        self.install(now, peer, Stored::Floor(version));
        gone
    }

    // --- unsigned ---------------------------------------------------------------------------

    /// Stores an unsigned record. Returns `Ok(false)` if the peer has a signed one, is this node,
    /// or is in another network.
    pub(super) fn insert_unsigned(&mut self, entry: PeerEntry) -> Result<bool, Refused> {
        let peer = entry.id();
        let ours = peer == self.me || *entry.network_id() != self.network;
        if ours || self.signed(&peer).is_some() {
            return Ok(false);
        }
        let full = self.unsigned.len() >= limits::UNSIGNED_PEERS;
        if full && !self.unsigned.contains_key(&peer) {
            return Err(Refused::Full);
        }
        self.unsigned.insert(peer, entry);
        Ok(true)
    }

    /// Removes an unsigned record. Returns true if there was one.
    pub(super) fn remove_unsigned(&mut self, peer: &PeerId) -> bool {
        self.unsigned.remove(peer).is_some()
    }

    /// Removes and returns all unsigned records.
    pub(super) fn clear_unsigned(&mut self) -> BTreeMap<PeerId, PeerEntry> {
        core::mem::take(&mut self.unsigned)
    }

    // --- for sync and gossip ----------------------------------------------------------------

    /// Returns the item to send for a peer: this node's record, a visible record, or a tombstone of
    /// any age.
    pub(super) fn item(&self, peer: &PeerId) -> Option<Item> {
        if *peer == self.me {
            return self.local.as_ref().map(|entry| Item::Entry(entry.to_unverified()));
        }
        let record = self.records.get(peer)?;
        match &record.held {
            Stored::Tombstone(tombstone) => Some(Item::Tombstone(tombstone.clone())),
            Stored::Entry(_) | Stored::Floor(_) => {
                record.visible().map(|entry| Item::Entry(entry.to_unverified()))
            }
        }
    }

    /// Returns the version and state to list for a peer in a sync. Unknown peers and old tombstones
    /// are not listed.
    pub(super) fn listed(&self, now: Now, peer: &PeerId) -> Option<(PeerEntryVersion, Listed)> {
        if *peer == self.me {
            return self.local.as_ref().map(|entry| (entry.update_version(), Listed::Entry));
        }
        let record = self.records.get(peer)?;
        Some((record.rank().0, record.listed(now)?))
    }

    /// Returns a hash that is equal for two catalogs that are in sync.
    pub(super) const fn fingerprint(&self) -> u128 {
        self.fingerprint
    }

    /// Returns the stored peer ids in a range, in order, including this node's.
    pub(super) fn range(
        &self,
        after: Option<PeerId>,
        upto: Option<PeerId>,
    ) -> impl Iterator<Item = PeerId> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let to = upto.map_or(Bound::Unbounded, Bound::Included);
        let empty = matches!((after, upto), (Some(after), Some(upto)) if after >= upto);
        let range = (!empty).then(|| self.records.range((from, to))).into_iter().flatten();
        let mut others = range.map(|(peer, _)| *peer).peekable();
        let me = self.me;
        let within = !empty
            && after.is_none_or(|after| me > after)
            && upto.is_none_or(|upto| me <= upto)
            && self.local.is_some();
        let mut mine = within.then_some(me);
        core::iter::from_fn(move || match (mine, others.peek()) {
            (Some(me), Some(other)) if *other < me => others.next(),
            (Some(_), _) => mine.take(),
            (None, _) => others.next(),
        })
    }

    // --- bounds -----------------------------------------------------------------------------

    /// Returns true if a record of this peer fits, possibly after an eviction (DISC-06).
    pub(super) fn has_room_for(&self, peer: &PeerId) -> bool {
        self.records.len() < limits::CATALOG_PEERS
            || self.records.contains_key(peer)
            || !self.down_peers.is_empty()
            || self.ended.len() > limits::CATALOG_PEERS / 2
    }

    /// Returns true if a tombstone of this peer fits without an eviction.
    pub(super) fn has_room_for_end_of(&self, peer: &PeerId) -> bool {
        let room = self.records.len() < limits::CATALOG_PEERS
            && self.ended.len() <= limits::CATALOG_PEERS / 2;
        room || self.records.contains_key(peer)
    }

    /// Makes room for a new peer by evicting the oldest tombstone or the peer that has been down
    /// longest.
    fn make_room(&mut self) -> Result<(), Refused> {
        if self.records.len() < limits::CATALOG_PEERS {
            return Ok(());
        }
        // One of the two sets has a record that can go, as `has_room_for` promised.
        let peer = self.next_to_evict().ok_or(Refused::Full)?;
        self.remove(&peer);
        Ok(())
    }

    /// Returns the peer that a full catalog evicts next.
    pub(super) fn next_to_evict(&self) -> Option<PeerId> {
        let ended = self.ended.len() > limits::CATALOG_PEERS / 2;
        let oldest = if ended { self.ended.first() } else { self.down_peers.first() };
        oldest.map(|(_, peer)| *peer)
    }

    // --- zones ------------------------------------------------------------------------------

    /// Stores the zone-only part of a peer's record. Returns true if it changed.
    pub(super) fn set_hidden(&mut self, peer: &PeerId, hidden: Hidden) -> bool {
        match self.records.get_mut(peer).map(|record| &mut record.held) {
            Some(Stored::Entry(entry)) => entry.hide(Some(Arc::new(hidden))),
            Some(Stored::Tombstone(_) | Stored::Floor(_)) | None => false,
        }
    }

    /// Returns this node's zones.
    pub(super) fn zones(&self) -> &[Presence] {
        self.zones.as_ref().map_or(&[], |zones| zones)
    }

    /// Stores this node's zones, and the zone-only part of its record. Returns true if that changed.
    pub(super) fn hide_local(&mut self, zones: Vec<Presence>, hidden: Hidden) -> bool {
        self.zones = Some(Arc::new(AssertUnwindSafe(zones)));
        self.local.as_mut().is_some_and(|entry| entry.hide(Some(Arc::new(hidden))))
    }

    /// Returns the zone-only part of a peer's previous record, if the peer has not restarted since.
    fn still_hidden(&self, entry: &PeerEntry) -> Option<Arc<Hidden>> {
        let Stored::Entry(before) = &self.records.get(&entry.id())?.held else { return None };
        let (before_life, life) = (before.update_version(), entry.update_version());
        before.hidden().filter(|_| before_life.incarnation == life.incarnation)
    }

    fn install(&mut self, now: Instant, peer: PeerId, mut held: Stored) {
        if let Stored::Entry(entry) = &mut held {
            let hidden = self.still_hidden(entry);
            entry.hide(hidden);
        }
        self.remove(&peer);
        match &held {
            Stored::Entry(_) => self.set_visible(peer, true),
            Stored::Tombstone(_) | Stored::Floor(_) => {
                self.ended.insert((now, peer));
            }
        }
        let mut record = Record { held, since: now, down: None, hash: 0 };
        let weight = record.weight(&peer);
        record.hash = weight as ItemHash;
        self.fingerprint = self.fingerprint.wrapping_add(weight);
        self.by_hash.insert(record.hash, peer);
        self.records.insert(peer, record);
    }

    fn set_visible(&mut self, peer: PeerId, visible: bool) {
        _ = if visible { self.visible.insert(peer) } else { self.visible.remove(&peer) };
    }

    fn remove(&mut self, peer: &PeerId) {
        let Some(record) = self.records.remove(peer) else { return };
        self.fingerprint = self.fingerprint.wrapping_sub(record.weight(peer));
        self.by_hash.remove(&record.hash);
        match (&record.held, record.down) {
            (Stored::Entry(_), None) => self.set_visible(*peer, false),
            (Stored::Entry(_), Some(at)) => {
                self.down_peers.remove(&(at, *peer));
            }
            (Stored::Tombstone(_) | Stored::Floor(_), _) => {
                self.ended.remove(&(record.since, *peer));
            }
        }
    }
}

impl Default for Catalog {
    /// Creates an empty catalog with zero ids, for tests of other cores.
    fn default() -> Self {
        Self::new(NetworkId::zero(), PeerId::from_bytes([0; 32]))
    }
}

/// Returns the age of a tombstone, by the local clock or by its own timestamp if that is more.
/// Otherwise each new node would extend its life.
pub(super) fn age(now: Now, since: Instant, tombstone: &Tombstone) -> Duration {
    let dated = now.wall.0.saturating_sub(tombstone.wall().0);
    now.mono.since(since).max(Duration::from_millis(dated))
}

#[cfg(test)]
mod tests;
