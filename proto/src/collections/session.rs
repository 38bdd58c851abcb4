//! The numbers of a process's sessions, and the timeouts that they carry (COL-18, COL-19).
//!
//! A new leader may never hear from the owner of a session, so the timeout has to be in the log. It
//! is part of the number, which the commands of both locks and workers carry:
//!
//! | bytes | content |
//! |---|---|
//! | 0 to 3 | those of the number that the session is derived from |
//! | 4, 5 | the timeout in seconds, big-endian |
//! | 6, 7 | a checksum, which distinguishes this from a random number |

use core::time::Duration;

use super::{Session, checksum::hash};
use crate::{groups::SessionState, limits};

impl Session {
    /// Makes a session number from random bytes. Neither it nor its [complement](Self::working_number)
    /// can be mistaken for one with a timeout.
    #[must_use]
    pub const fn number_from(mut random: [u8; 8]) -> [u8; 8] {
        random[4] = random[4] & 0x3f | 0x80;
        random
    }

    /// Returns the number for the locks and workers of a process whose ephemeral entries have `number`.
    /// Entries only promise presence, but locks and workers also promise progress.
    #[must_use]
    pub fn working_number(number: [u8; 8]) -> [u8; 8] {
        number.map(|byte| !byte)
    }

    /// Returns a session of the same process that ends after this time without contact. The time is
    /// rounded up to seconds, from [`MEMBER_AWAY`](limits::MEMBER_AWAY) to
    /// [`SESSION_TIMEOUT_MAX`](limits::SESSION_TIMEOUT_MAX).
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        if timeout <= limits::MEMBER_AWAY {
            return self;
        }
        let seconds = timeout.min(limits::SESSION_TIMEOUT_MAX).as_nanos().div_ceil(1_000_000_000);
        self.number[4..6].copy_from_slice(&(seconds as u16).to_be_bytes());
        let checksum = hash([&self.number[..6]]) as u16;
        self.number[6..].copy_from_slice(&checksum.to_be_bytes());
        self
    }

    /// Returns the time without contact after which the leader ends the session.
    #[must_use]
    pub fn timeout(&self) -> Duration {
        let seconds = u16::from_be_bytes([self.number[4], self.number[5]]);
        let timeout = Duration::from_secs(seconds.into());
        let is_stated = timeout > limits::MEMBER_AWAY && self.with_timeout(timeout) == *self;
        if is_stated { timeout } else { limits::MEMBER_AWAY }
    }

    /// Returns true if this session has that number, or was derived from it for a timeout.
    #[must_use]
    pub fn is_derived_from(&self, number: [u8; 8]) -> bool {
        Self { number, ..*self }.with_timeout(self.timeout()) == *self
    }

    /// Returns true if the session is one of locks and workers.
    pub(crate) const fn is_working(&self) -> bool {
        self.number[4] != Self::number_from(self.number)[4]
    }

    /// Returns true if the session is alive according to its member's announcement.
    pub(super) fn is_renewed_by(&self, state: SessionState) -> bool {
        self.number == state.number
            || !state.is_stalled && self.is_derived_from(Self::working_number(state.number))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::PeerId;

    fn session(number: [u8; 8]) -> Session {
        Session { peer: PeerId::from_bytes([1; 32]), number }
    }

    #[test]
    fn col_19_a_session_carries_its_timeout() {
        let plain = session(Session::number_from([1, 2, 3, 4, 0, 60, 7, 8]));
        for (asked_ms, seconds) in [(0, 3), (3_000, 3), (3_001, 4), (60_000, 60), (u64::MAX, 3_600)]
        {
            let derived = plain.with_timeout(Duration::from_millis(asked_ms));
            assert_eq!(derived.timeout(), Duration::from_secs(seconds));
            assert!(derived.is_derived_from(plain.number));
            assert!(!derived.is_derived_from(Session::working_number(plain.number)));
        }
    }

    #[test]
    fn a_drawn_number_never_has_a_timeout() {
        for [high, low] in (0..=u16::MAX).map(u16::to_be_bytes) {
            let number = Session::number_from([9, 9, 9, 9, high, 60, high, low]);
            assert_eq!(session(number).timeout(), limits::MEMBER_AWAY);
            assert_eq!(session(Session::working_number(number)).timeout(), limits::MEMBER_AWAY);
        }
    }

    #[test]
    fn col_18_a_stalled_member_keeps_only_its_ephemeral_entries() {
        let number = Session::number_from([5; 8]);
        let worker = session(Session::working_number(number)).with_timeout(Duration::from_secs(9));
        let renewed = |is_stalled| {
            let state = SessionState { number, is_stalled };
            [session(number), worker, session([6; 8])].map(|session| session.is_renewed_by(state))
        };
        assert_eq!(renewed(false), [true, true, false]);
        assert_eq!(renewed(true), [true, false, false]);
    }
}
