//! Waits for a condition on a handle's peers to become true, repeatedly.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use event_listener::EventListener;
use mosaik_proto::discovery::PeerEntry;

/// The peers that a stream or function handle is currently connected to.
pub(crate) trait Peers: Send + Sync {
    /// Returns a listener that is notified when the peers change.
    fn listen(&self) -> EventListener;

    /// Returns a copy of the peers' discovery records, so that predicates can run without a lock
    /// held.
    fn entries(&self) -> Vec<PeerEntry>;
}

/// The state of a future that waits for a condition. It resolves at once if the condition holds
/// when it is first polled, and afterwards each time the condition becomes true again.
#[derive(Debug, Default)]
pub(crate) struct ConditionWaiter {
    listener: Option<EventListener>,
    fired: bool,
}

impl ConditionWaiter {
    /// Returns true if the last poll was pending.
    pub(crate) const fn is_waiting(&self) -> bool {
        self.listener.is_some()
    }

    /// Polls the condition. `listen` must return a listener for every change that may affect it.
    pub(crate) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        listen: impl Fn() -> EventListener,
        is_met: impl Fn() -> bool,
    ) -> Poll<()> {
        loop {
            // Register the listener before checking, so that no change is missed.
            let listener = self.listener.get_or_insert_with(&listen);
            let met = is_met();
            if met && !self.fired {
                self.fired = true;
                self.listener = None;
                return Poll::Ready(());
            }
            self.fired &= met;
            match Pin::new(listener).poll(cx) {
                Poll::Ready(()) => self.listener = None,
                Poll::Pending => return Poll::Pending,
            }
        }
    }
}
