//! The jobs of a queue, and the indexes that are derived from them.

use alloc::{
    boxed::Box,
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::{iter::successors, ops::Bound};

use serde::{Deserialize, Serialize};

use super::{
    Counts, Dead, Delivery, Failure, JOB_OVERHEAD, JobId, JobState, NewJob, Receipt, Retries,
    WorkerId,
};
use crate::{
    collections::{
        Blob, Change, Decoder, Encoder, RestoreError,
        btree::{BulkLoader, Tree, drain::Drain},
        checksum::{Checksum, hash},
    },
    support::invariants::{Check, Invariants},
    time::UnixMillis,
};

/// About the bytes of a job's fixed fields in a snapshot.
pub(super) const FIELD_BYTES: u64 = 32;

/// The jobs of a queue. Every change costs O(log n).
#[derive(Clone, Debug, Default)]
pub(super) struct Jobs {
    all: Tree<JobId, Job>,
    index: Indexes,
    /// What the last command has done to the dead letters. Not part of the state.
    pub(super) dead_changes: Vec<Change<JobId, Dead>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Indexes {
    /// The waiting jobs that no earlier job blocks, apart from those in the next two sets.
    ready: BTreeSet<JobId>,
    ready_suspects: BTreeSet<JobId>,
    /// The declined ones, by the workers that have declined them. No set is empty.
    ready_declined: BTreeMap<Box<[WorkerId]>, BTreeSet<JobId>>,
    /// The jobs of each worker, by token.
    held: BTreeMap<(WorkerId, u64), JobId>,
    /// The same by their token alone.
    by_token: BTreeMap<u64, (WorkerId, JobId)>,
    dead: BTreeSet<JobId>,
    /// The jobs that are not dead, by order key and by age.
    ordered: BTreeSet<(Blob, JobId)>,
    by_age: BTreeSet<(UnixMillis, JobId)>,
    by_once: BTreeSet<(OnceHash, JobId)>,
    delayed: BTreeSet<JobId>,
    blocked: BTreeSet<JobId>,
    running: BTreeSet<JobId>,
    bytes: u64,
    checksum: Checksum,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Job {
    pub(super) payload: Blob,
    pub(super) order_key: Option<Blob>,
    pub(super) retries: Retries,
    pub(super) due: UnixMillis,
    pub(super) state: State,
    /// The token of the last delivery, or zero.
    pub(super) token: u64,
    pub(super) deliveries: u32,
    pub(super) lost_workers: u8,
    /// Only a gated snapshot has this, after the other fields.
    #[serde(skip)]
    pub(super) marks: Marks,
}

/// The state of a job that only gated commands change.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Marks {
    /// QUE-24: true while the running delivery does not count yet.
    pub(super) awaits_start: bool,
    /// QUE-26: the workers that could not decode the job, in ascending order.
    pub(super) declined_by: Box<[WorkerId]>,
    /// QUE-29: its deduplication key, whose lease may end before the job does. It never changes.
    pub(super) once: Option<OnceHash>,
}

/// The hash of a deduplication key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct OnceHash([u8; 16]);

impl OnceHash {
    pub(super) fn of(job: &NewJob) -> Option<Self> {
        let (key, _) = job.once.as_ref()?;
        blake3::hash(key).as_bytes().first_chunk().copied().map(Self)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum State {
    Delayed,
    /// Ready, or blocked by an earlier job with its order key.
    Waiting,
    /// Assigned to a worker, or taken by a client without a session.
    Running(Option<WorkerId>),
    Dead(Failure),
}

impl Jobs {
    pub(super) fn get(&self, id: JobId) -> Option<&Job> {
        self.all.get(&id)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (JobId, &Job)> {
        self.all.iter().map(|(id, job)| (*id, job))
    }

    /// Adds a job whose id is higher than all others.
    pub(super) fn insert(&mut self, id: JobId, job: Job) {
        debug_assert!(self.all.last().is_none_or(|(last, _)| *last < id), "{id:?} is not new");
        self.index.add(id, &job);
        self.all.insert(id, job);
    }

    pub(super) fn remove(&mut self, id: JobId) -> Option<Job> {
        let job = self.all.remove(&id)?;
        self.index.leave_state(id, &job);
        self.index.bytes -= size(&job.payload, job.order_key.as_ref());
        self.index.checksum.take([&job.settings(id), &job.payload, job.key()]);
        if let Some(once) = job.marks.once {
            self.index.by_once.remove(&(once, id));
            self.index.checksum.take([&id.0.to_le_bytes(), &once.0]);
        }
        self.release_key(id, &job);
        self.on_dead_change(id, job.dead_letter(id), None);
        Some(job)
    }

    /// Changes the state and the counters of a job. A dead letter stays one.
    pub(super) fn update(&mut self, id: JobId, change: impl FnOnce(&mut Job)) {
        let Some(job) = self.all.get_mut(&id) else { return };
        self.index.leave_state(id, job);
        let before = job.dead_letter(id);
        change(job);
        let after = job.dead_letter(id);
        debug_assert!(before.is_none() || after.is_some(), "{id:?} was a dead letter");
        self.index.enter_state(id, job);
        if after.is_some() {
            let job = job.clone();
            self.release_key(id, &job);
            self.on_dead_change(id, before, after);
        }
    }

    fn on_dead_change(&mut self, at: JobId, before: Option<Dead>, after: Option<Dead>) {
        if before != after {
            self.dead_changes.push(Change { at, before, after, ended: false });
        }
    }

    /// Unblocks the next job with the order key of one that is dead or removed.
    fn release_key(&mut self, id: JobId, job: &Job) {
        self.index.by_age.remove(&(job.due, id));
        let Some(key) = &job.order_key else { return };
        self.index.ordered.remove(&(key.clone(), id));
        if let Some(first) = self.index.first_with(key)
            && let Some(job) = self.all.get(&first).filter(|job| job.state == State::Waiting)
        {
            self.index.blocked.remove(&first);
            self.index.insert_ready(first, job);
        }
    }

    /// Returns the ready job with the lowest id.
    pub(super) fn next(&self) -> Option<JobId> {
        let declined = self.next_declined().map(|(id, _)| id).min();
        [self.next_regular(), self.next_suspect(), declined].into_iter().flatten().min()
    }

    /// Returns each set of workers that has declined ready jobs, with the first of those jobs.
    pub(super) fn next_declined(&self) -> impl Iterator<Item = (JobId, &[WorkerId])> {
        let sets = self.index.ready_declined.iter();
        sets.filter_map(|(workers, ids)| Some((*ids.first()?, &**workers)))
    }

    /// Returns the jobs above `after` by ascending id, each with its state: all, or those in one state.
    pub(super) fn listed(
        &self,
        wanted: Option<JobState>,
        after: JobId,
    ) -> impl Iterator<Item = (JobId, &Job, JobState)> {
        let sets = match wanted {
            Some(JobState::Ready) => Vec::from_iter(self.index.ready_sets()),
            Some(JobState::Delayed) => Vec::from([&self.index.delayed]),
            Some(JobState::Running) => Vec::from([&self.index.running]),
            Some(JobState::Dead) => Vec::from([&self.index.dead]),
            Some(JobState::Blocked) => Vec::from([&self.index.blocked]),
            None => Vec::new(),
        };
        let all =
            sets.is_empty().then(|| self.all.range(Bound::Excluded(&after), Bound::Unbounded));
        let next = move |after: JobId| {
            let later = (Bound::Excluded(after), Bound::Unbounded);
            let id = sets.iter().filter_map(|set| set.range(later).next()).min()?;
            Some((id, self.get(*id)?))
        };
        let indexed = successors(next(after), move |(id, _)| next(**id));
        all.into_iter().flatten().chain(indexed).map(|(id, job)| {
            let state = match job.state {
                State::Delayed => JobState::Delayed,
                State::Waiting if self.index.is_ready(*id, job) => JobState::Ready,
                State::Waiting => JobState::Blocked,
                State::Running(_) => JobState::Running,
                State::Dead(_) => JobState::Dead,
            };
            (*id, job, state)
        })
    }

    /// Returns the oldest job with this order key that is not dead.
    pub(super) fn first_in_order(&self, key: &Blob) -> Option<JobId> {
        self.index.first_with(key)
    }

    pub(super) fn next_regular(&self) -> Option<JobId> {
        self.index.ready.first().copied()
    }

    pub(super) fn next_suspect(&self) -> Option<JobId> {
        self.index.ready_suspects.first().copied()
    }

    /// Returns the tokens above `after` that a worker holds, in order, each with its job.
    pub(super) fn held_by(
        &self,
        worker: WorkerId,
        after: u64,
    ) -> impl Iterator<Item = (u64, JobId)> {
        let range = (Bound::Excluded((worker, after)), Bound::Included((worker, u64::MAX)));
        self.index.held.range(range).map(|((_, token), id)| (*token, *id))
    }

    /// Returns the deliveries to workers with a token above `after`, without visiting earlier ones.
    pub(super) fn held_after(&self, after: u64) -> impl Iterator<Item = (WorkerId, Receipt)> {
        let held = self.index.by_token.range((Bound::Excluded(after), Bound::Unbounded));
        held.map(|(&token, &(worker, id))| (worker, Receipt { id, token }))
    }

    /// Returns the workers that hold a job, without visiting the idle ones.
    pub(super) fn holders(&self) -> impl Iterator<Item = WorkerId> {
        let first = |from| self.index.held.range((from, Bound::Unbounded)).next().map(|it| it.0.0);
        successors(first(Bound::Unbounded), move |last| first(Bound::Excluded((*last, u64::MAX))))
    }

    /// Returns the jobs that were pushed with this key after the queue was gated.
    pub(super) fn with_once(&self, once: OnceHash) -> impl Iterator<Item = JobId> {
        self.index.by_once.range((once, JobId(0))..=(once, JobId(u64::MAX))).map(|(_, id)| *id)
    }

    pub(super) fn dead(&self) -> impl Iterator<Item = (JobId, &Job)> {
        self.index.dead.iter().filter_map(|id| Some((*id, self.get(*id)?)))
    }

    pub(super) fn counts(&self) -> Counts {
        let delayed = self.index.delayed.len() as u64;
        let running = self.index.running.len() as u64;
        let ready = self.index.ready_sets().map(|set| set.len() as u64).sum();
        let dead = self.index.dead.len() as u64;
        let blocked = self.index.blocked.len() as u64;
        let oldest = self.index.by_age.first().map(|(due, _)| *due);
        Counts { ready, delayed, blocked, running, dead, bytes: self.index.bytes, oldest }
    }

    pub(super) const fn len(&self) -> usize {
        self.all.len()
    }

    pub(super) const fn bytes(&self) -> u64 {
        self.index.bytes
    }

    /// Estimates the size of the jobs in a snapshot.
    pub(super) const fn encoded_bytes(&self) -> u64 {
        self.index.bytes - self.all.len() as u64 * (JOB_OVERHEAD - FIELD_BYTES)
    }

    pub(super) const fn digest(&self) -> u64 {
        self.index.checksum.get()
    }

    pub(super) fn encoder(&self, is_gated: bool) -> Encoder {
        let mut jobs = Drain::new(self.all.clone());
        let jobs = Encoder::new(move |sink| {
            let Some(entry) = jobs.advance() else { return false };
            sink.put(entry);
            if is_gated {
                sink.put(&entry.1.marks);
            }
            true
        });
        Encoder::of(self.all.len() as u64).followed_by(jobs)
    }

    pub(super) fn decode(from: &mut Decoder<'_>, is_gated: bool) -> Result<Self, RestoreError> {
        let mut all = BulkLoader::default();
        let mut index = Indexes::default();
        for _ in 0..from.decode::<u64>()? {
            let (id, mut job) = from.decode::<(JobId, Job)>()?;
            if is_gated {
                job.marks = from.decode()?;
            }
            index.add(id, &job);
            if !all.push(id, job) {
                return Err(RestoreError::Order);
            }
        }
        Ok(Self { all: all.finish(), index, dead_changes: Vec::new() })
    }
}

impl Indexes {
    fn add(&mut self, id: JobId, job: &Job) {
        self.bytes += size(&job.payload, job.order_key.as_ref());
        self.checksum.add([&job.settings(id), &job.payload, job.key()]);
        if let Some(once) = job.marks.once {
            self.by_once.insert((once, id));
            self.checksum.add([&id.0.to_le_bytes(), &once.0]);
        }
        if !matches!(job.state, State::Dead(_)) {
            self.by_age.insert((job.due, id));
            self.ordered.extend(job.order_key.clone().map(|key| (key, id)));
        }
        self.enter_state(id, job);
    }

    fn enter_state(&mut self, id: JobId, job: &Job) {
        self.checksum.add([&job.progress(id), job.reason()]);
        match job.state {
            State::Delayed => _ = self.delayed.insert(id),
            State::Waiting => {
                if self.is_ready(id, job) {
                    self.insert_ready(id, job);
                } else {
                    self.blocked.insert(id);
                }
            }
            State::Running(worker) => {
                self.running.insert(id);
                if let Some(worker) = worker {
                    self.held.insert((worker, job.token), id);
                    self.by_token.insert(job.token, (worker, id));
                }
            }
            State::Dead(_) => _ = self.dead.insert(id),
        }
    }

    fn leave_state(&mut self, id: JobId, job: &Job) {
        self.checksum.take([&job.progress(id), job.reason()]);
        match job.state {
            State::Delayed => _ = self.delayed.remove(&id),
            State::Waiting => {
                if !self.blocked.remove(&id) {
                    self.remove_ready(id, job);
                }
            }
            State::Running(worker) => {
                self.running.remove(&id);
                if let Some(worker) = worker {
                    self.held.remove(&(worker, job.token));
                    self.by_token.remove(&job.token);
                }
            }
            State::Dead(_) => _ = self.dead.remove(&id),
        }
    }

    fn first_with(&self, key: &Blob) -> Option<JobId> {
        let (found, id) = self.ordered.range((key.clone(), JobId(0))..).next()?;
        (found == key).then_some(*id)
    }

    fn insert_ready(&mut self, id: JobId, job: &Job) {
        if !job.marks.declined_by.is_empty() {
            self.ready_declined.entry(job.marks.declined_by.clone()).or_default().insert(id);
        } else if job.is_suspect() {
            self.ready_suspects.insert(id);
        } else {
            self.ready.insert(id);
        }
    }

    fn remove_ready(&mut self, id: JobId, job: &Job) {
        if let Some(ids) = self.ready_declined.get_mut(&job.marks.declined_by) {
            ids.remove(&id);
            if ids.is_empty() {
                self.ready_declined.remove(&job.marks.declined_by);
            }
        } else if job.is_suspect() {
            self.ready_suspects.remove(&id);
        } else {
            self.ready.remove(&id);
        }
    }

    fn ready_sets(&self) -> impl Iterator<Item = &BTreeSet<JobId>> {
        [&self.ready, &self.ready_suspects].into_iter().chain(self.ready_declined.values())
    }

    /// Returns true if no earlier job blocks this waiting job.
    fn is_ready(&self, id: JobId, job: &Job) -> bool {
        job.order_key.as_ref().is_none_or(|key| self.first_with(key) == Some(id))
    }
}

impl Job {
    pub(super) fn new(
        payload: Blob,
        order_key: Option<Blob>,
        retries: Retries,
        due: UnixMillis,
        state: State,
    ) -> Self {
        Self {
            payload,
            order_key,
            retries,
            due,
            state,
            token: 0,
            deliveries: 0,
            lost_workers: 0,
            marks: Marks::default(),
        }
    }

    /// QUE-11: true if the job may be what crashes its workers.
    pub(super) const fn is_suspect(&self) -> bool {
        self.lost_workers >= 2
    }

    /// Returns true if a failure of the latest delivery makes the job a dead letter.
    pub(super) const fn is_on_last_delivery(&self) -> bool {
        self.deliveries >= self.retries.deliveries
    }

    pub(super) fn delivery(&self, id: JobId) -> Delivery {
        let receipt = Receipt { id, token: self.token };
        Delivery { receipt, deliveries: self.deliveries, payload: self.payload.clone() }
    }

    pub(super) fn dead_letter(&self, id: JobId) -> Option<Dead> {
        let State::Dead(cause) = &self.state else { return None };
        Some((self.delivery(id), cause.clone()))
    }

    fn key(&self) -> &[u8] {
        self.order_key.as_deref().unwrap_or_default()
    }

    /// Returns the numbers that never change, for the checksum.
    fn settings(&self, id: JobId) -> [u8; 40] {
        let Retries { deliveries, backoff_ms, backoff_ms_max } = self.retries;
        words([id.0, self.due.0, deliveries.into(), backoff_ms.into(), backoff_ms_max.into()])
    }

    /// Returns the numbers that change with the state, for the checksum.
    fn progress(&self, id: JobId) -> [u8; 40] {
        let state = match &self.state {
            State::Delayed => 0,
            State::Waiting => 1,
            State::Dead(Failure::Dropped) => 2,
            State::Dead(Failure::Retried) => 3,
            State::Dead(Failure::Deadline) => 4,
            State::Dead(Failure::WorkerLost) => 5,
            State::Dead(Failure::Undecodable) => 6,
            State::Dead(Failure::Rejected(_)) => 7,
            State::Running(worker) => worker.map_or(0, |it| it.0).wrapping_add(8),
        };
        let declined = self.marks.declined_by.iter().map(|worker| hash([&worker.0.to_le_bytes()]));
        let history = declined.fold(0, u64::wrapping_add) << 9
            | u64::from(self.marks.awaits_start) << 8
            | u64::from(self.lost_workers);
        words([id.0, self.token, self.deliveries.into(), history, state])
    }

    fn reason(&self) -> &[u8] {
        if let State::Dead(Failure::Rejected(reason)) = &self.state { reason } else { &[] }
    }
}

/// Returns what a job counts towards the limit of its queue.
pub(super) fn size(payload: &Blob, order_key: Option<&Blob>) -> u64 {
    (payload.len() + order_key.map_or(0, |key| key.len())) as u64 + JOB_OVERHEAD
}

/// Encodes numbers for a checksum, without allocating.
pub(super) fn words(numbers: [u64; 5]) -> [u8; 40] {
    let mut bytes = [0; 40];
    bytes.copy_from_slice(numbers.map(u64::to_le_bytes).as_flattened());
    bytes
}

impl Invariants for Jobs {
    fn check_invariants(&self, check: &Check) {
        // A member that installs a snapshot builds its indexes like this, and must get the same.
        let mut expected = Indexes::default();
        for (id, job) in check.each(self.iter()) {
            expected.add(id, job);
            check.charge_hash(size(&job.payload, job.order_key.as_ref()) as usize);
        }
        assert_eq!(self.index, expected, "the indexes of the jobs");
    }
}
