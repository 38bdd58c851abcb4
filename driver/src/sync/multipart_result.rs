//! A one-shot result that is assembled from several parts, for one waiting caller.

use std::task::{Context, Poll, Waker};

use super::{
    primitives::Mutex,
    watch::{lock, set_waker},
};

/// The progress of a result, behind its lock.
#[derive(Debug)]
struct State<E> {
    /// The number of parts that are still missing.
    left: usize,
    /// The combined value of the parts received so far.
    merged: Option<E>,
    waker: Option<Waker>,
}

/// A one-shot result that is assembled from several parts. The sender and the caller share it.
#[derive(Debug)]
pub(crate) struct MultipartResult<E>(Mutex<State<E>>);

impl<E: Clone> MultipartResult<E> {
    /// Creates a result that expects this many parts, at least one.
    pub(crate) fn new(parts: usize) -> Self {
        Self(Mutex::new(State { left: parts, merged: None, waker: None }))
    }

    /// Completes `parts` parts with the same value; `and` combines it with the earlier value.
    /// Returns the caller's waker if these parts were the last.
    pub(crate) fn add(&self, parts: usize, part: E, and: impl FnOnce(E, E) -> E) -> Option<Waker> {
        let state = &mut *lock(&self.0);
        state.left = state.left.saturating_sub(parts);
        state.merged = Some(match state.merged.take() {
            Some(before) => and(before, part),
            None => part,
        });
        if state.left == 0 { state.waker.take() } else { None }
    }

    /// Polls for the combined value, which is ready once all parts have arrived.
    pub(crate) fn poll(&self, cx: &mut Context<'_>) -> Poll<E> {
        let state = lock(&self.0);
        match &state.merged {
            Some(answer) if state.left == 0 => return Poll::Ready(answer.clone()),
            _ => {}
        }
        set_waker(state, |state| &mut state.waker, cx);
        Poll::Pending
    }
}
