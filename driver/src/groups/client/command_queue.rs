//! The queue of this node's commands in one group, from submission until their outcome is known.

mod proposal;

use std::{
    collections::VecDeque,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    task::Waker,
};

use bytes::{Bytes, BytesMut};
use mosaik_proto::{
    groups::{Index, Outcome, Rejection},
    ids::GroupId,
    internal::admission::Demand,
    limits,
    streams::item,
    time::Instant,
};

pub(crate) use self::proposal::{Completion, Proposal, RangeOutcome, Until};
use super::{
    caller::WriteLoad,
    current_request,
    wake_batch::WakeBatch,
    write_options::{Revision, WriteOptions},
    write_scope::{QueueState, UnsentWrite, WriteOrigin, WriteScope},
};
use crate::{
    groups::apply::response_cache::EncodedResponse, runtime::clock::Clock, sync::watch::lock,
};

/// The size of commands that gain nothing from a kept buffer, which each idle group would hold.
const LARGE_COMMAND_BYTES: usize = 16 * 1024;
/// The largest buffer that is kept for the next batch. A buffer grows by doubling.
const KEPT_BUFFER_BYTES: usize = 2 * limits::BATCH_BYTES as usize;
/// The maximum number of commands in a batch. The core opens its flow-control window in quarters,
/// so a batch of this size always fits.
const BATCH_COMMANDS: u32 = limits::COMMANDS_IN_FLIGHT as u32 / 4;
/// Memory that a queued command needs besides its encoding.
const OVERHEAD: u64 = 160;

/// A batch of encoded commands, which the event loop proposes together.
#[derive(Debug)]
pub(crate) struct Batch {
    pub(crate) first: u64,
    pub(crate) count: u32,
    pub(crate) data: Bytes,
}

/// When the event loop should poll the queue again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NextPoll {
    /// After yielding to other ready tasks.
    NextTurn,
    /// At this time, unless the group notifies the event loop earlier.
    At(Instant),
}

/// The reason why a command was not queued.
#[derive(Debug)]
pub(crate) enum Refused<E> {
    /// The group no longer accepts commands, for this reason.
    Ended(Rejection),
    /// The queue overflowed, and the caller has not received that error yet.
    Full,
    /// The command could not be encoded.
    Unwritten(E),
}

/// Consecutive commands that belong to one proposal.
#[derive(Debug)]
struct Part {
    first: u64,
    count: u32,
    /// The proposal that waits for these commands; `None` once it has been completed.
    call: Option<Arc<Proposal>>,
}

impl Part {
    const fn end(&self) -> u64 {
        self.first + self.count as u64
    }

    /// Returns the log indexes of this part's first and last command, given that command number
    /// `first` has log index `index`.
    const fn indexes(&self, first: u64, index: Index) -> (Index, Index) {
        let offset = index.0 + (self.first - first);
        (Index(offset), Index(offset + self.count as u64 - 1))
    }
}

/// The batch that is being filled.
#[derive(Debug, Default)]
struct Open {
    data: BytesMut,
    count: u32,
    /// True if the last command was large. The next one probably is too, so it starts with a long
    /// length prefix.
    long: bool,
}

impl Open {
    fn is_full(&self) -> bool {
        self.data.len() >= limits::BATCH_BYTES as usize || self.count >= BATCH_COMMANDS
    }

    /// Takes the commands in an allocation of exactly their size. The log keeps that allocation, and
    /// counts only the commands against its limit (MEM-11).
    fn take_data(&mut self, count: u32) -> Bytes {
        let are_large = self.data.len() > count as usize * LARGE_COMMAND_BYTES;
        if are_large || self.data.capacity() > KEPT_BUFFER_BYTES {
            return Vec::from(std::mem::take(&mut self.data)).into_boxed_slice().into();
        }
        let data = Bytes::copy_from_slice(&self.data);
        self.data.clear();
        data
    }
}

#[derive(Debug, Default)]
struct State {
    /// Full batches, oldest first.
    full: VecDeque<Batch>,
    open: Open,
    /// Cumulative commands and bytes: those accepted from callers, and those that the event loop
    /// took.
    accepted: (u64, u64),
    taken: (u64, u64),
    /// The number of commands whose outcome is known.
    ended_commands: u64,
    /// The value of `taken` after each batch that has not ended, and the bytes of those that have.
    batch_ends: VecDeque<(u64, u64)>,
    ended_bytes: u64,
    /// The flow-control window: the cumulative commands and bytes that the core accepts.
    window: (u64, u64),
    /// Commands without an outcome, oldest first. Bounded by the window and the queue's limit.
    parts: VecDeque<Part>,
    /// An empty vector that `ended` reuses to avoid an allocation.
    spare: Vec<Part>,
    /// One past the sequence number of the last command that was submitted with `feed`.
    fed: u64,
    /// The same for the last write that may be the effect of a job.
    ordinary_end: u64,
    /// The commands with a deadline that the core has not been told of, in order.
    deadlines: VecDeque<(u64, Instant)>,
    /// The number of calls that have taken such writes from `parts`, and may yet record failures.
    completing: u32,
    /// The held commands before this number are revised.
    revised: u64,
    /// True until a task has revised all held commands.
    is_holding: bool,
    batching: Batching,
    ended: Option<Rejection>,
}

/// The state that decides whether the event loop delays the open batch to let it grow.
#[derive(Debug, Default)]
struct Batching {
    woken: WakeBatch,
    /// True if the batch was delayed by one turn because more callers are expected.
    deferred: bool,
    /// The latest time until which the open batch is delayed.
    held: Option<Instant>,
}

/// The commands of one node in one group, numbered from 0 in submission order.
#[derive(Debug)]
pub(crate) struct CommandQueue {
    group: GroupId,
    clock: Clock,
    state: Mutex<State>,
    /// The scope from which those of the handles come.
    pub(crate) scope: WriteScope,
    /// The memory limit, in bytes, for commands that the core has not taken yet.
    limit: u64,
    /// True if the state has deadlines. It saves other batches a lock.
    has_deadlines: AtomicBool,
    /// One past the number of the last held command. It changes while the state is locked.
    held_end: AtomicU64,
}

impl CommandQueue {
    pub(crate) fn new(group: GroupId, runtime: Clock) -> Self {
        let scope = WriteScope::root(group, runtime.clone());
        Self {
            group,
            clock: runtime,
            state: Mutex::default(),
            scope,
            limit: limits::COMMANDS_QUEUED_BYTES,
            has_deadlines: AtomicBool::new(false),
            held_end: AtomicU64::new(0),
        }
    }

    // --- called by the event loop ----------------------------------------------------------

    /// Takes the next batch, if it is ready and fits the flow-control window.
    pub(crate) fn take(&self, now: Instant) -> Option<Batch> {
        let state = &mut *lock(&self.state);
        state.batching.deferred = false;
        if state.full.is_empty() && state.open.count > 0 {
            state.batching.deferred = state.batching.woken.expects_more(state.open.count as usize);
            if state.batching.deferred || state.hold(now) {
                return None;
            }
            // Closing the batch here sends a lone command at once and forms larger batches under
            // load.
            state.close_batch();
        }
        let next = state.full.front()?;
        let (count, bytes) = (u64::from(next.count), next.data.len() as u64);
        // With nothing in flight, no outcome would ever widen the window for a batch that exceeds
        // it.
        let alone = state.taken.0 == state.ended_commands;
        let fits = state.taken.1 + bytes <= state.window.1 || alone;
        if state.taken.0 + count > state.window.0 || !fits {
            return None;
        }
        state.taken.0 += count;
        state.taken.1 += bytes;
        state.batch_ends.push_back(state.taken);
        state.full.pop_front()
    }

    /// Takes the deadlines of the batch that was just taken.
    #[inline]
    pub(crate) fn take_deadlines(&self) -> Option<Vec<(u64, Instant)>> {
        if !self.has_deadlines.load(Relaxed) {
            return None;
        }
        let state = &mut *lock(&self.state);
        let count = state.deadlines.partition_point(|(command, _)| *command < state.taken.0);
        self.has_deadlines.store(count < state.deadlines.len(), Relaxed);
        Some(state.deadlines.drain(..count).collect())
    }

    /// Returns the end of the held commands, if any of them has this number or a later one.
    #[inline]
    pub(crate) fn held_from(&self, first: u64) -> Option<u64> {
        Some(self.held_end.load(Relaxed)).filter(|end| first < *end)
    }

    /// Returns when the event loop should poll again for commands that it delayed.
    pub(crate) fn next_poll(&self) -> Option<NextPoll> {
        let state = lock(&self.state);
        if state.batching.deferred {
            Some(NextPoll::NextTurn)
        } else {
            state.batching.held.map(NextPoll::At)
        }
    }

    /// Sets the flow-control window. Returns true if commands are queued.
    pub(crate) fn open_window(&self, commands: u64, bytes: u64) -> bool {
        let mut state = lock(&self.state);
        state.window = (commands, bytes);
        state.accepted.0 > state.taken.0
    }

    /// Completes `feed` proposals whose commands the leader has appended to its log.
    pub(crate) fn taken(&self, first: u64, count: u32, index: Index, wakers: &mut Vec<Waker>) {
        let state = &mut *lock(&self.state);
        if first >= state.fed {
            return;
        }
        let end = first + u64::from(count);
        // A part that was only partly appended is completed later, by its outcome.
        let from = state.parts.partition_point(|part| part.first < first);
        let to = state.parts.partition_point(|part| part.end() <= end);
        for part in state.parts.range_mut(from..to.max(from)) {
            let number = part.first;
            // A proposal whose future was dropped has no caller, and may still fail.
            let is_done = |call: &mut Arc<Proposal>| {
                call.until == Until::Taken
                    && Arc::strong_count(call) > 1
                    && !call.follows_failure(number)
            };
            if let Some(call) = part.call.take_if(is_done) {
                call.succeed(number);
                let (from, to) = part.indexes(first, index);
                wakers.extend(call.note(part.count as usize, Completion::Committed(from, to)));
            }
        }
    }

    // --- called by the executor ------------------------------------------------------------

    /// Completes the proposals of a range of commands. Returns true if the event loop must be
    /// notified because a delayed batch is now ready.
    ///
    /// Write step 12 begins here, on the executor. That wakes the callers together, so that their
    /// next commands form one batch. Next: `Stage::poll` in `execute.rs`.
    pub(crate) fn ended(
        &self,
        first: u64,
        count: u32,
        range: &RangeOutcome,
        answer: impl Fn(Index) -> Option<EncodedResponse>,
        wakers: &mut Vec<Waker>,
    ) -> bool {
        let end = first + u64::from(count);
        let (mut parts, completing) = {
            let state = &mut *lock(&self.state);
            state.ended_commands += u64::from(count);
            while let Some((_, bytes)) =
                state.batch_ends.pop_front_if(|(commands, _)| *commands <= state.ended_commands)
            {
                state.ended_bytes = bytes;
            }
            let mut parts = std::mem::take(&mut state.spare);
            state.remove_parts(first, end, &mut parts);
            let completing = u32::from(first < state.ordinary_end);
            state.completing += completing;
            (parts, completing)
        };
        // Complete the proposals without holding the queue's lock, so that other callers can
        // submit.
        let before = wakers.len();
        for part in parts.drain(..) {
            let Some(call) = &part.call else { continue };
            if !matches!(range.outcome, Outcome::Committed { .. }) {
                call.fail(part.first);
            }
            let mut completion = range.completion(|index| part.indexes(first, index));
            if let Completion::Committed(at, _) = completion {
                call.succeed(part.first);
                if call.until == Until::Answered {
                    let response = answer(at);
                    let bytes = response.as_ref().and_then(Option::as_deref);
                    call.on_response(bytes, part.first);
                    completion = Completion::Answered(Box::new((at, response)));
                }
                // The caller must not conclude that its earlier writes succeeded too.
                if call.follows_failure(part.first) {
                    completion = Completion::Unknown;
                }
            }
            wakers.extend(call.note(part.count as usize, completion));
        }
        let state = &mut *lock(&self.state);
        state.batching.woken.on_woken(wakers.len() - before);
        state.spare = parts;
        state.completing -= completing;
        state.end_hold()
    }

    /// Fails all proposals, because the node left the group or shut down. Commands that never
    /// reached the core are rejected; the outcome of the others is unknown.
    pub(crate) fn end(&self) {
        let (parts, taken, why) = {
            let state = &mut *lock(&self.state);
            let why = *state.ended.get_or_insert(Rejection::Closed);
            state.full.clear();
            state.open.data.clear();
            state.completing += 1;
            (std::mem::take(&mut state.parts), state.taken.0, why)
        };
        for part in parts {
            let Some(call) = part.call else { continue };
            call.fail(part.first);
            let completion = match why {
                Rejection::Deleted => Completion::Rejected(why),
                _ if part.first >= taken => Completion::Closed(None),
                _ => Completion::Unknown,
            };
            if let Some(waker) = call.note(part.count as usize, completion) {
                waker.wake();
            }
        }
        lock(&self.state).completing -= 1;
    }

    /// Refuses all commands of a group that never starts.
    pub(crate) fn refuse(&self, why: Rejection) {
        lock(&self.state).ended = Some(why);
    }

    // --- called by handles -----------------------------------------------------------------

    /// Queues a background command, which is exempt from the unreported-failure check.
    ///
    /// `write` appends the length-prefixed command to the batch, with a long prefix if its flag is
    /// set, and returns the payload's length. The returned flag is true if the event loop must be
    /// notified.
    pub(crate) fn call<E>(
        &self,
        until: Until,
        write: impl FnOnce(&mut BytesMut, bool) -> Result<usize, E>,
    ) -> Result<(Arc<Proposal>, bool), Refused<E>> {
        let call = Proposal::new(1, until, WriteOptions::default(), None);
        let state = &mut *lock(&self.state);
        if state.queued_bytes() >= self.limit {
            return Err(Refused::Full);
        }
        let first = state.push(&call, write)?;
        Ok((call, first))
    }

    /// Queues the first command of an application's proposal, like [`call`](Self::call). Returns
    /// its number too.
    ///
    /// Write step 3, in the caller's task. One lock covers the check for room, the
    /// command's number and its place in the batch, so the order of the numbers is that of the
    /// bytes. The loop is notified only for the first waiting command, or to end a delay; the
    /// others join the batch meanwhile. Next: `LoopHandler::next`, which calls
    /// [`take`](Self::take).
    #[inline]
    pub(crate) fn submit<E>(
        &self,
        call: &Arc<Proposal>,
        write: impl FnOnce(&mut BytesMut, bool) -> Result<usize, E>,
    ) -> Result<(u64, bool), Refused<E>> {
        let state = &mut *lock(&self.state);
        if let Some(origin) = call.origin.as_ref().filter(|_| state.ended.is_none())
            && !origin.has_room(state.for_admission(self.limit))
        {
            return Err(Refused::Full);
        }
        let wakes = state.push_for_application(call, write)?;
        if call.options.revision.is_some() {
            self.held_end.store(state.accepted.0, Relaxed);
        }
        Ok((self.on_queued(state), wakes))
    }

    /// Returns true if the caller has to start the task that revises the held commands.
    pub(super) fn begin_hold(&self) -> bool {
        !std::mem::replace(&mut lock(&self.state).is_holding, true)
    }

    pub(crate) fn is_holding(&self) -> bool {
        lock(&self.state).is_holding
    }

    /// Takes the next command to revise. Without one, ends the hold and returns the number to release.
    pub(super) fn next_held(&self) -> Result<(u64, Revision), u64> {
        let state = &mut *lock(&self.state);
        let held = state.first_held().map(|(command, revision)| (command, revision.clone()));
        state.is_holding = held.is_some();
        state.revised = held.as_ref().map_or(state.accepted.0, |(command, _)| command + 1);
        held.ok_or(state.revised)
    }

    /// Returns true if a command that has no outcome is not revised yet.
    pub(crate) fn has_held(&self) -> bool {
        let state = lock(&self.state);
        state.is_holding && state.first_held().is_some()
    }

    /// Gives the last command the deadline of the request that has made it, and returns its number.
    #[inline]
    fn on_queued(&self, state: &mut State) -> u64 {
        let command = state.accepted.0 - 1;
        if let Some(deadline) = current_request::on_queued(&self.group, command, &self.clock) {
            self.set_deadline(state, command, deadline);
        }
        command
    }

    /// Makes the core reject a command. Returns false if it has taken the command already.
    pub(super) fn abandon(&self, command: u64) -> bool {
        let state = &mut *lock(&self.state);
        let is_queued = command >= state.taken.0;
        if is_queued {
            self.set_deadline(state, command, Instant::ZERO);
        }
        is_queued
    }

    fn set_deadline(&self, state: &mut State, command: u64, deadline: Instant) {
        let at = state.deadlines.partition_point(|(earlier, _)| *earlier < command);
        state.deadlines.insert(at, (command, deadline));
        self.has_deadlines.store(true, Relaxed);
    }

    /// Queues a further command of a proposal. The limit applies to whole proposals, so it is not
    /// checked.
    pub(crate) fn push<E>(
        &self,
        call: &Arc<Proposal>,
        write: impl FnOnce(&mut BytesMut, bool) -> Result<usize, E>,
    ) -> Result<(u64, bool), Refused<E>> {
        let state = &mut *lock(&self.state);
        state.push_for_application(call, write).map(|wakes| (self.on_queued(state), wakes))
    }

    /// Returns true if a write that may be the effect of a job is pending.
    pub(crate) fn has_pending_writes(&self) -> bool {
        let state = lock(&self.state);
        state.completing > 0
            || state.parts.front().is_some_and(|part| part.first < state.ordinary_end)
    }

    /// GRP-158: returns true if a write of the current caller may have to report a failure.
    pub(crate) fn may_report(&self, scope: &WriteScope) -> bool {
        // In this order, because a pending write may fail meanwhile.
        !scope.origin(false).is_declared() && (self.has_unawaited_writes() || scope.has_failure())
    }

    fn has_unawaited_writes(&self) -> bool {
        let state = lock(&self.state);
        let mut origins = state.parts.iter().filter_map(|it| it.call.as_ref()?.unawaited_origin());
        state.completing > 0 || origins.any(|origin| !origin.is_declared())
    }

    /// Returns the number that the next command gets.
    pub(crate) fn next_number(&self) -> u64 {
        lock(&self.state).accepted.0
    }

    /// Returns a guard for a write that failed before it was queued.
    pub(crate) fn unsent(&self, origin: WriteOrigin) -> UnsentWrite {
        UnsentWrite::new(origin, self.next_number())
    }

    /// Returns why the queue takes no more commands, once the group has ended.
    pub(crate) fn end_reason(&self) -> Option<Rejection> {
        lock(&self.state).ended
    }

    /// Returns the number of commands that have no outcome yet, and an upper bound on their bytes.
    pub(crate) fn pending(&self) -> Demand {
        let state = lock(&self.state);
        Demand {
            pending_bytes: state.accepted.1.saturating_sub(state.ended_bytes),
            pending_writes: state.accepted.0.saturating_sub(state.ended_commands),
            ..Demand::default()
        }
    }

    /// Returns true if commands are waiting for the event loop.
    pub(crate) fn has_waiting(&self) -> bool {
        let state = lock(&self.state);
        state.accepted.0 > state.taken.0
    }
}

impl State {
    /// The memory of the commands that the core has not taken yet.
    const fn queued_bytes(&self) -> u64 {
        self.accepted.1.saturating_sub(self.taken.1) + (self.accepted.0 - self.taken.0) * OVERHEAD
    }

    fn first_held(&self) -> Option<(u64, &Revision)> {
        let from = self.parts.partition_point(|part| part.first < self.revised);
        let mut parts = self.parts.range(from..);
        parts.find_map(|part| Some((part.first, part.call.as_ref()?.options.revision.as_ref()?)))
    }

    const fn for_admission(&self, limit: u64) -> QueueState {
        QueueState { next: self.accepted.0, bytes: self.queued_bytes(), limit }
    }

    #[inline]
    fn push_for_application<E>(
        &mut self,
        call: &Arc<Proposal>,
        write: impl FnOnce(&mut BytesMut, bool) -> Result<usize, E>,
    ) -> Result<bool, Refused<E>> {
        let before = self.accepted.1;
        let notify = self.push(call, write)?;
        if let Some(origin) = &call.origin {
            if origin.may_be_effect() {
                self.ordinary_end = self.accepted.0;
            }
            if origin.is_in_batch() {
                WriteLoad::add(self.accepted.1 - before, false);
            }
        }
        Ok(notify)
    }

    #[inline]
    fn push<E>(
        &mut self,
        call: &Arc<Proposal>,
        write: impl FnOnce(&mut BytesMut, bool) -> Result<usize, E>,
    ) -> Result<bool, Refused<E>> {
        if let Some(why) = self.ended {
            return Err(Refused::Ended(why));
        }
        let first = self.accepted.0 == self.taken.0;
        self.write(write).map_err(Refused::Unwritten)?;
        self.accept(call);
        let ripe = self.end_hold();
        if self.open.is_full() {
            self.close_batch();
        }
        Ok(first || ripe)
    }

    fn write<E>(
        &mut self,
        write: impl FnOnce(&mut BytesMut, bool) -> Result<usize, E>,
    ) -> Result<(), E> {
        let long = self.open.long;
        let payload = write(&mut self.open.data, long)?;
        self.open.long = payload >= item::LONG_FROM;
        let form = if self.open.long || long { item::LONG } else { item::SHORT };
        self.accepted.1 += (payload + form) as u64;
        Ok(())
    }

    /// Adds the command that was just encoded to its proposal.
    fn accept(&mut self, call: &Arc<Proposal>) {
        let number = self.accepted.0;
        self.accepted.0 += 1;
        self.open.count += 1;
        if call.until == Until::Taken {
            self.fed = self.accepted.0;
        }
        let same =
            |part: &&mut Part| part.call.as_ref().is_some_and(|last| Arc::ptr_eq(last, call));
        if let Some(part) = self.parts.back_mut().filter(same) {
            part.count += 1;
        } else {
            self.batching.woken.on_call();
            self.parts.push_back(Part { first: number, count: 1, call: Some(Arc::clone(call)) });
        }
    }

    /// Returns true if the open batch should wait for more commands or for in-flight ones to
    /// complete.
    fn hold(&mut self, now: Instant) -> bool {
        self.is_small() && now < *self.batching.held.get_or_insert(now + limits::COMMANDS_HOLD)
    }

    /// Returns true if the open batch has fewer commands than are in flight.
    fn is_small(&self) -> bool {
        let in_flight = self.taken.0.saturating_sub(self.ended_commands);
        !self.open.is_full() && (self.open.count as u64) < in_flight
    }

    /// Ends the delay of an open batch that is no longer small. Returns true if it did.
    fn end_hold(&mut self) -> bool {
        self.batching.held.is_some() && !self.is_small() && self.batching.held.take().is_some()
    }

    fn close_batch(&mut self) {
        let count = std::mem::take(&mut self.open.count);
        self.batching.woken.on_batch();
        self.batching.held = None;
        if count > 0 {
            let data = self.open.take_data(count);
            self.full.push_back(Batch { first: self.accepted.0 - u64::from(count), count, data });
        }
    }

    /// Moves the parts of the commands `first..end` to `into`.
    fn remove_parts(&mut self, first: u64, end: u64, into: &mut Vec<Part>) {
        self.cut_at(first);
        self.cut_at(end);
        // Outcomes arrive in order, except for commands that timed out or were rejected.
        let from = self.parts.partition_point(|part| part.first < first);
        let to = self.parts.partition_point(|part| part.first < end);
        into.extend(self.parts.drain(from..to));
    }

    /// Splits the part that contains command `number`, so that a part starts at that command.
    fn cut_at(&mut self, number: u64) {
        let at = self.parts.partition_point(|part| part.end() <= number);
        if let Some(part) = self.parts.get_mut(at).filter(|part| part.first < number) {
            let count = (part.end() - number) as u32;
            part.count -= count;
            let call = part.call.clone();
            self.parts.insert(at + 1, Part { first: number, count, call });
        }
    }
}

#[cfg(test)]
mod tests;
