//! A worker's unacknowledged jobs from one producer.

use alloc::collections::VecDeque;
use core::time::Duration;

use bytes::Bytes;

use super::frames::{self, Credit, Notice, Resize, Settle, Violation};
use crate::{
    limits,
    support::{
        invariants::{Check, Invariants},
        meter::Meter,
        sorted::{SortedMap, SortedSet},
    },
    time::Instant,
    wire::Head,
};

/// A worker's unacknowledged jobs from one producer, and its pending messages about them.
#[derive(Debug, Default)]
pub(super) struct UnackedJobs {
    /// The largest window that was ever announced to the producer.
    window: Credit,
    /// The state for resizing the window, or `None` if its size is fixed.
    prefetch: Option<Prefetch>,
    jobs: SortedMap<u64, Job>,
    bytes: u64,
    /// Messages waiting for room in the channel; at most a few per job.
    outbox: VecDeque<Message>,
    /// Jobs that were confirmed while disconnected. If they are redelivered, they are acknowledged
    /// without running.
    confirmed_offline: SortedSet<u64>,
    /// Acknowledgement deadlines with their jobs.
    deadlines: SortedSet<(Instant, u64)>,
}

/// A prefetch window that adapts to the round-trip time (WIN-07).
#[derive(Debug)]
struct Prefetch {
    meter: Meter,
    jobs: u64,
    /// The window size in jobs that was last announced to the producer.
    announced: u64,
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
enum Message {
    Settle(Settle),
    Notice(Notice),
}

impl UnackedJobs {
    /// Creates an empty set of jobs with this window.
    pub(super) fn new(window: Credit) -> Self {
        Self { window, ..Self::default() }
    }

    /// Resets the prefetch window for a new channel. It is resized automatically if `grows` is set.
    pub(super) fn restart_prefetch(&mut self, grows: bool) {
        let jobs = limits::WORKER_JOBS;
        self.prefetch = grows.then(|| Prefetch { meter: Meter::default(), jobs, announced: jobs });
    }

    /// Resizes the prefetch window after `done` jobs were confirmed. Returns whether it is above the default.
    pub(super) fn tune(&mut self, done: u64, rtt: Option<Duration>, now: Instant) -> bool {
        let Some(prefetch) = &mut self.prefetch else { return false };
        let needed = prefetch.meter.window(done, rtt, now);
        // Steps of the default size keep `RESIZE` frames rare.
        let steps = (needed / limits::WORKER_JOBS).max(1);
        prefetch.jobs = (steps * limits::WORKER_JOBS).min(limits::WORKER_JOBS_MAX);
        self.window.items = self.window.items.max(prefetch.jobs);
        steps > 1
    }

    /// STR-29: adds received jobs, which must fit in the window and must not be duplicates.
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

    /// Records the application's acknowledgements or rejections. For a delivery that has ended,
    /// only a confirmation counts.
    pub(super) fn settle(&mut self, message: Settle) {
        for number in message.first..=message.last {
            match self.jobs.get(&number).copied() {
                Some(Job { deliveries, .. })
                    if message.done || deliveries == message.deliveries =>
                {
                    self.remove(number);
                    self.queue_settle(number, deliveries, message.done);
                }
                None if message.done => {
                    self.remember_confirmed(number);
                    self.notify(Notice::LateAck(number));
                }
                _ => {}
            }
        }
    }

    /// Acknowledges a redelivered job that the application has already confirmed. Returns `false`
    /// if it has not.
    pub(super) fn has_done(&mut self, number: u64, deliveries: u32) -> bool {
        let done = self.confirmed_offline.remove(&number);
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
        let job = self.jobs.get_mut(&number);
        let asks = job.is_some_and(|job| !core::mem::replace(&mut job.starting, true));
        if asks {
            self.notify(Notice::Start(number));
        }
        asks
    }

    /// STR-35: returns a job that the application has not seen.
    pub(super) fn release(&mut self, number: u64) {
        if self.remove(number).is_some() {
            self.notify(Notice::Release(number));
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
        self.queue_settle(number, deliveries, false);
        Some((number, deliveries))
    }

    /// Queues a `NOTICE` frame.
    pub(super) fn notify(&mut self, notice: Notice) {
        self.outbox.push_back(Message::Notice(notice));
    }

    fn remove(&mut self, number: u64) -> Option<Job> {
        let job = self.jobs.remove(&number)?;
        self.bytes -= job.payload;
        if let Some(deadline) = job.deadline {
            self.deadlines.remove(&(deadline, number));
        }
        Some(job)
    }

    fn queue_settle(&mut self, number: u64, deliveries: u32, done: bool) {
        let message = Settle { done, deliveries, first: number, last: number };
        match self.outbox.back_mut() {
            Some(Message::Settle(before))
                if before.last + 1 == number && before.continues(&message) =>
            {
                before.last = number;
            }
            _ => self.outbox.push_back(Message::Settle(message)),
        }
    }

    fn remember_confirmed(&mut self, number: u64) {
        self.confirmed_offline.insert(number);
        if self.confirmed_offline.len() as u64 > limits::WORKER_JOBS_MAX {
            self.confirmed_offline.pop_first();
        }
    }

    /// Returns the next control frame to send to the producer.
    pub(super) fn next_control_frame(&mut self) -> Option<(Head, Bytes)> {
        if let Some(prefetch) = self.prefetch.as_mut().filter(|it| it.jobs != it.announced) {
            prefetch.announced = prefetch.jobs;
            let window = Credit { items: prefetch.jobs, ..self.window };
            let resize = Resize { window, grant: Credit::default() };
            return Some(frames::message(frames::RESIZE, &resize));
        }
        self.outbox.pop_front().map(|message| match message {
            Message::Settle(settle) => frames::message(frames::SETTLE, &settle),
            Message::Notice(notice) => frames::message(frames::NOTICE, &notice),
        })
    }

    /// Drops all jobs, because the channel closed and the producer redelivers them.
    pub(super) fn lose(&mut self) {
        self.jobs.clear();
        self.bytes = 0;
        self.deadlines.clear();
        for message in core::mem::take(&mut self.outbox) {
            if let Message::Settle(Settle { done: true, first, last, .. }) = message {
                (first..=last).for_each(|number| self.remember_confirmed(number));
            }
        }
    }

    /// Clears all state, because the producer restarted.
    pub(super) fn clear(&mut self) {
        self.lose();
        self.confirmed_offline.clear();
    }
}

impl Invariants for UnackedJobs {
    fn check_invariants(&self, check: &Check) {
        let mut bytes = 0;
        let mut deadlines = 0;
        for (number, job) in check.each(&self.jobs) {
            bytes += job.payload;
            if let Some(at) = job.deadline {
                assert!(self.deadlines.contains(&(at, *number)), "job {number} would never expire");
                deadlines += 1;
            }
        }
        assert_eq!(self.bytes, bytes, "the bytes of unacknowledged jobs");
        assert_eq!(self.deadlines.len(), deadlines, "the deadlines of unacknowledged jobs");
        let jobs = self.jobs.len() as u64;
        assert!(jobs <= self.window.items, "{jobs} jobs exceed the window {:?}", self.window);
    }
}
