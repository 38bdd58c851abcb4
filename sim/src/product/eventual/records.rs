//! The writes to an eventual map, and what each volume is known to have of them.

use std::{collections::BTreeSet, ops::Range};

use mosaik_proto::{PeerId, internal::sorted::SortedMap, time::Instant};

use crate::{HostId, Node};

#[derive(Debug, Default)]
pub(super) struct Records {
    /// The items, by their keys. Each key is inserted once.
    items: Vec<Item>,
    /// What the volume of each host had from a time on.
    volumes: SortedMap<HostId, Vec<(Instant, Knowledge)>>,
    hosts: SortedMap<PeerId, HostId>,
    /// The number of the operator's restores that `volumes` reflects.
    restores: usize,
}

/// What a process or a volume has at least.
#[derive(Clone, Debug, Default)]
pub(super) struct Knowledge {
    /// The inserts that it has seen, of which it may have seen removals since.
    pub(super) present: BTreeSet<u64>,
    removed: BTreeSet<u64>,
}

#[derive(Debug)]
struct Item {
    /// The rest of its batch, and the latest item that its writer had seen.
    companions: Vec<u64>,
    is_refused: bool,
    /// True once a removal has begun.
    may_be_removed: bool,
}

impl Records {
    /// Returns what a process that starts must find on its volume.
    pub(super) fn on_start(&mut self, node: &Node, name: &str) -> Knowledge {
        // "A restore loses writes after the backup" (`Excuse::Restore`). No process runs during one.
        for restore in &node.restores()[self.restores..] {
            let backup = self.stored_at(restore.source, restore.backup_begun);
            for states in self.volumes.values_mut() {
                states.push((restore.begun, Knowledge::default()));
            }
            self.store(restore.target, restore.begun, backup);
            self.restores += 1;
        }
        if node.may_have_lost_store(name) {
            self.store(node.host().id(), node.host().world_now(), Knowledge::default());
        }
        self.hosts.insert(node.network().local().id(), node.host().id());
        self.stored(node.host().id())
    }

    /// Returns the keys of a new batch.
    pub(super) fn begin_insert(&mut self, count: u64, seen: &BTreeSet<u64>) -> Range<u64> {
        let first = self.items.len() as u64;
        let ids = first..first + count;
        for _ in 0..count {
            let companions = ids.clone().chain(seen.last().copied()).collect();
            self.items.push(Item { companions, is_refused: false, may_be_removed: false });
        }
        ids
    }

    pub(super) fn refuse(&mut self, ids: Range<u64>) {
        for id in ids {
            self.items[id as usize].is_refused = true;
        }
    }

    pub(super) fn begin_removal(&mut self, id: u64) {
        self.items[id as usize].may_be_removed = true;
    }

    pub(super) fn store(&mut self, host: HostId, now: Instant, known: Knowledge) {
        self.volumes.entry(host).or_default().push((now, known));
    }

    /// Records that the volume of a peer has an insert.
    pub(super) fn store_copy(&mut self, peer: PeerId, now: Instant, id: u64) {
        let host = self.hosts[&peer];
        let mut known = self.stored(host);
        known.present.insert(id);
        self.store(host, now, known);
    }

    pub(super) fn stored(&self, host: HostId) -> Knowledge {
        let latest = self.volumes.get(&host).and_then(|states| states.last());
        latest.map(|(_, known)| known.clone()).unwrap_or_default()
    }

    /// Checks the keys of a replica against what it had before, and adds them to that.
    pub(super) fn check(
        &self,
        known: &mut Knowledge,
        content: &BTreeSet<u64>,
    ) -> Result<(), String> {
        let is_lost = |id: &u64| !content.contains(id) && !self.items[*id as usize].may_be_removed;
        for id in content {
            let Some(item) = self.items.get(*id as usize).filter(|item| !item.is_refused) else {
                return Err(format!("found item {id}, which was refused or never written"));
            };
            if known.removed.contains(id) {
                return Err(format!("item {id} is back, although this member had its removal"));
            }
            if let Some(missing) = item.companions.iter().find(|id| is_lost(id)) {
                return Err(format!("found item {id} without {missing} of its batch or its past"));
            }
        }
        if let Some(id) = known.present.iter().find(|id| is_lost(id)) {
            return Err(format!("this member had item {id}, and has lost it"));
        }
        known.removed.extend(known.present.difference(content));
        known.present.clone_from(content);
        Ok(())
    }

    fn stored_at(&self, host: HostId, time: Instant) -> Knowledge {
        let state =
            self.volumes.get(&host).and_then(|states| states.iter().rfind(|(at, _)| *at < time));
        state.map(|(_, known)| known.clone()).unwrap_or_default()
    }
}

impl Knowledge {
    pub(super) fn remove(&mut self, id: u64) {
        self.present.remove(&id);
        self.removed.insert(id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn permits(records: &Records, known: &Knowledge, ids: &[u64]) -> bool {
        records.check(&mut known.clone(), &ids.iter().copied().collect()).is_ok()
    }

    #[test]
    fn a_member_keeps_the_inserts_and_removals_that_it_has_shown() {
        let mut records = Records::default();
        let mut known = Knowledge::default();
        records.begin_insert(1, &BTreeSet::new());
        assert!(permits(&records, &known, &[]));
        assert_eq!(records.check(&mut known, &[0].into()), Ok(()));
        assert!(!permits(&records, &known, &[]));
        records.begin_removal(0);
        assert!(permits(&records, &known, &[0]));
        assert_eq!(records.check(&mut known, &[].into()), Ok(()));
        assert!(!permits(&records, &known, &[0]));
    }

    #[test]
    fn a_write_shows_only_whole_with_its_past_and_unless_it_was_refused() {
        let mut records = Records::default();
        let known = Knowledge::default();
        records.begin_insert(1, &BTreeSet::new());
        records.begin_insert(2, &[0].into());
        let refused = records.begin_insert(1, &BTreeSet::new());
        records.refuse(refused);
        assert!(permits(&records, &known, &[0]) && permits(&records, &known, &[0, 1, 2]));
        for ids in [&[0, 1][..], &[1, 2], &[3], &[4]] {
            assert!(!permits(&records, &known, ids), "{ids:?}");
        }
    }
}
