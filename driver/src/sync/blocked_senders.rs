//! Counts the senders that wait for queue space or a consumer, so that the event loop can report
//! stalls.

use super::primitives::{AtomicBool, AtomicUsize, Ordering};

/// The number of waiting senders of one producer.
#[derive(Debug, Default)]
pub(crate) struct BlockedSenders {
    waiting: AtomicUsize,
    /// True while the event loop monitors this producer, which it does until no sender is waiting.
    watched: AtomicBool,
}

/// A guard that counts a sender as waiting until it is dropped.
#[derive(Debug)]
pub(crate) struct BlockedGuard<'a>(&'a BlockedSenders);

impl BlockedSenders {
    /// Counts a sender that starts waiting. Calls `watch` if the event loop is not monitoring this
    /// producer yet.
    pub(crate) fn begin(&self, watch: impl FnOnce()) -> BlockedGuard<'_> {
        self.waiting.fetch_add(1, Ordering::SeqCst);
        if !self.watched.swap(true, Ordering::SeqCst) {
            watch();
        }
        BlockedGuard(self)
    }

    /// Returns true if the event loop must monitor this producer.
    pub(crate) fn is_watched(&self) -> bool {
        self.watched.load(Ordering::Relaxed)
    }

    /// Stops the monitoring and returns true if no sender is waiting.
    pub(crate) fn stop_if_idle(&self) -> bool {
        if self.waiting.load(Ordering::SeqCst) > 0 {
            return false;
        }
        // A sender that starts waiting now either sees the cleared flag or is counted below.
        self.watched.store(false, Ordering::SeqCst);
        self.waiting.load(Ordering::SeqCst) == 0 || self.watched.swap(true, Ordering::SeqCst)
    }
}

impl Drop for BlockedGuard<'_> {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_loop_is_notified_once_for_all_waiting_senders() {
        let waits = BlockedSenders::default();
        let first = waits.begin(|| ());
        let second = waits.begin(|| panic!("the event loop is already monitoring"));
        drop(first);
        assert!(waits.is_watched() && !waits.stop_if_idle());
        drop(second);
        assert!(waits.stop_if_idle() && !waits.is_watched());
        let mut called = false;
        let _third = waits.begin(|| called = true);
        assert!(called && !waits.stop_if_idle());
    }
}
