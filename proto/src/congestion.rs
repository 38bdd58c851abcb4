//! Congestion control that tells congestion from random loss by the queueing delay.
//!
//! [`Controller`] computes the congestion window of one connection. It compares recent round-trip
//! times with the lowest one of the path:
//!
//! | Queue at the bottleneck | Without loss | With loss |
//! |---|---|---|
//! | None | The window grows exponentially. | The loss is random and is ignored, unless it is heavy. |
//! | Short | The window grows as in CUBIC. | The window shrinks by 30 %, but not below the bandwidth-delay product. |
//! | Long | The window shrinks to drain the queue. | As with a short queue. |
//!
//! Delay from hosts that pause does not count as a queue, up to half a round trip. On a short path
//! the limit is three round trips or 5 ms, whichever is less. On a LAN without loss, it is at least 2 ms.
//!
//! If draining does not empty the queue, other flows are filling it. Yielding to them would starve
//! this connection, so the controller restores its window and competes as CUBIC (RFC 9438) does
//! until the next attempt. ADR 0020 has the alternatives and the limits.

mod cubic;
mod path;
#[cfg(test)]
mod tests;

use core::time::Duration;

use self::{cubic::Cubic, path::Path};
use crate::time::Instant;

/// Packets in the initial window (RFC 9002, section 7.2).
const INITIAL_PACKETS: u64 = 10;
/// Packets in the smallest window.
const MIN_PACKETS: u64 = 4;
/// Packets of the window that may always be unused while it grows.
const BURST_PACKETS: u64 = 256;

/// Growth per round trip, in 64ths of the window: on a new connection, and at most after a queue
/// was seen. Feedback takes a round trip, so this is also the overshoot.
const GROWTH_INITIAL: u64 = 48;
const GROWTH_MAX: u64 = 32;

/// Round trips for which a smaller window gets to show its effect on the queue.
const DRAIN_ROUNDS: u32 = 3;
/// Round trips for which other flows get to show their reaction to a loss.
const HOLD_ROUNDS: u32 = 2;
/// Factor by which the window may grow before a loss that proved random is examined again.
const RANDOM_LOSS_RANGE: u64 = 4;
/// Round trips between two attempts to drain a queue that other flows fill.
const COMPETE_ROUNDS: u32 = 64;
/// Remaining round trips below which a falling delay starts the next attempt early.
const JOIN_BELOW: u32 = COMPETE_ROUNDS - 8;

/// The congestion window of one connection.
#[derive(Clone, Debug)]
pub struct Controller {
    mtu: u64,
    window: u64,
    /// The size to which the window is shrinking. It shrinks by half of each acknowledgement, so
    /// that the sender never pauses and small messages still leave at once.
    target: Option<u64>,
    /// Growth per round trip while there is no queue, in 64ths of the window.
    growth: u64,
    /// The limit of exponential growth after congestion, and the round trips that it still lasts.
    /// It leaves other flows the capacity that they gave up.
    ceiling: Option<(u64, u32)>,
    /// The window up to which loss without a queue is known to be random. It decays, in case
    /// the test was wrong.
    random_loss_below: u64,
    mode: Mode,
    path: Path,
    cubic: Cubic,
    /// The time of the last reduction. Packets sent before it cannot cause another one.
    reduced_at: Option<Instant>,
}

/// The packets that one acknowledgement covers.
#[derive(Clone, Copy, Debug)]
pub struct Ack {
    /// When the first of the packets was sent.
    pub oldest: Instant,
    /// When the last of the packets was sent.
    pub newest: Instant,
    /// The total size of the packets.
    pub bytes: u64,
    /// The bytes that remain unacknowledged.
    pub in_flight: u64,
}

/// The controller's view of who else uses the path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    /// A long queue is assumed to be ours, and is drained.
    Alone,
    /// Growth is paused after a loss without a queue. A connection that starts behind a full queue
    /// mistakes it for path delay; if so, other flows back off and the lowest delay falls below `rtt`.
    Holding { rounds: u32, rtt: Duration },
    /// The window was reduced from `restore` to find out whether the queue empties.
    Draining { rounds: u32, restore: u64 },
    /// Other flows fill the queue, so only loss reduces the window. If the delay falls well below
    /// its `peak`, another connection may be draining, which succeeds only if all join in.
    Competing { rounds: u32, peak: Duration },
}

impl Controller {
    /// Creates the controller of a new path whose packets have `mtu` bytes.
    pub fn new(now: Instant, mtu: u16) -> Self {
        let mtu = u64::from(mtu);
        Self {
            mtu,
            window: INITIAL_PACKETS * mtu,
            target: None,
            growth: GROWTH_INITIAL,
            ceiling: None,
            random_loss_below: 0,
            mode: Mode::Alone,
            path: Path::new(now),
            cubic: Cubic::default(),
            reduced_at: None,
        }
    }

    /// Returns the number of bytes that may be in flight.
    pub fn window(&self) -> u64 {
        self.window.max(MIN_PACKETS * self.mtu)
    }

    /// Returns the window of a new path.
    pub const fn initial_window(&self) -> u64 {
        INITIAL_PACKETS * self.mtu
    }

    /// Sets the packet size after path MTU discovery changed it.
    pub fn set_mtu(&mut self, mtu: u16) {
        self.mtu = u64::from(mtu);
    }

    /// Handles an acknowledgement.
    pub fn on_ack(&mut self, now: Instant, ack: Ack) {
        let Ack { newest: sent, bytes, .. } = ack;
        let round_ended = self.path.on_ack(now, ack, self.mtu);
        if let Some(target) = self.target {
            self.window = self.window.saturating_sub(bytes / 2).max(target);
            self.target = (self.window > target).then_some(target);
        } else if self.path.fills(self.window) && !self.is_recovering(sent) {
            self.grow(now, bytes);
        }
        if round_ended {
            self.on_round(now);
        }
    }

    /// Notes that the next acknowledgement may have waited this long for the node to run.
    pub fn on_pause(&mut self, length: Duration) {
        self.path.on_pause(length);
    }

    /// Handles the loss of `bytes`. `sent` is when the newest of the lost packets was sent.
    pub fn on_loss(&mut self, now: Instant, sent: Instant, bytes: u64) {
        self.path.on_loss(bytes);
        if self.path.has_queue() {
            self.back_off(now, sent, self.path.bdp());
        } else if self.path.is_lossy(self.mtu) {
            // A shallow buffer or a policer drops packets without delaying any.
            self.back_off(now, sent, self.path.bdp() * 7 / 8);
            // Before the first rate sample, the capacity of the path is unknown, not zero.
            self.ceiling = Some((self.path.bdp(), COMPETE_ROUNDS)).filter(|(bytes, _)| *bytes > 0);
        } else if self.mode == Mode::Alone
            && self.window > self.random_loss_below
            && let Some(rtt) = self.path.min_rtt()
        {
            self.mode = Mode::Holding { rounds: HOLD_ROUNDS, rtt };
        }
    }

    /// Handles an explicit congestion notification (ECN) for a packet that was sent at `sent`.
    pub fn on_ecn(&mut self, now: Instant, sent: Instant) {
        self.back_off(now, sent, 0);
    }

    /// Handles an outage in which all packets were lost (RFC 9002, section 7.6).
    pub fn on_persistent_congestion(&mut self, now: Instant) {
        *self = Self { window: MIN_PACKETS * self.mtu, ..Self::new(now, self.mtu as u16) };
    }

    fn is_recovering(&self, sent: Instant) -> bool {
        self.reduced_at.is_some_and(|reduced_at| sent <= reduced_at)
    }

    fn grow(&mut self, now: Instant, acked: u64) {
        match self.mode {
            Mode::Holding { .. } => {}
            _ if self.has_room() && self.is_mostly_unused() => {}
            _ if self.has_room() => {
                self.window += acked * self.growth / 64;
                self.cubic = Cubic::default();
            }
            Mode::Draining { .. } => {}
            Mode::Alone | Mode::Competing { .. } => {
                self.window += self.cubic.growth(now, self.window, acked, self.mtu);
            }
        }
    }

    /// Returns true if the window is so far above the data in flight that a later burst could
    /// overflow the queue.
    fn is_mostly_unused(&self) -> bool {
        let unused = self.window.saturating_sub(self.path.max_in_flight());
        unused > (self.window / 4).max(BURST_PACKETS * self.mtu)
    }

    fn has_room(&self) -> bool {
        self.path.has_room() && self.ceiling.is_none_or(|(ceiling, _)| self.window < ceiling)
    }

    /// Restarts exponential growth at a low rate. It is higher for small windows, so that
    /// connections on one bottleneck converge to equal shares.
    fn slow_down(&mut self) {
        let packets = self.window() / self.mtu;
        self.growth = u64::from(14u32.saturating_sub(packets.ilog2()).clamp(2, 7));
    }

    fn on_round(&mut self, now: Instant) {
        self.random_loss_below -= self.random_loss_below / 32;
        self.ceiling =
            self.ceiling.and_then(|(bytes, rounds)| Some((bytes, rounds.checked_sub(1)?)));
        let (queue, fills) = (self.path.has_queue(), self.path.fills(self.window));
        let rtt = self.path.standing_rtt();
        if queue && fills {
            self.slow_down();
        } else if fills && self.has_room() && self.growth < GROWTH_MAX {
            self.growth += self.growth / 2;
        }
        self.mode = match self.mode {
            Mode::Holding { rounds: 0, rtt } if self.path.min_rtt() < Some(rtt - rtt / 16) => {
                self.slow_down();
                self.ceiling = Some((self.window, COMPETE_ROUNDS));
                Mode::Alone
            }
            Mode::Holding { rounds: 0, .. } => {
                self.random_loss_below = RANDOM_LOSS_RANGE * self.window;
                Mode::Alone
            }
            Mode::Holding { rounds, rtt } => Mode::Holding { rounds: rounds - 1, rtt },
            _ if !queue => Mode::Alone,
            Mode::Alone if fills && self.path.has_long_queue() => self.drain(now),
            Mode::Competing { rounds, peak }
                if fills && rounds < JOIN_BELOW && rtt < peak * 7 / 8 =>
            {
                self.drain(now)
            }
            Mode::Alone | Mode::Competing { rounds: 0, .. } => Mode::Alone,
            Mode::Draining { rounds: 0, restore } => {
                (self.window, self.target) = (self.window.max(restore), None);
                Mode::Competing { rounds: COMPETE_ROUNDS, peak: rtt }
            }
            Mode::Draining { rounds, restore } => Mode::Draining { rounds: rounds - 1, restore },
            Mode::Competing { rounds, peak } => {
                Mode::Competing { rounds: rounds - 1, peak: peak.max(rtt) }
            }
        };
    }

    /// Reduces the window to just below the bandwidth-delay product.
    fn drain(&mut self, now: Instant) -> Mode {
        let restore = self.target.unwrap_or(self.window);
        self.reduce(now, (self.path.bdp() * 29 / 32).clamp(restore / 4, restore));
        Mode::Draining { rounds: DRAIN_ROUNDS, restore }
    }

    /// Reduces the window as CUBIC does, once per round trip, but not below `floor`.
    fn back_off(&mut self, now: Instant, sent: Instant, floor: u64) {
        if self.is_recovering(sent) {
            return;
        }
        let window = self.target.unwrap_or(self.window);
        let reduced = cubic::reduced(window).max(floor.min(window));
        self.cubic = Cubic::after_loss(now, window, reduced, self.mtu);
        self.ceiling.get_or_insert((window, COMPETE_ROUNDS));
        self.slow_down();
        if let Mode::Draining { restore, .. } = &mut self.mode {
            *restore = cubic::reduced(*restore);
        }
        self.reduce(now, reduced);
    }

    fn reduce(&mut self, now: Instant, target: u64) {
        self.target = Some(target.max(MIN_PACKETS * self.mtu).min(self.window));
        self.reduced_at = Some(now);
    }
}

/// Returns the bytes that `rate` bytes per second deliver in `time`.
fn bytes_in(rate: u64, time: Duration) -> u64 {
    rate.saturating_mul(time.as_micros() as u64) / 1_000_000
}
