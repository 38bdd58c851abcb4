//! Measurements of a network path: its round-trip time, delivery rate, queue and loss.

use core::time::Duration;

use super::{Ack, bytes_in};
use crate::time::Instant;

/// Delay that counts as part of the path, not as a queue: hosts send and receive in batches.
const HOST_DELAY: Duration = Duration::from_micros(250);
/// The same on a path whose round trip is below [`LAN_RTT`]. There the hosts are usually the
/// bottleneck, and they work in parallel only if each has several batches waiting.
const LAN_HOST_DELAY: Duration = Duration::from_millis(2);
const LAN_RTT: Duration = Duration::from_micros(400);
/// How long a loss suspends that allowance, because the buffer of a switch may hold less.
const LAN_LOSS_MEMORY: Duration = Duration::from_secs(1);
/// The stall that the window of a short path covers, and its limit in round trips, which keeps the
/// queue on a LAN short.
const SHORT_PATH_STALL: Duration = Duration::from_millis(5);
const SHORT_PATH_STALL_ROUNDS: u32 = 3;
/// The shortest time over which the largest stall is taken. Most round trips of a short path have none.
const STALL_PERIOD: Duration = Duration::from_millis(20);
/// Packets that may wait at the bottleneck without counting as a queue. This matters on slow
/// links, where transmitting one packet takes milliseconds.
const QUEUED_PACKETS: u64 = 2;
/// The lowest round-trip time is forgotten after one to two such periods, as routes change.
const MIN_RTT_PERIOD: Duration = Duration::from_secs(30);
/// Round trips over which the highest delivery rate is taken.
const RATE_ROUNDS: usize = 4;
/// Loss is heavy above one packet in this many.
const HEAVY_LOSS: u64 = 12;
/// Lost packets per round trip that never count as heavy: small windows give few samples.
const CHANCE_LOSSES: u64 = 4;

/// The estimates for one path.
#[derive(Clone, Debug)]
pub(super) struct Path {
    /// The lowest round-trip time of the current and the previous [`MIN_RTT_PERIOD`].
    min_rtt: Minimum,
    /// The same for eighths of a round trip, which shows a new queue early.
    recent_rtt: Minimum,
    /// The round-trip time of the path without a queue. It includes the usual stalls, because the
    /// window must cover them to keep the bottleneck busy.
    base_rtt: Duration,
    round: Round,
    previous: Round,
    latest_rtt: Duration,
    /// The largest rise of the round-trip time from one packet to the next. A queue grows
    /// gradually, so a sudden rise means that a host or a radio link paused.
    max_stall: Duration,
    stalls_since: Instant,
    /// The moving average of `max_stall`.
    stall: Duration,
    /// The time until which a recent loss suspends [`LAN_HOST_DELAY`].
    lossy_until: Instant,
    /// The delivery rates of the latest round trips, in bytes per second.
    rates: [u64; RATE_ROUNDS],
}

/// The totals of one round trip, which ends when a packet sent during it is acknowledged.
#[derive(Clone, Copy, Debug, Default)]
struct Round {
    start: Instant,
    acked: u64,
    lost: u64,
    max_in_flight: u64,
    min_rtt: Duration,
    /// The longest time for which the node was not run.
    pause: Duration,
}

/// The minimum of the samples in the current and the previous period.
#[derive(Clone, Copy, Debug)]
struct Minimum {
    start: Instant,
    values: [Duration; 2],
}

impl Path {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            min_rtt: Minimum::new(now),
            recent_rtt: Minimum::new(now),
            base_rtt: Duration::ZERO,
            round: Round::new(now),
            previous: Round { min_rtt: Duration::ZERO, ..Round::new(now) },
            latest_rtt: Duration::MAX,
            max_stall: Duration::ZERO,
            stalls_since: now,
            stall: Duration::ZERO,
            lossy_until: now,
            rates: [0; RATE_ROUNDS],
        }
    }

    /// Records an acknowledgement. Returns true if it ends a round trip.
    pub(super) fn on_ack(&mut self, now: Instant, ack: Ack, mtu: u64) -> bool {
        let Ack { newest: sent, bytes, in_flight, .. } = ack;
        let rtt = now.since(sent);
        self.min_rtt.record(now, rtt, MIN_RTT_PERIOD);
        self.recent_rtt.record(now, rtt, self.min_rtt.get() / 8);
        self.round.acked += bytes;
        self.round.max_in_flight = self.round.max_in_flight.max(in_flight + bytes);
        self.round.min_rtt = self.round.min_rtt.min(rtt);
        let stall = now.since(ack.oldest).saturating_sub(self.latest_rtt);
        self.max_stall = self.max_stall.max(stall);
        self.latest_rtt = rtt;
        if self.round.lost > 0 {
            self.lossy_until = now + LAN_LOSS_MEMORY;
        }
        let ended = sent >= self.round.start;
        if ended {
            let micros = now.since(self.round.start).as_micros().max(1) as u64;
            self.rates.rotate_right(1);
            self.rates[0] = self.round.acked * 1_000_000 / micros;
            if now.since(self.stalls_since) >= STALL_PERIOD {
                self.stall = (self.stall * 3 + self.max_stall.min(self.stall_limit())) / 4;
                (self.max_stall, self.stalls_since) = (Duration::ZERO, now);
            }
            self.previous = core::mem::replace(&mut self.round, Round::new(now));
        }
        let packets = Duration::from_micros(QUEUED_PACKETS * mtu * 1_000_000 / self.rate().max(1));
        // WIN-14: a pause of the node explains delay up to its length.
        let delay =
            self.recent_rtt.get().max(self.standing_rtt()).saturating_sub(self.min_rtt.get());
        let paused = self.round.pause.max(self.previous.pause).min(delay);
        let is_clean_lan = self.min_rtt.get() < LAN_RTT && self.lossy_until <= now;
        let hosts = if is_clean_lan { LAN_HOST_DELAY } else { HOST_DELAY };
        self.base_rtt = self.min_rtt.get() + packets.max(hosts).max(self.stall).max(paused);
        ended
    }

    pub(super) fn on_pause(&mut self, length: Duration) {
        self.round.pause = self.round.pause.max(length);
    }

    pub(super) const fn on_loss(&mut self, bytes: u64) {
        self.round.lost += bytes;
    }

    /// Returns the bandwidth-delay product: the window that fills the path without a queue.
    pub(super) fn bdp(&self) -> u64 {
        bytes_in(self.rate(), self.base_rtt)
    }

    /// Returns true if the sender uses enough of `window` for the feedback to be about it.
    pub(super) fn fills(&self, window: u64) -> bool {
        self.max_in_flight() > window / 2
    }

    /// Returns the most bytes that were in flight in the current or the previous round trip.
    pub(super) fn max_in_flight(&self) -> u64 {
        self.round.max_in_flight.max(self.previous.max_in_flight)
    }

    /// Returns true if the latest packets met no queue.
    pub(super) fn has_room(&self) -> bool {
        self.recent_rtt.get() <= self.base_rtt + self.base_rtt / 16
    }

    /// Returns true if every packet of a whole round trip met a queue. Jitter delays only some.
    pub(super) fn has_queue(&self) -> bool {
        self.standing_rtt() > self.base_rtt + self.base_rtt / 16
    }

    /// Returns true if the queue adds more than a quarter to the round-trip time.
    pub(super) fn has_long_queue(&self) -> bool {
        self.standing_rtt() > self.base_rtt + self.base_rtt / 4
    }

    /// Returns true if more packets are lost than random loss on a usable link explains.
    pub(super) fn is_lossy(&self, mtu: u64) -> bool {
        let acked = self.round.acked.max(self.previous.acked);
        self.round.lost > acked / HEAVY_LOSS + CHANCE_LOSSES * mtu
    }

    /// Returns the lowest round-trip time of at least one whole round trip.
    pub(super) fn standing_rtt(&self) -> Duration {
        self.previous.min_rtt.min(self.round.min_rtt)
    }

    /// Returns the lowest round-trip time of the last 30 to 60 seconds, once there is a sample.
    pub(super) fn min_rtt(&self) -> Option<Duration> {
        Some(self.min_rtt.get()).filter(|rtt| *rtt < Duration::MAX)
    }

    /// Returns the longest stall that the window covers. On a short path, a busy host pauses for
    /// several round trips.
    fn stall_limit(&self) -> Duration {
        let rtt = self.min_rtt.get();
        (rtt / 2).max((rtt * SHORT_PATH_STALL_ROUNDS).min(SHORT_PATH_STALL))
    }

    fn rate(&self) -> u64 {
        self.rates.into_iter().fold(0, u64::max)
    }
}

impl Round {
    fn new(start: Instant) -> Self {
        Self { start, min_rtt: Duration::MAX, ..Self::default() }
    }
}

impl Minimum {
    const fn new(start: Instant) -> Self {
        Self { start, values: [Duration::MAX; 2] }
    }

    fn record(&mut self, now: Instant, sample: Duration, period: Duration) {
        if now.since(self.start) > period {
            *self = Self { start: now, values: [sample, self.values[0]] };
        }
        self.values[0] = self.values[0].min(sample);
    }

    fn get(&self) -> Duration {
        self.values[0].min(self.values[1])
    }
}
