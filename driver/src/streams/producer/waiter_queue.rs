//! The queue of blocked sends, which keeps a later send from overtaking an earlier one.
//!
//! Only sends through the same handle are ordered. One queue for all handles would cost concurrent tasks a context switch
//! for every item.

use std::{
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    task::{Context, Poll, Waker},
};

use mosaik_proto::internal::sorted::SortedMap;

use crate::sync::watch::lock;

/// The waiting sends of one producer. Each entry belongs to a live future, which holds its item.
#[derive(Debug, Default)]
pub(super) struct WaiterQueue(Mutex<Queue>);

/// The number of waiting sends of one handle.
#[derive(Debug, Default)]
pub(super) struct HandleWaiters(AtomicUsize);

/// The queue key of a send: the address of its handle's [`HandleWaiters`], and an increasing ticket
/// number.
type WaiterKey = (usize, u64);

#[derive(Debug, Default)]
struct Queue {
    /// The wakers of blocked sends. A skipped send is absent until it is polled again.
    waiting: SortedMap<WaiterKey, Waker>,
    tickets: u64,
    ended: bool,
}

/// A send's position in the queue, released on drop.
#[derive(Debug)]
pub(super) struct Waiter<'a> {
    waiters: &'a WaiterQueue,
    handle_waiters: &'a HandleWaiters,
    key: WaiterKey,
}

impl HandleWaiters {
    /// Returns `true` if no send through this handle is waiting.
    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.0.load(Ordering::Relaxed) == 0
    }
}

impl WaiterQueue {
    /// Queues a send after the other waiting sends of its handle.
    pub(super) fn join<'a>(&'a self, handle_waiters: &'a HandleWaiters) -> Waiter<'a> {
        handle_waiters.0.fetch_add(1, Ordering::Relaxed);
        let mut queue = lock(&self.0);
        queue.tickets += 1;
        Waiter {
            waiters: self,
            handle_waiters,
            key: (std::ptr::from_ref(handle_waiters).addr(), queue.tickets),
        }
    }

    /// Skips the first waiting send of each handle. Its task may be awaiting a later send, which
    /// would deadlock.
    pub(super) fn skip(&self) {
        let mut firsts: Vec<WaiterKey> = lock(&self.0).waiting.keys().copied().collect();
        firsts.dedup_by_key(|(handle_waiters, _)| *handle_waiters);
        firsts.into_iter().filter_map(|key| self.leave(key)).for_each(Waker::wake);
    }

    /// Lets all sends proceed, because the producer has ended.
    pub(super) fn end(&self) {
        let waiting = {
            let mut queue = lock(&self.0);
            queue.ended = true;
            std::mem::take(&mut queue.waiting)
        };
        waiting.into_values().for_each(Waker::wake);
    }

    /// Removes a send, and wakes the next one if its turn has come.
    fn leave(&self, key: WaiterKey) -> Option<Waker> {
        let mut queue = lock(&self.0);
        let own = queue.waiting.remove(&key);
        let first = queue.waiting.range((key.0, 0)..=(key.0, u64::MAX)).next();
        let next = first.filter(|(first, _)| **first > key).map(|(_, waker)| waker.clone());
        drop(queue);
        if let Some(next) = next {
            next.wake();
        }
        own
    }
}

impl Waiter<'_> {
    /// Ready once no earlier send through the same handle is waiting.
    pub(super) fn poll(&self, cx: &Context<'_>) -> Poll<()> {
        let mut queue = lock(&self.waiters.0);
        if queue.ended {
            return Poll::Ready(());
        }
        let replaced = queue.waiting.insert(self.key, cx.waker().clone());
        let first = queue.waiting.range((self.key.0, 0)..self.key).next().is_none();
        // Dropping a waker may drop a task, and with it another turn.
        drop((queue, replaced));
        if first { Poll::Ready(()) } else { Poll::Pending }
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.handle_waiters.0.fetch_sub(1, Ordering::Relaxed);
        self.waiters.leave(self.key);
    }
}
