//! The futures of commands and queries.

use std::{
    fmt,
    future::Future,
    ops::Deref,
    panic::{AssertUnwindSafe, catch_unwind},
    pin::Pin,
    sync::{Arc, RwLockReadGuard},
    task::{Context, Poll},
};

use event_listener::EventListener;
use mosaik_proto::groups::{Index, IndexRange, Rejection};

use super::{
    answers::Heard,
    cell::GroupCell,
    commands::{Call, Ending, Refused, Until},
    encoding::{Unsendable, write},
    error::{CommandError, QueryError},
    hosted::{Hosted, State},
    machine::StateMachine,
    panics,
    reads::{self, Place, Verdict},
    view::View,
    workshop,
};
use crate::{
    runtime::Machines,
    sync::cell::Watched,
    trace::{Operation, Span},
};

fn unsendable<M: StateMachine>(
    commands: Vec<M::Command>,
    why: Unsendable<M::Command>,
) -> CommandError<M> {
    match why {
        Unsendable::Encoding(error) => CommandError::Encoding(commands, error),
        Unsendable::Decoding(error) => CommandError::Decoding(commands, error),
        Unsendable::TooLarge(bytes) => CommandError::TooLarge(commands, bytes),
    }
}

fn result<M: StateMachine>(
    ending: Ending,
    commands: impl FnOnce() -> Vec<M::Command>,
) -> Result<IndexRange, CommandError<M>> {
    match ending {
        Ending::Committed(first, last) => Ok(first..=last),
        Ending::Answered(answer) => Ok(answer.0..=answer.0),
        Ending::Fenced(first, last) => Err(CommandError::Fenced(first..=last)),
        Ending::Rejected(Rejection::Offline) => Err(CommandError::Offline(commands())),
        Ending::Closed(None) => Err(CommandError::GroupTerminated),
        Ending::Closed(Some(why)) => {
            Err(CommandError::MachineFailed(commands(), String::from(&*why)))
        }
        Ending::Rejected(why) => Err(CommandError::Rejected(commands(), why)),
        Ending::Unknown => Err(CommandError::Unknown(commands())),
    }
}

/// One command under way: resolves to its place.
///
/// Dropping it does not withdraw the command. Cancel safe.
#[must_use = "whether the command is in force is known to who waits"]
pub struct ExecuteFuture<M: StateMachine> {
    command: Option<M::Command>,
    stage: Stage<M>,
    span: Span,
}

/// The stage that a command has reached.
enum Stage<M: StateMachine> {
    /// No room was there for the command. Only then the group is needed: handles of it are counted, and
    /// thousands of callers on several threads would all change that one count for each command.
    Waits { cell: Arc<GroupCell>, until: Until, room: Option<EventListener> },
    /// The command was handed over.
    Called(Arc<Call>),
    /// The command was never handed over; `None` when that was told.
    Failed(Option<CommandError<M>>),
}

impl<M: StateMachine> ExecuteFuture<M> {
    pub(super) fn new(
        cell: &Arc<GroupCell>,
        writes: bool,
        until: Until,
        command: M::Command,
    ) -> Self {
        let mut command = Some(command);
        let span = cell.callers.tracer.begin(Operation::Execute);
        let _entered = span.enter();
        let stage = if writes {
            Self::push(cell, until, &mut command).unwrap_or_else(|| Stage::Waits {
                cell: Arc::clone(cell),
                until,
                room: None,
            })
        } else {
            let commands = command.take().into_iter().collect();
            Stage::Failed(Some(CommandError::Rejected(commands, Rejection::ReadOnly)))
        };
        Self { command, stage, span }
    }

    /// Hands the command over, if there is room.
    fn push(cell: &GroupCell, until: Until, command: &mut Option<M::Command>) -> Option<Stage<M>> {
        let it = command.as_ref()?;
        let tracer = &cell.callers.tracer;
        Some(
            match cell.callers.commands.call(until, |batch, long| write(it, batch, long, tracer)) {
                Ok((call, first)) => {
                    if first {
                        cell.out.announce();
                    }
                    Stage::Called(call)
                }
                Err(Refused::Full) => return None,
                Err(Refused::Ended) => Stage::Failed(Some(CommandError::GroupTerminated)),
                Err(Refused::Unwritten(why)) => {
                    let commands = command.take().into_iter().collect();
                    Stage::Failed(Some(unsendable(commands, why)))
                }
            },
        )
    }
}

impl<M: StateMachine> Unpin for ExecuteFuture<M> {}

impl<M: StateMachine> Future for ExecuteFuture<M> {
    type Output = Result<Index, CommandError<M>>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.poll_answer(cx).map_ok(|(at, _)| at)
    }
}

impl<M: StateMachine> ExecuteFuture<M> {
    /// The place of the command, and what the machine said of it if the call asks for that.
    pub(super) fn poll_answer(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Heard, CommandError<M>>> {
        let this = self;
        loop {
            match &mut this.stage {
                Stage::Called(call) => {
                    let Poll::Ready(ending) = call.poll(cx) else { return Poll::Pending };
                    this.stage = Stage::Failed(None);
                    this.span.end(ending.error());
                    if let Ending::Answered(answer) = ending {
                        return Poll::Ready(Ok(*answer));
                    }
                    let commands = || this.command.take().into_iter().collect();
                    let placed = result(ending, commands).map(|places| (*places.start(), None));
                    return Poll::Ready(placed);
                }
                Stage::Waits { cell, until, room } => {
                    match cell.callers.commands.poll_room(room, cx) {
                        Poll::Ready(()) => {
                            let _entered = this.span.enter();
                            if let Some(stage) = Self::push(cell, *until, &mut this.command) {
                                this.stage = stage;
                            }
                        }
                        Poll::Pending => return Poll::Pending,
                    }
                }
                Stage::Failed(error) => {
                    return error.take().map_or(Poll::Pending, |error| Poll::Ready(Err(error)));
                }
            }
        }
    }
}

/// Several commands under way: resolves to their places.
///
/// Dropping it does not withdraw the commands. Cancel safe.
#[must_use = "whether the commands are in force is known to who waits"]
pub struct ExecuteManyFuture<M: StateMachine> {
    cell: Arc<GroupCell>,
    commands: Vec<M::Command>,
    /// Commands that were handed over.
    pushed: usize,
    call: Option<Arc<Call>>,
    failed: Option<CommandError<M>>,
    room: Option<EventListener>,
    span: Span,
}

impl<M: StateMachine> ExecuteManyFuture<M> {
    pub(super) fn new(
        cell: Arc<GroupCell>,
        writes: bool,
        until: Until,
        commands: Vec<M::Command>,
    ) -> Self {
        let (pushed, call, failed, room) = (0, None, None, None);
        let span = cell.callers.tracer.begin(Operation::Execute);
        let mut this = Self { cell, commands, pushed, call, failed, room, span };
        if this.commands.is_empty() {
            this.failed = Some(CommandError::NoCommands);
        } else if !writes {
            let commands = std::mem::take(&mut this.commands);
            this.failed = Some(CommandError::Rejected(commands, Rejection::ReadOnly));
        } else {
            this.call = Some(Call::new(this.commands.len(), until));
            this.push();
        }
        this
    }

    /// Hands commands over while there is room.
    fn push(&mut self) {
        let Some(call) = &self.call else { return };
        let (callers, _entered) = (&self.cell.callers, self.span.enter());
        let mut first = false;
        while let Some(command) = self.commands.get(self.pushed) {
            match callers
                .commands
                .push(call, |batch, long| write(command, batch, long, &callers.tracer))
            {
                Ok(alone) => first |= alone,
                Err(Refused::Full) => break,
                Err(Refused::Ended) => {
                    call.close(self.commands.len() - self.pushed);
                    self.pushed = self.commands.len();
                    break;
                }
                Err(Refused::Unwritten(why)) => {
                    self.give_up(why);
                    break;
                }
            }
            self.pushed += 1;
        }
        if first {
            self.cell.out.announce();
        }
    }

    /// Ends a call of which one command cannot be sent: the commands behind it are not sent, those
    /// before it are under way.
    fn give_up(&mut self, why: Unsendable<M::Command>) {
        self.call = None;
        let unsent = self.commands.split_off(self.pushed);
        self.failed = Some(unsendable(unsent, why));
    }
}

impl<M: StateMachine> Unpin for ExecuteManyFuture<M> {}

impl<M: StateMachine> Future for ExecuteManyFuture<M> {
    type Output = Result<IndexRange, CommandError<M>>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = &mut *self;
        loop {
            if let Some(error) = this.failed.take() {
                return Poll::Ready(Err(error));
            }
            let Some(call) = &this.call else { return Poll::Pending };
            if let Poll::Ready(ending) = call.poll(cx) {
                this.call = None;
                this.span.end(ending.error());
                return Poll::Ready(result(ending, || std::mem::take(&mut this.commands)));
            }
            if this.pushed == this.commands.len() {
                return Poll::Pending;
            }
            match this.cell.callers.commands.poll_room(&mut this.room, cx) {
                Poll::Ready(()) => this.push(),
                Poll::Pending => return Poll::Pending,
            }
        }
    }
}

/// A query under way: resolves to the answer. Cancel safe.
#[must_use = "the answer comes only to who waits for it"]
pub struct QueryFuture<M: StateMachine> {
    hosted: Arc<Hosted<M>>,
    cell: Arc<GroupCell>,
    query: Option<M::Query>,
    /// The place among the reads that wait until nothing newer is in force; `None` if that does not
    /// matter.
    place: Result<Option<Place>, reads::Refused>,
    /// The answer of a thread, if one was asked.
    away: Option<(Arc<Slot<M>>, Option<EventListener>)>,
}

type Answer<M> = Result<QueryResultAt<M>, QueryError<M>>;
/// The place where a thread puts an answer.
type Slot<M> = Watched<Option<Answer<M>>>;

impl<M: StateMachine> QueryFuture<M> {
    pub(super) fn new(
        cell: Arc<GroupCell>,
        hosted: Arc<Hosted<M>>,
        query: M::Query,
        strong: bool,
    ) -> Self {
        let place = if strong {
            cell.callers.reads.join().map(|(place, first)| {
                if first {
                    cell.out.announce();
                }
                Some(place)
            })
        } else {
            Ok(None)
        };
        Self { hosted, cell, query: Some(query), place, away: None }
    }

    /// Asks the machine here if it is quick, else on a thread: the caller may be on the only thread
    /// of a runtime.
    fn ask(&mut self, query: M::Query, cx: &mut Context<'_>) -> Poll<Answer<M>> {
        let cell = &self.cell;
        if cell.queries.machines == Machines::InTasks {
            return Poll::Ready(answer(cell, self.hosted.read(), query));
        }
        let begun = cell.queries.now();
        if cell.queries.machines == Machines::WhereQuick
            && cell.queries.pace.is_quick(begun)
            && let Some(state) = self.hosted.read_soon()
        {
            let answer = answer(cell, state, query);
            cell.queries.pace.note(begun, cell.queries.now());
            return Poll::Ready(answer);
        }
        let slot = Arc::new(Watched::new(None));
        let (cell, hosted, told) = (Arc::clone(cell), Arc::clone(&self.hosted), Arc::clone(&slot));
        let background = cell.queries.background.clone();
        workshop::run(&background, move || {
            let state = hosted.read();
            let begun = cell.queries.now();
            let answer = answer(&cell, state, query);
            cell.queries.pace.note(begun, cell.queries.now());
            told.change(|slot| *slot = Some(answer));
        });
        self.away = Some((slot, None));
        self.poll_away(cx)
    }

    fn poll_away(&mut self, cx: &mut Context<'_>) -> Poll<Answer<M>> {
        let Some((slot, listener)) = &mut self.away else { return Poll::Pending };
        let answer = slot.poll_until(listener, cx, Option::take);
        if answer.is_ready() {
            self.away = None;
        }
        answer
    }
}

/// Asks the machine, whatever it takes.
fn answer<M: StateMachine>(
    cell: &GroupCell,
    state: RwLockReadGuard<'_, State<M>>,
    query: M::Query,
) -> Answer<M> {
    let (closed, fenced) = cell.shown.view.read(|view| (view.closed, view.fenced()));
    if closed {
        return Err(QueryError::GroupTerminated(query));
    }
    if let Some(why) = state.failed.as_ref().or(fenced.as_ref()) {
        return Err(QueryError::Fenced(query, why.to_string()));
    }
    let at_position = state.applied.index();
    catch_unwind(AssertUnwindSafe(|| state.machine.query(query)))
        .map(|result| QueryResultAt { result, at_position })
        .map_err(|panic| QueryError::Panicked(panics::message(&*panic)))
}

impl<M: StateMachine> Unpin for QueryFuture<M> {}

impl<M: StateMachine> Future for QueryFuture<M> {
    type Output = Result<QueryResultAt<M>, QueryError<M>>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = &mut *self;
        if this.away.is_some() {
            return this.poll_away(cx);
        }
        let verdict = match &mut this.place {
            Ok(None) => Verdict::Ready,
            Ok(Some(place)) => match place.poll(cx) {
                Poll::Ready(verdict) => verdict,
                Poll::Pending => return Poll::Pending,
            },
            Err(reads::Refused::Ended) => Verdict::Ended,
            Err(reads::Refused::Full) => {
                return this
                    .query
                    .take()
                    .map_or(Poll::Pending, |query| Poll::Ready(Err(QueryError::Busy(query))));
            }
        };
        let Some(query) = this.query.take() else { return Poll::Pending };
        Poll::Ready(match verdict {
            Verdict::Ready => return this.ask(query, cx),
            Verdict::Ended => Err(QueryError::GroupTerminated(query)),
            Verdict::Failed | Verdict::Waiting => {
                let fenced = this.cell.shown.view.read(View::fenced);
                Err(match fenced {
                    Some(why) => QueryError::Fenced(query, why.to_string()),
                    None => QueryError::Offline(query),
                })
            }
        })
    }
}

impl<M: StateMachine> fmt::Debug for ExecuteFuture<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.stage {
            Stage::Waits { .. } => "ExecuteFuture(waits for room)",
            Stage::Called(_) => "ExecuteFuture(under way)",
            Stage::Failed(_) => "ExecuteFuture(over)",
        })
    }
}

impl<M: StateMachine> fmt::Debug for ExecuteManyFuture<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ExecuteManyFuture({} of {})", self.pushed, self.commands.len())
    }
}

impl<M: StateMachine> fmt::Debug for QueryFuture<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "QueryFuture({:?})", self.place)
    }
}

/// The answer to a query, and the state that it is about.
pub struct QueryResultAt<M: StateMachine> {
    /// The answer.
    pub result: M::QueryResult,
    /// The last command that the machine had applied.
    pub at_position: Index,
}

impl<M: StateMachine> QueryResultAt<M> {
    /// The answer.
    pub const fn result(&self) -> &M::QueryResult {
        &self.result
    }

    /// The last command that the machine had applied.
    #[must_use]
    pub const fn state_position(&self) -> Index {
        self.at_position
    }

    /// The answer alone.
    pub fn into(self) -> M::QueryResult {
        self.result
    }
}

impl<M: StateMachine> Deref for QueryResultAt<M> {
    type Target = M::QueryResult;

    fn deref(&self) -> &M::QueryResult {
        &self.result
    }
}

impl<M: StateMachine> PartialEq<M::QueryResult> for QueryResultAt<M>
where
    M::QueryResult: PartialEq,
{
    fn eq(&self, other: &M::QueryResult) -> bool {
        self.result == *other
    }
}

impl<M: StateMachine> Clone for QueryResultAt<M>
where
    M::QueryResult: Clone,
{
    fn clone(&self) -> Self {
        Self { result: self.result.clone(), at_position: self.at_position }
    }
}

impl<M: StateMachine> fmt::Display for QueryResultAt<M>
where
    M::QueryResult: fmt::Display,
{
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.result.fmt(f)
    }
}

impl<M: StateMachine> fmt::Debug for QueryResultAt<M>
where
    M::QueryResult: fmt::Debug,
{
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} at {:?}", self.result, self.at_position)
    }
}
