//! Proves to the groups core that another run of a node on this host has ended (NODE-04).
//!
//! A node with a diskless group locks a file for the life of its event loop. The kernel releases the
//! lock however the process ends, so any node that sees the file can testify.

mod directory;
mod host;
mod own_lock;

use std::sync::{Arc, Mutex};

use mosaik_proto::{
    PeerId,
    groups::{NodeInput, ProcessId},
    internal::sorted::SortedSet,
};

use self::{directory::Run, host::Host, own_lock::OwnLock};
use crate::{
    bootstrap::address_book::Books, runtime::DynRuntime, shared::Shared, sync::watch::lock,
};

/// The number of checks that may wait. The core repeats those that are dropped.
const CHECKS_MAX: usize = 256;

/// This node's lock, and its checks of the locks of others. Dropping it releases the lock.
pub(super) struct ProcessLocks {
    shared: Arc<Shared>,
    /// `None` on a simulated host that has no simulated files.
    host: Option<Host>,
    process: ProcessId,
    /// `Some` once the lock was requested.
    held: Option<Arc<OwnLock>>,
    /// One blocking job works these off, and runs exactly while there are any.
    checks: Arc<Mutex<SortedSet<Run>>>,
}

impl ProcessLocks {
    /// Derives the id of this run from the node's entropy, and reports it to the core.
    pub(super) fn new(
        shared: &Arc<Shared>,
        runtime: &DynRuntime,
        books: &Books,
        seed: [u8; 32],
    ) -> Self {
        // A simulator gives all nodes of a process the same entropy, so the start time counts too.
        let material = [&seed[..], &runtime.now().wall.0.to_le_bytes()].concat();
        let random = blake3::derive_key("mosaik process id", &material);
        let process = ProcessId(std::array::from_fn(|at| random[at]));
        // The node's requests are first in the inbox, so this precedes every join.
        shared.tell_groups(NodeInput::Process(process));
        let host = Host::of(runtime, books);
        Self { shared: Arc::clone(shared), host, process, held: None, checks: Arc::default() }
    }

    /// Takes this node's lock, and keeps its file in place. No group waits for it, because a missing file proves nothing.
    pub(super) fn acquire(&mut self) {
        let Some(host) = self.host.clone().filter(|_| self.held.is_none()) else { return };
        let run = Run { peer: self.shared.me, process: self.process };
        let held = Arc::clone(self.held.insert(Arc::new(OwnLock::new(host, run))));
        self.shared.background.run(move || held.acquire());
    }

    /// Reports [`NodeInput::ProcessEnded`] later, if that run has released its lock on this host.
    pub(super) fn check(&self, peer: PeerId, process: ProcessId) {
        let Some(host) = self.host.clone() else { return };
        let run = Run { peer, process };
        let is_first = {
            let mut checks = lock(&self.checks);
            checks.len() < CHECKS_MAX && checks.insert(run) && checks.len() == 1
        };
        if !is_first {
            return;
        }
        let checks = Arc::clone(&self.checks);
        let shared = Arc::clone(&self.shared);
        self.shared.background.run(move || {
            let directories = host.directories();
            let mut next = Some(run);
            while let Some(run) = next {
                if directories.iter().any(|directory| directory.has_ended(run)) {
                    shared.tell_groups(NodeInput::ProcessEnded {
                        peer: run.peer,
                        process: run.process,
                    });
                }
                let mut checks = lock(&checks);
                checks.remove(&run);
                next = checks.first().copied();
            }
        });
    }
}
