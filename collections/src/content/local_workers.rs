//! The workers of a job queue on this node, and their commands that have not taken effect yet.

use std::{
    collections::BTreeSet,
    sync::{Mutex, MutexGuard},
    time::Duration,
    vec::Vec,
};

use mosaik_driver::{
    groups::{Here, Upkeep},
    internal::{SessionHold, Stopping, lock},
};
use mosaik_proto::{
    collections::queue::{Command, Failure, JobId, Queue, Receipt, WorkerId},
    internal::{Deadlines, sorted::SortedMap},
    limits,
    time::{Instant, earliest},
};

use super::SessionNumber;
use crate::store_waiters::Waiters;

/// The most jobs whose refused confirmations are counted. Further ones get their longest backoff.
const REFUSED_JOBS: usize = 1_024;

/// What the workers of one queue share with its replica. It is replaced when the replica is
/// discarded, which invalidates their receipts.
///
/// Workers join, leave and return jobs where nobody can await a write. Such a command is repeated
/// until the replica shows its effect, so that a loss of quorum strands no job (QUE-12).
#[derive(Debug, Default)]
pub(crate) struct LocalWorkers {
    state: Mutex<State>,
    /// The workers that wait for a job.
    pub(crate) idle: Waiters<WorkerId>,
}

#[derive(Debug)]
enum Drops {
    Counting(u32),
    /// The program knows how to end a delivery, or has been told.
    Done,
}

impl Default for Drops {
    fn default() -> Self {
        Self::Counting(0)
    }
}

#[derive(Debug, Default)]
struct State {
    created: u32,
    /// The workers, each with the token of the last delivery that it has returned.
    open: SortedMap<WorkerId, u64>,
    /// At most one for each worker, and one for each delivery since the last check.
    pending: Vec<Pending>,
    /// How often the confirmation of a job was refused for the writes of others.
    refusals: SortedMap<JobId, u32>,
    /// The jobs that the application has dropped, until a delivery ends in another way.
    drops: Drops,
    next_check: Instant,
    /// The time at which a stopping member has returned its running jobs.
    released_at: Option<Instant>,
    /// Present while jobs are assigned, so that a worker need not wait for a confirmation.
    hold: Option<SessionHold>,
    /// Present once a worker has had a timeout.
    deadlines: Option<Deadlines>,
}

#[derive(Debug)]
struct Pending {
    command: Command,
    /// False until the first check, which may come before the command could be committed.
    is_late: bool,
}

impl LocalWorkers {
    /// INS-07: notes how a delivery has ended. Returns true once if all jobs are just dropped.
    pub(crate) fn never_confirm(&self, is_dropped: bool) -> bool {
        const DROPS: u32 = 6;
        let drops = &mut self.lock().drops;
        let count = match drops {
            Drops::Counting(before) if is_dropped => *before + 1,
            _ => 0,
        };
        *drops = if (1..DROPS).contains(&count) { Drops::Counting(count) } else { Drops::Done };
        count == DROPS
    }

    /// Returns the id of a new worker. `generation` counts the replicas that this node has discarded.
    pub(crate) fn open(&self, session: SessionNumber, generation: u64) -> WorkerId {
        let mut state = self.lock();
        state.created = state.created.wrapping_add(1);
        let number = generation << 32 | u64::from(state.created);
        let id = WorkerId(u64::from_le_bytes(session).wrapping_add(number));
        state.open.insert(id, 0);
        id
    }

    /// Returns the token of the worker's last job, or `None` if the worker has left.
    pub(crate) fn started(&self, worker: WorkerId) -> Option<u64> {
        self.lock().open.get(&worker).copied()
    }

    /// Begins to time deliveries. Call it before a worker with a timeout joins.
    pub(crate) fn time_deliveries(&self, uptime: Duration) {
        self.lock().deadlines.get_or_insert_with(|| Deadlines::new(uptime));
    }

    /// QUE-46: returns false while the deadline of a running delivery has to be restarted.
    pub(crate) fn may_start(&self, queue: &Queue, receipt: Receipt, uptime: Duration) -> bool {
        self.lock().deadlines.as_mut().is_none_or(|it| it.may_start(queue, receipt, uptime))
    }

    /// QUE-45: returns true if a running delivery has missed its deadline by this node's clock.
    pub(crate) fn is_late(&self, queue: &Queue, receipt: Receipt, uptime: Duration) -> bool {
        self.lock().deadlines.as_mut().is_some_and(|it| it.has_passed(queue, receipt, uptime))
    }

    pub(crate) fn on_start(&self, worker: WorkerId, token: u64) {
        self.lock().open.entry(worker).and_modify(|started| *started = token);
    }

    /// Returns the worker's `Leave`, which the caller sends, unless it has left before.
    pub(crate) fn close(&self, worker: WorkerId) -> Option<Command> {
        self.lock().close(worker)
    }

    /// Keeps a `Join`, in place of the worker's earlier one.
    pub(crate) fn join(&self, worker: WorkerId, join: &Command) {
        let mut state = self.lock();
        match state.pending.iter_mut().find(|pending| pending.joins(worker)) {
            Some(pending) => pending.command.clone_from(join),
            None => state.pending.push(Pending { command: join.clone(), is_late: false }),
        }
        debug_assert!(state.pending.iter().filter(|it| it.joins(worker)).count() <= 1);
    }

    pub(crate) fn on_joined(&self, worker: WorkerId) {
        self.lock().pending.retain(|it| !it.joins(worker));
    }

    /// Keeps a command that starts or ends a delivery, which the caller sends.
    pub(crate) fn keep(&self, command: &Command) {
        self.lock().pending.push(Pending { command: command.clone(), is_late: false });
    }

    /// QUE-49: counts a refused confirmation of a job, and returns its count, or `u32::MAX`.
    pub(crate) fn on_refused(&self, queue: &Queue, id: JobId) -> u32 {
        let refusals = &mut self.lock().refusals;
        if refusals.len() >= REFUSED_JOBS {
            refusals.retain(|id, count| queue.refusal_delay_ms(*id, *count).is_some());
        }
        if refusals.len() >= REFUSED_JOBS && !refusals.contains_key(&id) {
            return u32::MAX;
        }
        debug_assert!(refusals.len() <= REFUSED_JOBS);
        let count = refusals.entry(id).or_default();
        *count = count.saturating_add(1);
        *count
    }

    /// Returns the commands to repeat, and those that end the workers of a stopping member.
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
        if let Some(deadlines) = &mut state.deadlines {
            let restarts =
                deadlines.poll(queue, session, here.session_confirmed_at(), here.uptime());
            commands.extend(restarts.into_iter().filter(|_| here.is_online()));
        }
        let has_workers = state.created > 0;
        if has_workers && queue.deliveries_to(session).next().is_some() {
            state.hold.get_or_insert_with(|| here.hold_session());
        } else {
            state.hold = None;
        }
        let stopping = has_workers.then(|| here.stopping()).flatten();
        let drain = stopping
            .and_then(|stopping| state.drain(stopping, queue, session, here, &mut commands));
        let check = (!state.pending.is_empty()).then_some(state.next_check);
        Upkeep { commands, again: earliest([check, drain]) }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }
}

impl State {
    /// Replaces a worker's `Join` with its `Leave`.
    fn close(&mut self, worker: WorkerId) -> Option<Command> {
        let leave = Command::Leave { worker, started: self.open.remove(&worker)? };
        self.pending.retain(|it| !it.joins(worker));
        self.pending.push(Pending { command: leave.clone(), is_late: false });
        Some(leave)
    }

    /// QUE-30: ends the workers, and delays the stop for their jobs. Returns when to call again.
    fn drain(
        &mut self,
        stopping: Stopping,
        queue: &Queue,
        session: SessionNumber,
        here: &Here<'_>,
        commands: &mut Vec<Command>,
    ) -> Option<Instant> {
        while let Some(worker) = self.open.keys().next().copied() {
            commands.extend(self.close(worker));
        }
        let now = here.now();
        let mut deliveries = queue.deliveries_to(session).peekable();
        let next = if deliveries.peek().is_none() {
            // An idle worker waits out an election, but not an outage.
            let gives_up = stopping.began + limits::MEMBER_PROBE_GAP;
            let is_listed = queue.workers().any(|(_, owner)| owner.is_derived_from(session));
            if !is_listed || now >= gives_up && !here.is_online() {
                return None;
            }
            now + limits::MEMBER_PROBE
        } else if now < stopping.release_at {
            stopping.release_at
        } else {
            if self.released_at.replace(stopping.release_at) != Some(stopping.release_at) {
                let release = |receipt| Command::Release {
                    receipt,
                    cause: Failure::Dropped,
                    delay_ms: Some(0),
                };
                commands.extend(deliveries.map(release));
            }
            now + limits::MEMBER_PROBE
        };
        here.delay_stop();
        Some(next)
    }

    fn check(&mut self, queue: &Queue, session: SessionNumber) -> Vec<Command> {
        let own = queue.workers().filter(|(_, owner)| owner.is_derived_from(session));
        let mut closed: BTreeSet<_> =
            own.map(|(id, _)| id).filter(|id| !self.open.contains_key(id)).collect();
        self.pending.retain(|it| match &it.command {
            Command::JoinWith { worker, .. } => !queue.is_active(*worker),
            Command::Leave { worker, .. } => closed.remove(worker),
            Command::Start(receipt) => queue.awaits_start(*receipt),
            command => command.receipt().is_some_and(|receipt| queue.is_running(receipt)),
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
        matches!(self.command, Command::JoinWith { worker, .. } if worker == id)
    }
}
