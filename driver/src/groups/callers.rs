//! Callers that wait for something of a group: commands, reads, requests of operators.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    task::Waker,
};

use mosaik_proto::{
    groups::{Index, Input, OperatorError, Outcome, Rejection},
    ids::RequestId,
    limits,
    time::Instant,
};

use super::{
    answers::Said,
    commands::{Again, Batch, CommandQueue, Word},
    metrics::GroupMetrics,
    outgoing::{Message, Outgoing},
    reads::Reads,
    view::{Shown, View},
};
use crate::{
    clock::Clock,
    sync::cell::{Watched, lock},
    trace::Tracer,
};

/// The answer to a request, once it is there.
pub(crate) type Answer = Arc<Watched<Option<Result<(), OperatorError>>>>;

#[derive(Debug, Default)]
struct Requests {
    last: u64,
    waiting: BTreeMap<RequestId, Answer>,
}

/// The callers of one group.
#[derive(Debug)]
pub(crate) struct Callers {
    pub(crate) commands: CommandQueue,
    pub(crate) reads: Reads,
    pub(crate) metrics: GroupMetrics,
    requests: Mutex<Requests>,
    shown: Arc<Shown>,
    out: Arc<Outgoing>,
    clock: Clock,
    pub(crate) tracer: Tracer,
}

impl Callers {
    pub(super) fn new(
        (metrics, tracer): (GroupMetrics, Tracer),
        shown: Arc<Shown>,
        out: Arc<Outgoing>,
        clock: Clock,
    ) -> Self {
        let (commands, reads) = (CommandQueue::new(out.group), Reads::default());
        Self { tracer, commands, reads, metrics, requests: Mutex::default(), shown, out, clock }
    }

    /// The next read or batch of commands for the core.
    pub(super) fn take(&self, now: Instant) -> Option<Input> {
        if let Some(read) = self.reads.take() {
            return Some(Input::Read(read));
        }
        let Batch { first, count, data } = self.commands.take(now)?;
        self.metrics.taken(first, count, now);
        Some(Input::Execute { first, count, data })
    }

    /// The moment at which the loop is to look again at reads and commands that it did not take.
    pub(super) fn again(&self) -> Option<Again> {
        if self.reads.has_waiting() { Some(Again::NextTurn) } else { self.commands.again() }
    }

    /// Tells callers that the leader has their commands in its log.
    pub(super) fn taken(&self, first: u64, count: u32, index: Index) {
        let mut wakers = Vec::new();
        self.commands.taken(first, count, index, &mut wakers);
        wakers.into_iter().for_each(Waker::wake);
    }

    /// Notes how much may be under way in all.
    pub(super) fn open_window(&self, commands: u64, bytes: u64) {
        if self.commands.open_window(commands, bytes) {
            self.out.announce();
        }
    }

    /// Commands ended; `answer` knows what the machine said of the one at a place. Who waits for them is to
    /// be woken by `wakers`.
    pub(super) fn ended(
        &self,
        (first, count): (u64, u32),
        outcome: Outcome,
        answer: impl Fn(Index) -> Option<Said>,
        wakers: &mut Vec<Waker>,
    ) {
        let why = |view: &View| if view.closed { None } else { view.fenced() };
        let closed = matches!(outcome, Outcome::Rejected(Rejection::Closed));
        let closed = closed.then(|| self.shown.view.read(why)).flatten();
        let fenced = self.shown.view.read(|view| view.fenced.is_some());
        let word = Word { outcome, fenced, closed };
        if self.commands.ended(first, count, &word, answer, wakers) {
            self.out.announce();
        }
        self.metrics.ended(first, count, outcome, self.clock.mono());
    }

    /// Sends a request to the core; it is on its way when this returns.
    pub(super) fn request(&self, message: impl FnOnce(RequestId) -> Message) -> Answer {
        let answer = Answer::default();
        {
            let requests = &mut *lock(&self.requests);
            let closed = self.shown.view.read(|view| view.closed);
            if closed || requests.waiting.len() >= limits::REQUESTS {
                let why = if closed { OperatorError::Closed } else { OperatorError::TimedOut };
                answer.change(|answer| *answer = Some(Err(why)));
                return answer;
            }
            requests.last += 1;
            let id = RequestId(requests.last);
            requests.waiting.insert(id, Arc::clone(&answer));
            self.out.request(message(id));
        }
        self.out.announce();
        answer
    }

    /// Hands the core's answer to the caller of a request.
    pub(super) fn answer(&self, request: RequestId, result: Result<(), OperatorError>) {
        let waiting = lock(&self.requests).waiting.remove(&request);
        if let Some(answer) = waiting {
            answer.change(|answer| *answer = Some(result));
        }
    }

    /// Ends everything that waits, because the group was left or the node ended. Later calls change
    /// nothing.
    pub(super) fn end(&self) {
        self.commands.end();
        self.reads.end();
        // The view is closed before the requests end, so that none is added behind them.
        self.shown.close();
        let waiting = std::mem::take(&mut lock(&self.requests).waiting);
        for answer in waiting.into_values() {
            answer.change(|answer| *answer = Some(Err(OperatorError::Closed)));
        }
    }
}
