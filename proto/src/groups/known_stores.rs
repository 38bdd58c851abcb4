//! The stores that a node's peers have listed, including those of peers that are gone (GRP-167).
//!
//! A record leaves the catalog with its peer. Without this table, a node that starts during an outage
//! of all durable members would find no trace of their groups.

use alloc::vec::Vec;

use super::index_floors::IndexFloors;
use crate::{
    discovery::{
        Abilities, Catalog, PeerEntry,
        known_data::{HolderId, KnownStore, StoreTag},
    },
    ids::PeerId,
    limits,
    support::sorted::SortedMap,
    time::UnixMillis,
};

/// The stores that are known to exist.
#[derive(Debug, Default)]
pub(super) struct KnownStores {
    /// The nodes in the catalog that list tags, and this one if it does.
    holders: SortedMap<PeerId, Holder>,
    /// The number of those nodes for each of at most [`limits::KNOWN_STORES`] tags.
    held: SortedMap<StoreTag, usize>,
    /// At most [`limits::DEPARTED_STORES`]. Each holder has its own entry, so that none can withdraw
    /// the claim of another.
    departed: SortedMap<(StoreTag, HolderId), KnownStore>,
}

#[derive(Debug, Default)]
struct Holder {
    /// The time of its record.
    listed: UnixMillis,
    /// The tags for which it counts in `held`.
    tags: Vec<StoreTag>,
}

/// What can show that a store no longer matters.
#[derive(Clone, Copy, Debug)]
pub(super) struct Evidence<'a> {
    pub(super) catalog: &'a Catalog,
    pub(super) floors: &'a IndexFloors,
    pub(super) now: UnixMillis,
}

impl KnownStores {
    pub(super) const fn is_empty(&self) -> bool {
        self.held.is_empty() && self.departed.is_empty()
    }

    /// Returns the departed stores with this tag, unless a node in the catalog lists it.
    pub(super) fn missing(&self, tag: StoreTag) -> impl Iterator<Item = KnownStore> {
        let is_missing = !self.held.contains_key(&tag);
        let stores = self.departed.range((tag, [0; 8])..=(tag, [u8::MAX; 8]));
        stores.map(|(_, store)| *store).filter(move |_| is_missing)
    }

    /// Returns the latest store of each tag that only departed peers have.
    pub(super) fn all_missing(&self) -> Vec<KnownStore> {
        let mut latest: Vec<KnownStore> = Vec::new();
        for store in self.departed.values().filter(|it| !self.held.contains_key(&it.tag)) {
            match latest.last_mut().filter(|last| last.tag == store.tag) {
                Some(last) if last.listed < store.listed => *last = *store,
                Some(_) => {}
                None => latest.push(*store),
            }
        }
        latest
    }

    /// Returns the stores with this tag that nodes in the catalog list.
    pub(super) fn present(&self, tag: StoreTag) -> impl Iterator<Item = (PeerId, KnownStore)> {
        let holders = self.holders.iter().filter(move |(_, it)| it.tags.contains(&tag));
        holders.map(move |(node, it)| (*node, KnownStore::new(tag, node, it.listed)))
    }

    /// GRP-169: returns what to know after a restart. That includes the stores of running peers, which may
    /// lose their power together with this node, but not those of which its own disk tells.
    pub(super) fn to_save(&self, evidence: Evidence<'_>) -> Vec<KnownStore> {
        let mut stores = SortedMap::new();
        for (node, Holder { listed, tags }) in &self.holders {
            let listed = tags.iter().map(|tag| KnownStore::new(*tag, node, *listed));
            for store in listed.filter(|store| !evidence.is_given_up(store)) {
                stores.entry(store.tag).or_insert(store);
            }
        }
        for own in
            self.holders.get(&evidence.catalog.local_id()).into_iter().flat_map(|it| &it.tags)
        {
            stores.remove(own);
        }
        let all = self.all_missing().into_iter().chain(stores.into_values());
        all.take(limits::DEPARTED_STORES).collect()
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
        let kept = self.holders.get(&node).map(|it| it.tags.clone()).unwrap_or_default();
        for tag in before.tags {
            match self.held.get_mut(&tag) {
                Some(holders) if *holders > 1 => *holders -= 1,
                _ => _ = self.held.remove(&tag),
            }
            if !kept.contains(&tag) {
                is_new |= self.remember(KnownStore::new(tag, &node, before.listed), evidence);
            }
        }
        is_new
    }

    /// Keeps the store of a departed peer. Returns true if it is news.
    pub(super) fn remember(&mut self, mut store: KnownStore, evidence: Evidence<'_>) -> bool {
        store.departed = Some(store.departed.map_or(evidence.now, |at| at.min(evidence.now)));
        let key = (store.tag, store.holder);
        if self.departed.get(&key).is_some_and(|known| known.listed >= store.listed)
            || evidence.is_obsolete(&store)
        {
            return false;
        }
        self.departed.insert(key, store);
        if self.departed.len() > limits::DEPARTED_STORES {
            // A store that a running node also has is the first to go.
            let worth = |it: &&KnownStore| {
                (!self.held.contains_key(&it.tag), it.tag.is_wildcard(), it.listed, it.tag)
            };
            let least = *self.departed.values().min_by_key(worth).unwrap_or(&store);
            self.departed.remove(&(least.tag, least.holder));
        }
        self.departed.contains_key(&key)
    }

    pub(super) fn forget_obsolete(&mut self, evidence: Evidence<'_>) {
        self.departed.retain(|_, store| !evidence.is_obsolete(store));
    }

    fn hold(&mut self, entry: &PeerEntry) {
        let mut tags = Vec::new();
        for tag in entry.kept_stores() {
            if self.held.len() < limits::KNOWN_STORES || self.held.contains_key(&tag) {
                *self.held.entry(tag).or_default() += 1;
                tags.push(tag);
            }
        }
        if !tags.is_empty() {
            self.holders.insert(entry.id(), Holder { listed: entry.wall(), tags });
        }
    }
}

/// What the driver was last told about the stores of peers.
#[derive(Debug, Default)]
pub(super) struct ReportedStores {
    pub(super) listed: Vec<KnownStore>,
    /// The saved stores, with the time of each one's last deletion as `listed`. The time of a record only
    /// matters in comparison with that, so a peer that signs a new one causes no write.
    pub(super) saved: Vec<KnownStore>,
}

impl Evidence<'_> {
    /// True if the group has been deleted since the store was listed, or an operator has recovered it.
    fn is_given_up(&self, store: &KnownStore) -> bool {
        self.floors.deleted_at(store.tag) >= Some(store.listed)
    }

    /// True if the store was given up, or its holder is back and either lists it or has withdrawn it.
    fn is_obsolete(&self, store: &KnownStore) -> bool {
        // A holder that has restarted without the store may only lack its volume.
        let has_withdrawn = |entry: &PeerEntry| {
            entry.started() <= store.listed
                || store.tag.is_wildcard()
                || entry.abilities().has(Abilities::FORGOT_STORES)
        };
        let has_answered = |entry: &PeerEntry| {
            entry.wall() >= store.listed && has_withdrawn(entry)
                || entry.kept_stores().any(|tag| tag == store.tag)
        };
        let own = self.catalog.local().filter(|it| it.id().as_bytes().starts_with(&store.holder));
        let holder = own.or_else(|| self.catalog.signed_by_prefix(&store.holder));
        holder.is_some_and(|it| has_answered(it.entry())) || self.is_given_up(store)
    }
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

    const YEAR_MS: u64 = 365 * 24 * 3_600_000;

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
    fn grp_167_departed_stores_are_bounded_and_do_not_expire() {
        let catalog = Catalog::new(NetworkId::from("n"), peer(9));
        let floors = IndexFloors::default();
        let at = |ms| Evidence { catalog: &catalog, floors: &floors, now: UnixMillis(ms) };
        let mut first = KnownStores::default();
        for key in 0..5 {
            let numbers = usize::from(key) * 300..usize::from(key + 1) * 300;
            let holder = record(key, &numbers.map(tag).collect::<Vec<_>>(), &[]);
            assert!(holder.kept_stores().any(|it| it == StoreTag::UNLISTED));
            assert!(!first.on_record(holder.id(), Some(&holder), at(YEAR_MS)));
            assert!(first.on_record(holder.id(), None, at(YEAR_MS)));
        }
        assert_eq!(first.departed.len(), limits::DEPARTED_STORES);

        let stores = &first.all_missing()[..limits::STORED_GROUPS];
        let witness = record(7, &[], stores);
        let mut second = KnownStores::default();
        second.on_record(witness.id(), Some(&witness), at(2 * YEAR_MS));
        second.forget_obsolete(at(3 * YEAR_MS));
        assert_eq!(second.all_missing(), stores);
    }
}
