//! What the state machine of a store shares with the handles on its node.

use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex, OnceLock, Weak,
        atomic::{AtomicU64, Ordering},
    },
    vec::Vec,
};

use mosaik_driver::{
    groups::{self, Index},
    internal::lock,
};
use mosaik_proto::{
    collections::{Blob, store::Part},
    inspect::Collection,
    internal::sorted::SortedMap,
};

use crate::{Version, pruning::prune, store_waiters::Waiters};

/// The node-local state of a store. It outlives the replacement of the state machine, and can be read
/// without locking that.
#[derive(Debug, Default)]
pub(crate) struct StoreHandles {
    /// How often this member has discarded its replica.
    pub(crate) resets: AtomicU64,
    /// The index of the last deletion that the handles were told of.
    last_deletion: AtomicU64,
    /// The last write to a collection whose replica, and so its journal, was dropped.
    last_dropped: AtomicU64,
    pub(crate) when: OnceLock<groups::When>,
    /// The configuration of the handle that has started the member.
    pub(crate) config: OnceLock<crate::CollectionConfig>,
    /// The current generation of each collection that has a binding, by its prefix in the catalog.
    generations: Mutex<HashMap<Blob, Weak<Generation>>>,
    /// The number of handles that read each collection.
    readers: Mutex<SortedMap<Part, usize>>,
    pub(crate) waiters: Waiters,
}

/// One collection of a store, from its creation to its deletion.
#[derive(Debug, Default)]
pub(crate) struct Generation {
    /// The index of the deletion, or zero.
    deleted: AtomicU64,
    /// One more than [`StoreHandles::resets`] when the collection was last found in the catalog.
    found: AtomicU64,
    /// The name and type under which this node has opened the collection.
    pub(crate) description: OnceLock<Collection>,
    /// How those types differ from the stored ones, once a handle has found them incompatible.
    pub(crate) mismatch: OnceLock<String>,
}

impl StoreHandles {
    /// Returns the current generation of a collection. The state machine must be locked.
    pub(crate) fn generation(&self, family: Blob) -> Arc<Generation> {
        let generations = &mut *lock(&self.generations);
        let current = generations.get(&family).and_then(Weak::upgrade);
        current.filter(|it| it.deleted().is_none()).unwrap_or_else(|| {
            let generation = Arc::default();
            prune(generations, |it| it.strong_count() > 0);
            generations.insert(family, Arc::downgrade(&generation));
            generation
        })
    }

    /// Ends the current generation of a collection.
    pub(crate) fn on_deleted(&self, family: &Blob, at: Index) {
        let generation = lock(&self.generations).remove(family);
        generation.and_then(|it| it.upgrade()).inspect(|it| it.end(at));
        self.waiters.wake_name(family);
    }

    /// Returns the open collections that were found in the catalog since the last reset.
    pub(crate) fn found(&self) -> Vec<Blob> {
        let mark = self.resets.load(Ordering::Relaxed) + 1;
        let is_found = |it: Arc<Generation>| it.found.load(Ordering::Relaxed) == mark;
        let generations = lock(&self.generations);
        let found = generations.iter().filter(|(_, it)| it.upgrade().is_some_and(is_found));
        found.map(|(family, _)| family.clone()).collect()
    }

    /// Returns up to `limit` open collections, each with its prefix in the catalog.
    pub(crate) fn opened(&self, limit: usize) -> Vec<(Blob, Collection)> {
        let generations = lock(&self.generations);
        let opened = generations.iter().filter_map(|(family, generation)| {
            let generation = generation.upgrade()?;
            let mut collection = generation.description.get()?.clone();
            collection.mismatch = generation.mismatch.get().cloned();
            Some((family.clone(), collection))
        });
        opened.take(limit).collect()
    }

    /// Returns the index of the last deletion. Every generation that it or an earlier one ends is
    /// marked by then.
    pub(crate) fn last_deletion(&self) -> Index {
        Index(self.last_deletion.load(Ordering::Acquire))
    }

    pub(crate) fn set_last_deletion(&self, at: Index) {
        self.last_deletion.store(at.0, Ordering::Release);
    }

    pub(crate) fn last_dropped(&self) -> Index {
        Index(self.last_dropped.load(Ordering::Relaxed))
    }

    pub(crate) fn on_dropped(&self, written: Index) {
        self.last_dropped.fetch_max(written.0, Ordering::Relaxed);
    }

    /// Starts over with an empty replica.
    pub(crate) fn reset(&self, resets: u64) {
        self.resets.store(resets, Ordering::Relaxed);
        self.last_dropped.store(0, Ordering::Relaxed);
        self.set_last_deletion(Index::ZERO);
    }

    pub(crate) fn add_reader(&self, part: Part) {
        *lock(&self.readers).entry(part).or_default() += 1;
    }

    pub(crate) fn remove_reader(&self, part: Part) {
        let readers = &mut *lock(&self.readers);
        debug_assert!(readers.contains_key(&part), "each reader is removed once");
        let others = readers.remove(&part).map(|count| count - 1).filter(|count| *count > 0);
        readers.extend(others.map(|count| (part, count)));
    }

    pub(crate) fn has_reader(&self, part: &Part) -> bool {
        lock(&self.readers).contains_key(part)
    }
}

impl Generation {
    /// Returns the version at which the collection was deleted.
    pub(crate) fn deleted(&self) -> Option<Version> {
        Some(Version(Index(self.deleted.load(Ordering::Relaxed)))).filter(|at| !at.is_zero())
    }

    /// Returns true if the collection was deleted before this version, so that a write at it was skipped.
    pub(crate) fn ended_before(&self, version: Version) -> bool {
        self.deleted().is_some_and(|deleted| deleted < version)
    }

    /// Marks the collection as deleted, unless it already is.
    pub(crate) fn end(&self, at: Index) {
        let _ = self.deleted.compare_exchange(0, at.0, Ordering::Relaxed, Ordering::Relaxed);
    }

    pub(crate) fn on_found(&self, resets: u64) {
        self.found.store(resets + 1, Ordering::Relaxed);
    }
}
