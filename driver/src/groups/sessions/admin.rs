//! The methods of [`Admin`] that locks and workers use.

use std::{sync::Arc, time::Duration};

use mosaik_proto::groups::Fact;

use super::renewal::SessionHold;
use crate::groups::{Admin, GroupFuture};

#[doc(hidden)]
impl Admin {
    /// Names this process's session to the other members (COL-18).
    pub fn announce_session(&self, number: [u8; 8]) {
        self.member.out.fact(Fact::Session { group: *self.id(), number });
    }

    /// Renews the session until the result is dropped.
    #[must_use]
    pub fn hold_session(&self) -> SessionHold {
        self.member.renewal.hold()
    }

    /// Returns true if the last confirmation of the session is recent enough to start work. The
    /// local replica then has all commands that were committed before it.
    #[must_use]
    pub fn is_session_confirmed(&self) -> bool {
        self.member.renewal.is_recent()
    }

    /// Returns the time for [`confirm_session`](Self::confirm_session).
    #[must_use]
    pub fn uptime(&self) -> Duration {
        self.member.clock.uptime()
    }

    /// Records that a read or a write which began at this uptime has been applied.
    pub fn confirm_session(&self, began: Duration) {
        self.member.renewal.confirm(began);
    }

    /// Makes a shutdown or a retirement wait for the state machine's upkeep.
    pub fn register_worker(&self) {
        self.member.drain.on_worker();
    }

    /// Returns true if workers must start no job, because the node shuts down or retires.
    #[must_use]
    pub fn is_stopping(&self) -> bool {
        self.member.drain.stopping().is_some()
    }

    /// Resolves when the member is not [stopping](Self::is_stopping).
    #[must_use]
    pub fn resumed(&self) -> GroupFuture<()> {
        let drain = Arc::clone(&self.member.drain);
        Box::pin(async move { drain.resumed().await })
    }

    /// Returns true if running jobs have used up the time of a shutdown or a retirement.
    #[must_use]
    pub fn cancels_jobs(&self) -> bool {
        let stopping = self.member.drain.stopping();
        stopping.is_some_and(|stopping| stopping.cancel_at <= self.member.clock.mono())
    }
}
