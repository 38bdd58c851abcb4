//! Linearizable reads on this node. Concurrent reads share one Raft read-index request.

use alloc::collections::VecDeque;
use core::time::Duration;

use crate::{core::Outbox, groups::Output, limits, raft::LogIndex, time::Instant};

/// Pending reads in arrival order: first those that wait for the state machine, then those covered
/// by the read-index request in flight, then newer ones.
#[derive(Debug, Default)]
pub(in crate::groups) struct Reads {
    timeout: Duration,
    waiting: VecDeque<(u64, Instant)>,
    /// Groups of reads at the front of `waiting`: the size of each group, and the log index that
    /// must be applied before it is served.
    ready: VecDeque<(usize, LogIndex)>,
    /// The number of reads covered by the read-index request in flight.
    asked: usize,
    request_id: u64,
    open: bool,
}

impl Reads {
    /// Creates an empty queue whose reads fail after `timeout`.
    pub(super) fn new(timeout: Duration) -> Self {
        Self { timeout, ..Self::default() }
    }

    /// Queues a read, or fails it if the queue is full.
    pub(super) fn read(&mut self, id: u64, now: Instant, out: &mut Outbox<Output>) {
        if self.waiting.len() >= limits::GROUP_READS {
            return out.push(Output::ReadFailed(id));
        }
        self.waiting.push_back((id, now + self.timeout));
    }

    /// Returns the id of the read-index request to send now, if any. GRP-38: the request covers
    /// only the reads that arrived before it.
    pub(in crate::groups) fn next(&mut self) -> Option<u64> {
        let fresh = self.unasked();
        if self.open || fresh == 0 {
            return None;
        }
        self.open = true;
        self.request_id += 1;
        self.asked = fresh;
        Some(self.request_id)
    }

    /// Returns true if a read is not covered by a request yet.
    #[inline]
    pub(super) fn has_unasked(&self) -> bool {
        !self.waiting.is_empty() && self.unasked() > 0
    }

    fn unasked(&self) -> usize {
        let ready: usize = self.ready.iter().map(|(count, _)| count).sum();
        self.waiting.len() - ready - self.asked
    }

    /// Handles Raft's read index: the reads are served once the log is applied up to `index`.
    pub(in crate::groups) fn on_answer(&mut self, request_id: u64, index: LogIndex) {
        if self.open && request_id == self.request_id {
            self.open = false;
            let count = core::mem::take(&mut self.asked);
            if count > 0 {
                self.ready.push_back((count, index));
            }
        }
    }

    /// Fails the reads whose read-index request Raft refused.
    pub(super) fn on_refused(&mut self, out: &mut Outbox<Output>) {
        self.open = false;
        let ready: usize = self.ready.iter().map(|(count, _)| count).sum();
        for (id, _) in self.waiting.drain(ready..ready + self.asked) {
            out.push(Output::ReadFailed(id));
        }
        self.asked = 0;
    }

    /// Ends with `outcome` the reads whose read index is at most `dispatched`, the last entry
    /// dispatched to the state machine.
    pub(super) fn serve(
        &mut self,
        dispatched: LogIndex,
        outcome: fn(u64) -> Output,
        out: &mut Outbox<Output>,
    ) {
        let is_served = |(_, index): &mut (usize, LogIndex)| *index <= dispatched;
        while let Some((count, _)) = self.ready.pop_front_if(is_served) {
            self.waiting.drain(..count).for_each(|(id, _)| out.push(outcome(id)));
        }
    }

    /// Makes all pending reads request a new read index, because Raft restarts in another lineage.
    pub(super) fn restart(&mut self) {
        self.ready.clear();
        self.asked = 0;
        self.open = false;
    }

    /// Fails all reads.
    pub(super) fn fail_all(&mut self, out: &mut Outbox<Output>) {
        self.waiting.drain(..).for_each(|(id, _)| out.push(Output::ReadFailed(id)));
        self.ready.clear();
        self.asked = 0;
    }

    /// Fails the reads that have timed out.
    pub(super) fn on_timeout(&mut self, now: Instant, out: &mut Outbox<Output>) {
        while let Some((id, _)) = self.waiting.pop_front_if(|(_, deadline)| *deadline <= now) {
            out.push(Output::ReadFailed(id));
            match self.ready.front_mut() {
                Some((count, _)) => {
                    *count -= 1;
                    if *count == 0 {
                        self.ready.pop_front();
                    }
                }
                None => self.asked = self.asked.saturating_sub(1),
            }
        }
    }

    /// Returns the time at which the oldest read times out.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.waiting.front().map(|(_, deadline)| *deadline)
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(2);

    fn at(millis: u64) -> Instant {
        Instant::from_millis(millis)
    }

    fn told(out: &mut Outbox<Output>) -> Vec<(u64, bool)> {
        let word = |output| match output {
            Output::ReadReady(id) => (id, true),
            Output::ReadFailed(id) => (id, false),
            other => panic!("not of a read: {other:?}"),
        };
        out.drain().map(word).collect()
    }

    #[test]
    fn grp_38_a_read_index_covers_only_earlier_reads() {
        let (mut reads, mut out) = (Reads::new(TIMEOUT), Outbox::new());
        assert_eq!(reads.next(), None);
        reads.read(1, at(0), &mut out);
        reads.read(2, at(0), &mut out);
        assert_eq!(reads.next(), Some(1));
        reads.read(3, at(1), &mut out);
        assert_eq!(reads.next(), None, "one at a time");
        reads.on_answer(1, LogIndex(5));
        reads.serve(LogIndex(4), Output::ReadReady, &mut out);
        assert_eq!(told(&mut out), [], "not applied yet");
        assert_eq!(reads.next(), Some(2));
        reads.on_answer(1, LogIndex(9));
        reads.serve(LogIndex(5), Output::ReadReady, &mut out);
        assert_eq!(told(&mut out), [(1, true), (2, true)]);
        reads.on_answer(2, LogIndex(6));
        reads.serve(LogIndex(6), Output::ReadReady, &mut out);
        assert_eq!(told(&mut out), [(3, true)]);
    }

    #[test]
    fn grp_38_a_read_ends_by_its_deadline_and_stays_ended() {
        let (mut reads, mut out) = (Reads::new(TIMEOUT), Outbox::new());
        reads.read(1, at(0), &mut out);
        assert_eq!(reads.next(), Some(1));
        reads.read(2, at(500), &mut out);
        assert_eq!(reads.deadline(), Some(at(2_000)));
        reads.on_timeout(at(2_000), &mut out);
        assert_eq!(told(&mut out), [(1, false)]);
        assert_eq!(reads.next(), None, "the read-index request is still pending");
        reads.on_answer(1, LogIndex(5));
        reads.serve(LogIndex(5), Output::ReadReady, &mut out);
        assert_eq!(told(&mut out), [], "the second read arrived after the request");
        assert_eq!(reads.next(), Some(2));
        reads.on_answer(2, LogIndex(5));
        reads.on_timeout(at(2_500), &mut out);
        reads.serve(LogIndex(5), Output::ReadReady, &mut out);
        assert_eq!(told(&mut out), [(2, false)]);
        assert_eq!(reads.deadline(), None);
    }

    #[test]
    fn grp_38_reads_restart_in_a_new_lineage() {
        let (mut reads, mut out) = (Reads::new(TIMEOUT), Outbox::new());
        reads.read(1, at(0), &mut out);
        assert_eq!(reads.next(), Some(1));
        reads.on_answer(1, LogIndex(70));
        reads.read(2, at(0), &mut out);
        assert_eq!(reads.next(), Some(2));
        reads.restart();
        assert_eq!(reads.next(), Some(3));
        reads.on_answer(2, LogIndex(71));
        reads.on_answer(3, LogIndex(4));
        reads.serve(LogIndex(4), Output::ReadReady, &mut out);
        assert_eq!(told(&mut out), [(1, true), (2, true)]);
        reads.read(3, at(0), &mut out);
        assert_eq!(reads.next(), Some(4));
        reads.on_refused(&mut out);
        assert_eq!(told(&mut out), [(3, false)]);
        reads.read(4, at(0), &mut out);
        reads.fail_all(&mut out);
        assert_eq!(told(&mut out), [(4, false)]);
    }
}
