//! Commands of one node in one group: on their way to the loop, and until their outcome.

use std::{
    collections::VecDeque,
    pin::Pin,
    sync::{Arc, Mutex},
    task::{Context, Poll, Waker},
};

use bytes::{Bytes, BytesMut};
use event_listener::{Event, EventListener};
use mosaik_proto::{
    groups::{Index, Outcome, Rejection},
    limits,
    streams::item,
    time::Instant,
};

use super::{
    answers::{Heard, Said},
    crowd::Crowd,
};
use crate::sync::{answer::Answer, cell::lock};

/// If the open batch has less room than this, it gets another buffer.
const ROOM: usize = 512;
/// The size of a batch's buffer.
const BUFFER: usize = limits::BATCH_BYTES as usize + ROOM;

/// The way in which a call ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// The commands are in force, from the first place to the last.
    Committed(Index, Index),
    /// The command is in force at this place, and this came of it, if that is known.
    Answered(Box<Heard>),
    /// The commands are not in force.
    Rejected(Rejection),
    /// The commands are not in force: the group takes no more, because it was left, or because its
    /// machine failed for the reason given.
    Closed(Option<Arc<str>>),
    /// Some of the commands may be in force.
    Unknown,
    /// The commands are in force, but this member's machine did not apply them.
    Fenced(Index, Index),
}

impl Ending {
    /// The ending as the error of a span, unless all went well.
    pub(super) fn error(&self) -> Option<&dyn std::fmt::Debug> {
        (!matches!(self, Self::Committed(..) | Self::Answered(_))).then_some(self)
    }

    /// The ending of a call whose parts ended like this.
    fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Committed(first, _), Self::Committed(_, last)) => Self::Committed(first, last),
            (
                first @ (Self::Rejected(_) | Self::Closed(_)),
                Self::Rejected(_) | Self::Closed(_),
            ) => first,
            (
                Self::Fenced(first, _) | Self::Committed(first, _),
                Self::Fenced(_, last) | Self::Committed(_, last),
            ) => Self::Fenced(first, last),
            _ => Self::Unknown,
        }
    }
}

/// The word of the group that a call waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Until {
    /// The leader has the command in its log.
    Taken,
    /// The outcome of the command.
    Applied,
    /// The outcome of the command, and what the machine said of it.
    Answered,
}

/// A call of one or several commands. A caller that gives up drops the call; its commands stay
/// under way.
///
/// The answer has a lock of its own, which nobody else wants: callers meet at the lock of all calls
/// only to hand over a command.
#[derive(Debug)]
pub(crate) struct Call {
    until: Until,
    answer: Answer<Ending>,
}

impl Call {
    pub(crate) fn new(commands: usize, until: Until) -> Arc<Self> {
        Arc::new(Self { until, answer: Answer::new(commands) })
    }

    /// The ending of the call, when all of its commands ended.
    pub(crate) fn poll(&self, cx: &mut Context<'_>) -> Poll<Ending> {
        self.answer.poll(cx)
    }

    /// Notes that this many commands of the call ended like this.
    fn note(&self, commands: usize, ending: Ending) -> Option<Waker> {
        self.answer.add(commands, ending, Ending::and)
    }

    /// Gives up this many commands of the call, which were not handed over.
    pub(crate) fn close(&self, commands: usize) {
        // The only one to wake is the caller itself.
        drop(self.note(commands, Ending::Closed(None)));
    }
}

/// The word about commands that ended.
#[derive(Clone, Debug)]
pub(crate) struct Word {
    pub(crate) outcome: Outcome,
    /// True if this member's machine did not apply the commands.
    pub(crate) fenced: bool,
    /// The reason why the group takes no more commands, if that is the outcome.
    pub(crate) closed: Option<Arc<str>>,
}

impl Word {
    /// The ending of commands that stand from one place to another, if they are in force.
    fn ending(&self, places: impl FnOnce(Index) -> (Index, Index)) -> Ending {
        match self.outcome {
            Outcome::Committed { index } => {
                let (first, last) = places(index);
                if self.fenced {
                    Ending::Fenced(first, last)
                } else {
                    Ending::Committed(first, last)
                }
            }
            Outcome::Rejected(Rejection::Closed) => Ending::Closed(self.closed.clone()),
            Outcome::Rejected(why) => Ending::Rejected(why),
            Outcome::Unknown => Ending::Unknown,
        }
    }
}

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
    /// The group was left.
    Ended,
    /// The window is full.
    Full,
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
    /// Commands without an outcome, oldest first. Bounded by the window.
    parts: VecDeque<Part>,
    /// Memory for parts that end together; empty.
    spare: Vec<Part>,
    /// The first command behind those whose callers wait until the leader has them.
    fed: u64,
    growth: Growth,
    ended: bool,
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
#[derive(Debug, Default)]
pub(crate) struct CommandQueue {
    state: Mutex<State>,
    /// Fires when there is room for commands, or at the end.
    room: Event,
}

impl CommandQueue {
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
        let waits = {
            let mut state = lock(&self.state);
            state.window = (commands, bytes);
            state.accepted.0 > state.taken.0
        };
        self.room.notify(usize::MAX);
        waits
    }

    /// Tells callers that the leader has their commands in its log.
    pub(crate) fn taken(&self, first: u64, count: u32, index: Index, wakers: &mut Vec<Waker>) {
        let state = &mut *lock(&self.state);
        if first >= state.fed {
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
            let ending = match word.ending(|index| part.places(first, index)) {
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
            state.ended = true;
            state.full.clear();
            state.open.data.clear();
            (std::mem::take(&mut state.parts), state.taken.0)
        };
        for part in parts {
            let Some(call) = part.call else { continue };
            let refused = part.first >= taken;
            let ending = if refused { Ending::Closed(None) } else { Ending::Unknown };
            if let Some(waker) = call.note(part.count as usize, ending) {
                waker.wake();
            }
        }
        // Callers that wait to hand over the rest of a call are woken as well.
        self.room.notify(usize::MAX);
    }

    // --- the handles' side -----------------------------------------------------------------

    /// Takes a call of one command. `write` appends it to the batch with its length in front, in
    /// the long form if asked to, and returns its payload's length. True if the loop is to look.
    #[inline]
    pub(crate) fn call<E>(
        &self,
        until: Until,
        write: impl FnOnce(&mut BytesMut, bool) -> Result<usize, E>,
    ) -> Result<(Arc<Call>, bool), Refused<E>> {
        let call = Call::new(1, until);
        let first = self.push(&call, write)?;
        Ok((call, first))
    }

    /// Takes one command of a call, as [`call`](Self::call) does.
    #[inline]
    pub(crate) fn push<E>(
        &self,
        call: &Arc<Call>,
        write: impl FnOnce(&mut BytesMut, bool) -> Result<usize, E>,
    ) -> Result<bool, Refused<E>> {
        let state = &mut *lock(&self.state);
        state.check_room().map_err(|ended| if ended { Refused::Ended } else { Refused::Full })?;
        let first = state.accepted.0 == state.taken.0;
        state.write(write).map_err(Refused::Unwritten)?;
        state.accept(call);
        let ripe = state.ripens();
        if state.open.data.len() >= limits::BATCH_BYTES as usize {
            state.close_batch();
        }
        Ok(first || ripe)
    }

    /// Ready when there is room for commands, or at the end.
    pub(crate) fn poll_room(
        &self,
        listener: &mut Option<EventListener>,
        cx: &mut Context<'_>,
    ) -> Poll<()> {
        loop {
            if lock(&self.state).check_room() != Err(false) {
                *listener = None;
                return Poll::Ready(());
            }
            // The order matters: listen first, look again, and only then sleep. So no change falls
            // in between.
            match listener {
                None => *listener = Some(self.room.listen()),
                Some(waiting) => match Pin::new(waiting).poll(cx) {
                    Poll::Ready(()) => *listener = None,
                    Poll::Pending => return Poll::Pending,
                },
            }
        }
    }

    /// True if commands wait for the loop.
    pub(crate) fn has_waiting(&self) -> bool {
        let state = lock(&self.state);
        state.accepted.0 > state.taken.0
    }
}

impl State {
    /// Ready if there is room; `Err(true)` at the end.
    fn check_room(&self) -> Result<(), bool> {
        // Before the core has said anything the usual window is assumed.
        let commands = self.window.0.max(limits::COMMANDS_IN_FLIGHT);
        let bytes = self.window.1.max(limits::COMMANDS_BYTES);
        if self.ended {
            Err(true)
        } else if self.accepted.0 < commands && self.accepted.1 < bytes {
            Ok(())
        } else {
            Err(false)
        }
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
        let full = self.open.data.len() >= limits::BATCH_BYTES as usize;
        let under_way = self.taken.0.saturating_sub(self.ended_commands);
        !full && (self.open.count as u64) < under_way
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
