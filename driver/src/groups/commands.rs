//! Commands of one node in one group: on their way to the loop, and until their outcome.

mod call;
mod gap;

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
    task::Waker,
};

use bytes::{Bytes, BytesMut};
use mosaik_proto::{
    groups::{Index, Outcome, Rejection},
    ids::GroupId,
    limits,
    streams::item,
    time::Instant,
};

pub(crate) use self::call::{Call, Ending, Until, Word};
use self::gap::Gap;
pub use self::gap::UnsentWrite;
use super::{answers::Said, crowd::Crowd};
use crate::sync::cell::lock;

/// If the open batch has less room than this, it gets another buffer.
const ROOM: usize = 512;
/// The size of a batch's buffer.
const BUFFER: usize = limits::BATCH_BYTES as usize + ROOM;
/// Commands at which a batch is closed. The core opens its window in quarters, so this always fits.
const BATCH_COMMANDS: u32 = limits::COMMANDS_IN_FLIGHT as u32 / 4;
/// Memory that a queued command needs besides its encoding.
const OVERHEAD: u64 = 160;

/// Commands that the loop takes together.
#[derive(Debug)]
pub(crate) struct Batch {
    pub(crate) first: u64,
    pub(crate) count: u32,
    pub(crate) data: Bytes,
}

/// The moment at which the loop is to look again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Again {
    /// Behind other tasks that are ready.
    NextTurn,
    /// At this moment, unless the group is announced before.
    At(Instant),
}

/// The reason why a command was not taken.
#[derive(Debug)]
pub(crate) enum Refused<E> {
    /// The group takes no more commands, for this reason.
    Ended(Rejection),
    /// The queue is full, or was since a caller last received this error.
    Full,
    /// An earlier write failed unnoticed. Holds the count of such refusals, this one included.
    Gap(u64),
    /// The command could not be written.
    Unwritten(E),
}

/// Commands that follow each other, of one call.
#[derive(Debug)]
struct Part {
    first: u64,
    count: u32,
    /// The call that waits for these commands; `None` once it was told of them.
    call: Option<Arc<Call>>,
}

impl Part {
    const fn end(&self) -> u64 {
        self.first + self.count as u64
    }

    /// The places of the part's commands, if command number `first` stands at `index`.
    const fn places(&self, first: u64, index: Index) -> (Index, Index) {
        let place = index.0 + (self.first - first);
        (Index(place), Index(place + self.count as u64 - 1))
    }
}

/// The batch that is being filled.
#[derive(Debug, Default)]
struct Open {
    data: BytesMut,
    count: u32,
    /// True if the last command was large: the next will be too, so begin with the long form of its
    /// length.
    long: bool,
}

impl Open {
    fn is_full(&self) -> bool {
        self.data.len() >= limits::BATCH_BYTES as usize || self.count >= BATCH_COMMANDS
    }
}

#[derive(Debug, Default)]
struct State {
    /// Full batches, oldest first.
    full: VecDeque<Batch>,
    open: Open,
    /// Commands and bytes that were accepted, and those that the loop took.
    accepted: (u64, u64),
    taken: (u64, u64),
    /// Commands with an outcome.
    ended_commands: u64,
    /// Commands and bytes that the core allows in all.
    window: (u64, u64),
    /// Commands without an outcome, oldest first. Bounded by the window and the queue's limit.
    parts: VecDeque<Part>,
    /// Memory for parts that end together; empty.
    spare: Vec<Part>,
    /// The first command behind those whose callers wait until the leader has them.
    fed: u64,
    growth: Growth,
    ended: Option<Rejection>,
    /// True from an overflow until a caller has received the error.
    overflowed: bool,
    /// Calls that were refused because of the gap, ever.
    gap_refusals: u64,
}

/// The reasons for which the loop leaves the open batch to grow.
#[derive(Debug, Default)]
struct Growth {
    crowd: Crowd,
    /// True if the loop looked while some callers were awaited, and looks again.
    deferred: bool,
    /// The moment until which the open batch is left at most.
    held: Option<Instant>,
}

/// The commands of one node in one group, numbered from 0 in the order of their calls.
#[derive(Debug)]
pub(crate) struct CommandQueue {
    state: Mutex<State>,
    gap: Arc<Gap>,
    /// Memory for commands that the core has not taken yet.
    limit: u64,
}

impl CommandQueue {
    pub(crate) fn new(group: GroupId) -> Self {
        let gap = Arc::new(Gap::new(group));
        Self { state: Mutex::default(), gap, limit: limits::COMMANDS_QUEUED_BYTES }
    }

    // --- the loop's side -------------------------------------------------------------------

    /// The next batch, within the window.
    pub(crate) fn take(&self, now: Instant) -> Option<Batch> {
        let state = &mut *lock(&self.state);
        state.growth.deferred = false;
        if state.full.is_empty() && state.open.count > 0 {
            state.growth.deferred = state.growth.crowd.is_coming(state.open.count as usize);
            if state.growth.deferred || state.hold(now) {
                return None;
            }
            // The taker closes the batch: a lone command leaves at once, load makes batches.
            state.close_batch();
        }
        let next = state.full.front()?;
        let (count, bytes) = (u64::from(next.count), next.data.len() as u64);
        let alone = state.taken.0 == state.ended_commands;
        let fits = state.taken.1 + bytes <= state.window.1 || alone;
        if state.taken.0 + count > state.window.0 || !fits {
            return None;
        }
        state.taken.0 += count;
        state.taken.1 += bytes;
        state.full.pop_front()
    }

    /// The moment at which the loop is to look again at commands that it did not take.
    pub(crate) fn again(&self) -> Option<Again> {
        let state = lock(&self.state);
        if state.growth.deferred { Some(Again::NextTurn) } else { state.growth.held.map(Again::At) }
    }

    /// Notes how much the core allows in all. True if commands wait.
    pub(crate) fn open_window(&self, commands: u64, bytes: u64) -> bool {
        let mut state = lock(&self.state);
        state.window = (commands, bytes);
        state.accepted.0 > state.taken.0
    }

    /// Tells callers that the leader has their commands in its log.
    pub(crate) fn taken(&self, first: u64, count: u32, index: Index, wakers: &mut Vec<Waker>) {
        let state = &mut *lock(&self.state);
        if first >= state.fed || self.gap.is_open() {
            return;
        }
        let end = first + u64::from(count);
        // A part that the leader has only some commands of is settled by its outcome.
        let from = state.parts.partition_point(|part| part.first < first);
        let to = state.parts.partition_point(|part| part.end() <= end);
        for part in state.parts.range_mut(from..to.max(from)) {
            if let Some(call) = part.call.take_if(|call| call.until == Until::Taken) {
                let (from, to) = part.places(first, index);
                wakers.extend(call.note(part.count as usize, Ending::Committed(from, to)));
            }
        }
    }

    // --- the executor's side ---------------------------------------------------------------

    /// Tells callers that their commands ended. True if the loop is to look again.
    pub(crate) fn ended(
        &self,
        first: u64,
        count: u32,
        word: &Word,
        answer: impl Fn(Index) -> Option<Said>,
        wakers: &mut Vec<Waker>,
    ) -> bool {
        let end = first + u64::from(count);
        let mut parts = {
            let state = &mut *lock(&self.state);
            state.ended_commands += u64::from(count);
            let mut parts = std::mem::take(&mut state.spare);
            state.remove_parts(first, end, &mut parts);
            parts
        };
        // Callers are told one at a time, and not all under their lock: others call in the
        // meantime.
        let before = wakers.len();
        for part in parts.drain(..) {
            let Some(call) = &part.call else { continue };
            if !matches!(word.outcome, Outcome::Committed { .. }) {
                call.fail(&self.gap, part.first);
            }
            let ending = match word.ending(|index| part.places(first, index)) {
                // The caller must not conclude that its earlier writes succeeded too.
                Ending::Committed(..) if self.gap.precedes(part.first) => Ending::Unknown,
                Ending::Committed(at, _) if call.until == Until::Answered => {
                    Ending::Answered(Box::new((at, answer(at))))
                }
                ending => ending,
            };
            wakers.extend(call.note(part.count as usize, ending));
        }
        let state = &mut *lock(&self.state);
        state.growth.crowd.on_woken(wakers.len() - before);
        state.spare = parts;
        state.ripens()
    }

    /// Ends all calls, because the group was left or the loop is gone: commands that the core never
    /// had are refused, the rest are unknown.
    pub(crate) fn end(&self) {
        let (parts, taken) = {
            let state = &mut *lock(&self.state);
            state.ended.get_or_insert(Rejection::Closed);
            state.full.clear();
            state.open.data.clear();
            (std::mem::take(&mut state.parts), state.taken.0)
        };
        for part in parts {
            let Some(call) = part.call else { continue };
            call.fail(&self.gap, part.first);
            let refused = part.first >= taken;
            let ending = if refused { Ending::Closed(None) } else { Ending::Unknown };
            if let Some(waker) = call.note(part.count as usize, ending) {
                waker.wake();
            }
        }
    }

    /// Refuses all commands of a group that never starts.
    pub(crate) fn refuse(&self, why: Rejection) {
        lock(&self.state).ended = Some(why);
    }

    // --- the handles' side -----------------------------------------------------------------

    /// Takes a command of the state machine itself, which neither causes nor reports a gap. `write`
    /// appends it to the batch with its length in front, in the long form if asked to, and returns
    /// its payload's length. True if the loop is to look.
    pub(crate) fn call<E>(
        &self,
        until: Until,
        write: impl FnOnce(&mut BytesMut, bool) -> Result<usize, E>,
    ) -> Result<(Arc<Call>, bool), Refused<E>> {
        let call = Call::new(1, until);
        call.set_awaited();
        let state = &mut *lock(&self.state);
        if state.queued_bytes() >= self.limit {
            return Err(Refused::Full);
        }
        let first = state.push(&call, write)?;
        Ok((call, first))
    }

    /// Takes the first command of a call of the application, as [`call`](Self::call) does.
    #[inline]
    pub(crate) fn submit<E>(
        &self,
        call: &Arc<Call>,
        write: impl FnOnce(&mut BytesMut, bool) -> Result<usize, E>,
    ) -> Result<bool, Refused<E>> {
        let state = &mut *lock(&self.state);
        if state.ended.is_none() {
            self.admit(state)?;
            if self.gap.is_open() {
                state.gap_refusals += 1;
                return Err(Refused::Gap(state.gap_refusals));
            }
        }
        state.push(call, write)
    }

    /// Takes a further command of a call. The limit applies to whole calls, so it is not checked.
    pub(crate) fn push<E>(
        &self,
        call: &Arc<Call>,
        write: impl FnOnce(&mut BytesMut, bool) -> Result<usize, E>,
    ) -> Result<bool, Refused<E>> {
        lock(&self.state).push(call, write)
    }

    /// True if a call that got [`Refused::Gap`] and was dropped unawaited may be pushed after all:
    /// no other call has been made since, so the order holds.
    pub(crate) fn readmit(&self, refusal: u64) -> bool {
        let state = &mut *lock(&self.state);
        state.gap_refusals == refusal && self.gap.is_open() && self.admit::<()>(state).is_ok()
    }

    /// Refuses calls from an overflow on, so that the accepted ones have no hole.
    fn admit<E>(&self, state: &mut State) -> Result<(), Refused<E>> {
        if !state.overflowed && state.queued_bytes() >= self.limit {
            state.overflowed = true;
            self.gap.on_overflow(self.limit);
        }
        if state.overflowed { Err(Refused::Full) } else { Ok(()) }
    }

    /// Notes that a caller has received this error, so later writes hide nothing.
    pub(crate) fn on_reported(&self, why: Rejection) {
        match why {
            Rejection::QueueFull => lock(&self.state).overflowed = false,
            Rejection::EarlierWriteFailed => self.gap.close(),
            _ => {}
        }
    }

    /// Stands for a write that failed before it was queued.
    pub(crate) fn unsent(&self) -> UnsentWrite {
        UnsentWrite(Some((Arc::clone(&self.gap), lock(&self.state).accepted.0)))
    }

    /// True if commands wait for the loop.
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

    #[inline]
    fn push<E>(
        &mut self,
        call: &Arc<Call>,
        write: impl FnOnce(&mut BytesMut, bool) -> Result<usize, E>,
    ) -> Result<bool, Refused<E>> {
        if let Some(why) = self.ended {
            return Err(Refused::Ended(why));
        }
        let first = self.accepted.0 == self.taken.0;
        self.write(write).map_err(Refused::Unwritten)?;
        self.accept(call);
        let ripe = self.ripens();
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
        if self.open.data.capacity() - self.open.data.len() < ROOM {
            self.open.data.reserve(BUFFER);
        }
        let payload = write(&mut self.open.data, long)?;
        self.open.long = payload >= item::LONG_FROM;
        let form = if self.open.long || long { item::LONG } else { item::SHORT };
        self.accepted.1 += (payload + form) as u64;
        Ok(())
    }

    /// Adds the command that was just written to its call.
    fn accept(&mut self, call: &Arc<Call>) {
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
            self.growth.crowd.on_call();
            self.parts.push_back(Part { first: number, count: 1, call: Some(Arc::clone(call)) });
        }
    }

    /// True if the open batch is to wait for more commands, or for an outcome of those under way.
    fn hold(&mut self, now: Instant) -> bool {
        self.is_small() && now < *self.growth.held.get_or_insert(now + limits::COMMANDS_HOLD)
    }

    /// True if the open batch has less than what is under way.
    fn is_small(&self) -> bool {
        let under_way = self.taken.0.saturating_sub(self.ended_commands);
        !self.open.is_full() && (self.open.count as u64) < under_way
    }

    /// True, once, if the open batch was held and is not small any more.
    fn ripens(&mut self) -> bool {
        self.growth.held.is_some() && !self.is_small() && self.growth.held.take().is_some()
    }

    fn close_batch(&mut self) {
        let count = std::mem::take(&mut self.open.count);
        self.growth.crowd.on_batch();
        self.growth.held = None;
        if count > 0 {
            let data = self.open.data.split().freeze();
            self.full.push_back(Batch { first: self.accepted.0 - u64::from(count), count, data });
        }
    }

    /// Takes out the parts of these commands.
    fn remove_parts(&mut self, first: u64, end: u64, into: &mut Vec<Part>) {
        self.cut_at(first);
        self.cut_at(end);
        // Outcomes come in order, except for commands that were given up.
        let from = self.parts.partition_point(|part| part.first < first);
        let to = self.parts.partition_point(|part| part.first < end);
        into.extend(self.parts.drain(from..to));
    }

    /// Cuts in two the part that begins before this command and ends behind it.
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
