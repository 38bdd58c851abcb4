//! Exponential backoff between attempts to connect to a member.

use core::time::Duration;

use crate::{
    limits::{BOND_RETRY_MAX, BOND_RETRY_MIN, BOND_TIMEOUT, BOND_TIMEOUT_MAX},
    time::Backoff,
};

/// The number of retries faster than [`BOND_RETRY_MIN`] after the peer declined. When members start
/// together, the peer is usually still opening its storage.
const FAST_RETRIES: u32 = 5;

/// Counts the consecutive failed handshakes with one peer.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Retry {
    early: u32,
    failures: u32,
    slow_handshakes: u32,
}

impl Retry {
    /// Returns the time for the next handshake. On overloaded nodes, each would otherwise fail.
    pub(super) fn handshake_timeout(&self) -> Duration {
        Backoff { min: BOND_TIMEOUT, max: BOND_TIMEOUT_MAX }.delay(self.slow_handshakes)
    }

    /// Notes how long a handshake has taken to fail. The peer's timeout may have come first.
    pub(super) fn on_failed_handshake(&mut self, duration: Duration) {
        self.slow_handshakes =
            self.slow_handshakes.saturating_add((duration >= BOND_TIMEOUT / 2).into());
    }

    /// Counts a failure, and returns the wait until the next attempt.
    pub(super) fn after(&mut self, declined: bool) -> Duration {
        if declined && self.failures == 0 && self.early < FAST_RETRIES {
            self.early += 1;
            return BOND_RETRY_MIN / (2 << (FAST_RETRIES - self.early));
        }
        let wait = Backoff { min: BOND_RETRY_MIN, max: BOND_RETRY_MAX }.delay(self.failures);
        self.failures = self.failures.saturating_add(1);
        wait
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grp_03_only_slow_handshakes_lengthen_the_timeout() {
        let mut retry = Retry::default();
        let timeouts = [0, 2, 4, 8, 16].map(|seconds| {
            retry.on_failed_handshake(Duration::from_secs(seconds));
            retry.handshake_timeout().as_secs()
        });
        assert_eq!(timeouts, [2, 4, 8, 16, 16]);
    }

    #[test]
    fn only_the_first_declined_attempts_are_repeated_early() {
        let waits = |declined: [bool; 7]| {
            let mut retry = Retry::default();
            declined.map(|declined| retry.after(declined).as_millis())
        };
        assert_eq!(waits([true; 7]), [1, 3, 6, 12, 25, 50, 100]);
        assert_eq!(
            waits([true, true, false, true, true, true, false]),
            [1, 3, 50, 100, 200, 400, 800]
        );
    }
}
