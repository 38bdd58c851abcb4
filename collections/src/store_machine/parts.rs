//! The replicas of a store, indexed so that a write visits only its own (COL-47).

use std::{
    sync::{Arc, Weak},
    vec::Vec,
};

use mosaik_driver::{
    groups::{Here, Upkeep},
    internal::Stopping,
};
use mosaik_proto::{
    collections::store::Part,
    internal::{
        admission::ContentSize,
        invariants::{Check, Invariants},
        sorted::SortedMap,
    },
    limits,
    time::{Instant, TimerQueue, earliest},
};

use super::{AnyReplica, Command, backlog::Backlog};

/// The replicas of a store's collections, their total size, and when each needs upkeep.
#[derive(Default, derive_more::Deref)]
pub(super) struct Parts {
    #[deref]
    replicas: SortedMap<Part, Box<dyn AnyReplica>>,
    /// The backlogs of the raw replicas that are being converted.
    backlogs: SortedMap<Part, Weak<Backlog>>,
    size: ContentSize,
    /// A replica that is due in the next upkeep has the time zero.
    upkeep: TimerQueue<Part>,
    /// The member's role at the last upkeep. All replicas are due if it has another.
    role: Option<Role>,
    /// The visits of upkeep that no timer has caused.
    #[cfg(test)]
    pub(super) untimed_visits: usize,
}

/// What the upkeep of a replica depends on, besides its content and the time.
#[derive(PartialEq, Eq)]
struct Role {
    is_online: bool,
    can_vote: bool,
    leads: bool,
    stopping: Option<Stopping>,
}

impl Parts {
    pub(super) const fn size(&self) -> ContentSize {
        self.size
    }

    /// Adds the replica of a collection that has none.
    pub(super) fn insert(&mut self, part: Part, replica: Box<dyn AnyReplica>) {
        self.size = resized(self.size, ContentSize::default(), size(part, &*replica));
        let former = self.replicas.insert(part, replica);
        assert!(former.is_none(), "{part:?} has two replicas");
        self.make_due(part);
    }

    pub(super) fn remove(&mut self, part: &Part) -> Option<Box<dyn AnyReplica>> {
        let replica = self.replicas.remove(part)?;
        self.size = resized(self.size, size(*part, &*replica), ContentSize::default());
        self.upkeep.cancel(part);
        self.backlogs.remove(part);
        Some(replica)
    }

    pub(super) fn backlog(&self, part: &Part) -> Option<Arc<Backlog>> {
        self.backlogs.get(part)?.upgrade()
    }

    pub(super) fn begin_backlog(&mut self, part: Part) -> Arc<Backlog> {
        let backlog = Arc::default();
        self.backlogs.insert(part, Arc::downgrade(&backlog));
        backlog
    }

    /// Lets `change` write to a replica, which must exist.
    pub(super) fn change<R>(
        &mut self,
        part: Part,
        change: impl FnOnce(&mut dyn AnyReplica) -> R,
    ) -> R {
        let replica = &mut **self.replicas.get_mut(&part).expect("the replica was inserted");
        let before = size(part, replica);
        let result = change(replica);
        self.size = resized(self.size, before, size(part, replica));
        self.upkeep.set(part, Some(Instant::ZERO));
        result
    }

    /// Makes the next upkeep visit a replica.
    pub(super) fn make_due(&mut self, part: Part) {
        self.upkeep.set(part, self.replicas.contains_key(&part).then_some(Instant::ZERO));
    }

    /// Makes the next upkeep visit all replicas.
    pub(super) const fn make_all_due(&mut self) {
        self.role = None;
    }

    /// Calls `visit` for the replicas that are due, which must keep their size.
    pub(super) fn upkeep(
        &mut self,
        here: &Here<'_>,
        mut visit: impl FnMut(Part, &mut dyn AnyReplica) -> Upkeep<Command>,
    ) -> Upkeep<Command> {
        let role = Role {
            is_online: here.is_online(),
            can_vote: here.can_vote(),
            leads: here.leads(),
            stopping: here.stopping(),
        };
        if self.role.replace(role) != self.role {
            for part in self.replicas.keys() {
                self.upkeep.set(*part, Some(Instant::ZERO));
            }
        }
        #[cfg(test)]
        {
            let is_untimed = |part: &&Part| self.upkeep.at(part) == Some(Instant::ZERO);
            self.untimed_visits += self.replicas.keys().filter(is_untimed).count();
        }
        let now = here.now();
        let due: Vec<_> = std::iter::from_fn(|| self.upkeep.pop_due(now)).collect();
        let mut all = Vec::new();
        let mut waiting = Vec::new();
        for part in due {
            let replica = self.replicas.get_mut(&part).expect("a timer ends with its replica");
            let Upkeep { commands, again } = visit(part, &mut **replica);
            // A command that fails writes nothing, so its replica has to check by itself.
            let retry = (!commands.is_empty()).then(|| now + limits::LEASE_AGAIN);
            self.upkeep.set(part, earliest([again, retry]));
            all.extend(commands);
            waiting.extend(here.take_wait().then_some(part));
        }
        let again = self.upkeep.next();
        // These are due whenever the member calls next, which needs no timer.
        for part in waiting {
            self.make_due(part);
        }
        Upkeep { commands: all, again }
    }
}

impl Invariants for Parts {
    fn check_invariants(&self, check: &Check) {
        let mut total = ContentSize::default();
        let mut timers = 0;
        for (part, replica) in check.each(&self.replicas) {
            replica.check_invariants(check);
            total = resized(total, ContentSize::default(), size(*part, &**replica));
            timers += usize::from(self.upkeep.at(part).is_some());
        }
        assert_eq!(self.size, total, "the size of a store is that of its collections");
        assert_eq!(self.upkeep.len(), timers, "each timer has a replica");
    }
}

fn size(part: Part, replica: &dyn AnyReplica) -> ContentSize {
    // COL-45: no write of a user could free the records of requests.
    let entries = if part == Part::REQUESTS { 0 } else { replica.entry_count() as u64 };
    ContentSize { bytes: replica.bytes(), entries, keyed: replica.keyed_count() as u64 }
}

/// Returns the total after one replica has changed its size.
const fn resized(total: ContentSize, before: ContentSize, after: ContentSize) -> ContentSize {
    ContentSize {
        bytes: total.bytes - before.bytes + after.bytes,
        entries: total.entries - before.entries + after.entries,
        keyed: total.keyed - before.keyed + after.keyed,
    }
}
