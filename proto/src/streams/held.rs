//! What a worker has of one producer: items that its application has not settled.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;

use super::frames::{self, Credit, Notice, Settle, Violation};
use crate::{limits, time::Instant, wire::Head};

/// The jobs of one producer that a worker has, and its messages about them.
#[derive(Debug)]
pub(super) struct Held {
    window: Credit,
    jobs: BTreeMap<u64, Job>,
    bytes: u64,
    /// Messages for which the transport had no room; at most a few for each job.
    words: VecDeque<Word>,
    /// Items that were done when there was no channel to say so. If they come again, nobody has to do them.
    unheard: BTreeSet<u64>,
    /// Acknowledgement deadlines with their jobs.
    deadlines: BTreeSet<(Instant, u64)>,
    /// True if the channel was opened with `SHARE_TRACKED`.
    pub(super) tracked: bool,
}

#[derive(Clone, Copy, Debug)]
struct Job {
    deliveries: u32,
    payload: u64,
    /// True once `Notice::Start` is queued.
    starting: bool,
    deadline: Option<Instant>,
}

#[derive(Clone, Copy, Debug)]
enum Word {
    Settle(Settle),
    Notice(Notice),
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
            deadlines: BTreeSet::new(),
            tracked: false,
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
            self.jobs.insert(number, Job { deliveries, payload, starting: false, deadline: None });
            self.bytes += payload;
        }
        // One item of any size may exceed the window, but only by itself.
        if self.bytes > self.window.bytes && items > 1 { Err(Violation) } else { Ok(()) }
    }

    /// Notes what the application says of its items. Of a delivery that is over it counts only that an item is done.
    pub(super) fn settle(&mut self, word: Settle) {
        for number in word.first..=word.last {
            match self.jobs.get(&number).copied() {
                Some(Job { deliveries, .. }) if word.done || deliveries == word.deliveries => {
                    self.remove(number);
                    self.say(number, deliveries, word.done);
                }
                None if word.done => {
                    self.keep_unheard(number);
                    self.notify(Notice::LateAck(number));
                }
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

    /// The delivery count of a job that the worker has.
    pub(super) fn deliveries(&self, number: u64) -> Option<u32> {
        self.jobs.get(&number).map(|job| job.deliveries)
    }

    /// STR-36: asks the producer to record the start of a job. False if it was asked before.
    pub(super) fn start(&mut self, number: u64) -> bool {
        let job = self.jobs.get_mut(&number).filter(|_| self.tracked);
        let asks = job.is_some_and(|job| !core::mem::replace(&mut job.starting, true));
        if asks {
            self.notify(Notice::Start(number));
        }
        asks
    }

    /// STR-35: returns a job that the application has not seen.
    pub(super) fn release(&mut self, number: u64) {
        let Some(Job { deliveries, .. }) = self.remove(number) else { return };
        if self.tracked {
            self.notify(Notice::Release(number));
        } else {
            self.say(number, deliveries, false);
        }
    }

    /// STR-38: sets the deadline of a job, unless it has a later one.
    pub(super) fn extend(&mut self, number: u64, until: Instant) {
        let Some(job) = self.jobs.get_mut(&number) else { return };
        if job.deadline.is_none_or(|deadline| deadline < until) {
            if let Some(old) = job.deadline.replace(until) {
                self.deadlines.remove(&(old, number));
            }
            self.deadlines.insert((until, number));
        }
    }

    /// The earliest acknowledgement deadline.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|(at, _)| *at)
    }

    /// STR-38: fails the next job whose deadline has passed. Returns its number and delivery count.
    pub(super) fn expire(&mut self, now: Instant) -> Option<(u64, u32)> {
        let &(_, number) = self.deadlines.first().filter(|(at, _)| *at <= now)?;
        let Job { deliveries, .. } = self.remove(number)?;
        self.say(number, deliveries, false);
        Some((number, deliveries))
    }

    /// Queues a notice, if the producer reads notices.
    pub(super) fn notify(&mut self, notice: Notice) {
        if self.tracked {
            self.words.push_back(Word::Notice(notice));
        }
    }

    fn remove(&mut self, number: u64) -> Option<Job> {
        let job = self.jobs.remove(&number)?;
        self.bytes -= job.payload;
        if let Some(deadline) = job.deadline {
            self.deadlines.remove(&(deadline, number));
        }
        Some(job)
    }

    fn say(&mut self, number: u64, deliveries: u32, done: bool) {
        let word = Settle { done, deliveries, first: number, last: number };
        match self.words.back_mut() {
            Some(Word::Settle(before)) if before.last + 1 == number && before.continues(&word) => {
                before.last = number;
            }
            _ => self.words.push_back(Word::Settle(word)),
        }
    }

    fn keep_unheard(&mut self, number: u64) {
        self.unheard.insert(number);
        if self.unheard.len() as u64 > limits::WORKER_JOBS_MAX {
            self.unheard.pop_first();
        }
    }

    /// The next frame for the producer.
    pub(super) fn next_word(&mut self) -> Option<(Head, Bytes)> {
        self.words.pop_front().map(|word| match word {
            Word::Settle(settle) => frames::message(frames::SETTLE, &settle),
            Word::Notice(notice) => frames::message(frames::NOTICE, &notice),
        })
    }

    /// Forgets the jobs, because the channel is gone and others get them.
    pub(super) fn lose(&mut self) {
        self.jobs.clear();
        self.bytes = 0;
        self.deadlines.clear();
        for word in core::mem::take(&mut self.words) {
            if let Word::Settle(Settle { done: true, first, last, .. }) = word {
                (first..=last).for_each(|number| self.keep_unheard(number));
            }
        }
    }

    /// Forgets everything, because the producer began anew.
    pub(super) fn clear(&mut self) {
        self.lose();
        self.unheard.clear();
    }
}
