//! The queue of linearizable reads. All reads of one turn of the event loop share one read-index
//! request.

use std::{
    sync::{Arc, Mutex},
    task::{Context, Poll, Waker},
};

use mosaik_proto::{internal::sorted::SortedMap, limits};

use super::wake_batch::WakeBatch;
use crate::sync::watch::lock;

/// The outcome of a read-index request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ReadOutcome {
    #[default]
    Waiting,
    /// Every write that was committed before the request has been applied.
    Ready,
    /// No leader confirmed the request in time, so the reads must fail.
    Failed,
    /// The node has left the group.
    Ended,
}

/// The reads that share one read-index request.
#[derive(Debug, Default)]
pub(crate) struct Batch(Mutex<Answer>);

#[derive(Debug, Default)]
struct Answer {
    outcome: ReadOutcome,
    wakers: Vec<Waker>,
}

/// One read that waits for the outcome of its batch.
#[derive(Debug)]
pub(crate) struct ReadWaiter {
    batch: Arc<Batch>,
    waker: Option<usize>,
}

#[derive(Debug, Default)]
struct State {
    next: u64,
    /// The batch that collects the reads of this turn.
    open: Option<Arc<Batch>>,
    opened: usize,
    woken: WakeBatch,
    /// In-flight requests and their number of reads, which [`limits::GROUP_READS`] bounds in total.
    asked: SortedMap<u64, (Arc<Batch>, usize)>,
    waiting: usize,
    ended: bool,
}

/// The pending linearizable reads of this node in one group.
#[derive(Debug, Default)]
pub(crate) struct Reads(Mutex<State>);

/// The reason why a read was not queued.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refused {
    Ended,
    /// Too many reads are waiting.
    Full,
}

impl Reads {
    /// Adds a read to the open batch. The flag is true for its first read.
    pub(crate) fn join(&self) -> Result<(ReadWaiter, bool), Refused> {
        let state = &mut *lock(&self.0);
        if state.ended {
            return Err(Refused::Ended);
        }
        if state.waiting >= limits::GROUP_READS {
            return Err(Refused::Full);
        }
        state.waiting += 1;
        state.opened += 1;
        state.woken.on_call();
        let first = state.open.is_none();
        let batch = Arc::clone(state.open.get_or_insert_default());
        Ok((ReadWaiter { batch, waker: None }, first))
    }

    /// Closes the open batch and returns its request number, unless more reads are expected.
    pub(crate) fn take(&self) -> Option<u64> {
        let state = &mut *lock(&self.0);
        let batch = state.open.take_if(|_| !state.woken.expects_more(state.opened))?;
        state.woken.on_batch();
        state.next += 1;
        let reads = std::mem::take(&mut state.opened);
        state.asked.insert(state.next, (batch, reads));
        Some(state.next)
    }

    /// Returns true if reads are waiting for the event loop.
    pub(crate) fn has_waiting(&self) -> bool {
        lock(&self.0).open.is_some()
    }

    /// Completes the reads of the request with this number.
    pub(crate) fn answer(&self, read: u64, outcome: ReadOutcome) {
        let asked = {
            let state = &mut *lock(&self.0);
            let asked = state.asked.remove(&read);
            let reads = asked.as_ref().map_or(0, |(_, reads)| *reads);
            state.waiting -= reads;
            state.woken.on_woken(reads);
            asked
        };
        if let Some((batch, _)) = asked {
            batch.answer(outcome);
        }
    }

    /// Fails all reads, because the node has left the group.
    pub(crate) fn end(&self) {
        let all: Vec<_> = {
            let state = &mut *lock(&self.0);
            state.ended = true;
            let asked = std::mem::take(&mut state.asked).into_values().map(|(batch, _)| batch);
            asked.chain(state.open.take()).collect()
        };
        all.iter().for_each(|batch| batch.answer(ReadOutcome::Ended));
    }
}

impl Batch {
    fn answer(&self, outcome: ReadOutcome) {
        let wakers = {
            let answer = &mut *lock(&self.0);
            answer.outcome = outcome;
            std::mem::take(&mut answer.wakers)
        };
        wakers.into_iter().for_each(Waker::wake);
    }
}

impl ReadWaiter {
    /// Polls for the outcome. Dropping a pending read only causes one spurious wake-up.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ReadOutcome> {
        let mut answer = lock(&self.batch.0);
        if answer.outcome != ReadOutcome::Waiting {
            return Poll::Ready(answer.outcome);
        }
        match self.waker {
            Some(at) if answer.wakers[at].will_wake(cx.waker()) => {}
            Some(at) => {
                let previous = std::mem::replace(&mut answer.wakers[at], cx.waker().clone());
                drop((answer, previous));
            }
            None => {
                self.waker = Some(answer.wakers.len());
                answer.wakers.push(cx.waker().clone());
            }
        }
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn poll(waiter: &mut ReadWaiter) -> Option<ReadOutcome> {
        match waiter.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(outcome) => Some(outcome),
            Poll::Pending => None,
        }
    }

    #[test]
    fn reads_of_one_turn_share_a_request() {
        let reads = Reads::default();
        let ((mut a, first), (mut b, second)) = (reads.join().unwrap(), reads.join().unwrap());
        assert!(first && !second, "only the first read notifies the event loop");
        let request = reads.take().expect("two entries are queued");
        assert_eq!(reads.take(), None);
        // This read began after the request was sent, so that request's outcome may be too old for
        // it.
        let (mut late, first) = reads.join().unwrap();
        assert!(first);
        assert_eq!(poll(&mut a), None);
        reads.answer(request, ReadOutcome::Ready);
        assert_eq!(
            (poll(&mut a), poll(&mut b)),
            (Some(ReadOutcome::Ready), Some(ReadOutcome::Ready))
        );
        assert_eq!(poll(&mut late), None);
        reads.end();
        assert_eq!(poll(&mut late), Some(ReadOutcome::Ended));
        assert_eq!(reads.join().err(), Some(Refused::Ended));
    }

    #[test]
    fn a_batch_waits_for_readers_that_were_woken_together() {
        let reads = Reads::default();
        let join = || drop(reads.join().unwrap());
        (0..3).for_each(|_| join());
        reads.answer(reads.take().expect("no other read is expected"), ReadOutcome::Ready);
        for _ in 0..2 {
            join();
            assert!(reads.take().is_none() && reads.has_waiting(), "the third may still come");
        }
        join();
        reads.answer(reads.take().expect("all readers have returned"), ReadOutcome::Ready);
        join();
        assert_eq!(reads.take(), None);
        assert!(reads.take().is_some(), "the batch stopped growing");
    }

    #[test]
    fn pending_reads_are_bounded() {
        let reads = Reads::default();
        let places: Vec<_> = (0..limits::GROUP_READS).map(|_| reads.join().unwrap()).collect();
        assert_eq!(reads.join().err(), Some(Refused::Full));
        let request = reads.take().expect("many reads are queued");
        assert_eq!(
            reads.join().err(),
            Some(Refused::Full),
            "the reads stay pending until the response"
        );
        drop(places);
        reads.answer(request, ReadOutcome::Failed);
        assert!(reads.join().is_ok());
    }
}
