//! The content and the voters that each lineage has had.

use std::collections::BTreeSet;

use mosaik_proto::{
    internal::sorted::{SortedMap, SortedSet},
    raft::{Lineage, ReplicaId},
};

use super::members::{Members, View};

pub(super) struct Lineages {
    /// True if the map is declared a cache.
    pub(super) is_cache: bool,
    records: SortedMap<Lineage, Record>,
}

#[derive(Default)]
struct Record {
    content: BTreeSet<u64>,
    was_led: bool,
    /// Every replica that has ever voted.
    voters: BTreeSet<ReplicaId>,
    /// The voter sets since the group last worked. A status does not say which are committed.
    sets: SortedSet<BTreeSet<ReplicaId>>,
    /// True if most of one of those sets were down at once.
    has_lost_majority: bool,
}

impl Lineages {
    pub(super) const fn new(is_cache: bool) -> Self {
        Self { is_cache, records: SortedMap::new() }
    }

    pub(super) fn observe(&mut self, view: &View) {
        let Some(lineage) = view.lineage else { return };
        let record = self.records.entry(lineage).or_default();
        record.was_led |= view.is_in_charge();
        record.voters.extend(&view.voters);
        if !view.voters.is_empty() {
            record.sets.insert(view.voters.clone());
        }
        // Any other member may still show the content of its previous replica.
        if view.has_commands && (view.leads || view.is_online) {
            record.content.extend(&view.keys);
        }
    }

    pub(super) fn note_lost_majorities(&mut self, members: &Members) {
        for record in self.records.values_mut() {
            let is_lost = |set: &BTreeSet<ReplicaId>| 2 * members.count_living(set) < set.len();
            record.has_lost_majority |= record.sets.iter().any(is_lost);
        }
    }

    /// Forgets all voter sets but the current ones.
    pub(super) fn begin_period(&mut self, members: &Members) {
        for record in self.records.values_mut() {
            record.sets.clear();
            record.has_lost_majority = false;
        }
        for member in members.running() {
            self.observe(&member.view);
        }
    }

    pub(super) fn was_led(&self, lineage: Lineage) -> bool {
        self.records.get(&lineage).is_some_and(|record| record.was_led)
    }

    pub(super) fn content(&self, lineage: Lineage) -> &BTreeSet<u64> {
        &self.records[&lineage].content
    }

    pub(super) fn all(&self) -> impl Iterator<Item = Lineage> {
        self.records.keys().copied()
    }

    pub(super) fn voter_sets(
        &self,
        lineage: Lineage,
    ) -> impl Iterator<Item = &BTreeSet<ReplicaId>> {
        self.records.get(&lineage).into_iter().flat_map(|record| &record.sets)
    }

    /// Returns true if a lineage is known, and has never had a durable voter.
    pub(super) fn is_diskless(&self, lineage: Lineage, members: &Members) -> bool {
        let record = self.records.get(&lineage).filter(|record| record.was_led);
        record.is_some_and(|record| !record.voters.iter().any(|it| members.is_durable(it)))
    }

    /// Returns the lineages whose writes the guarantee of durability does not cover.
    pub(super) fn at_risk(&self) -> Vec<Lineage> {
        self.all().filter(|it| self.is_cache || self.records[it].has_lost_majority).collect()
    }
}
