//! The event loop's ready queue: the sources that have work for it, each listed at most once.

use std::{collections::VecDeque, task::Waker};

use super::{
    primitives::{AtomicBool, AtomicWaker, Mutex, Ordering},
    watch::lock,
};

/// Marks a source as queued, so that it is in the queue at most once.
#[derive(Debug, Default)]
pub(crate) struct Queued(AtomicBool);

impl Queued {
    /// Sets the flag. Returns true if it was clear, in which case the caller must push the source.
    pub(crate) fn set(&self) -> bool {
        !self.0.swap(true, Ordering::AcqRel)
    }

    /// Clears the flag before the event loop polls the source, so that later work queues it again.
    pub(crate) fn clear(&self) {
        self.0.store(false, Ordering::Release);
    }
}

/// The queue of ready sources. Its length is bounded by the number of live sources.
#[derive(Debug)]
pub(crate) struct Inbox<S> {
    queue: Mutex<VecDeque<S>>,
    waker: AtomicWaker,
}

impl<S> Default for Inbox<S> {
    fn default() -> Self {
        Self { queue: Mutex::new(VecDeque::new()), waker: AtomicWaker::new() }
    }
}

impl<S> Inbox<S> {
    /// Adds a source and wakes the event loop. The caller must have set the source's [`Queued`]
    /// flag.
    pub(crate) fn push(&self, source: S) {
        let first = {
            let mut queue = lock(&self.queue);
            queue.push_back(source);
            queue.len() == 1
        };
        // Only a push into an empty queue wakes the loop, which empties the queue before it sleeps.
        if first {
            self.waker.wake();
        }
    }

    /// Removes and returns the source that has been ready the longest.
    pub(crate) fn pop(&self) -> Option<S> {
        lock(&self.queue).pop_front()
    }

    /// Registers the waker of the event loop's task.
    pub(crate) fn register(&self, waker: &Waker) {
        self.waker.register(waker);
    }
}
