//! What the writers were told.

use std::collections::BTreeSet;

use mosaik_proto::{internal::sorted::SortedMap, raft::Lineage};

#[derive(Default)]
pub(crate) struct Writes {
    /// The lineage in which each write began. Its position is its key.
    begun: Vec<Lineage>,
    /// The acknowledged keys that have yet to be checked.
    recent: BTreeSet<u64>,
    /// Those of them that the next check requires. The others may not have reached every member.
    due: BTreeSet<u64>,
    /// The checked keys, with the lineage that had them.
    kept: SortedMap<u64, Lineage>,
    refused: BTreeSet<u64>,
    pub(crate) acknowledged: usize,
    pub(crate) excused: usize,
}

impl Writes {
    /// Returns the key for a new write.
    pub(crate) fn begin(&mut self, lineage: Lineage) -> u64 {
        self.begun.push(lineage);
        self.next_key() - 1
    }

    pub(crate) const fn next_key(&self) -> u64 {
        self.begun.len() as u64
    }

    pub(crate) fn acknowledge(&mut self, key: u64) {
        self.recent.insert(key);
        self.acknowledged += 1;
    }

    pub(crate) fn refuse(&mut self, key: u64) {
        self.refused.insert(key);
    }

    /// Records that a linearizable read begins, which must return what is acknowledged by now.
    pub(crate) fn begin_read(&mut self) {
        self.due.append(&mut self.recent);
    }

    /// Checks the result of that read. `may_be_lost` gets a key, its lineage, and whether this is
    /// its first check.
    pub(super) fn settle(
        &mut self,
        lineage: Lineage,
        keys: &BTreeSet<u64>,
        may_be_lost: impl Fn(u64, Lineage, bool) -> bool,
    ) -> Result<(), String> {
        if let Some(key) = self.refused.intersection(keys).next() {
            return Err(format!("{lineage:?} has key {key}, whose write was refused"));
        }
        let mut required = std::mem::take(&mut self.kept);
        let due = std::mem::take(&mut self.due);
        required.extend(due.iter().map(|key| (*key, self.begun[*key as usize])));
        let mut lost = Vec::new();
        for (key, source) in required {
            if keys.contains(&key) {
                self.kept.insert(key, lineage);
            } else if may_be_lost(key, source, due.contains(&key)) {
                self.excused += 1;
            } else {
                lost.push(key);
            }
        }
        let Some(first) = lost.first() else { return Ok(()) };
        Err(format!("{lineage:?} lacks {} acknowledged writes, from key {first}", lost.len()))
    }
}
