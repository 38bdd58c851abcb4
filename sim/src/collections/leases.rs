//! The sequential model of maps with TTLs, ephemeral entries, transactions and entry versions.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::operations::{Action, Answer, Check, Entry, Lease, Op};

/// One map, or the maps of a store, whose keys are disjoint.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Leases(BTreeMap<i64, Slot>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Slot {
    value: i64,
    /// The version of the last write.
    written: u64,
    /// The lease, and the time before the write that began or renewed it.
    lease: Option<(Lease, u64)>,
}

/// Describes the fault-free period at the end of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settled {
    /// The time from which all members were online, without faults.
    pub since: u64,
    /// The sessions that lasted to the end.
    pub sessions: BTreeSet<u64>,
}

impl Leases {
    pub(super) const fn new() -> Self {
        Self(BTreeMap::new())
    }

    pub(super) fn entries(&self) -> Vec<Entry> {
        self.0.iter().map(|(key, slot)| (0, *key, slot.value)).collect()
    }

    pub(super) fn apply(&mut self, op: &Op, version: u64) -> Answer {
        match op {
            Op::Insert(all) => {
                all.iter().for_each(|(_, key, to)| self.act(Action::Set(*key, *to), version, 0));
            }
            Op::Remove(keys) => self.0.retain(|key, _| !keys.contains(key)),
            Op::Single(action, now) => {
                self.act(*action, version, *now);
                if let Action::Touch(key) | Action::Update(key, _) = action {
                    return Answer::Matched(self.0.contains_key(key));
                }
            }
            Op::Transact(when, then, or_else, now) => {
                let matched = when.iter().all(|check| self.holds(*check));
                let actions = if matched { then } else { or_else };
                actions.iter().for_each(|action| self.act(*action, version, *now));
                return Answer::Matched(matched);
            }
            Op::End(keys, now) => {
                for key in keys {
                    match self.0.remove(key).and_then(|slot| slot.lease) {
                        // The clock of the leader may run a little faster.
                        Some((Lease::For(ttl), since)) if *now >= since + ttl - ttl / 50 => {}
                        Some((Lease::While(_), _)) => {}
                        _ => return Answer::Early,
                    }
                }
            }
            other => panic!("a map with leases has no {other:?}"),
        }
        Answer::Done
    }

    /// The keys that can expire.
    pub(super) fn leased(&self) -> impl Iterator<Item = i64> {
        self.0.iter().filter(|(_, slot)| slot.lease.is_some()).map(|(key, _)| *key)
    }

    /// A key that should have expired by the end of the run.
    pub(super) fn overdue(&self, settled: &Settled) -> Option<i64> {
        let overdue = |slot: &Slot| match slot.lease {
            Some((Lease::While(session), _)) => !settled.sessions.contains(&session),
            lease => lease.is_some(),
        };
        self.0.iter().find(|(_, slot)| overdue(slot)).map(|(key, _)| *key)
    }

    /// True for an ephemeral entry whose session has seen no fault since it wrote it.
    pub(super) fn must_stay(&self, key: i64, settled: &Settled) -> bool {
        matches!(self.0.get(&key).and_then(|slot| slot.lease), Some((Lease::While(session), since))
            if since >= settled.since && settled.sessions.contains(&session))
    }

    fn holds(&self, check: Check) -> bool {
        match check {
            Check::Is(key, value) => self.0.get(&key).map(|slot| slot.value) == value,
            Check::Present(key) => self.0.contains_key(&key),
            Check::Version(key, None) => !self.0.contains_key(&key),
            // An entry that predates the enabling of versions has the later version of that command.
            Check::Version(key, Some(read)) => {
                self.0.get(&key).is_some_and(|it| it.written <= read)
            }
        }
    }

    fn act(&mut self, action: Action, written: u64, now: u64) {
        match action {
            Action::Set(key, value) => _ = self.0.insert(key, Slot { value, written, lease: None }),
            Action::Lend(key, value, lease) => {
                self.0.insert(key, Slot { value, written, lease: Some((lease, now)) });
            }
            Action::Update(key, value) => {
                self.0.entry(key).and_modify(|slot| *slot = Slot { value, written, ..*slot });
            }
            Action::Touch(key) => {
                if let Some((_, since)) = self.0.get_mut(&key).and_then(|it| it.lease.as_mut()) {
                    *since = now;
                }
            }
            Action::Remove(key) => _ = self.0.remove(&key),
        }
    }
}

/// Returns true if a write to a map with leases reads or changes the key.
pub(super) fn uses(op: &Op, key: i64) -> bool {
    match op {
        Op::Insert(all) => all.iter().any(|entry| entry.1 == key),
        Op::Remove(keys) | Op::End(keys, _) => keys.contains(&key),
        Op::Single(action, _) => action.key() == key,
        Op::Transact(when, then, or_else, _) => {
            when.iter().any(|check| check.key() == key)
                || then.iter().chain(or_else).any(|action| action.key() == key)
        }
        other => panic!("a map with leases has no {other:?}"),
    }
}
