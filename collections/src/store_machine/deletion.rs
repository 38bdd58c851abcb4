//! Deletes collections of a store, and drops the replicas of empty ones. See ADR 0030.
//!
//! A write names the last deletion that its sender had applied. It is skipped if one of its
//! collections has a later tombstone, so it can neither revive that collection nor touch its successor.

use std::{collections::BTreeSet, ops::Bound, vec::Vec};

use mosaik_driver::groups::{ApplyContext, Index};
use mosaik_proto::{
    PeerId,
    collections::{Blob, log, store::Part, table},
    limits, wire,
};

use super::{AnyReplica, Command, Ids, StoreMachine, bytes_of, encoded, untyped};
use crate::{
    catalog::{self, Declaration},
    replica::LARGE_ENTRIES,
};

/// The record of a deleted collection. In the map [`Part::TOMBSTONES`], its key is the index in
/// big-endian order and the id, and its value is the family.
struct Tombstone {
    at: Index,
    part: Part,
    /// The collection's prefix in the catalog.
    family: Blob,
}

/// The reason why a command is skipped.
pub(super) enum Stale {
    /// One of its collections was deleted after it was sent.
    Deleted,
    /// The tombstones since it was sent are gone, and one of its collections does not exist.
    Unknown,
}

impl StoreMachine {
    /// Returns those of the collections that a deletion names.
    pub(crate) fn holders_of(&self, prefix: &Blob, part: Option<Part>) -> Vec<PeerId> {
        let entries = self.catalog(|catalog| catalog::entries(catalog, prefix));
        let named = entries.into_iter().map(|(_, part)| part).chain(part);
        let parts = self.read_parts();
        named.filter_map(|part| parts.get(&part)).flat_map(|replica| replica.holders()).collect()
    }

    /// Returns the index of a collection's first deletion after `since`.
    pub(crate) fn deleted_after(&self, part: Part, since: Index) -> Option<Index> {
        self.tombstones_after(since).0.iter().find(|it| it.part == part).map(|it| it.at)
    }

    /// COL-13: deletes the collections whose keys in the catalog begin with `prefix`. `part` is the id
    /// that the sender's handle reads, which is not in the catalog if its data is undeclared.
    pub(super) fn delete(
        &mut self,
        prefix: &Blob,
        part: Option<Part>,
        ids: Ids,
        context: &dyn ApplyContext,
    ) {
        let entries = self.catalog(|catalog| catalog::entries(catalog, prefix));
        let listed = entries.iter().map(|(key, part)| (*part, catalog::family(key)));
        let mut deleted: BTreeSet<_> = listed.chain(part.map(|it| (it, prefix.clone()))).collect();
        deleted.retain(|(part, _)| !part.is_reserved());
        let at = context.index();
        for (part, _) in &deleted {
            let Some(mut replica) = self.parts().remove(part) else { continue };
            if ids == Ids::Keep {
                self.id_floor.on_deleted(replica.highest_id(), at);
            }
            if replica.entry_count() > LARGE_ENTRIES {
                // Its watchers must not wait until it is freed.
                replica.take_recent();
                context.discard(Box::new(replica));
            }
        }
        // QUE-20: this write is part of the digest, so every replica of the log has to make it.
        if deleted.iter().any(|(part, _)| part.kind.is_gated())
            && let Some(open) = encoded(&log::Command::Open)
        {
            self.write(Part::GATE, &open, context);
        }
        self.handles.on_dropped(at);
        let key = |part| Blob::from([&at.0.to_be_bytes()[..], &wire::encode(&part)].concat());
        let added: Vec<_> = deleted.into_iter().map(|(part, family)| (key(part), family)).collect();
        if added.is_empty() {
            return;
        }
        let removed = entries.into_iter().map(|(key, _)| key).collect();
        self.write_reserved(Part::CATALOG, &table::Command::Remove(removed), context);
        self.write_reserved(Part::TOMBSTONES, &table::Command::Insert(added), context);
        self.last_deletion = at;
        self.tell_handles();
        // A handle that the deletion does not end has lost its content too.
        self.handles.waiters.wake_name(prefix);
        let expired = self.table(&Part::TOMBSTONES, |table| {
            let excess = table.len().saturating_sub(limits::TOMBSTONES);
            table.iter().take(excess).map(|(key, _)| key.clone()).collect()
        });
        self.write_reserved(Part::TOMBSTONES, &table::Command::Remove(expired), context);
    }

    /// COL-14: checks a command whose sender had applied the deletions up to `since`.
    pub(super) fn check_stale(&self, since: Index, command: &Command) -> Result<(), Stale> {
        if since >= self.last_deletion {
            return Ok(());
        }
        let (mut parts, mut families) = (BTreeSet::new(), BTreeSet::new());
        match command {
            Command::Write(part, _) => _ = parts.insert(*part),
            Command::Delete { prefix, part: Some(_) } => _ = families.insert(prefix.clone()),
            Command::Delete { part: None, .. }
            | Command::Since(..)
            | Command::KeepIds(_)
            | Command::EnableSessions => {
                return Ok(());
            }
            Command::Transact { when, then, or_else } => {
                let declared = then.iter().take_while(|(part, _)| *part == Part::CATALOG);
                for (declaration, ids) in declared.filter_map(|(_, it)| Declaration::decode(it)) {
                    if ids.contains(&Part::ANY_GENERATION) {
                        return Ok(());
                    }
                    families.insert(declaration.family());
                }
                parts.extend(when.iter().map(|(part, _)| *part));
                parts.extend(then.iter().chain(or_else).map(|(part, _)| *part));
            }
        }
        let (later, complete) = self.tombstones_after(since);
        if later.iter().any(|it| parts.contains(&it.part) || families.contains(&it.family)) {
            return Err(Stale::Deleted);
        }
        if complete {
            return Ok(());
        }
        let listed = self.catalog(Declaration::parts);
        // The map of requests counts as an ordinary one, because a stored log must replay the same.
        let is_own = |part: &Part| part.is_reserved() && *part != Part::REQUESTS;
        let exists = |part: &Part| is_own(part) || listed.contains(part) || self.has_data(part);
        if parts.iter().all(exists) { Ok(()) } else { Err(Stale::Unknown) }
    }

    /// Takes over the deletions in a snapshot, once the restored state machine is in use.
    pub(super) fn finish_restore(&mut self) {
        if std::mem::replace(&mut self.restores_finished, self.restores) == self.restores {
            return;
        }
        let last = self
            .table(&Part::TOMBSTONES, |table| table.iter().next_back().and_then(Tombstone::decode));
        self.last_deletion = last.map_or(Index::ZERO, |tombstone| tombstone.at);
        self.tell_handles();
        for part in self.parts().keys().copied().collect::<Vec<_>>() {
            self.drop_if_unused(part);
        }
    }

    /// COL-17: drops the replica of a collection that is empty and that no handle reads.
    pub(crate) fn drop_if_unused(&self, part: Part) {
        let is_unused = |replica: &dyn AnyReplica| {
            replica.is_empty()
                && !part.is_reserved()
                && !self.handles.has_reader(&part)
                && bytes_of(replica) == bytes_of(&*untyped(part.kind, 0, self.session))
        };
        let parts = &mut *self.write_parts();
        if parts.get(&part).is_some_and(|replica| is_unused(&**replica))
            && let Some(replica) = parts.remove(&part)
        {
            self.handles.on_dropped(replica.written());
        }
    }

    /// Returns the index at which the change journal of a new replica begins.
    pub(super) fn journal_start(&self) -> Option<Index> {
        self.unchanged_since.map(|from| from.max(self.handles.last_dropped()))
    }

    /// COL-16: ends the generations that were deleted since the last call. A deletion before the store
    /// was first online may precede the opening of the handles, and leaves them open.
    fn tell_handles(&self) {
        let told = self.handles.last_deletion();
        let online = self.handles.when.get().and_then(|when| when.first_online());
        if let Some(online) = online.filter(|_| told != self.last_deletion) {
            let (later, complete) = self.tombstones_after(told.max(online));
            later.iter().for_each(|it| self.handles.on_deleted(&it.family, it.at));
            for family in if complete { Vec::new() } else { self.handles.found() } {
                if self.catalog(|catalog| catalog::entries(catalog, &family).is_empty()) {
                    self.handles.on_deleted(&family, self.last_deletion);
                }
            }
        }
        self.handles.set_last_deletion(self.last_deletion);
    }

    /// Returns true if a collection of this family has a tombstone, or if that may have expired.
    pub(crate) fn may_have_deleted(&self, family: &Blob) -> bool {
        let (tombstones, complete) = self.tombstones_after(Index::ZERO);
        !complete || tombstones.iter().any(|tombstone| tombstone.family == *family)
    }

    /// Returns the tombstones after an index, and whether none of them can have expired.
    fn tombstones_after(&self, index: Index) -> (Vec<Tombstone>, bool) {
        self.table(&Part::TOMBSTONES, |table| {
            let from = Blob::from(&index.0.saturating_add(1).to_be_bytes()[..]);
            let later = table.range(Bound::Included(from), Bound::Unbounded);
            let later: Vec<_> = later.filter_map(Tombstone::decode).collect();
            let complete = later.len() < limits::TOMBSTONES;
            (later, complete)
        })
    }

    fn write_reserved(&mut self, part: Part, command: &table::Command, context: &dyn ApplyContext) {
        if let Some(command) = encoded(command) {
            self.write(part, &command, context);
        }
    }
}

impl Tombstone {
    fn decode((key, family): (&Blob, &Blob)) -> Option<Self> {
        let (at, part) = key.split_first_chunk()?;
        let (at, part) = (Index(u64::from_be_bytes(*at)), wire::decode(part).ok()?);
        Some(Self { at, part, family: family.clone() })
    }
}
