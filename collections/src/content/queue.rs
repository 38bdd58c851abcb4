//! The replicated state of a job queue, and its background work.

use std::{any::type_name, marker::PhantomData, sync::Arc, time::Duration};

use mosaik_driver::{
    groups::{Here, Index, Upkeep},
    internal::QueueMetrics,
};
use mosaik_proto::{
    Short,
    collections::{
        Blob, Encoder, Expiry, Session, State,
        queue::{Answer, Command, Dead, Failure, Incident, JobId, Queue, Refusal},
        store::Kind,
    },
    inspect::JobQueue,
    internal::invariants::{Check, Invariants},
    time::{Instant, UnixMillis},
};

use super::{Content, RawChange, SessionNumber, leases::Leases, local_workers::LocalWorkers};
use crate::{
    DeadLetter, JobFailure, Undecodable, Value,
    types::{Parameter, Types},
};

/// The time between two samples for the metrics. Jobs age without any command, so this needs a timer.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// A job queue on one member.
pub(crate) struct Jobs<T> {
    pub(crate) queue: Queue,
    pub(crate) local: Arc<LocalWorkers>,
    leases: Leases,
    sampler: Option<Sampler>,
    job: PhantomData<fn() -> T>,
}

/// The metrics of a queue that is in use.
struct Sampler {
    metrics: QueueMetrics,
    /// The wall time of the last sample, and when the next may be taken.
    sampled: UnixMillis,
    next: Instant,
}

impl<T> Jobs<T> {
    pub(crate) const fn session(&self) -> SessionNumber {
        self.leases.session()
    }

    pub(crate) const fn timers(&self) -> &Expiry {
        &self.leases.expiry
    }

    fn report_at(&self, now: UnixMillis) -> JobQueue {
        let counts = self.queue.counts();
        let mut report = JobQueue::default();
        report.name = String::from_utf8_lossy(self.queue.name()).into();
        report.backlog = counts.ready + counts.blocked;
        report.unacknowledged = counts.running;
        report.oldest_ms = counts.oldest.and_then(|due| now.0.checked_sub(due.0));
        report.workers = self.queue.worker_count();
        report.dead_letters = counts.dead;
        report.paused = self.queue.is_paused();
        report
    }

    fn log_incidents(&mut self, here: &Here<'_>) {
        let incidents = self.queue.take_incidents();
        // A member that replays the log would report old incidents again.
        if incidents.is_empty() || !here.is_online() {
            return;
        }
        let group = here.name();
        let queue = String::from_utf8_lossy(self.queue.name());
        let queue = if queue.is_empty() { group } else { &*queue };
        for incident in incidents {
            match incident {
                Incident::DeadLetter { id, deliveries, cause } => tracing::warn!(
                    group,
                    queue,
                    job = id.0,
                    deliveries,
                    cause = JobFailure::of(&cause).to_string(),
                    "a job has become a dead letter; revive or remove it"
                ),
                Incident::WorkerLost { node, jobs } => tracing::warn!(
                    group,
                    queue,
                    node = %Short(&node),
                    jobs = ?jobs.iter().map(|id| id.0).collect::<Vec<_>>(),
                    "a worker was lost, and its jobs are delivered again; if a job blocks its \
                     thread, use `spawn_blocking` or `Worker::with_session_timeout`"
                ),
                Incident::Suspect { id, crashes } => tracing::warn!(
                    group,
                    queue,
                    job = id.0,
                    crashes,
                    "a job may be crashing its workers; each process now runs only one such job"
                ),
                _ => {}
            }
        }
    }

    /// Updates the metrics if that is due. Returns when to call again.
    fn sample(&mut self, here: &Here<'_>) -> Option<Instant> {
        let now = here.now();
        if let Some(sampler) = self.sampler.as_ref().filter(|it| now < it.next) {
            return Some(sampler.next);
        }
        if self.queue.digest() == 0 {
            return None;
        }
        let sampled = here.wall_time();
        let mut metrics = self.sampler.take().map_or_else(|| here.queue_metrics(), |it| it.metrics);
        metrics.record(vec![self.report_at(sampled)]);
        let next = now + SAMPLE_INTERVAL;
        self.sampler = Some(Sampler { metrics, sampled, next });
        self.queue.counts().oldest.map(|_| next)
    }
}

impl<T: Value> Content for Jobs<T> {
    type Command = Command;
    type Answer = Answer;
    // The entries that a watch sees are the dead letters.
    type At = JobId;
    type Key = JobId;
    type Raw = Dead;
    type Value = DeadLetter<T>;
    type State = Queue;

    const KIND: Kind = Kind::Queue;
    const OPEN: Option<fn(&str) -> Self::Command> = Some(|name| Self::Command::Open(name.into()));

    fn types() -> Types {
        Types::new(
            &Self::type_name(),
            "mosaik.collections.job_queue",
            [Parameter::of::<T>("value")],
        )
    }

    fn type_name() -> String {
        format!("Queue<{}>", type_name::<T>())
    }

    fn empty(session: SessionNumber) -> Self {
        Self {
            queue: Queue::default(),
            local: Arc::default(),
            leases: Leases::new(Session::working_number(session)),
            sampler: None,
            job: PhantomData,
        }
    }

    fn admits(&self, commands: &[Command]) -> Result<(), Refusal> {
        self.queue.admits(commands)
    }

    fn refuse(&mut self, why: Refusal) -> Option<Answer> {
        Some(Answer::Refused(why))
    }

    fn may_refuse(command: &Command) -> bool {
        !matches!(command, Command::Open(_) | Command::Revive { .. } | Command::Remove(_))
    }

    fn is_refusal(answer: &Answer) -> bool {
        matches!(answer, Answer::Refused(_))
    }

    fn is_of_session(command: &Command) -> bool {
        command.receipt().is_some() || matches!(command, Command::Take { .. })
    }

    fn apply(
        &mut self,
        command: Command,
        at: Index,
        on_change: impl FnMut(RawChange<Self>),
    ) -> Option<Answer> {
        let answer = self.queue.apply(command, at, &mut self.leases.expiry);
        self.queue.take_dead_changes().into_iter().for_each(on_change);
        for worker in self.queue.changed_workers() {
            self.local.idle.wake(*worker);
        }
        Some(answer)
    }

    fn highest_id(&self) -> u64 {
        self.queue.highest_id()
    }

    fn set_id_floor(&mut self, floor: u64) {
        self.queue.set_id_floor(floor);
    }

    fn state(&self) -> &Queue {
        &self.queue
    }

    fn with_state(&self, queue: Queue) -> Self {
        let local = Arc::clone(&self.local);
        Self { queue, local, leases: self.leases.restored(), sampler: None, job: PhantomData }
    }

    fn freeze(&self) -> Encoder {
        self.leases.on_snapshot();
        self.queue.encoder()
    }

    fn check_invariants(&self, check: &Check) {
        self.queue.check_invariants(check);
        self.leases.expiry.check_invariants(self.queue.leases(), check);
    }

    fn entry_count(&self) -> usize {
        self.queue.entry_count()
    }

    fn entries_in(command: &Command) -> usize {
        match command {
            Command::Push { jobs, .. } => jobs.len(),
            _ => 1,
        }
    }

    fn entries(&self) -> impl Iterator<Item = (JobId, Dead)> + Send + use<T> {
        Vec::from_iter(self.queue.dead_letters().map(|dead| (dead.0.receipt.id, dead))).into_iter()
    }

    fn decode(id: &JobId, dead: &Dead) -> Result<(JobId, DeadLetter<T>), Undecodable> {
        Ok((*id, DeadLetter::new(dead)))
    }

    fn size((last, cause): &Dead) -> usize {
        last.payload.len() + if let Failure::Rejected(reason) = cause { reason.len() } else { 0 }
    }

    fn upkeep(&mut self, here: &Here<'_>) -> Upkeep<Command> {
        self.log_incidents(here);
        let is_delay = |key: &Blob| self.queue.is_delay(key);
        let expired = self.leases.upkeep_as(self.queue.leases(), here, is_delay, Command::Expire);
        let mut upkeep = self.local.upkeep(&self.queue, self.session(), here);
        upkeep.commands.extend(expired.commands);
        upkeep.again = [upkeep.again, expired.again, self.sample(here)].into_iter().flatten().min();
        upkeep
    }

    fn expiry(&mut self) -> Option<&mut Expiry> {
        Some(&mut self.leases.expiry)
    }

    fn workers(&mut self) -> Option<&mut Arc<LocalWorkers>> {
        Some(&mut self.local)
    }

    fn job_queue(&self) -> Option<JobQueue> {
        let sampled = self.sampler.as_ref().map(|it| it.sampled).unwrap_or_default();
        let mut report = self.report_at(sampled);
        // A job that is younger than the last sample still has an age.
        let has_due_jobs = report.backlog + report.unacknowledged > 0;
        report.oldest_ms = report.oldest_ms.or_else(|| has_due_jobs.then_some(0));
        Some(report)
    }
}
