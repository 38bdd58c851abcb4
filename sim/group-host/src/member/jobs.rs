//! Runs the jobs of a member's state machine in order, including those with snapshots.

use std::{collections::VecDeque, time::Duration};

use mosaik_proto::{
    groups::{Applying, Index, Input, InstallFault},
    limits,
    raft::Lineage,
    rng::Rng,
    streams::item::Items,
    time::Instant,
};

use super::Member;
use crate::{
    Effect, Job, Machine, StoredSnapshot,
    disk::{DiskError, Task},
};

/// The queue in front of a state machine.
#[derive(Debug, Default)]
pub(super) struct Jobs {
    queue: VecDeque<Queued>,
    /// The size of the queued commands.
    bytes: usize,
    /// The time at which the first job ends, once it has begun.
    pub(super) due: Option<Instant>,
    /// The job that waits for the store to stage its snapshot. All others wait for it.
    staging: Option<(Queued, StoredSnapshot)>,
    /// True once the core has closed the member. The remaining jobs then take no time.
    pub(super) is_closing: bool,
}

#[derive(Debug)]
struct Queued {
    job: Job,
    lineage: Option<Lineage>,
    /// The end of the job's latency.
    ready: Instant,
}

impl<M: Machine> Member<M> {
    /// Returns the size of the commands that wait for the state machine.
    #[must_use]
    pub const fn queued_bytes(&self) -> usize {
        self.jobs.bytes
    }

    /// Returns the index that the state machine has reached once it has run all queued jobs.
    #[must_use]
    pub fn dispatched(&self) -> Index {
        let staging = self.jobs.staging.iter().map(|(queued, _)| queued);
        staging.chain(&self.jobs.queue).fold(self.applied, |index, queued| match &queued.job {
            Job::Apply(applying) => last_index(applying),
            Job::Install { snapshot, .. } => Index(snapshot.commands),
            Job::Reset => Index(0),
            _ => index,
        })
    }

    pub(super) fn enqueue(&mut self, now: Instant, lineage: Option<Lineage>, job: Job) {
        self.jobs.bytes += job.bytes();
        let ready =
            if job.takes_time() { now + draw(&mut self.rng, self.pace.latency) } else { now };
        self.jobs.queue.push_back(Queued { job, lineage, ready });
        let (jobs, bytes) = (self.jobs.queue.len(), self.jobs.bytes);
        if bytes > limits::APPLY_BYTES + limits::COMMANDS_BYTES as usize {
            self.fail(format!("the apply queue exceeds its limit: {jobs} jobs, {bytes} B"));
        }
    }

    /// Runs the first job if it is due, and returns true if it was.
    pub(super) fn run_job(&mut self, now: Instant) -> bool {
        let Some(first) = self.jobs.queue.front() else { return false };
        if !self.jobs.is_closing {
            if self.jobs.staging.is_some() {
                return false;
            }
            if first.job.takes_time() {
                let due = self.jobs.due.get_or_insert_with(|| {
                    let end = now.max(first.ready) + draw(&mut self.rng, self.pace.effort);
                    end.max(self.pace.paused_until)
                });
                if *due > now {
                    return false;
                }
            }
        }
        self.jobs.due = None;
        let Some(first) = self.jobs.queue.pop_front() else { return false };
        self.jobs.bytes -= first.job.bytes();
        if let Err(what) = self.run(now, first) {
            self.fail(what);
        }
        true
    }

    fn run(&mut self, now: Instant, queued: Queued) -> Result<(), String> {
        match &queued.job {
            Job::Apply(applying) => {
                self.apply(applying)?;
                self.answer(Input::Applied(applying.through()));
            }
            Job::Outcome { .. } | Job::ReadReady(_) => {}
            Job::TakeSnapshot { snapshot, head } => {
                if snapshot.commands != self.applied.0 {
                    return Err(format!("{snapshot:?} is taken after command {}", self.applied));
                }
                let mut bytes = [&head[..], &self.machine.encode()].concat();
                bytes.resize(bytes.len() + self.ballast, 0);
                let taken = StoredSnapshot { snapshot: (**snapshot).clone(), bytes: bytes.into() };
                self.stage(now, queued, taken);
                return Ok(());
            }
            Job::Install { snapshot, bytes, digest } => {
                let fetched = self.fetched.take();
                let fetched = fetched
                    .map(|(snapshot, bytes)| StoredSnapshot { snapshot, bytes: bytes.into() })
                    .filter(|it| it.bytes.len() as u64 == *bytes && it.digest() == *digest);
                let last = snapshot.last.index;
                match fetched {
                    Some(fetched) => self.stage(now, queued, fetched),
                    None => self.answer(Input::InstallFailed { last, why: InstallFault::Digest }),
                }
                return Ok(());
            }
            Job::TakeDigest(at) => {
                self.answer(Input::StateDigest { at: *at, digest: self.machine.digest() });
            }
            Job::Barrier(barrier) => self.answer(Input::BarrierReached(*barrier)),
            Job::Reset => self.reset(),
        }
        self.done(queued);
        Ok(())
    }

    fn apply(&mut self, applying: &Applying) -> Result<(), String> {
        let Applying { first, count, void, .. } = *applying;
        // GRP-94: a gap arrives as one void command at its end.
        let is_gap = void && count == 1 && first.0 >= self.applied.0 + self.smallest_gap;
        if !is_gap && first.0 != self.applied.0 + 1 {
            return Err(format!("index {first} was applied out of order, after {}", self.applied));
        }
        let mut commands = 0;
        for command in Items::new(applying.data.clone()).flatten() {
            self.machine.apply(Index(first.0 + u64::from(commands)), &command)?;
            commands += 1;
        }
        if commands != if void { 0 } else { count } {
            return Err(format!("the batch at {first} has {commands} of its {count} commands"));
        }
        self.applied = last_index(applying);
        Ok(())
    }

    /// For a durable member, a snapshot takes effect once it is stored.
    fn stage(&mut self, now: Instant, queued: Queued, taken: StoredSnapshot) {
        self.jobs.staging = Some((queued, taken.clone()));
        if !self.config.durable {
            return self.on_staged(Ok(()));
        }
        self.submit(now, Task::BeginSnapshot(taken.snapshot.clone()));
        for chunk in (0..).map_while(|number| taken.chunk(number)) {
            self.submit(now, Task::SnapshotChunk(chunk));
        }
        self.submit(now, Task::FinishSnapshot);
    }

    pub(super) fn on_staged(&mut self, result: Result<(), DiskError>) {
        let Some((queued, taken)) = self.jobs.staging.take() else { return };
        let last = taken.snapshot.last.index;
        match (&queued.job, result) {
            (Job::Install { .. }, Ok(())) => {
                self.restore(taken);
                self.answer(Input::Installed(last));
            }
            (Job::Install { .. }, Err(error)) => {
                let why = InstallFault::Refused(error.to_string());
                return self.answer(Input::InstallFailed { last, why });
            }
            (_, Ok(())) => {
                let (bytes, digest) = (taken.bytes.len() as u64, taken.digest());
                let snapshot = Box::new(taken.snapshot.clone());
                self.taken = Some(taken);
                self.answer(Input::SnapshotTaken { snapshot, bytes, digest });
            }
            (_, Err(_)) => return self.answer(Input::SnapshotFailed(last)),
        }
        self.done(queued);
    }

    pub(super) fn restore(&mut self, taken: StoredSnapshot) {
        if taken.state().and_then(|state| self.machine.restore(state)).is_none() {
            self.fail(format!("the state in {:?} is malformed", taken.snapshot));
        }
        self.applied = Index(taken.snapshot.commands);
        self.taken = Some(taken);
    }

    pub(super) fn reset(&mut self) {
        (self.machine, self.applied, self.taken) = (M::default(), Index(0), None);
    }

    /// Reports a job ahead of its answer, which may make the core queue the next one.
    fn done(&mut self, Queued { job, lineage, .. }: Queued) {
        self.effects.push_front(Effect::Done(self.config.id, lineage, job));
    }
}

const fn last_index(applying: &Applying) -> Index {
    Index(applying.first.0 + applying.count as u64 - 1)
}

fn draw(rng: &mut Rng, (least, most): (Duration, Duration)) -> Duration {
    let range = most.saturating_sub(least).as_nanos() as u64;
    least + Duration::from_nanos(if range == 0 { 0 } else { rng.below(range + 1) })
}
