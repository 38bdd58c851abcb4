//! The future of a query.

use std::{
    fmt,
    future::Future,
    ops::Deref,
    panic::{AssertUnwindSafe, catch_unwind},
    pin::Pin,
    sync::{Arc, RwLockReadGuard},
    task::{Context, Poll, ready},
};

use event_listener::EventListener;
use mosaik_proto::groups::Index;

use super::read_queue::{self, ReadOutcome, ReadWaiter};
use crate::{
    groups::{
        apply::{
            blocking_limit,
            machine_lock::{MachineLock, State},
            panics,
        },
        error::QueryError,
        member::{LocalMember, view::View},
        state_machine::StateMachine,
    },
    runtime::Machines,
    sync::watch::Watched,
};

/// The future of [`Group::query`](crate::groups::Group::query). Resolves to the query's result.
/// Cancel safe.
#[must_use = "await it to get the result of the query"]
#[derive(derive_more::Debug)]
#[debug("QueryFuture({waiter:?})")]
pub struct QueryFuture<M: StateMachine> {
    machine_lock: Arc<MachineLock<M>>,
    member: Arc<LocalMember>,
    query: Option<M::Query>,
    /// The entry in the queue of linearizable reads; `None` for a weak query.
    waiter: Result<Option<ReadWaiter>, read_queue::Refused>,
    /// The result slot, if the query is running on a blocking thread.
    on_thread: Option<(Arc<Slot<M>>, Option<EventListener>)>,
}

type Answer<M> = Result<QueryResultAt<M>, QueryError<M>>;
/// The slot in which a blocking thread stores a query's result.
type Slot<M> = Watched<Option<Answer<M>>>;

impl<M: StateMachine> QueryFuture<M> {
    pub(crate) fn new(
        member: Arc<LocalMember>,
        machine_lock: Arc<MachineLock<M>>,
        query: M::Query,
        strong: bool,
    ) -> Self {
        let waiter = if strong {
            member.callers.reads.join().map(|(waiter, first)| {
                if first {
                    member.out.notify();
                }
                Some(waiter)
            })
        } else {
            Ok(None)
        };
        Self { machine_lock, member, query: Some(query), waiter, on_thread: None }
    }

    /// Runs the query inline if queries have been fast. Otherwise runs it on a blocking thread, so
    /// that it cannot stall the caller's runtime.
    fn run_query(&mut self, query: M::Query, cx: &mut Context<'_>) -> Poll<Answer<M>> {
        let member = &self.member;
        if member.machines == Machines::InTasks {
            return Poll::Ready(answer(member, self.machine_lock.read(), query));
        }
        let begun = member.clock.mono();
        if member.machines == Machines::WhereQuick
            && member.query_latency.is_fast(begun)
            && let Some(state) = self.machine_lock.try_read()
        {
            let answer = answer(member, state, query);
            member.query_latency.note(begun, member.clock.mono());
            return Poll::Ready(answer);
        }
        let slot = Arc::new(Watched::new(None));
        let (member, machine_lock, result_slot) =
            (Arc::clone(member), Arc::clone(&self.machine_lock), Arc::clone(&slot));
        let background = member.background.clone();
        blocking_limit::run(&background, move || {
            let state = machine_lock.read();
            let begun = member.clock.mono();
            let answer = answer(&member, state, query);
            member.query_latency.note(begun, member.clock.mono());
            result_slot.change(|slot| *slot = Some(answer));
        });
        self.on_thread = Some((slot, None));
        self.poll_thread(cx)
    }

    fn poll_thread(&mut self, cx: &mut Context<'_>) -> Poll<Answer<M>> {
        let Some((slot, listener)) = &mut self.on_thread else { return Poll::Pending };
        let answer = slot.poll_until(listener, cx, Option::take);
        if answer.is_ready() {
            self.on_thread = None;
        }
        answer
    }
}

/// Runs the query on the current thread, and converts a panic to an error.
fn answer<M: StateMachine>(
    member: &LocalMember,
    state: RwLockReadGuard<'_, State<M>>,
    query: M::Query,
) -> Answer<M> {
    let (closed, fenced) = member.published.view.read(|view| (view.closed, view.fenced()));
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
        if this.on_thread.is_some() {
            return this.poll_thread(cx);
        }
        ready!(this.member.published.budget.poll(cx));
        let outcome = match &mut this.waiter {
            Ok(None) => ReadOutcome::Ready,
            Ok(Some(waiter)) => ready!(waiter.poll(cx)),
            Err(read_queue::Refused::Ended) => ReadOutcome::Ended,
            Err(read_queue::Refused::Full) => {
                let Some(query) = this.query.take() else { return Poll::Pending };
                return Poll::Ready(Err(QueryError::Busy(query)));
            }
        };
        let Some(query) = this.query.take() else { return Poll::Pending };
        Poll::Ready(match outcome {
            ReadOutcome::Ready => return this.run_query(query, cx),
            ReadOutcome::Ended => Err(QueryError::GroupTerminated(query)),
            ReadOutcome::Failed | ReadOutcome::Waiting => {
                let fenced = this.member.published.view.read(View::fenced);
                Err(match fenced {
                    Some(why) => QueryError::Fenced(query, why.to_string()),
                    None => QueryError::Offline(query),
                })
            }
        })
    }
}

/// The result of a query, with the log index of the state that produced it.
pub struct QueryResultAt<M: StateMachine> {
    /// The value that the state machine returned.
    pub result: M::QueryResult,
    /// The log index of the last command that the state machine had applied.
    pub at_position: Index,
}

impl<M: StateMachine> QueryResultAt<M> {
    /// Returns the value that the state machine returned.
    pub const fn result(&self) -> &M::QueryResult {
        &self.result
    }

    /// Returns the log index of the last command that the state machine had applied.
    #[must_use]
    pub const fn state_position(&self) -> Index {
        self.at_position
    }

    /// Returns the value that the state machine returned, without the log index.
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
