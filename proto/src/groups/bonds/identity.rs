//! The ids under which records and tombstones name a group, and what those therefore say about it.

use alloc::vec::Vec;

use super::key::{GroupKey, Prover};
use crate::{
    discovery::{PeerEntry, StoredGroup, known_data::StoreTag},
    groups::{GroupConfig, Tombstone, context::Cx},
    ids::{GroupId, PeerId, UniqueId},
    raft::Lineage,
    time::UnixMillis,
};

/// The ids of one group.
#[derive(Debug)]
pub(in crate::groups) struct Identity {
    group: GroupId,
    /// One prover per group id: the current id first, then the legacy ids.
    provers: Vec<Prover>,
    /// The id that all groups of this key share. A node knows it for a store that it has not
    /// opened, whichever version of a collection's types wrote that store.
    key: GroupId,
    /// The tag of that id, and then those of the legacy ids, which stores without a label have.
    tags: Vec<StoreTag>,
}

impl Identity {
    pub(super) fn new(config: &GroupConfig) -> Self {
        let provers = alloc::vec![Prover::new(config.id, &config.secret)];
        let key = GroupKey::new(config.secret).group_of(&UniqueId::zero());
        Self { group: config.id, provers, key, tags: alloc::vec![StoreTag::of_key(&key)] }
    }

    /// GRP-01: adds another id under which peers may list the group.
    pub(in crate::groups) fn add_legacy_id(&mut self, former: GroupId, config: &GroupConfig) {
        self.provers.push(Prover::new(former, &config.secret));
        self.tags.push(StoreTag::of_key(&former));
    }

    pub(super) const fn key(&self) -> UniqueId {
        self.key
    }

    pub(super) fn tags(&self) -> &[StoreTag] {
        &self.tags
    }

    pub(super) fn prover(&self, id: GroupId) -> Option<Prover> {
        self.provers.iter().find(|prover| prover.group == id).copied()
    }

    /// Returns the state for computing membership proofs under the group id that a peer's record
    /// lists, preferring the current id.
    pub(super) fn common(&self, entry: &PeerEntry) -> Option<Prover> {
        self.provers.iter().find(|prover| entry.is_in(&prover.group)).copied()
    }

    /// Returns the tombstone for a lineage of this group.
    pub(in crate::groups) fn tombstone(&self, lineage: Lineage, at: UnixMillis) -> Tombstone {
        let former = self.provers.last().map_or(self.group, |prover| prover.group);
        Tombstone::new(self.key, [self.group, former], lineage, at)
    }

    /// True if a peer's record is older than the group's last deletion, so that it can only refer to
    /// the deleted data. A peer that was down at that time would otherwise delay the next generation.
    pub(super) fn predates_deletion(&self, peer: &PeerId, cx: &Cx<'_>) -> bool {
        let is_ours = |it: &&Tombstone| self.provers.iter().any(|own| it.ids.contains(&own.group));
        let deleted = cx.shared.tombstones.of_key(self.key).filter(is_ours).map(|it| it.at).max();
        deleted.is_some_and(|at| cx.env.catalog.get(peer).is_some_and(|entry| entry.wall() < at))
    }

    /// True if a record shows that its peer has this very group on its disk, and not just a copy.
    pub(super) fn keeps_data(&self, entry: &PeerEntry) -> bool {
        // A tag stands for all groups of a key, so the record has to name the group too.
        let has_tag = |tag| self.tags.contains(&tag);
        if self.names_store(entry) {
            !entry.describes_storage()
                || entry.kept_stores().any(|tag| has_tag(tag) || tag == StoreTag::UNLISTED)
        } else {
            self.common(entry).is_some() && entry.kept_stores().any(has_tag)
        }
    }

    /// True if a record claims a store that a member without commands would wait for.
    pub(in crate::groups) fn may_keep_data(
        &self,
        entry: &PeerEntry,
        own: Option<&PeerEntry>,
    ) -> bool {
        self.keeps_data(entry) || self.lists_unnamed_store(entry, own)
    }

    pub(super) fn may_store(&self, entry: &PeerEntry, own: Option<&PeerEntry>) -> bool {
        self.names_store(entry) || self.lists_unnamed_store(entry, own)
    }

    pub(super) fn lists_unnamed_store(&self, entry: &PeerEntry, own: Option<&PeerEntry>) -> bool {
        let zoned = own.is_some_and(|own| own.hides_group(&self.group));
        entry.stores(&StoredGroup::Unlisted.id())
            || zoned && entry.stores(&StoredGroup::InZone.id())
    }

    pub(super) fn has_data_in_zone(&self, entry: &PeerEntry) -> bool {
        let shows_group = self.provers.iter().any(|prover| entry.hides_group(&prover.group));
        shows_group && entry.stores(&StoredGroup::InZone.id())
    }

    fn names_store(&self, entry: &PeerEntry) -> bool {
        entry.stores(&self.key) || self.provers.iter().any(|it| entry.stores(&it.group))
    }
}
