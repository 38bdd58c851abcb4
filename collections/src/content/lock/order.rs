//! The order of the claims on a lock, so that no command visits all of them.

use mosaik_driver::groups::Index;
use mosaik_proto::{
    collections::{Blob, Table},
    internal::sorted::{SortedMap, SortedSet},
};

use super::{ClientKeys, ID_BYTES, TIMER};

/// An index of the table of a lock.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Order {
    /// The claims by their lease index, and the reverse.
    by_age: SortedSet<(Index, Blob)>,
    ages: SortedMap<Blob, Index>,
    /// The clients' claims whose timers have expired.
    expired: SortedSet<Blob>,
}

impl Order {
    pub(super) fn of(table: &Table) -> Self {
        let mut order = Self::default();
        for (key, _) in table.leases() {
            order.update(table, key);
        }
        order
    }

    /// Follows a change of this key of the table.
    pub(super) fn update(&mut self, table: &Table, key: &Blob) {
        let is_timer = key.get(ID_BYTES) == Some(&TIMER);
        let key = if is_timer { ClientKeys::new(&key[..ID_BYTES]).claim } else { key.clone() };
        if let Some(since) = self.ages.remove(&key) {
            self.by_age.remove(&(since, key.clone()));
            self.expired.remove(&key);
        }
        let Some(leased) = table.leased(&key) else { return };
        if ClientKeys::of_claim(&key).is_some_and(|keys| table.get(&keys.timer).is_none()) {
            self.expired.insert(key.clone());
        }
        self.ages.insert(key.clone(), leased.since);
        self.by_age.insert((leased.since, key));
    }

    /// Returns the key of the oldest claim whose lease index is at least `from`, with that index.
    pub(crate) fn first_from(&self, from: Index) -> Option<&(Index, Blob)> {
        self.by_age.range((from, Blob::new())..).next()
    }

    /// Returns the number of claims, including the holder's.
    pub(crate) fn claims(&self) -> usize {
        self.ages.len()
    }

    /// Returns the keys of the clients' claims whose timers have expired.
    pub(crate) fn expired(&self) -> impl Iterator<Item = Blob> {
        self.expired.iter().cloned()
    }
}
