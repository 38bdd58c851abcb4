//! Decides when a TCP connection that carries QUIC packets is closed (TCP-06).

use core::time::Duration;

use crate::{ids::Side, limits, time::Instant};

/// The lifetime of one TCP connection. It reads the clock only at the periodic checks, so that
/// receiving costs nothing.
#[derive(Debug)]
pub struct Expiry {
    side: Side,
    has_worked: bool,
    has_failed: bool,
    /// When bytes last arrived, or `None` if that was after the previous check.
    heard: Option<Instant>,
    /// When the connection was last needed, or `None` if it has not been checked yet.
    needed: Option<Instant>,
}

/// What has happened to a connection.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Event {
    /// Bytes have arrived.
    Bytes,
    /// A complete packet has arrived.
    Packet,
    /// The connection could not be established, or has ended.
    Failed,
    /// The check that is due every [`limits::TCP_CHECK`].
    Check {
        /// The current time.
        now: Instant,
        /// True if the connection carries an admitted link.
        is_in_use: bool,
        /// The node's timeout for a handshake.
        handshake_timeout: Duration,
    },
}

/// Tells the transport to close a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Close {
    /// True if the connection has carried packets, so that its links need another one.
    pub has_worked: bool,
}

impl Expiry {
    /// Starts the lifetime of a connection that this node has dialled or accepted.
    #[must_use]
    pub const fn new(side: Side) -> Self {
        Self { side, has_worked: false, has_failed: false, heard: None, needed: None }
    }

    /// Returns true if a packet has arrived.
    #[must_use]
    pub const fn has_worked(&self) -> bool {
        self.has_worked
    }

    /// Handles an event, and returns whether to close the connection.
    pub fn handle(&mut self, event: Event) -> Option<Close> {
        let is_over = match event {
            Event::Bytes => {
                self.heard = None;
                false
            }
            Event::Packet => {
                self.has_worked = true;
                false
            }
            Event::Failed => {
                self.has_failed = true;
                // A failed dial is kept until the next check, which limits the rate of dials.
                self.has_worked || self.side == Side::Listener
            }
            Event::Check { now, is_in_use, handshake_timeout } => {
                // The dialler has its own timeout for admission.
                if is_in_use || self.side == Side::Dialer {
                    self.needed = Some(now);
                }
                let silent = now.since(*self.heard.get_or_insert(now));
                let unused = now.since(*self.needed.get_or_insert(now));
                // The QUIC handshake and the admission each have the timeout.
                self.has_failed || silent >= limits::TCP_SILENCE || unused >= 2 * handshake_timeout
            }
        };
        is_over.then_some(Close { has_worked: self.has_worked })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(millis: u64, is_in_use: bool) -> Event {
        let handshake_timeout = Duration::from_secs(1);
        Event::Check { now: Instant::from_millis(millis), is_in_use, handshake_timeout }
    }

    #[test]
    fn tcp_06_a_silent_connection_expires() {
        let mut expiry = Expiry::new(Side::Dialer);
        for event in [check(0, true), Event::Bytes, Event::Packet, check(500, true)] {
            assert_eq!(expiry.handle(event), None);
        }
        assert_eq!(expiry.handle(check(3_499, true)), None);
        assert_eq!(expiry.handle(check(3_500, true)), Some(Close { has_worked: true }));
    }

    #[test]
    fn tcp_06_only_an_accepted_connection_needs_an_admitted_link() {
        for (side, is_closed) in [(Side::Dialer, false), (Side::Listener, true)] {
            let mut expiry = Expiry::new(side);
            assert_eq!(expiry.handle(check(0, false)), None);
            assert_eq!(expiry.handle(check(2_000, false)).is_some(), is_closed);
        }
    }

    #[test]
    fn a_failed_dial_is_kept_until_the_next_check() {
        let mut expiry = Expiry::new(Side::Dialer);
        assert_eq!(expiry.handle(Event::Failed), None);
        assert_eq!(expiry.handle(check(0, true)), Some(Close { has_worked: false }));
    }
}
