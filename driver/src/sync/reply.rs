//! One-shot replies to requests that handles send to the event loop.

use std::{
    fmt,
    future::Future,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use mosaik_proto::{discovery::CommandError, ids::RequestId, internal::sorted::SortedMap, limits};

use super::{primitives::Mutex, watch::lock};

type Outcome = Result<(), CommandError>;

#[derive(Debug)]
enum Slot {
    Waiting(Option<Waker>),
    Done(Outcome),
}

/// The reply slots of pending requests; at most [`limits::REQUESTS`].
#[derive(Debug, Default)]
pub(crate) struct Replies {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    slots: SortedMap<RequestId, Slot>,
    last: u64,
    closed: bool,
}

impl Replies {
    /// Allocates a request id and its reply slot. Fails if too many are pending or the node is
    /// shutting down.
    pub(crate) fn open(&self) -> Result<RequestId, CommandError> {
        let state = &mut *lock(&self.state);
        if state.closed {
            return Err(CommandError::ShuttingDown);
        }
        (state.slots.len() < limits::REQUESTS).ok_or(CommandError::Busy)?;
        state.last += 1;
        let id = RequestId(state.last);
        state.slots.insert(id, Slot::Waiting(None));
        Ok(id)
    }

    /// Frees the slot of a request whose answer is not needed.
    pub(crate) fn ignore(&self, id: RequestId) {
        lock(&self.state).slots.remove(&id);
    }

    pub(crate) fn answer(&self, id: RequestId, outcome: Outcome) {
        let waker = match lock(&self.state).slots.get_mut(&id) {
            Some(slot) => match std::mem::replace(slot, Slot::Done(outcome)) {
                Slot::Waiting(waker) => waker,
                Slot::Done(_) => None,
            },
            None => None,
        };
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Fails all pending and future requests with `ShuttingDown`.
    pub(crate) fn close(&self) {
        let waiting: Vec<_> = {
            let state = &mut *lock(&self.state);
            state.closed = true;
            state.slots.keys().copied().collect()
        };
        for id in waiting {
            self.answer(id, Err(CommandError::ShuttingDown));
        }
    }
}

/// The future of one request's reply. Dropping it before it is ready cancels the request.
#[must_use = "dropping this future cancels the request"]
pub(crate) struct Reply {
    replies: Arc<Replies>,
    id: Result<RequestId, CommandError>,
    done: bool,
    on_drop: Option<Box<dyn FnOnce(RequestId) + Send + Sync>>,
}

impl Reply {
    pub(crate) fn new(
        replies: Arc<Replies>,
        id: Result<RequestId, CommandError>,
        on_drop: impl FnOnce(RequestId) + Send + Sync + 'static,
    ) -> Self {
        Self { replies, id, done: false, on_drop: Some(Box::new(on_drop)) }
    }
}

impl Future for Reply {
    type Output = Outcome;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Outcome> {
        let id = match self.id {
            Ok(id) => id,
            Err(error) => return Poll::Ready(Err(error)),
        };
        let outcome = {
            let mut state = lock(&self.replies.state);
            match state.slots.get_mut(&id) {
                Some(Slot::Waiting(waker)) => {
                    let previous = waker.replace(cx.waker().clone());
                    drop((state, previous));
                    return Poll::Pending;
                }
                Some(Slot::Done(outcome)) => {
                    let outcome = *outcome;
                    state.slots.remove(&id);
                    outcome
                }
                None => Err(CommandError::ShuttingDown),
            }
        };
        self.done = true;
        Poll::Ready(outcome)
    }
}

impl Drop for Reply {
    fn drop(&mut self) {
        if let (Ok(id), false) = (self.id, self.done) {
            let slot = lock(&self.replies.state).slots.remove(&id);
            if let (Some(Slot::Waiting(_)), Some(on_drop)) = (slot, self.on_drop.take()) {
                on_drop(id);
            }
        }
    }
}

impl fmt::Debug for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reply").field("id", &self.id).finish_non_exhaustive()
    }
}
