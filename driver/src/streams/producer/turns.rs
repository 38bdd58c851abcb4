//! The queue of sends that wait, so that a later send does not overtake an earlier one.
//!
//! Only sends through the same handle are ordered. One queue for all handles would cost concurrent tasks a context switch
//! for every item.

use std::{
    collections::BTreeMap,
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    task::{Context, Poll, Waker},
};

use crate::sync::cell::lock;

/// The waiting sends of one producer. Each entry belongs to a live future, which holds its item.
#[derive(Debug, Default)]
pub(super) struct Turns(Mutex<Queue>);

/// The number of waiting sends of one handle.
#[derive(Debug, Default)]
pub(super) struct Line(AtomicUsize);

/// The address of a [`Line`], which its turns borrow, and a ticket that rises with each send.
type Place = (usize, u64);

#[derive(Debug, Default)]
struct Queue {
    /// A send that was skipped is missing until it is polled again.
    waiting: BTreeMap<Place, Waker>,
    tickets: u64,
    ended: bool,
}

/// The place of one send, until it is dropped.
#[derive(Debug)]
pub(super) struct Turn<'a> {
    turns: &'a Turns,
    line: &'a Line,
    place: Place,
}

impl Line {
    /// True if a new send overtakes nobody.
    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.0.load(Ordering::Relaxed) == 0
    }
}

impl Turns {
    /// Takes the last place in a line.
    pub(super) fn join<'a>(&'a self, line: &'a Line) -> Turn<'a> {
        line.0.fetch_add(1, Ordering::Relaxed);
        let mut queue = lock(&self.0);
        queue.tickets += 1;
        Turn { turns: self, line, place: (std::ptr::from_ref(line).addr(), queue.tickets) }
    }

    /// Passes the first send of each line. Its task may be awaiting a later one, which would be a deadlock.
    pub(super) fn skip(&self) {
        let mut firsts: Vec<Place> = lock(&self.0).waiting.keys().copied().collect();
        firsts.dedup_by_key(|(line, _)| *line);
        firsts.into_iter().filter_map(|place| self.leave(place)).for_each(Waker::wake);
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
    fn leave(&self, place: Place) -> Option<Waker> {
        let mut queue = lock(&self.0);
        let own = queue.waiting.remove(&place);
        let first = queue.waiting.range((place.0, 0)..=(place.0, u64::MAX)).next();
        let next = first.filter(|(first, _)| **first > place).map(|(_, waker)| waker.clone());
        drop(queue);
        if let Some(next) = next {
            next.wake();
        }
        own
    }
}

impl Turn<'_> {
    /// Ready while no earlier send of the line waits.
    pub(super) fn poll(&self, cx: &Context<'_>) -> Poll<()> {
        let mut queue = lock(&self.turns.0);
        if queue.ended {
            return Poll::Ready(());
        }
        let replaced = queue.waiting.insert(self.place, cx.waker().clone());
        let first = queue.waiting.range((self.place.0, 0)..self.place).next().is_none();
        // Dropping a waker may drop a task, and with it another turn.
        drop((queue, replaced));
        if first { Poll::Ready(()) } else { Poll::Pending }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.line.0.fetch_sub(1, Ordering::Relaxed);
        self.turns.leave(self.place);
    }
}
