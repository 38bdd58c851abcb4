//! Consumer windows that adapt to the bandwidth-delay product and the memory budget (WIN-03 to
//! WIN-05).

use core::time::Duration;

use super::frames::{Credit, Resize, Violation};
use crate::{
    limits,
    support::{budget::Reservation, meter::Meter},
    time::Instant,
};

/// The default window of a consumer.
pub(super) const DEFAULT: Credit =
    Credit { items: limits::WINDOW_ITEMS, bytes: limits::WINDOW_BYTES };

/// The window bytes that one item counts as, so that the item and byte limits grow in the default
/// ratio.
const ITEM_COST: u64 = DEFAULT.bytes / DEFAULT.items;

/// The self-sizing window of one subscription.
#[derive(Debug)]
pub(super) struct AutoWindow {
    meter: Meter,
    reservation: Reservation,
    /// The window in bytes.
    size: u64,
    /// The window in bytes that was last announced to the producer.
    announced: u64,
    /// The highest credit grant that was later lowered. The producer may use it until it
    /// acknowledges the lower one.
    revoked: Credit,
    /// The number of `RESIZED` acknowledgements that the producer has yet to send.
    unacknowledged: u64,
    /// True if the application took items since the last call of [`is_idle`](Self::is_idle).
    active: bool,
}

impl AutoWindow {
    pub(super) fn new(reservation: Reservation) -> Self {
        Self {
            meter: Meter::default(),
            reservation,
            size: 0,
            announced: 0,
            revoked: Credit::default(),
            unacknowledged: 0,
            active: false,
        }
    }

    /// Returns the current window.
    pub(super) fn window(&self) -> Credit {
        Credit { items: (self.size / ITEM_COST).max(DEFAULT.items), bytes: self.size }
    }

    /// Returns whether the window is larger than the default.
    pub(super) const fn is_grown(&self) -> bool {
        self.size > DEFAULT.bytes
    }

    /// Returns whether the producer knows the current window.
    pub(super) const fn is_announced(&self) -> bool {
        self.size == self.announced
    }

    /// Returns whether the application took nothing since the last call.
    pub(super) const fn is_idle(&mut self) -> bool {
        !core::mem::replace(&mut self.active, false)
    }

    /// Resizes the window after the application consumed `taken`, with `queued` still unread.
    /// Returns whether the measured throughput still needs more than the default window.
    pub(super) fn tune(
        &mut self,
        taken: Credit,
        queued: Credit,
        rtt: Option<Duration>,
        now: Instant,
    ) -> bool {
        self.active |= taken.items > 0;
        let needed = self.meter.window(cost(taken), rtt, now);
        self.resize(needed.clamp(DEFAULT.bytes, limits::WINDOW_BYTES_MAX), taken, queued);
        needed > DEFAULT.bytes
    }

    /// Shrinks the window of an idle subscription to the minimum.
    pub(super) fn park(&mut self, queued: Credit) {
        self.resize(limits::WINDOW_BYTES_MIN, Credit::default(), queued);
    }

    fn resize(&mut self, wanted: u64, taken: Credit, queued: Credit) {
        let target = self.reservation.allowance(wanted, DEFAULT.bytes);
        let (taken, queued) =
            if self.is_grown() { (cost(taken), cost(queued)) } else { (taken.bytes, queued.bytes) };
        // A full window shrinks by half of what is taken, so that the producer keeps getting credit.
        let gradual = self.size.saturating_sub(taken / 2).min(queued + target);
        self.size = target.max(gradual);
    }

    /// Starts a new channel, whose `SUBSCRIBE` announces `window`.
    pub(super) fn restart(&mut self, window: Credit) {
        (self.announced, self.revoked, self.unacknowledged) = (window.bytes, Credit::default(), 0);
    }

    /// Returns the message that announces the window and replaces the grant `before` with `grant`.
    pub(super) fn announce(&mut self, before: Credit, grant: Credit) -> Resize {
        if grant.is_below(before) {
            self.revoked = self.revoked.max(before);
            self.unacknowledged += 1;
        }
        self.announced = self.size;
        Resize { window: self.window(), grant }
    }

    /// Handles a `RESIZED` frame.
    pub(super) fn acknowledged(&mut self) -> Result<(), Violation> {
        self.unacknowledged = self.unacknowledged.checked_sub(1).ok_or(Violation)?;
        if self.unacknowledged == 0 {
            self.revoked = Credit::default();
        }
        Ok(())
    }

    /// Returns the highest grant that the producer may still be using although it was lowered.
    pub(super) const fn revoked(&self) -> Credit {
        self.revoked
    }

    /// Reserves the bytes that are queued or may still arrive. `open`: the subscription has a channel.
    pub(super) fn account(&mut self, queued: u64, outstanding: u64, open: bool) {
        self.reservation.set(if open { self.size.max(queued + outstanding) } else { queued });
    }
}

/// Returns the bytes of window that these items use.
fn cost(credit: Credit) -> u64 {
    credit.bytes.max(credit.items.saturating_mul(ITEM_COST))
}
