//! Decides when a link over TCP needs another connection (TCP-22, TCP-23).
//!
//! A connection that a firewall has dropped looks like a slow peer. So a spare is dialled beside
//! it, both carry the link's packets, and the one that brings a response is kept.

use core::time::Duration;

use crate::{ids::LinkId, limits, time::Instant};

/// The other backends in a row after which a link may be in lockstep with another link.
const LOCKSTEP_STRAYS: u32 = 4;

/// Watches the responses on a link that this node has dialled over TCP.
#[derive(Debug, Default)]
pub struct Watchdog {
    state: State,
    /// How often in a row the link fell silent soon after it had recovered. That is the mark of a
    /// slow path, on which further connections would only add load.
    relapses: u32,
    recovered: Instant,
    /// The state of a linear congruential generator, which differs between links.
    noise: u64,
}

#[derive(Clone, Copy, Debug, Default)]
enum State {
    #[default]
    Answered,
    /// A response has been due since this time.
    Waiting(Instant),
    /// The link has a new connection, which has not brought a response yet.
    Recovering { since: Instant, timeouts: u32, strays: u32 },
}

/// What has happened to a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// The link has sent something that the peer must acknowledge.
    Sent,
    /// A packet of the link has arrived.
    Received,
    /// A packet that belongs to no link has arrived from the link's address.
    Stray,
    /// The link's connection has ended.
    Broken,
    /// The deadline may have passed.
    Timeout,
}

/// What the transport has to do. It pings the link after each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WatchdogAction {
    /// Dial a spare connection in place of any earlier one, and send all packets on both.
    DialSpare,
    /// Replace the connection that has ended or has led to another node.
    Reconnect,
    /// Keep the connection that has brought the response, and close the other.
    Settle,
}

impl Watchdog {
    /// Creates the watchdog of a link.
    #[must_use]
    pub fn new(link: LinkId) -> Self {
        Self { noise: link.0, ..Self::default() }
    }

    /// Handles an event. `rtt` is the link's round-trip time.
    pub fn handle(&mut self, now: Instant, rtt: Duration, event: Event) -> Option<WatchdogAction> {
        if event == Event::Timeout && self.deadline(rtt).is_none_or(|at| now < at) {
            return None;
        }
        if event == Event::Stray && self.skips_turn() {
            return None;
        }
        let recovering = |timeouts, strays| State::Recovering { since: now, timeouts, strays };
        let (state, action) = match (self.state, event) {
            (State::Answered, Event::Sent) => {
                if now.since(self.recovered) >= limits::TCP_RELAPSE {
                    self.relapses = 0;
                }
                (State::Waiting(now), None)
            }
            (State::Waiting(_), Event::Received) => (State::Answered, None),
            (State::Waiting(_), Event::Timeout) => {
                self.relapses += 1;
                (recovering(0, 0), Some(WatchdogAction::DialSpare))
            }
            (State::Answered | State::Waiting(_), Event::Broken) => {
                (recovering(0, 0), Some(WatchdogAction::Reconnect))
            }
            (State::Recovering { .. }, Event::Received) => {
                self.recovered = now;
                (State::Answered, Some(WatchdogAction::Settle))
            }
            (State::Recovering { timeouts, strays, .. }, Event::Timeout) => {
                (recovering(timeouts + 1, strays), Some(WatchdogAction::DialSpare))
            }
            // A load balancer has chosen another backend, and may choose the right one next.
            (State::Recovering { timeouts, strays, .. }, Event::Stray | Event::Broken)
                if strays < limits::TCP_BACKENDS =>
            {
                (recovering(timeouts, strays + 1), Some(WatchdogAction::Reconnect))
            }
            (state, _) => (state, None),
        };
        self.state = state;
        action
    }

    /// Returns when [`Event::Timeout`] is due.
    #[must_use]
    pub fn deadline(&self, rtt: Duration) -> Option<Instant> {
        match self.state {
            State::Answered => None,
            State::Waiting(since) => {
                Some(since + limits::TCP_RESPONSE.delay(self.relapses) + 2 * rtt)
            }
            // The new connection's handshake takes a round trip too.
            State::Recovering { since, timeouts, .. } => {
                let doublings = self.relapses.max(1).saturating_add(timeouts);
                Some(since + limits::TCP_RESPONSE.delay(doublings) + 3 * rtt)
            }
        }
    }

    /// Returns true while a new connection has not brought a response, and so awaits
    /// [`WatchdogAction::Settle`].
    #[must_use]
    pub const fn is_recovering(&self) -> bool {
        matches!(self.state, State::Recovering { .. })
    }

    /// Returns true for a quarter of the strays in a long run. Links that take turns at a
    /// round-robin balancer could otherwise reach the same wrong backends every time.
    const fn skips_turn(&mut self) -> bool {
        if !matches!(self.state, State::Recovering { strays: LOCKSTEP_STRAYS.., .. }) {
            return false;
        }
        self.noise = self.noise.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.noise >> 62 == 0
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    const RTT: Duration = Duration::from_millis(10);

    fn step(watchdog: &mut Watchdog, millis: u64, event: Event) -> Option<WatchdogAction> {
        watchdog.handle(Instant::from_millis(millis), RTT, event)
    }

    fn deadline(watchdog: &Watchdog) -> Option<u64> {
        watchdog.deadline(RTT).map(Instant::as_millis)
    }

    #[test]
    fn tcp_22_spares_are_dialled_with_a_backoff_until_a_response_arrives() {
        let watchdog = &mut Watchdog::default();
        assert_eq!(step(watchdog, 0, Event::Sent), None);
        assert_eq!(step(watchdog, 119, Event::Timeout), None);
        for at in [120, 350, 780] {
            assert_eq!(deadline(watchdog), Some(at));
            assert_eq!(step(watchdog, at, Event::Timeout), Some(WatchdogAction::DialSpare));
        }
        assert_eq!(step(watchdog, 800, Event::Received), Some(WatchdogAction::Settle));
        assert_eq!(deadline(watchdog), None);
    }

    #[test]
    fn tcp_22_a_link_that_is_often_late_gets_more_time() {
        let watchdog = &mut Watchdog::default();
        for (sent, due) in [(0, 120), (200, 420), (500, 920), (5_000, 5_120)] {
            step(watchdog, sent, Event::Sent);
            assert_eq!(deadline(watchdog), Some(due));
            step(watchdog, due, Event::Timeout);
            step(watchdog, due, Event::Received);
        }
    }

    #[test]
    fn tcp_23_only_so_many_other_backends_are_skipped_at_once() {
        let watchdog = &mut Watchdog::default();
        assert_eq!(step(watchdog, 0, Event::Stray), None);
        assert_eq!(step(watchdog, 0, Event::Broken), Some(WatchdogAction::Reconnect));
        let actions: Vec<_> = (0..100).filter_map(|_| step(watchdog, 0, Event::Stray)).collect();
        assert_eq!(actions, [WatchdogAction::Reconnect; limits::TCP_BACKENDS as usize]);
    }

    #[test]
    fn tcp_23_links_do_not_reconnect_in_lockstep() {
        let [one, other] = [1, 2].map(|link| {
            let watchdog = &mut Watchdog::new(LinkId(link));
            step(watchdog, 0, Event::Broken);
            [(); 16].map(|()| step(watchdog, 0, Event::Stray))
        });
        assert_ne!(one, other);
    }
}
