//! The state that a cluster shares with its processes.

use std::{
    ops::Range,
    sync::{Arc, Mutex, MutexGuard, Weak},
};

use mosaik_collections::LockGuard;
pub(crate) use mosaik_driver::internal::lock;
use mosaik_proto::{
    internal::sorted::{SortedMap, SortedSet},
    time::Instant,
};

use super::{ledger::Ledger, role::Role, settings::Settings};
use crate::net::HostId;

#[derive(Clone)]
pub(super) struct Shared(Arc<Mutex<SharedState>>);

pub(super) struct SharedState {
    pub(super) ledger: Ledger,
    pub(super) settings: Settings,
    /// The version of the program that processes run from their next start.
    pub(super) program_version: u32,
    /// True once workloads begin no more operations.
    pub(super) is_quiet: bool,
    /// The workloads and roles of which progress is expected.
    pub(super) active: SortedSet<(usize, Role)>,
    /// True while the volumes are small.
    pub(super) is_cramped: bool,
    /// The hosts that cannot reach the issuer of tickets.
    pub(super) without_issuer: SortedSet<HostId>,
    /// The latest time in which each host's process has had tickets without a lapse.
    pub(super) ticketed: SortedMap<HostId, Range<Instant>>,
    pub(super) frozen_until: SortedMap<HostId, Instant>,
    /// The latest holder of each workload's lock.
    pub(super) holders: SortedMap<usize, Holder>,
}

/// A process that has taken a lock.
#[derive(Clone)]
pub(super) struct Holder {
    pub(super) host: HostId,
    pub(super) since: Instant,
    pub(super) guard: Weak<LockGuard>,
}

impl Holder {
    /// Returns true if the process believes that it has the lock.
    pub(super) fn holds(&self) -> bool {
        self.guard.upgrade().is_some_and(|guard| !guard.is_lost())
    }
}

impl Shared {
    pub(super) fn new(ledger: Ledger, settings: Settings) -> Self {
        Self(Arc::new(Mutex::new(SharedState {
            ledger,
            settings,
            program_version: 0,
            is_quiet: false,
            active: SortedSet::new(),
            is_cramped: false,
            without_issuer: SortedSet::new(),
            ticketed: SortedMap::new(),
            frozen_until: SortedMap::new(),
            holders: SortedMap::new(),
        })))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, SharedState> {
        lock(&self.0)
    }
}
