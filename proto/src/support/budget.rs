//! The memory budget that the windows and replay buffers of a node share.
//!
//! Each buffer holds a [`Reservation`]. How much it may hold depends on how much is free (the
//! dynamic thresholds of Choudhury and Hahne, 1998): buffers that compete converge to equal shares,
//! and some memory is always left for a new one.

use alloc::sync::Arc;
use core::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

use crate::limits;

/// The least headroom in bytes, if that is at most half of the budget: enough for a batch in each of 200 buffers.
const HEADROOM_MIN: u64 = 12 * 1024 * 1024;
/// The fraction of the free memory that one buffer may take from the headroom.
const HEADROOM_SHARE: u64 = 64;

/// A handle to a node's budget. Without a budget, all buffers keep their default sizes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Budget(Option<Arc<Pool>>);

/// The counters of a budget. They are atomic only so that a node stays `Send` and `Sync`.
#[derive(Debug)]
struct Pool {
    size: u64,
    /// The bytes reserved for buffers that are no larger than their default size.
    headroom: u64,
    used: AtomicUsize,
    /// True if a buffer was allowed less than it wanted.
    short: AtomicBool,
}

impl Budget {
    /// The absence of a budget, with which all buffers keep their default sizes.
    pub(crate) const NONE: Self = Self(None);

    /// Creates a budget of `size` bytes.
    pub(crate) fn new(size: u64) -> Self {
        let (used, short) = (AtomicUsize::new(0), AtomicBool::new(false));
        let headroom = (size / 4).max(HEADROOM_MIN).min(size / 2);
        Self(Some(Arc::new(Pool { size, headroom, used, short })))
    }

    /// Returns an empty reservation, or `None` without a budget.
    pub(crate) fn reserve(&self) -> Option<Reservation> {
        self.0.clone().map(|pool| Reservation { pool, bytes: 0 })
    }

    /// Returns the bytes that are reserved.
    pub(crate) fn used(&self) -> u64 {
        self.0.as_ref().map_or(0, |pool| pool.used.load(Relaxed) as u64)
    }

    /// Returns whether [`take_shortage`](Self::take_shortage) would return true.
    pub(crate) fn is_short(&self) -> bool {
        self.0.as_ref().is_some_and(|pool| pool.short.load(Relaxed))
    }

    /// Returns whether a buffer was allowed less than it wanted since the last call.
    pub(crate) fn take_shortage(&self) -> bool {
        self.0.as_ref().is_some_and(|pool| pool.short.swap(false, Relaxed))
    }
}

/// The part of a budget that one buffer holds. Dropping it returns that part.
#[derive(Debug)]
pub(crate) struct Reservation {
    pool: Arc<Pool>,
    bytes: usize,
}

impl Reservation {
    /// WIN-02: returns how many of the `wanted` bytes this buffer may hold. Only the first `default`
    /// bytes may come from the headroom.
    pub(crate) fn allowance(&self, wanted: u64, default: u64) -> u64 {
        let others = self.pool.used.load(Relaxed) - self.bytes;
        let free = self.pool.size.saturating_sub(others as u64);
        let share = free.saturating_sub(self.pool.headroom) / 2;
        let least = (free / HEADROOM_SHARE).max(limits::WINDOW_BYTES_MIN).min(default);
        let allowed = wanted.min(share.max(least));
        if allowed < wanted {
            self.pool.short.store(true, Relaxed);
        }
        allowed
    }

    /// Sets the bytes that the buffer holds or has promised to accept.
    pub(crate) fn set(&mut self, bytes: u64) {
        let others = self.pool.used.load(Relaxed) - self.bytes;
        self.bytes = usize::try_from(bytes).unwrap_or(usize::MAX).min(usize::MAX - others);
        self.pool.used.store(others + self.bytes, Relaxed);
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    const MIB: u64 = 1024 * 1024;

    fn take_all(reservation: &mut Reservation) -> u64 {
        let allowed = reservation.allowance(u64::MAX, 2 * MIB);
        reservation.set(allowed);
        allowed
    }

    #[test]
    fn win_02_buffers_that_never_shrink_stay_within_the_budget() {
        for size in [24 * MIB, 192 * MIB] {
            let budget = Budget::new(size);
            let mut all: Vec<_> = (0..100).filter_map(|_| budget.reserve()).collect();
            assert!(all.iter_mut().map(take_all).all(|bytes| bytes >= limits::WINDOW_BYTES_MIN));
            assert!(budget.used() <= size && budget.take_shortage());
            drop(all);
            assert_eq!(budget.used(), 0);
        }
    }

    #[test]
    fn win_02_competing_buffers_converge_to_equal_shares() {
        let budget = Budget::new(192 * MIB);
        let mut all: Vec<_> = (0..5).filter_map(|_| budget.reserve()).collect();
        let mut shares = Vec::new();
        for _ in 0..12 {
            shares = all.iter_mut().map(take_all).collect();
        }
        assert!(shares.iter().all(|share| share.abs_diff(24 * MIB) < MIB), "{shares:?}");
    }
}
