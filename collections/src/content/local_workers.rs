//! The workers of a job queue on this node, and their commands that have not taken effect yet.

use std::{
    collections::BTreeSet,
    sync::{Mutex, MutexGuard, PoisonError},
    vec::Vec,
};

use mosaik_driver::groups::{Here, Upkeep};
use mosaik_proto::{
    collections::queue::{Command, Queue, WorkerId},
    limits,
    time::Instant,
};

use super::SessionNumber;

/// What the workers of one queue share with its replica. It is replaced when the replica is
/// discarded, which invalidates their receipts.
///
/// Workers join, leave and return jobs where nobody can await a write. Such a command is repeated
/// until the replica shows its effect, so that a loss of quorum strands no job (QUE-12).
#[derive(Debug, Default)]
pub(crate) struct LocalWorkers(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    created: u32,
    open: BTreeSet<WorkerId>,
    /// At most one for each worker, and one for each delivery since the last check.
    pending: Vec<Pending>,
    next_check: Instant,
}

#[derive(Debug)]
struct Pending {
    command: Command,
    /// False until the first check, which may come before the command could be committed.
    is_late: bool,
}

impl LocalWorkers {
    /// Returns the id of a new worker. `generation` counts the replicas that this node has discarded.
    pub(crate) fn open(&self, session: SessionNumber, generation: u64) -> WorkerId {
        let mut state = self.lock();
        state.created = state.created.wrapping_add(1);
        let number = generation << 32 | u64::from(state.created);
        let id = WorkerId(u64::from_le_bytes(session).wrapping_add(number));
        state.open.insert(id);
        id
    }

    /// Replaces a worker's `Join` with its `Leave`, which the caller sends.
    pub(crate) fn close(&self, worker: WorkerId, leave: &Command) {
        let mut state = self.lock();
        state.open.remove(&worker);
        state.pending.retain(|it| !it.joins(worker));
        state.pending.push(Pending { command: leave.clone(), is_late: false });
    }

    /// Keeps a `Join`. Returns true if it is new, so that the caller must send it.
    pub(crate) fn join(&self, worker: WorkerId, join: &Command) -> bool {
        let mut state = self.lock();
        let is_new = !state.pending.iter().any(|it| it.joins(worker));
        if is_new {
            state.pending.push(Pending { command: join.clone(), is_late: false });
        }
        is_new
    }

    pub(crate) fn on_joined(&self, worker: WorkerId) {
        self.lock().pending.retain(|it| !it.joins(worker));
    }

    /// Keeps a `Release`, which the caller sends.
    pub(crate) fn release(&self, release: &Command) {
        self.lock().pending.push(Pending { command: release.clone(), is_late: false });
    }

    /// Returns the commands to repeat.
    pub(super) fn upkeep(
        &self,
        queue: &Queue,
        session: SessionNumber,
        here: &Here<'_>,
    ) -> Upkeep<Command> {
        let state = &mut *self.lock();
        let mut commands = Vec::new();
        // A replica that is catching up may not show the effect of a command yet.
        if here.now() >= state.next_check {
            state.next_check = here.now() + limits::LEASE_AGAIN;
            if here.is_online() {
                commands = state.check(queue, session);
            }
        }
        Upkeep { commands, again: (!state.pending.is_empty()).then_some(state.next_check) }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn check(&mut self, queue: &Queue, session: SessionNumber) -> Vec<Command> {
        let own = queue.workers().filter(|(_, owner)| owner.number == session);
        let mut closed: BTreeSet<_> =
            own.map(|(id, _)| id).filter(|id| !self.open.contains(id)).collect();
        self.pending.retain(|it| match &it.command {
            Command::Join { worker, .. } => !queue.is_active(*worker),
            Command::Leave { worker, .. } => closed.remove(worker),
            Command::Release { receipt, .. } => queue.is_running(*receipt),
            _ => false,
        });
        // These workers were dropped before their `Join` was committed, or belong to an earlier replica.
        let mut commands: Vec<_> =
            closed.into_iter().map(|worker| Command::Leave { worker, started: 0 }).collect();
        for pending in &mut self.pending {
            if std::mem::replace(&mut pending.is_late, true) {
                commands.push(pending.command.clone());
            }
        }
        commands
    }
}

impl Pending {
    fn joins(&self, id: WorkerId) -> bool {
        matches!(self.command, Command::Join { worker, .. } if worker == id)
    }
}
