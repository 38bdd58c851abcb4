//! The future of a query.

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
use mosaik_proto::groups::Index;

use super::{
    cell::GroupCell,
    error::QueryError,
    hosted::{Hosted, State},
    machine::StateMachine,
    panics,
    reads::{self, Place, Verdict},
    view::View,
    workshop,
};
use crate::{runtime::Machines, sync::cell::Watched};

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
