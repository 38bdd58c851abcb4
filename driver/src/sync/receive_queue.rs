//! A queue of received items that wakes its single reader.

use std::{
    collections::VecDeque,
    task::{Context, Poll, Waker},
};

use super::{
    primitives::{Mutex, MutexGuard},
    watch::{lock, set_waker},
};

/// The queue and its owner's state, behind one lock.
#[derive(Debug, Default)]
pub(crate) struct State<T, S> {
    /// The items that the reader has not taken yet.
    pub(crate) items: VecDeque<T>,
    waker: Option<Waker>,
    ended: bool,
    /// Additional state that the owner keeps under the same lock.
    pub(crate) extra: S,
}

/// A queue with one reader, and the state that its owner keeps beside it under the same lock. The
/// owner keeps the queue bounded.
#[derive(Debug)]
pub(crate) struct ReceiveQueue<T, S>(Mutex<State<T, S>>);

impl<T, S: Default> Default for ReceiveQueue<T, S> {
    fn default() -> Self {
        let (items, extra) = (VecDeque::new(), S::default());
        Self(Mutex::new(State { items, waker: None, ended: false, extra }))
    }
}

impl<T, S> ReceiveQueue<T, S> {
    pub(crate) fn lock(&self) -> MutexGuard<'_, State<T, S>> {
        lock(&self.0)
    }

    /// Adds an item and wakes the reader, unless `wanted`, which runs under the lock, returns
    /// false.
    pub(crate) fn deliver_if(&self, item: T, wanted: impl FnOnce(&mut S, &T) -> bool) {
        let waker = {
            let mut state = self.lock();
            if !wanted(&mut state.extra, &item) {
                return;
            }
            state.items.push_back(item);
            state.waker.take()
        };
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Wakes the reader, because the owner changed the items.
    pub(crate) fn wake(&self) {
        let waker = self.lock().waker.take();
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Closes the queue: no more items will arrive.
    pub(crate) fn end(&self) {
        let waker = {
            let mut state = self.lock();
            state.ended = true;
            state.waker.take()
        };
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Polls for the next item, or `None` once the queue is closed and empty. `update` runs under the
    /// lock. If `cx` is given, its waker is registered.
    pub(crate) fn poll_next(
        &self,
        cx: Option<&mut Context<'_>>,
        update: impl FnOnce(&mut S, &T),
    ) -> Poll<Option<T>> {
        self.poll_next_if(cx, |_, _| true, update)
    }

    /// Like [`poll_next`](Self::poll_next), but leaves the first item in the queue unless `ready` returns true. `ready` runs
    /// on every call.
    pub(crate) fn poll_next_if(
        &self,
        cx: Option<&mut Context<'_>>,
        ready: impl FnOnce(&mut S, Option<&mut T>) -> bool,
        update: impl FnOnce(&mut S, &T),
    ) -> Poll<Option<T>> {
        let mut state = self.lock();
        let State { items, extra, .. } = &mut *state;
        if ready(extra, items.front_mut())
            && let Some(item) = items.pop_front()
        {
            update(&mut state.extra, &item);
            return Poll::Ready(Some(item));
        }
        if state.ended {
            return Poll::Ready(None);
        }
        if let Some(cx) = cx {
            set_waker(state, |state| &mut state.waker, cx);
        }
        Poll::Pending
    }
}
