//! A value whose changes can be awaited. Waits are level-triggered, so no change is missed.

use std::{
    future::{Future, poll_fn},
    pin::Pin,
    task::{Context, Poll, Waker},
};

use event_listener::{Event, EventListener};

use super::primitives::{Mutex, MutexGuard, PoisonError};

/// Locks a mutex and ignores poisoning. The state behind mosaik's mutexes is consistent between
/// statements.
#[inline]
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Stores the task's waker and releases the lock. The previous waker is dropped after that, because it
/// may own a task whose futures take the lock when they are dropped.
pub fn set_waker<T>(
    mut state: MutexGuard<'_, T>,
    slot: impl FnOnce(&mut T) -> &mut Option<Waker>,
    cx: &Context<'_>,
) {
    let slot = slot(&mut state);
    if slot.as_ref().is_none_or(|waker| !waker.will_wake(cx.waker())) {
        let previous = slot.replace(cx.waker().clone());
        drop(state);
        drop(previous);
    }
}

/// A value behind a briefly held mutex, with an event that fires after each change.
#[derive(Debug, Default)]
pub struct Watched<T> {
    value: Mutex<T>,
    changed: Event,
}

impl<T> Watched<T> {
    /// Creates a watched value.
    pub fn new(value: T) -> Self {
        Self { value: Mutex::new(value), changed: Event::new() }
    }

    /// Reads the value.
    pub fn read<R>(&self, read: impl FnOnce(&T) -> R) -> R {
        read(&lock(&self.value))
    }

    /// Changes the value and wakes all waiting tasks.
    pub fn change<R>(&self, change: impl FnOnce(&mut T) -> R) -> R {
        let result = change(&mut lock(&self.value));
        self.changed.notify(usize::MAX);
        result
    }

    /// Changes a part of the value that no task waits for.
    pub fn change_quietly<R>(&self, change: impl FnOnce(&mut T) -> R) -> R {
        change(&mut lock(&self.value))
    }

    /// Changes the value, and wakes waiting tasks only if `change` returns true.
    pub fn change_if(&self, change: impl FnOnce(&mut T) -> bool) {
        let changed = change(&mut lock(&self.value));
        if changed {
            self.changed.notify(usize::MAX);
        }
    }

    /// Returns a listener that is notified of the next change.
    pub fn listen(&self) -> EventListener {
        self.changed.listen()
    }

    /// Polls until `ready` returns a value. `listener` keeps the registration between polls.
    pub fn poll_until<R>(
        &self,
        listener: &mut Option<EventListener>,
        cx: &mut Context<'_>,
        mut ready: impl FnMut(&mut T) -> Option<R>,
    ) -> Poll<R> {
        loop {
            if let Some(result) = ready(&mut lock(&self.value)) {
                *listener = None;
                return Poll::Ready(result);
            }
            // Register the listener and check again before sleeping, so that no change is missed.
            match listener {
                None => *listener = Some(self.changed.listen()),
                Some(waiting) => match Pin::new(waiting).poll(cx) {
                    Poll::Ready(()) => *listener = None,
                    Poll::Pending => return Poll::Pending,
                },
            }
        }
    }

    /// Waits until `ready` returns a value. Cancel safe.
    pub async fn until<R>(&self, mut ready: impl FnMut(&mut T) -> Option<R>) -> R {
        let mut listener = None;
        poll_fn(|cx| self.poll_until(&mut listener, cx, &mut ready)).await
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn a_change_between_two_polls_is_seen() {
        let watched = Arc::new(Watched::new(0));
        let mut cx = Context::from_waker(Waker::noop());
        let mut future = Box::pin(watched.until(|value| (*value == 2).then_some(())));
        assert!(future.as_mut().poll(&mut cx).is_pending());
        watched.change(|value| *value = 1);
        assert!(future.as_mut().poll(&mut cx).is_pending());
        watched.change(|value| *value = 2);
        assert!(future.as_mut().poll(&mut cx).is_ready());
    }
}
