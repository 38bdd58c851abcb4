//! The stores that a node's peers have listed, and those whose last holder is gone (GRP-167).
//!
//! A record leaves the catalog with its peer. Without this table, a node that starts during an outage
//! of all durable members would find no trace of their groups.

use alloc::vec::Vec;
use core::time::Duration;

use super::index_floors::IndexFloors;
use crate::{
    discovery::{
        Catalog, PeerEntry,
        known_data::{KnownStore, StoreTag},
    },
    ids::PeerId,
    limits,
    support::sorted::SortedMap,
    time::{Instant, UnixMillis},
};

/// The stores that are known to exist. No tag is both `held` and `departed`.
#[derive(Debug)]
pub(super) struct KnownStores {
    /// The nodes in the catalog that list tags, and this one if it does.
    holders: SortedMap<PeerId, Holder>,
    /// At most [`limits::KNOWN_STORES`].
    held: SortedMap<StoreTag, Held>,
    /// At most [`limits::DEPARTED_STORES`].
    departed: SortedMap<StoreTag, Departed>,
}

#[derive(Debug, Default)]
struct Holder {
    /// The start of its process.
    started: UnixMillis,
    /// The tags for which it counts in `held`.
    tags: Vec<StoreTag>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Held {
    holders: usize,
    /// The time of the latest record that listed the tag.
    listed: UnixMillis,
}

#[derive(Clone, Copy, Debug)]
struct Departed {
    store: KnownStore,
    /// When a group of this node first waited for it.
    awaited: Option<Instant>,
}

/// What can show that a store no longer matters.
#[derive(Clone, Copy, Debug)]
pub(super) struct Evidence<'a> {
    pub(super) catalog: &'a Catalog,
    pub(super) floors: &'a IndexFloors,
    pub(super) now: UnixMillis,
}

impl KnownStores {
    pub(super) const fn new() -> Self {
        Self { holders: SortedMap::new(), held: SortedMap::new(), departed: SortedMap::new() }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.held.is_empty() && self.departed.is_empty()
    }

    pub(super) fn departed(&self) -> impl Iterator<Item = KnownStore> {
        self.departed.values().map(|it| it.store)
    }

    /// Returns the time until the next store of a departed peer is forgotten.
    pub(super) fn next_expiry(&self, now: UnixMillis) -> Option<Duration> {
        self.departed().map(|store| remaining(&store, now)).min()
    }

    /// GRP-169: returns what to know after a restart. That includes the stores of running peers, which may
    /// lose their power together with this node, but not those of which its own disk tells.
    pub(super) fn to_save(&self, evidence: Evidence<'_>) -> Vec<KnownStore> {
        let mut stores = SortedMap::new();
        for (holder, Holder { tags, .. }) in &self.holders {
            for tag in tags {
                let store = || KnownStore::new(*tag, holder, self.held[tag].listed);
                stores.entry(*tag).or_insert_with(store);
            }
        }
        for own in
            self.holders.get(&evidence.catalog.local_id()).into_iter().flat_map(|it| &it.tags)
        {
            stores.remove(own);
        }
        let held = stores.into_values().filter(|store| !evidence.is_deleted(store));
        self.departed().chain(held).take(limits::DEPARTED_STORES).collect()
    }

    /// Notes a node's current record, or that it has none. Returns true if a departed store is new.
    pub(super) fn on_record(
        &mut self,
        node: PeerId,
        entry: Option<&PeerEntry>,
        evidence: Evidence<'_>,
    ) -> bool {
        let before = self.holders.remove(&node).unwrap_or_default();
        let mut is_new = false;
        if let Some(entry) = entry {
            self.hold(entry);
            // This node's own list only echoes the table.
            if node != evidence.catalog.local_id() {
                for store in entry.departed_stores() {
                    is_new |= self.remember(store, evidence);
                }
            }
        }
        let is_same_run = entry.is_some_and(|it| it.started() == before.started);
        for tag in before.tags {
            let Some(held) = self.held.get_mut(&tag) else { continue };
            held.holders -= 1;
            if held.holders == 0 {
                let store = KnownStore::new(tag, &node, held.listed);
                self.held.remove(&tag);
                // A last holder that withdraws the tag while it runs has deleted the data, or given it up.
                is_new |= !is_same_run && self.remember(store, evidence);
            }
        }
        is_new
    }

    /// Keeps the store of a departed peer, in place of the oldest. Returns true if it is news.
    pub(super) fn remember(&mut self, mut store: KnownStore, evidence: Evidence<'_>) -> bool {
        // A time in the future would postpone the expiry.
        store.departed = Some(store.departed.map_or(evidence.now, |at| at.min(evidence.now)));
        let known = self.departed.get(&store.tag).copied();
        if known.is_some_and(|it| it.store.listed >= store.listed)
            || self.held.contains_key(&store.tag)
            || evidence.is_obsolete(&store)
        {
            return false;
        }
        self.departed
            .insert(store.tag, Departed { store, awaited: known.and_then(|it| it.awaited) });
        // All nodes evict in the same order, so that they do not keep undoing each other's choice.
        if self.departed.len() > limits::DEPARTED_STORES {
            let oldest = self.departed().min_by_key(|it| (it.tag.is_wildcard(), it.listed, it.tag));
            self.departed.remove(&oldest.unwrap_or(store).tag);
        }
        self.departed.contains_key(&store.tag)
    }

    pub(super) fn forget_obsolete(&mut self, evidence: Evidence<'_>) {
        self.departed.retain(|_, it| !evidence.is_obsolete(&it.store));
    }

    /// Returns since when this node has awaited a departed store, if one with this tag was listed after
    /// the group was last `deleted`. All groups share that time, also those that are opened again.
    pub(super) fn wait_for(
        &mut self,
        tag: StoreTag,
        deleted: Option<UnixMillis>,
        now: Instant,
    ) -> Option<Instant> {
        let departed = self.departed.get_mut(&tag).filter(|it| Some(it.store.listed) > deleted)?;
        Some(*departed.awaited.get_or_insert(now))
    }

    /// Returns true if a tag was listed after the group was last `deleted`, but by no node that `is_reached`.
    pub(super) fn is_out_of_reach(
        &self,
        tag: StoreTag,
        deleted: Option<UnixMillis>,
        is_reached: impl Fn(&PeerId) -> bool,
    ) -> bool {
        self.held.get(&tag).is_some_and(|it| Some(it.listed) > deleted)
            && !self.holders.iter().any(|(node, it)| is_reached(node) && it.tags.contains(&tag))
    }

    fn hold(&mut self, entry: &PeerEntry) {
        let mut tags = Vec::new();
        for tag in entry.kept_stores() {
            self.departed.remove(&tag);
            if self.held.len() < limits::KNOWN_STORES || self.held.contains_key(&tag) {
                let held = self.held.entry(tag).or_default();
                held.holders += 1;
                held.listed = held.listed.max(entry.wall());
                tags.push(tag);
            }
        }
        if !tags.is_empty() {
            self.holders.insert(entry.id(), Holder { started: entry.started(), tags });
        }
    }
}

/// What the driver was last told about the stores of peers.
#[derive(Debug)]
pub(super) struct ReportedStores {
    pub(super) listed: Vec<KnownStore>,
    /// The saved stores, with the time of each one's last deletion as `listed`. The time of a record only
    /// matters in comparison with that, so a peer that signs a new one causes no write.
    pub(super) saved: Vec<KnownStore>,
}

impl ReportedStores {
    pub(super) const fn new() -> Self {
        Self { listed: Vec::new(), saved: Vec::new() }
    }
}

impl Evidence<'_> {
    fn is_deleted(&self, store: &KnownStore) -> bool {
        self.floors.deleted_at(store.tag) >= Some(store.listed)
    }

    fn is_obsolete(&self, store: &KnownStore) -> bool {
        // A holder that has restarted without the store may have lost its disk, which others have not.
        let has_withdrawn = |entry: &PeerEntry| {
            entry.wall() >= store.listed
                && (entry.started() <= store.listed || store.tag.is_wildcard())
        };
        let own = self.catalog.local().filter(|it| it.id().as_bytes().starts_with(&store.holder));
        let holder = own.or_else(|| self.catalog.signed_by_prefix(&store.holder));
        holder.is_some_and(|it| has_withdrawn(it.entry()))
            || self.is_deleted(store)
            || remaining(store, self.now).is_zero()
    }
}

fn remaining(store: &KnownStore, now: UnixMillis) -> Duration {
    let age = now.0.saturating_sub(store.departed.unwrap_or(now).0);
    limits::DEPARTED_STORE_LIFE.saturating_sub(Duration::from_millis(age))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        crypto::SecretKey,
        discovery::{LocalEntry, known_data},
        ids::{NetworkId, UniqueId},
        support::fixtures::peer,
    };

    const DAY_MS: u64 = 24 * 3_600_000;

    fn tag(number: usize) -> StoreTag {
        StoreTag::of_key(&UniqueId::from_usize(number))
    }

    fn record(key: u8, kept: &[StoreTag], departed: &[KnownStore]) -> PeerEntry {
        let key = SecretKey::from_bytes(&[key; 32]);
        let mut local = LocalEntry::new(NetworkId::from("n"), key, UnixMillis(5));
        let edited = local.edit(UnixMillis(6), |draft| {
            known_data::set_kept_stores(draft, kept);
            known_data::set_departed_stores(draft, departed);
        });
        edited.unwrap();
        local.signed().entry().clone()
    }

    #[test]
    fn grp_167_departed_stores_are_bounded_and_passing_them_on_does_not_extend_their_life() {
        let catalog = Catalog::new(NetworkId::from("n"), peer(9));
        let floors = IndexFloors::new();
        let at = |ms| Evidence { catalog: &catalog, floors: &floors, now: UnixMillis(ms) };
        let mut first = KnownStores::new();
        for (key, numbers) in [(1, 0..300), (2, 300..600)] {
            let holder = record(key, &numbers.map(tag).collect::<Vec<_>>(), &[]);
            assert!(holder.kept_stores().any(|it| it == StoreTag::UNLISTED));
            assert!(!first.on_record(holder.id(), Some(&holder), at(DAY_MS)));
            assert!(first.on_record(holder.id(), None, at(DAY_MS)));
        }
        let stores: Vec<_> = first.departed().collect();
        assert_eq!(stores.len(), limits::DEPARTED_STORES);

        let witness = record(3, &[], &stores);
        let mut second = KnownStores::new();
        second.on_record(witness.id(), Some(&witness), at(2 * DAY_MS - 1));
        assert!(second.departed().eq(stores));
        second.forget_obsolete(at(2 * DAY_MS));
        assert!(!second.on_record(witness.id(), Some(&witness), at(2 * DAY_MS)));
        assert!(second.is_empty());
    }
}
