//! The client side of a group: this node's pending writes, reads and admin requests.

pub(crate) mod call;
pub(crate) mod caller;
pub(super) mod command_queue;
pub(super) mod current_request;
pub(crate) mod deadline;
pub(super) mod encoding;
pub(super) mod execute;
mod held;
mod proposed;
pub(super) mod query;
pub(super) mod read_barrier;
pub(super) mod read_queue;
mod unreported_failure;
pub(crate) mod wake_batch;
pub(crate) mod write_options;
pub(crate) mod write_scope;

use std::{
    sync::{Arc, Mutex},
    task::Waker,
};

use mosaik_proto::{
    groups::{AdminInput, Index, Input, OperatorError, Outcome, Rejection},
    ids::RequestId,
    internal::sorted::SortedMap,
    limits,
    raft::Founders,
    time::Instant,
};

use self::{
    command_queue::{Batch, CommandQueue, NextPoll, RangeOutcome},
    read_queue::Reads,
};
use super::{
    apply::response_cache::EncodedResponse,
    member::{
        metrics::GroupMetrics,
        outbox::Outbox,
        problem::timeout_cause,
        view::{Published, View},
    },
};
use crate::{
    runtime::clock::Clock,
    sync::watch::{Watched, lock},
    telemetry::trace::Tracer,
};

/// The slot that receives the result of an admin request.
pub(crate) type Answer = Arc<Watched<Option<Result<(), OperatorError>>>>;

#[derive(Debug, Default)]
struct Requests {
    last: u64,
    waiting: SortedMap<RequestId, Answer>,
}

/// This node's pending writes, reads and admin requests in one group.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) commands: CommandQueue,
    pub(crate) reads: Reads,
    pub(crate) metrics: GroupMetrics,
    requests: Mutex<Requests>,
    published: Arc<Published>,
    out: Arc<Outbox>,
    clock: Clock,
    pub(crate) tracer: Tracer,
    /// True if the group is configured with founders.
    has_founders: bool,
}

impl Client {
    pub(super) fn new(
        (metrics, tracer): (GroupMetrics, Tracer),
        published: Arc<Published>,
        out: Arc<Outbox>,
        clock: Clock,
        founders: &Founders,
    ) -> Self {
        let (commands, reads) = (CommandQueue::new(out.group, clock.clone()), Reads::default());
        let has_founders = *founders != Founders::Anybody;
        Self {
            tracer,
            commands,
            reads,
            metrics,
            requests: Mutex::default(),
            published,
            out,
            clock,
            has_founders,
        }
    }

    /// Returns true once the node has left the group.
    pub(super) fn is_closed(&self) -> bool {
        self.published.view.read(|view| view.closed)
    }

    /// Takes the next read request or batch of commands for the protocol core.
    pub(super) fn take(&self, now: Instant) -> Option<Input> {
        if let Some(read) = self.reads.take() {
            return Some(Input::Read(read));
        }
        let Batch { first, count, data } = self.commands.take(now)?;
        self.metrics.taken(first, count, now);
        Some(Input::Execute { first, count, data })
    }

    /// Returns when the event loop should poll again for reads and commands that it delayed.
    pub(super) fn next_poll(&self) -> Option<NextPoll> {
        if self.reads.has_waiting() { Some(NextPoll::NextTurn) } else { self.commands.next_poll() }
    }

    /// Completes `feed` calls whose commands the leader has appended to its log.
    pub(super) fn taken(&self, first: u64, count: u32, index: Index) {
        let mut wakers = Vec::new();
        self.commands.taken(first, count, index, &mut wakers);
        wakers.into_iter().for_each(Waker::wake);
    }

    /// Sets the flow-control window: the cumulative number of commands and bytes that the core
    /// accepts.
    pub(super) fn open_window(&self, commands: u64, bytes: u64) {
        if self.commands.open_window(commands, bytes) {
            self.out.notify();
        }
    }

    /// Records the outcome of a range of commands. `answer` looks up the state machine's response
    /// by log index. The caller must wake the tasks that are added to `wakers`.
    pub(super) fn ended(
        &self,
        (first, count): (u64, u32),
        outcome: Outcome,
        answer: impl Fn(Index) -> Option<EncodedResponse>,
        wakers: &mut Vec<Waker>,
    ) {
        // Only the error of a closed member carries a text, which a refused log has too.
        let is_refused = matches!(outcome, Outcome::Rejected(Rejection::StoreFailed))
            && self.published.view.read(|view| view.refused_log.is_some());
        let outcome = if is_refused { Outcome::Rejected(Rejection::Closed) } else { outcome };
        let why = |view: &View| if view.closed { None } else { view.fenced() };
        let closed = matches!(outcome, Outcome::Rejected(Rejection::Closed));
        let closed = closed.then(|| self.published.view.read(why)).flatten();
        let (fenced, deleted) = self.published.view.read(|it| (it.fenced.is_some(), it.deleted));
        let outcome = match outcome {
            Outcome::Unknown | Outcome::Rejected(_) if deleted => {
                Outcome::Rejected(Rejection::Deleted)
            }
            Outcome::Rejected(Rejection::Offline) => {
                Outcome::Rejected(self.published.view.read(|view| timeout_cause(&view.status)))
            }
            outcome => outcome,
        };
        if matches!(outcome, Outcome::Committed { .. }) && !fenced {
            self.published.on_own_write();
        }
        let range = RangeOutcome { outcome, fenced, closed };
        if self.commands.ended(first, count, &range, answer, wakers) {
            self.out.notify();
        }
        self.metrics.ended(first, count, outcome, self.clock.mono());
    }

    /// Queues an admin request for the core, and returns the slot for its result.
    pub(super) fn request<I: Into<Input>>(&self, input: impl FnOnce(RequestId) -> I) -> Answer {
        let answer = Answer::default();
        {
            let requests = &mut *lock(&self.requests);
            let closed = self.published.view.read(|view| view.closed);
            if closed || requests.waiting.len() >= limits::REQUESTS {
                let why = if closed { OperatorError::Closed } else { OperatorError::TimedOut };
                answer.change(|answer| *answer = Some(Err(why)));
                return answer;
            }
            requests.last += 1;
            let id = RequestId(requests.last);
            requests.waiting.insert(id, Arc::clone(&answer));
            self.out.request(input(id).into());
        }
        self.out.notify();
        answer
    }

    /// GRP-73: runs one redundancy check.
    pub(super) async fn check_redundancy(&self) -> Result<(), OperatorError> {
        self.request(AdminInput::CheckRedundancy).until(Option::take).await
    }

    /// Delivers the core's result to the caller of an admin request.
    pub(super) fn answer(&self, request: RequestId, result: Result<(), OperatorError>) {
        let waiting = lock(&self.requests).waiting.remove(&request);
        if let Some(answer) = waiting {
            answer.change(|answer| *answer = Some(result));
        }
    }

    /// Fails all pending operations, because the node left the group or shut down. Idempotent.
    pub(super) fn end(&self) {
        self.commands.end();
        self.reads.end();
        // Close the view first, so that no request is added after the others have failed.
        self.published.close();
        let waiting = std::mem::take(&mut lock(&self.requests).waiting);
        for answer in waiting.into_values() {
            answer.change(|answer| *answer = Some(Err(OperatorError::Closed)));
        }
    }
}
