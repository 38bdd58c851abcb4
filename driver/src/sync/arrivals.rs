//! A queue of arrived items for one reader, which is woken for them.

use std::{
    collections::VecDeque,
    task::{Context, Poll, Waker},
};

use super::{
    cell::lock,
    prim::{Mutex, MutexGuard},
};

/// The queue and its owner's state, behind one lock.
#[derive(Debug, Default)]
pub(crate) struct State<T, S> {
    /// Items that have arrived and were not taken.
    pub(crate) items: VecDeque<T>,
    waker: Option<Waker>,
    ended: bool,
    /// State that the owner keeps under the same lock.
    pub(crate) side: S,
}

/// A queue with one reader, and the state that its owner keeps beside it under the same lock. The
/// owner keeps the queue bounded.
#[derive(Debug)]
pub(crate) struct Arrivals<T, S>(Mutex<State<T, S>>);

impl<T, S: Default> Default for Arrivals<T, S> {
    fn default() -> Self {
        let (items, side) = (VecDeque::new(), S::default());
        Self(Mutex::new(State { items, waker: None, ended: false, side }))
    }
}

impl<T, S> Arrivals<T, S> {
    pub(crate) fn lock(&self) -> MutexGuard<'_, State<T, S>> {
        lock(&self.0)
    }

    /// Adds an item and wakes the reader; `note` runs under the same lock.
    pub(crate) fn deliver(&self, item: T, note: impl FnOnce(&mut S, &T)) {
        self.deliver_if(item, |side, item| {
            note(side, item);
            true
        });
    }

    /// Adds an item and wakes the reader, unless `wanted` says under the same lock that it is not to be read.
    pub(crate) fn deliver_if(&self, item: T, wanted: impl FnOnce(&mut S, &T) -> bool) {
        let waker = {
            let mut state = self.lock();
            if !wanted(&mut state.side, &item) {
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

    /// Ends the queue: nothing more will arrive.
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

    /// The next item, or `None` at the end; `note` runs under the lock under which the item is
    /// taken. With a context the reader is woken for the next one.
    pub(crate) fn poll_next(
        &self,
        cx: Option<&mut Context<'_>>,
        note: impl FnOnce(&mut S, &T),
    ) -> Poll<Option<T>> {
        self.poll_next_if(cx, |_, _| true, note)
    }

    /// Like [`poll_next`](Self::poll_next), but leaves the first item in the queue unless `ready` returns true. `ready` runs
    /// on every call.
    pub(crate) fn poll_next_if(
        &self,
        cx: Option<&mut Context<'_>>,
        ready: impl FnOnce(&mut S, Option<&mut T>) -> bool,
        note: impl FnOnce(&mut S, &T),
    ) -> Poll<Option<T>> {
        let mut state = self.lock();
        let State { items, side, .. } = &mut *state;
        if ready(side, items.front_mut())
            && let Some(item) = items.pop_front()
        {
            note(&mut state.side, &item);
            return Poll::Ready(Some(item));
        }
        if state.ended {
            return Poll::Ready(None);
        }
        if let Some(cx) = cx {
            match &state.waker {
                Some(waker) if waker.will_wake(cx.waker()) => {}
                _ => state.waker = Some(cx.waker().clone()),
            }
        }
        Poll::Pending
    }
}
