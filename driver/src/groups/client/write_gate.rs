//! Decides whether a write may be queued, so that none is accepted after a lost one (GRP-70).

use mosaik_proto::groups::Rejection;

use super::unreported_failure::UnreportedFailure;

/// The rules on write order that groups and eventual collections share. It is kept under the lock
/// of its queue.
#[derive(Debug, Default)]
pub(crate) struct WriteGate {
    /// True from an overflow until a caller has received that error.
    overflowed: bool,
    /// True if a write that the overflow refused was dropped without being awaited.
    lost_to_overflow: bool,
    /// The number of writes that were refused because of an unreported failure.
    refusals: u64,
}

/// The reason why the gate refuses a write.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Denied {
    /// The queue overflowed, and no caller has received that error yet.
    Full,
    /// An earlier write failed unnoticed. Holds the number of this refusal.
    Gap(u64),
}

impl WriteGate {
    /// Checks a write, given the bytes in the queue and their limit. `retry` is the number of its
    /// earlier refusal, if it was then dropped without being awaited.
    #[inline]
    pub(crate) fn admit(
        &mut self,
        gap: &UnreportedFailure,
        queued: u64,
        limit: u64,
        retry: Option<u64>,
    ) -> Result<(), Denied> {
        // A refused write keeps its place in the order only if no other was made since.
        if let Some(refusal) = retry.filter(|it| *it != self.refusals || !gap.is_open()) {
            return Err(Denied::Gap(refusal));
        }
        self.check(gap, queued, limit, retry.is_none() && gap.is_open())
    }

    /// Like [`admit`](Self::admit), for the first attempt of a session write.
    pub(crate) fn admit_session(
        &mut self,
        gap: &UnreportedFailure,
        queued: u64,
        limit: u64,
    ) -> Result<(), Denied> {
        self.check(gap, queued, limit, gap.blocks_sessions())
    }

    #[inline]
    fn check(
        &mut self,
        gap: &UnreportedFailure,
        queued: u64,
        limit: u64,
        reports_gap: bool,
    ) -> Result<(), Denied> {
        if !self.overflowed && queued >= limit {
            self.overflowed = true;
            gap.on_overflow(limit);
        }
        if self.overflowed {
            return Err(Denied::Full);
        }
        if reports_gap {
            self.refusals += 1;
            return Err(Denied::Gap(self.refusals));
        }
        Ok(())
    }

    /// Records that a write which the overflow refused was dropped without being awaited.
    pub(crate) const fn on_lost_to_overflow(&mut self) {
        self.lost_to_overflow = self.overflowed;
    }

    /// Records that a session write has received this error. Other writes still have to report it.
    /// `next` is the number of the next command.
    pub(crate) fn on_reported_to_session(
        &mut self,
        gap: &UnreportedFailure,
        why: Rejection,
        next: u64,
    ) {
        if why == Rejection::QueueFull {
            self.overflowed = false;
            if !std::mem::take(&mut self.lost_to_overflow) {
                return;
            }
            gap.open(next, &why);
        }
        gap.close_for_sessions();
    }

    /// Records that a caller has received this error, so later writes are accepted again.
    pub(crate) fn on_reported(&mut self, gap: &UnreportedFailure, why: Rejection) {
        match why {
            Rejection::QueueFull => {
                self.overflowed = false;
                self.lost_to_overflow = false;
            }
            Rejection::EarlierWriteFailed => gap.close(),
            _ => {}
        }
    }
}
