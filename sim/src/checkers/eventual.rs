//! Checks replicas of an eventual map against the history of all writes.

use std::collections::BTreeSet;

use mosaik_proto::{
    collections::Blob,
    eventual::{Content, Dot, Vector, Write},
    internal::sorted::{SortedMap, SortedSet},
};

/// The history of the writes to an eventual map, from which the content of any replica follows.
#[derive(Debug, Default)]
pub struct History {
    writes: SortedMap<Dot, Record>,
}

/// A write, under its last dot.
#[derive(Debug)]
struct Record {
    /// What the writer had seen.
    past: Vector,
    /// The keys that the write replaces or removes; `None` for all.
    keys: Option<SortedSet<Blob>>,
    entries: SortedMap<Blob, (Dot, Blob)>,
}

impl History {
    /// Returns the number of writes.
    #[must_use]
    pub fn writes(&self) -> u64 {
        self.writes.len() as u64
    }

    /// Records a write, which a replica that had seen `past` has answered with the dot `last`.
    ///
    /// # Errors
    /// If the dot is not new (EVT-01, EVT-04).
    pub fn record(&mut self, past: Vector, write: Write, last: Dot) -> Result<(), String> {
        if past.contains(last) || self.writes.contains_key(&last) {
            return Err(format!("the dot {last} is used twice"));
        }
        let (entries, removed) = match write {
            Write::Insert(key, value) => (vec![(key, value)], Some(Vec::new())),
            Write::Extend(entries) => (entries, Some(Vec::new())),
            Write::Remove(key) => (Vec::new(), Some(vec![key])),
            Write::Clear => (Vec::new(), None),
            other => return Err(format!("the history cannot model {other:?}")),
        };
        let dots = (past.get(last.replica) + 1..).map(|counter| Dot { counter, ..last });
        let entries: SortedMap<_, _> =
            entries.into_iter().zip(dots).map(|((key, value), dot)| (key, (dot, value))).collect();
        let keys = removed.map(|keys| keys.into_iter().chain(entries.keys().cloned()).collect());
        self.writes.insert(last, Record { past, keys, entries });
        Ok(())
    }

    /// Checks that `content` reflects whole writes, their causes too, and nothing else.
    ///
    /// # Errors
    /// The first write that is torn, lacks a cause, is lost, or has come back.
    pub fn check(&self, content: &Content) -> Result<(), String> {
        let seen = content.seen();
        for top in seen.iter() {
            let write = self.writes.get(&top).ok_or_else(|| format!("{top} ends no write"))?;
            if !seen.covers(&write.past) {
                return Err(format!("{top} is visible before its causes"));
            }
        }
        let known: Vec<_> = self.writes.iter().filter(|(last, _)| seen.contains(**last)).collect();
        let mut expected = BTreeSet::new();
        for (key, (dot, value)) in known.iter().flat_map(|(_, write)| &write.entries) {
            let replaces = |write: &Record| {
                write.keys.as_ref().is_none_or(|keys| keys.contains(key))
                    && write.past.contains(*dot)
            };
            if !known.iter().any(|(_, write)| replaces(write)) {
                expected.insert((*dot, key, value));
            }
        }
        let held = content.iter().flat_map(|(key, _)| {
            content.conflicts(key).iter().map(move |entry| (entry.dot, key, &entry.value))
        });
        let held: BTreeSet<_> = held.collect();
        match held.symmetric_difference(&expected).next() {
            Some(entry) if held.contains(entry) => Err(format!("{} has come back", entry.0)),
            Some((dot, ..)) => Err(format!("{dot} is lost")),
            None => Ok(()),
        }
    }
}
