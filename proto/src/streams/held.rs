//! What a worker has of one producer: items that its application has not settled.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};

use super::frames::{Credit, Settle, Violation};
use crate::limits;

/// The jobs of one producer that a worker has, and its words about them.
#[derive(Debug)]
pub(super) struct Held {
    window: Credit,
    /// For each number how often the item was handed out, and its payload bytes.
    jobs: BTreeMap<u64, (u32, u64)>,
    bytes: u64,
    /// Words for which the transport had no room.
    words: VecDeque<Settle>,
    /// Items that were done when there was no channel to say so. If they come again, nobody has to do them.
    unheard: BTreeSet<u64>,
}

impl Held {
    /// Nothing, with room for so much.
    pub(super) const fn new(window: Credit) -> Self {
        Self {
            window,
            jobs: BTreeMap::new(),
            bytes: 0,
            words: VecDeque::new(),
            unheard: BTreeSet::new(),
        }
    }

    /// STR-29: takes items, which must fit the window and be none that the worker has.
    pub(super) fn take(
        &mut self,
        first: u64,
        deliveries: u32,
        payloads: impl ExactSizeIterator<Item = u64>,
    ) -> Result<(), Violation> {
        let items = payloads.len() as u64;
        let end = first.checked_add(items).ok_or(Violation)?;
        let known = self.jobs.range(first..end).next().is_some();
        let fits = self.jobs.len() as u64 + items <= self.window.items;
        if known || !fits || self.bytes >= self.window.bytes || items == 0 || deliveries == 0 {
            return Err(Violation);
        }
        for (number, payload) in (first..end).zip(payloads) {
            self.jobs.insert(number, (deliveries, payload));
            self.bytes += payload;
        }
        // One item of any size may exceed the window, but only by itself.
        if self.bytes > self.window.bytes && items > 1 { Err(Violation) } else { Ok(()) }
    }

    /// Notes what the application says of its items. Of a delivery that is over it counts only that an item is done.
    pub(super) fn settle(&mut self, word: Settle) {
        for number in word.first..=word.last {
            match self.jobs.get(&number).copied() {
                Some((deliveries, payload)) if word.done || deliveries == word.deliveries => {
                    self.jobs.remove(&number);
                    self.bytes -= payload;
                    self.say(number, deliveries, word.done);
                }
                None if word.done => self.keep_unheard(number),
                _ => {}
            }
        }
    }

    /// Takes an item that comes again although the application has done it. False if it has not.
    pub(super) fn has_done(&mut self, number: u64, deliveries: u32) -> bool {
        let done = self.unheard.remove(&number);
        if done {
            let (first, last) = (number, number);
            self.settle(Settle { done, deliveries, first, last });
        }
        done
    }

    fn say(&mut self, number: u64, deliveries: u32, done: bool) {
        let word = Settle { done, deliveries, first: number, last: number };
        match self.words.back_mut() {
            Some(before) if before.last + 1 == number && before.continues(&word) => {
                before.last = number;
            }
            _ => self.words.push_back(word),
        }
    }

    fn keep_unheard(&mut self, number: u64) {
        self.unheard.insert(number);
        if self.unheard.len() as u64 > limits::WORKER_JOBS_MAX {
            self.unheard.pop_first();
        }
    }

    /// The next word for the producer.
    pub(super) fn next_word(&mut self) -> Option<Settle> {
        self.words.pop_front()
    }

    /// Forgets the jobs, because the channel is gone and others get them.
    pub(super) fn lose(&mut self) {
        self.jobs.clear();
        self.bytes = 0;
        for word in core::mem::take(&mut self.words).into_iter().filter(|word| word.done) {
            (word.first..=word.last).for_each(|number| self.keep_unheard(number));
        }
    }

    /// Forgets everything, because the producer began anew.
    pub(super) fn clear(&mut self) {
        self.lose();
        self.unheard.clear();
    }
}
