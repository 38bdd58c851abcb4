//! Decides whether a write may be queued, so that none is accepted after a lost one (GRP-70).

use mosaik_proto::groups::Rejection;

use super::unreported_failure::UnreportedFailure;

/// The rules on write order that groups and eventual collections share. It is kept under the lock
/// of its queue.
#[derive(Debug, Default)]
pub(crate) struct WriteGate {
    /// True from an overflow until a caller has received that error.
    overflowed: bool,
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
        if !self.overflowed && queued >= limit {
            self.overflowed = true;
            gap.on_overflow(limit);
        }
        if self.overflowed {
            return Err(Denied::Full);
        }
        if retry.is_none() && gap.is_open() {
            self.refusals += 1;
            return Err(Denied::Gap(self.refusals));
        }
        Ok(())
    }

    /// Records that a caller has received this error, so later writes are accepted again.
    pub(crate) fn on_reported(&mut self, gap: &UnreportedFailure, why: Rejection) {
        match why {
            Rejection::QueueFull => self.overflowed = false,
            Rejection::EarlierWriteFailed => gap.close(),
            _ => {}
        }
    }
}
