//! Decides when a leader may remove entries whose TTL has passed (COL-01).
//!
//! A removal that was proposed without a quorum would commit when one returns, before any renewal.
//! So the leader first needs a successful read that began at or after the deadline.

use crate::{
    core::{Core, Outbox},
    time::Instant,
};

/// The reads by which a leader confirms its quorum. At most one is pending.
#[derive(Debug, Default)]
pub struct ExpiryCheck {
    /// When the latest successful read began.
    confirmed: Option<Instant>,
    /// When the pending read began.
    pending: Option<Instant>,
}

/// An input of [`ExpiryCheck`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Input {
    /// Entries have expired that no successful read covers.
    Expired,
    /// The response to an [`Output::Read`] if a quorum has confirmed it.
    ReadSucceeded,
    /// The response to an [`Output::Read`] otherwise.
    ReadFailed,
}

/// An output of [`ExpiryCheck`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Output {
    /// Start a linearizable read.
    Read,
    /// A read has succeeded, so ask again about the expired entries.
    Retry,
}

impl ExpiryCheck {
    /// Returns true if entries that expired at this time may be removed.
    #[must_use]
    pub fn covers(&self, expired: Instant) -> bool {
        self.confirmed >= Some(expired)
    }
}

impl Core for ExpiryCheck {
    type Env<'a> = Instant;
    type Event = Input;
    type Action = Output;

    fn handle(&mut self, now: Instant, input: Input, out: &mut Outbox<Output>) {
        match input {
            Input::Expired if self.pending.is_some() => {}
            Input::Expired => {
                self.pending = Some(now);
                out.push(Output::Read);
            }
            Input::ReadSucceeded => {
                self.confirmed = self.confirmed.max(self.pending.take());
                out.push(Output::Retry);
            }
            Input::ReadFailed => self.pending = None,
        }
        debug_assert!(self.confirmed.max(self.pending) <= Some(now), "reads began in the past");
    }

    fn deadline(&self) -> Option<Instant> {
        None
    }
}
