//! Delivery receipts: lets callers wait until consumers have received a producer's items.

use std::collections::BTreeSet;

use super::{
    primitives::{AtomicBool, Ordering},
    watch::Watched,
};

#[derive(Debug, Default)]
struct State {
    /// The sequence numbers that callers are waiting for and the core has not confirmed.
    awaited: BTreeSet<u64>,
    /// All items before this sequence number have been delivered.
    arrived: u64,
    ended: bool,
}

/// Tracks the delivery of one producer's items for the callers that wait for it.
#[derive(Debug, Default)]
pub(crate) struct Receipts {
    state: Watched<State>,
    /// True if the event loop must request a receipt from the core. It is read without the lock on
    /// each of the producer's turns.
    due: AtomicBool,
}

impl Receipts {
    /// Registers a caller that waits for all items before `upto`. Returns true if the event loop
    /// must be notified.
    pub(crate) fn expect(&self, upto: u64) -> bool {
        let mut added = false;
        self.state.change_if(|state| {
            added = upto > state.arrived && !state.ended && state.awaited.insert(upto);
            false
        });
        added && !self.due.swap(true, Ordering::Release)
    }

    /// Like [`expect`](Self::expect), but replaces the earlier requests, for which nobody may wait.
    pub(crate) fn expect_only(&self, upto: u64) -> bool {
        self.state.change_if(|state| {
            state.awaited.clear();
            false
        });
        self.expect(upto)
    }

    /// Resolves to `true` when all items before `upto` have been delivered, or to `false` if the
    /// producer closes first. Call [`expect`](Self::expect) before.
    pub(crate) async fn until(&self, upto: u64) -> bool {
        let result = |state: &mut State| {
            // The receipt may have been reset before this caller was polled.
            let arrived = state.arrived >= upto || !state.ended && !state.awaited.contains(&upto);
            (arrived || state.ended).then_some(arrived)
        };
        self.state.until(result).await
    }

    /// Returns the sequence number of the latest receipt.
    pub(crate) fn delivered(&self) -> u64 {
        self.state.read(|state| state.arrived)
    }

    /// Forgets earlier receipts, because a consumer that they do not cover has subscribed.
    pub(crate) fn reset(&self) {
        self.state.change_if(|state| {
            state.arrived = 0;
            false
        });
    }

    /// Returns the next sequence number to request a receipt for. It is the lowest, so that no
    /// caller waits for later items.
    pub(crate) fn next(&self) -> Option<u64> {
        if !self.due.load(Ordering::Acquire) {
            return None;
        }
        self.due.store(false, Ordering::Relaxed);
        self.state.read(|state| state.awaited.first().copied())
    }

    /// Records that all items before `upto` have been delivered. Returns true if callers wait for
    /// more.
    pub(crate) fn arrived(&self, upto: u64) -> bool {
        let more = self.state.change(|state| {
            state.arrived = state.arrived.max(upto);
            state.awaited = state.awaited.split_off(&(upto + 1));
            !state.awaited.is_empty()
        });
        if more {
            self.due.store(true, Ordering::Release);
        }
        more
    }

    /// Wakes all callers, because no more items will be delivered.
    pub(crate) fn end(&self) {
        self.state.change(|state| state.ended = true);
    }
}

#[cfg(test)]
mod tests {
    use std::{
        pin::pin,
        task::{Context, Poll, Waker},
    };

    use super::*;

    #[test]
    fn the_lowest_sequence_number_is_confirmed_first() {
        let receipts = Receipts::default();
        let mut cx = Context::from_waker(Waker::noop());
        assert!(receipts.expect(7) && !receipts.expect(3), "the event loop is notified once");
        let (mut less, mut more) = (pin!(receipts.until(3)), pin!(receipts.until(7)));
        assert_eq!(receipts.next(), Some(3));
        assert_eq!(receipts.next(), None, "once");
        assert!(receipts.arrived(3) && receipts.next() == Some(7));
        assert_eq!(less.as_mut().poll(&mut cx), Poll::Ready(true));
        assert!(more.as_mut().poll(&mut cx).is_pending());
        receipts.end();
        assert_eq!(more.as_mut().poll(&mut cx), Poll::Ready(false));
        assert!(
            !receipts.expect(2) && !receipts.expect(9),
            "a closed producer requests no receipts"
        );
    }
}
