//! The workers of a queue, and the order in which they get jobs.

use alloc::vec::Vec;
use core::num::NonZeroU8;

use serde::{Deserialize, Serialize};

use super::{WorkerId, jobs::words};
use crate::{
    collections::{Session, checksum::Checksum},
    support::{
        invariants::{Check, Invariants},
        sorted::{SortedMap, SortedSet},
    },
};

/// The workers of a queue.
#[derive(Clone, Debug, Default)]
pub(super) struct Workers {
    all: SortedMap<WorkerId, Worker>,
    /// The active workers with a free slot, by their number of jobs and then by their last token.
    free: SortedSet<(u32, u64, WorkerId)>,
    /// The processes that hold a suspect job.
    with_suspect: SortedSet<Session>,
    /// The number of workers that are not leaving.
    staying: u64,
    checksum: Checksum,
    /// The workers that the last command has changed or removed. Not part of the state.
    pub(super) changed: Vec<WorkerId>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Worker {
    pub(super) session: Session,
    slots: u32,
    pub(super) timeout_ms: Option<u64>,
    pub(super) phase: Phase,
    held: u32,
    holds_suspect: bool,
    last_token: u64,
    /// Set if the worker has joined with [`JoinWith`](super::Command::JoinWith). Only a gated
    /// snapshot has this, after the other fields.
    #[serde(skip)]
    pub(super) max_crashes: Option<NonZeroU8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Phase {
    Active,
    /// The worker has missed a deadline, and gets no job until it joins again.
    Stalled,
    Leaving,
}

impl Workers {
    pub(super) fn get(&self, id: WorkerId) -> Option<&Worker> {
        self.all.get(&id)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (WorkerId, &Worker)> {
        self.all.iter().map(|(id, worker)| (*id, worker))
    }

    pub(super) fn insert(&mut self, id: WorkerId, worker: Worker) {
        self.checksum.add([&worker.numbers(id)]);
        if worker.phase == Phase::Active && worker.held < worker.slots {
            self.free.insert((worker.held, worker.last_token, id));
        }
        if worker.holds_suspect {
            self.with_suspect.insert(worker.session);
        }
        self.staying += u64::from(worker.phase != Phase::Leaving);
        self.all.insert(id, worker);
    }

    pub(super) fn remove(&mut self, id: WorkerId) -> Option<Worker> {
        let worker = self.all.remove(&id)?;
        self.changed.push(id);
        self.staying -= u64::from(worker.phase != Phase::Leaving);
        self.checksum.take([&worker.numbers(id)]);
        self.free.remove(&(worker.held, worker.last_token, id));
        if worker.holds_suspect {
            self.with_suspect.remove(&worker.session);
        }
        Some(worker)
    }

    pub(super) fn update(&mut self, id: WorkerId, change: impl FnOnce(&mut Worker)) {
        if let Some(mut worker) = self.remove(id) {
            change(&mut worker);
            self.insert(id, worker);
        }
    }

    /// Returns the free worker with the fewest jobs. Among equals, it has waited longest.
    pub(super) fn least_busy(&self) -> Option<WorkerId> {
        self.free.first().map(|(.., id)| *id)
    }

    /// Like [`least_busy`](Self::least_busy), among the processes that hold no suspect job.
    pub(super) fn for_suspect(&self) -> Option<WorkerId> {
        self.free().find(|(_, worker)| !self.has_suspect(worker)).map(|(id, _)| id)
    }

    /// Returns the free workers, starting with the [least busy](Self::least_busy).
    pub(super) fn free(&self) -> impl Iterator<Item = (WorkerId, &Worker)> {
        self.free.iter().filter_map(|(.., id)| Some((*id, self.get(*id)?)))
    }

    /// Returns true if the worker's process holds a suspect job.
    pub(super) fn has_suspect(&self, worker: &Worker) -> bool {
        self.with_suspect.contains(&worker.session)
    }

    pub(super) const fn staying(&self) -> u64 {
        self.staying
    }

    pub(super) const fn digest(&self) -> u64 {
        self.checksum.get()
    }
}

impl Worker {
    pub(super) const fn new(session: Session, slots: u32, timeout_ms: Option<u64>) -> Self {
        let phase = Phase::Active;
        Self {
            session,
            slots,
            timeout_ms,
            phase,
            held: 0,
            holds_suspect: false,
            last_token: 0,
            max_crashes: None,
        }
    }

    pub(super) const fn on_start(&mut self, token: u64, is_suspect: bool) {
        self.held += 1;
        self.holds_suspect |= is_suspect;
        self.last_token = token;
    }

    pub(super) const fn on_stop(&mut self, is_suspect: bool) {
        self.held = self.held.saturating_sub(1);
        self.holds_suspect &= !is_suspect;
    }

    pub(super) fn stall(&mut self) {
        if self.phase == Phase::Active {
            self.phase = Phase::Stalled;
        }
    }

    pub(super) fn resume(&mut self) {
        if self.phase == Phase::Stalled {
            self.phase = Phase::Active;
        }
    }

    pub(super) fn has_left(&self) -> bool {
        self.phase == Phase::Leaving && self.held == 0
    }

    pub(super) const fn held(&self) -> u32 {
        self.held
    }

    /// Returns the fields for the checksum. The session is covered by the worker's lease.
    fn numbers(&self, id: WorkerId) -> [u8; 40] {
        let load = u64::from(self.slots) << 32 | u64::from(self.held);
        let flags = (self.phase as u64) << 1 | u64::from(self.holds_suspect);
        let max_crashes = self.max_crashes.map_or(0, |limit| u64::from(limit.get()));
        words([
            id.0,
            load,
            self.timeout_ms.unwrap_or(u64::MAX),
            max_crashes << 3 | flags,
            self.last_token,
        ])
    }
}

impl Invariants for Workers {
    fn check_invariants(&self, check: &Check) {
        let mut expected = Self::default();
        for (id, worker) in check.each(self.iter()) {
            assert!(worker.held <= worker.slots, "{id:?} has too many jobs: {worker:?}");
            expected.insert(id, *worker);
        }
        assert_eq!(self.staying, expected.staying, "workers that are not leaving");
        assert_eq!(self.free, expected.free, "free workers");
        assert_eq!(self.with_suspect, expected.with_suspect, "processes with a suspect job");
        assert_eq!(self.checksum, expected.checksum, "the checksum of the workers");
    }
}
