//! The writes of one collection on this node, from the call until they are durable.
//!
//! All writes between two turns of the event loop form one batch. A batch is one step of the core,
//! one delta to each neighbor and one log record.

use std::{
    collections::VecDeque,
    iter::repeat_n,
    sync::{Arc, Mutex, OnceLock},
    task::Waker,
    time::Duration,
};

use mosaik_proto::{
    collections::Growth,
    collections::NetChange,
    eventual::{Content, Dot, Write, WriteError, Written},
    groups::Rejection,
    ids::GroupId,
    internal::{admission::Demand, compaction::Effect, sorted::SortedSet},
    limits,
    time::Instant,
};
use mosaik_storage::internal::{Proposed, Space};

use crate::{
    groups::{Mark, QueueState, WakeBatch, WriteLoad, WriteOrigin, WriteScope},
    runtime::clock::Clock,
    sync::{
        budget::Budget,
        event_source::{Inbox, Source},
        inbox::Queued,
        watch::lock,
    },
};

/// The bytes that a write counts for, in addition to its keys and values.
const WRITE_COST: u64 = 160;
/// The size at which a batch is full. It bounds the work of one turn.
const BATCH_BYTES: u64 = 256 * 1024;
/// The bytes of batches that may wait for the disk. Further ones stay queued, so that the core
/// refuses writes only if the disk has failed.
const IN_FLIGHT_BYTES: u64 = limits::STORE_BACKLOG_BYTES as u64 / 4;

/// The reason why a write failed. Nothing changed, except after [`Unknown`](Self::Unknown).
#[derive(Clone, Debug)]
pub enum Failure {
    /// The write has this many bytes, which exceeds the limit.
    TooLarge(usize),
    /// The collection has reached the limit that the text names.
    Full(String),
    /// The index is greater than the length of the vector.
    OutOfRange,
    /// The item to replace does not exist.
    NotFound,
    /// The rules on write order refuse the write.
    Refused(Rejection),
    /// This node has no usable replica, for the reason in the text.
    Unavailable(String),
    /// The write may be applied, but the disk has not confirmed it, or an earlier write failed.
    Unknown,
    /// The node has shut down.
    Closed,
}

pub(super) type Outcome = Result<Dot, Failure>;

/// The queue of one collection's writes.
#[derive(Debug)]
pub(super) struct WriteQueue {
    id: GroupId,
    inbox: Arc<Inbox>,
    /// True while the collection is in the inbox, or the event loop has deferred it.
    pub(super) queued: Queued,
    /// The scope from which those of the handles come.
    pub(super) scope: WriteScope,
    pub(super) space: Arc<Space>,
    state: Mutex<State>,
    /// Keeps a hold from ending while a write joins it. It is locked before `state`.
    holding: Mutex<()>,
}

#[derive(Debug, Default)]
struct State {
    /// The batches that the event loop has not taken. The last one is open.
    queued: VecDeque<Batch>,
    queued_bytes: u64,
    /// The batches that the core has not answered.
    sent: VecDeque<Batch>,
    /// The batches that are applied and wait for the disk.
    unsynced: VecDeque<Unsynced>,
    in_flight_bytes: u64,
    /// The highest ticket that the store has synced.
    synced: u64,
    /// The number of writes that were accepted.
    accepted: u64,
    /// The error of every new write, while the replica is unavailable or closed.
    refusal: Option<Failure>,
    /// True while the event loop takes no batch, because the queued writes have to be revised.
    is_held: bool,
    woken: WakeBatch,
}

#[derive(Debug)]
struct Batch {
    writes: Vec<Write>,
    bytes: u64,
    outcomes: Arc<Outcomes>,
    /// The origins of the writes, each with the number of its consecutive writes.
    origins: Vec<(WriteOrigin, usize)>,
}

#[derive(Debug)]
struct Unsynced {
    batch: Batch,
    results: Vec<Outcome>,
    ticket: u64,
    since: Instant,
}

/// The outcomes of one batch, shared with the futures of its writes.
#[derive(Debug, Default)]
pub(super) struct Outcomes {
    /// The number of the batch's first write.
    pub(super) first: u64,
    /// Set while `waiters` is locked. Writes beyond its end share the outcome of the last one.
    results: OnceLock<Vec<Outcome>>,
    pub(super) waiters: Mutex<Waiters>,
}

#[derive(Debug, Default)]
pub(super) struct Waiters {
    /// The writes that are awaited, by index.
    pub(super) wakers: Vec<(usize, Waker)>,
    /// The writes whose futures were dropped without being polled.
    abandoned: Vec<usize>,
}

/// The immediate result of submitting a write.
#[derive(Debug)]
pub(super) enum Submitted {
    /// The write has this index in a batch.
    Queued(Arc<Outcomes>, usize),
    Failed(Failure),
}

/// What the queue has for the event loop.
pub(super) enum Next {
    Writes(Vec<Write>),
    /// Callers that were just woken are about to add to the open batch.
    Later,
    Nothing,
}

impl WriteQueue {
    pub(super) fn new(id: GroupId, inbox: Arc<Inbox>, space: Arc<Space>, runtime: Clock) -> Self {
        let scope = WriteScope::root(id, runtime);
        Self {
            id,
            inbox,
            queued: Queued::default(),
            scope,
            space,
            state: Mutex::default(),
            holding: Mutex::default(),
        }
    }

    /// Gives the collection a turn of the event loop.
    pub(super) fn notify(&self) {
        if self.queued.set() {
            self.inbox.push(Source::Eventual(self.id));
        }
    }

    // --- callers ---------------------------------------------------------------------------

    /// Queues a write. `growth` predicts its effect on the size of the content.
    pub(super) fn submit(
        &self,
        origin: &WriteOrigin,
        write: Write,
        growth: impl Fn(Write) -> NetChange,
    ) -> Submitted {
        let bytes = payload(&write);
        if bytes > limits::COMMAND_BYTES {
            return Submitted::Failed(Failure::TooLarge(bytes));
        }
        let proposed = ProposedWrite { queue: self, write: &write, bytes: bytes as u64, growth };
        if origin.is_in_batch() {
            WriteLoad::add(bytes as u64 + WRITE_COST, self.space.is_tight(&proposed));
        }
        if let Err(why) = self.space.admit(&proposed) {
            let refusal = lock(&self.state).refusal.clone();
            return Submitted::Failed(refusal.unwrap_or(Failure::Refused(why)));
        }
        let mut state = lock(&self.state);
        if let Some(refusal) = &state.refusal {
            return Submitted::Failed(refusal.clone());
        }
        let limit = limits::COMMANDS_QUEUED_BYTES;
        let queue = QueueState { next: state.accepted, bytes: state.queued_bytes, limit };
        if !origin.has_room(queue) {
            return Submitted::Failed(Failure::Refused(Rejection::QueueFull));
        }
        let submitted = state.push(origin, write, bytes as u64 + WRITE_COST);
        drop(state);
        self.notify();
        submitted
    }

    /// Returns the number that the next write gets.
    pub(super) fn next_number(&self) -> u64 {
        lock(&self.state).accepted
    }

    /// Holds the writes, with the one that `submit` queues, until the next [`release`](Self::release).
    /// Also returns true if they were not held before.
    pub(super) fn hold<R>(&self, submit: impl FnOnce() -> R) -> (R, bool) {
        let _holding = lock(&self.holding);
        let was_held = std::mem::replace(&mut lock(&self.state).is_held, true);
        (submit(), !was_held)
    }

    pub(super) fn is_held(&self) -> bool {
        lock(&self.state).is_held
    }

    /// Passes each queued write through `revise`, which runs without the lock, and ends the hold.
    pub(super) async fn release(&self, budget: &Budget, revise: impl Fn(&mut Write)) {
        let mut next = 0;
        while let Some((number, mut write)) = self.next_held(next) {
            revise(&mut write);
            // The write is gone if it was refused meanwhile.
            if let Some((_, queued)) =
                lock(&self.state).queued_from(number).filter(|it| it.0 == number)
            {
                *queued = write;
            }
            next = number + 1;
            budget.proceed().await;
        }
        self.notify();
    }

    /// Returns the first queued write from this number on. Without one, ends the hold.
    fn next_held(&self, from: u64) -> Option<(u64, Write)> {
        let _holding = lock(&self.holding);
        let state = &mut *lock(&self.state);
        let next = state.queued_from(from).map(|(number, write)| (number, write.clone()));
        state.is_held = next.is_some();
        next
    }

    // --- event loop ------------------------------------------------------------------------

    /// Takes the next batch for the core.
    pub(super) fn take(&self) -> Next {
        let state = &mut *lock(&self.state);
        let open = match state.queued.front() {
            Some(batch) if state.in_flight_bytes < IN_FLIGHT_BYTES && !state.is_held => {
                batch.writes.len()
            }
            _ => return Next::Nothing,
        };
        if state.queued.len() == 1 && state.woken.expects_more(open) {
            return Next::Later;
        }
        let Some(mut batch) = state.queued.pop_front() else { return Next::Nothing };
        state.woken.on_batch();
        state.queued_bytes -= batch.bytes;
        state.in_flight_bytes += batch.bytes;
        let writes = std::mem::take(&mut batch.writes);
        state.sent.push_back(batch);
        if !state.queued.is_empty() {
            self.notify();
        }
        Next::Writes(writes)
    }

    /// Returns true if the core has not answered all writes.
    pub(super) fn has_unapplied(&self) -> bool {
        let state = lock(&self.state);
        !state.queued.is_empty() || !state.sent.is_empty()
    }

    /// Records the core's answer to the oldest batch. Returns true if writes wait for the disk.
    pub(super) fn on_written(
        &self,
        results: Vec<Result<Written, WriteError>>,
        ticket: u64,
        now: Instant,
    ) -> bool {
        let results = results.into_iter().map(|result| Ok(result?.dot)).collect();
        self.settle(|state| {
            let batch = state.sent.pop_front();
            state.unsynced.extend(batch.map(|batch| Unsynced {
                batch,
                results,
                ticket,
                since: now,
            }));
        })
    }

    /// Completes the writes up to a ticket that the store has synced.
    pub(super) fn on_synced(&self, ticket: u64) {
        self.settle(|state| state.synced = state.synced.max(ticket));
    }

    /// Gives up on the writes that have waited for the disk for `patience`, or on all without a
    /// time. Returns true if others still wait.
    pub(super) fn expire(&self, limit: Option<(Instant, Duration)>) -> bool {
        self.settle(|state| {
            let is_late = |it: &&mut Unsynced| {
                limit.is_none_or(|(now, patience)| now.since(it.since) >= patience)
            };
            for late in state.unsynced.iter_mut().take_while(is_late) {
                let applied = late.results.iter_mut().filter(|result| result.is_ok());
                applied.for_each(|result| *result = Err(Failure::Unknown));
                late.ticket = 0;
            }
        })
    }

    /// Fails queued and future writes with `refusal`, or accepts writes again if it is `None`.
    pub(super) fn refuse(&self, refusal: Option<Failure>) {
        let mut failed = Vec::new();
        {
            let state = &mut *lock(&self.state);
            if matches!(state.refusal, Some(Failure::Closed)) {
                return;
            }
            if matches!(refusal, Some(Failure::Closed)) {
                failed.extend(state.sent.drain(..).map(|batch| (batch, Failure::Unknown)));
            }
            if let Some(refusal) = &refusal {
                failed.extend(state.queued.drain(..).map(|batch| (batch, refusal.clone())));
                state.queued_bytes = 0;
            }
            state.refusal = refusal;
        }
        for (batch, failure) in failed {
            batch.resolve(vec![Err(failure)]).for_each(Waker::wake);
        }
    }

    /// Applies `change`, and completes the batches that are durable. Returns true if others wait.
    fn settle(&self, change: impl FnOnce(&mut State)) -> bool {
        let (mut wakers, mut state) = (Vec::new(), lock(&self.state));
        change(&mut state);
        let (synced, was_full) = (state.synced, state.in_flight_bytes >= IN_FLIGHT_BYTES);
        while let Some(done) = state.unsynced.pop_front_if(|it| it.ticket <= synced) {
            state.in_flight_bytes -= done.batch.bytes;
            wakers.extend(done.batch.resolve(done.results));
        }
        state.woken.on_woken(wakers.len());
        let waits = !state.unsynced.is_empty();
        drop(state);
        wakers.into_iter().for_each(Waker::wake);
        if was_full {
            self.notify();
        }
        waits
    }
}

impl State {
    fn queued_from(&mut self, from: u64) -> Option<(u64, &mut Write)> {
        self.queued.iter_mut().find_map(|batch| {
            let index = from.saturating_sub(batch.outcomes.first);
            Some((batch.outcomes.first + index, batch.writes.get_mut(index as usize)?))
        })
    }

    fn push(&mut self, origin: &WriteOrigin, write: Write, bytes: u64) -> Submitted {
        if self.queued.back().is_none_or(|batch| batch.bytes >= BATCH_BYTES) {
            let outcomes = Arc::new(Outcomes { first: self.accepted, ..Outcomes::default() });
            self.queued.push_back(Batch {
                writes: Vec::new(),
                bytes: 0,
                outcomes,
                origins: Vec::new(),
            });
        }
        let batch = self.queued.back_mut().expect("a batch is open");
        batch.writes.push(write);
        match batch.origins.last_mut() {
            Some((last, count)) if last.is_same(origin) => *count += 1,
            _ => batch.origins.push((origin.clone(), 1)),
        }
        batch.bytes += bytes;
        self.queued_bytes += bytes;
        self.accepted += 1;
        self.woken.on_call();
        Submitted::Queued(Arc::clone(&batch.outcomes), batch.writes.len() - 1)
    }
}

impl Outcomes {
    /// Returns the outcome of a write, once the batch is complete.
    pub(super) fn of(&self, index: usize) -> Option<&Outcome> {
        let results = self.results.get()?;
        results.get(index).or_else(|| results.last())
    }

    /// Returns the mark under which the failure of a write is held. Its number is unique.
    pub(super) const fn mark(&self, index: usize) -> Mark {
        Mark { number: self.first + index as u64, time: 0 }
    }

    /// Notes that a write is not awaited. If it fails, the next one of its origin reports that.
    pub(super) fn abandon(&self, index: usize, origin: &WriteOrigin) {
        lock(&self.waiters).abandoned.push(index);
        if let Some(Err(failure)) = self.of(index) {
            origin.on_failure(self.mark(index).number, false, &format_args!("{failure:?}"));
            origin.release(self.mark(index));
        }
    }
}

impl Batch {
    /// Completes the batch, and returns the tasks to wake.
    fn resolve(&self, results: Vec<Outcome>) -> impl Iterator<Item = Waker> + use<> {
        let waiters = &mut *lock(&self.outcomes.waiters);
        // A failure must be known before a later write of the batch can see its own outcome.
        if results.iter().any(Result::is_err) {
            self.record_failures(&results, waiters);
        }
        self.outcomes.results.get_or_init(|| results);
        std::mem::take(waiters).wakers.into_iter().map(|(_, waker)| waker)
    }

    #[cold]
    fn record_failures(&self, results: &[Outcome], waiters: &Waiters) {
        let abandoned = SortedSet::from_iter(waiters.abandoned.iter().copied());
        let awaited = SortedSet::from_iter(waiters.wakers.iter().map(|(index, _)| *index));
        let origins = self.origins.iter().flat_map(|(origin, count)| repeat_n(origin, *count));
        for (index, origin) in origins.enumerate() {
            let Some(Err(failure)) = results.get(index).or_else(|| results.last()) else {
                continue;
            };
            let at = self.outcomes.mark(index);
            if abandoned.contains(&index) {
                origin.on_failure(at.number, false, &format_args!("{failure:?}"));
            } else if !awaited.contains(&index) {
                origin.hold(at);
            }
        }
    }
}

/// A write before it is queued, with the function that predicts its effect on the size of the content.
struct ProposedWrite<'a, G> {
    queue: &'a WriteQueue,
    write: &'a Write,
    bytes: u64,
    growth: G,
}

impl<G: Fn(Write) -> NetChange> Proposed for ProposedWrite<'_, G> {
    fn demand(&self) -> Demand {
        let state = lock(&self.queue.state);
        let unsynced = state.unsynced.front().map(|it| &it.batch);
        let oldest = unsynced.or_else(|| state.sent.front()).or_else(|| state.queued.front());
        Demand {
            bytes: self.bytes,
            entries: 0,
            pending_bytes: state.queued_bytes + state.in_flight_bytes,
            pending_writes: oldest.map_or(0, |batch| state.accepted - batch.outcomes.first),
            ends_job: false,
        }
    }

    fn adds_data(&self) -> bool {
        Content::adds_data(self.write)
    }

    fn entries(&self) -> u64 {
        match self.write {
            Write::Extend(pairs) => pairs.len() as u64,
            Write::InsertAt(_, values) => values.len() as u64,
            _ => 1,
        }
    }

    fn effect(&self, _: bool) -> Option<Effect> {
        Some(Effect::new(self.bytes, (self.growth)(self.write.clone())))
    }
}

impl From<WriteError> for Failure {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::TooLarge { size, .. } => Self::TooLarge(size),
            WriteError::OutOfRange { .. } => Self::OutOfRange,
            WriteError::Full { .. }
            | WriteError::Overflow
            | WriteError::NoPosition
            | WriteError::TooManyReplicas => Self::Full(error.to_string()),
            WriteError::NotFound => Self::NotFound,
            WriteError::Closed => Self::Closed,
            WriteError::Incompatible(why) => Self::Unavailable(why),
            _ => Self::Unavailable(error.to_string()),
        }
    }
}

/// Returns the size of a write's keys and values.
fn payload(write: &Write) -> usize {
    match write {
        Write::Insert(key, value) | Write::Replace(key, value) => key.len() + value.len(),
        Write::Extend(pairs) => pairs.iter().map(|(key, value)| key.len() + value.len() + 1).sum(),
        Write::Remove(key) => key.len(),
        Write::RemoveMany(all) | Write::InsertAt(_, all) => all.iter().map(|it| it.len() + 1).sum(),
        _ => 0,
    }
}
