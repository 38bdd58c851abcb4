//! Keeps the round-trip time of a connection current while it has little traffic (LINK-43, LINK-44).
//!
//! QUIC's estimate moves by an eighth per acknowledgement, so keep-alives reveal a change but would
//! take minutes to measure it. The monitor sends probes for as long as the estimate keeps moving.

use core::time::Duration;

use crate::{limits, time::Instant};

/// The inverse of a sample's weight in the estimate (RFC 9002, section 5.3).
const SMOOTHING: u32 = 8;
/// The multiple of the jitter up to which a deviation is no sign of a change.
const JITTER_FACTOR: u32 = 6;

/// Decides when a transport probes a connection's round-trip time, and what it reports.
///
/// A *probe* is two pings in separate packets, which the peer acknowledges at once. It delays the
/// acknowledgement of a single one, and on a path that has become shorter, QUIC counts that delay.
#[derive(Clone, Copy, Debug)]
pub struct RttMonitor {
    estimate: Duration,
    /// `None` if the transport may have reported another estimate since.
    reported: Option<Duration>,
    /// When the estimate last changed.
    changed: Instant,
    /// The lowest estimate since the path last became longer.
    floor: Duration,
    deviation: Deviation,
    /// The moving average of the deviations that the next sample has contradicted.
    jitter: Duration,
    rise: Option<Rise>,
    /// When the latest sample arrived or was requested, and the time until the next is due.
    sampled: Instant,
    interval: Duration,
    probed: Instant,
}

impl RttMonitor {
    /// Starts with the estimate of the handshake.
    #[must_use]
    pub fn new(now: Instant, estimate: Duration) -> Self {
        Self {
            estimate,
            reported: Some(estimate),
            changed: now,
            floor: estimate,
            deviation: Deviation::default(),
            jitter: Duration::ZERO,
            rise: None,
            sampled: now,
            interval: limits::RTT_STALE,
            probed: now,
        }
    }

    /// Takes the estimate after a received packet. `traffic` returns the bytes that the connection
    /// has sent and received in all.
    pub fn on_received(
        &mut self,
        now: Instant,
        estimate: Duration,
        traffic: impl FnOnce() -> u64,
    ) -> RttReport {
        if estimate == self.estimate {
            return RttReport::default();
        }
        let sample = (estimate * SMOOTHING).saturating_sub(self.estimate * (SMOOTHING - 1));
        self.on_sample(now, sample);
        self.estimate = estimate;
        let floor = self.track_rise(now, sample, traffic);
        if self.rise.is_some() {
            self.interval = self.interval.min(limits::RTT_CONFIRM);
        }
        // The estimate of a busy connection is reported with its data.
        let gap = now.since(core::mem::replace(&mut self.changed, now));
        let is_sparse = gap >= limits::RTT_FOLLOW;
        let has_moved =
            self.reported.is_none_or(|it| estimate.abs_diff(it) > tolerance(estimate) / 2);
        let is_news = is_sparse && has_moved;
        if is_news || !is_sparse {
            self.reported = is_news.then_some(estimate);
        }
        RttReport { estimate: is_news.then_some(estimate), floor }
    }

    /// Records a keep-alive ping. Returns true if it should be a probe.
    pub fn on_ping(&mut self, now: Instant) -> bool {
        self.sampled = now;
        self.interval = limits::RTT_STALE;
        let is_probe = self.can_hide_change() && now.since(self.probed) >= limits::RTT_EXACT;
        if is_probe {
            self.probed = now;
        }
        is_probe
    }

    /// Returns true if a probe must be sent now.
    pub fn poll(&mut self, now: Instant) -> bool {
        let is_due = self.deadline() <= now;
        if is_due {
            self.on_ping(now);
            self.probed = now;
        }
        is_due
    }

    /// Returns when [`poll`](Self::poll) must be called next.
    #[must_use]
    pub fn deadline(&self) -> Instant {
        let stale = self.sampled + self.interval;
        // Turning a keep-alive into a probe is cheaper, so one is awaited first.
        let exact = self.probed + limits::RTT_EXACT + limits::RTT_STALE;
        if self.can_hide_change() { stale.min(exact) } else { stale }
    }

    /// Returns true if the path can shrink by the delay of an acknowledgement, which leaves the
    /// samples of single pings as they were.
    fn can_hide_change(&self) -> bool {
        self.estimate >= limits::RTT_EXACT_FROM
    }

    fn on_sample(&mut self, now: Instant, sample: Duration) {
        let size = sample.abs_diff(self.estimate);
        let is_up = sample > self.estimate;
        let before = core::mem::replace(&mut self.deviation, Deviation { size, is_up });
        let common = size.min(before.size);
        let contradicted = if is_up == before.is_up { Duration::ZERO } else { common };
        self.jitter = (self.jitter * (SMOOTHING - 1) + contradicted) / SMOOTHING;
        let threshold = tolerance(self.estimate).max(self.jitter * JITTER_FACTOR);
        self.sampled = now;
        self.interval = if size <= threshold {
            limits::RTT_STALE
        } else if is_up == before.is_up && common > threshold {
            limits::RTT_FOLLOW
        } else {
            limits::RTT_CONFIRM
        };
    }

    /// LINK-44: returns the new floor if the path has become longer.
    fn track_rise(
        &mut self,
        now: Instant,
        sample: Duration,
        traffic: impl FnOnce() -> u64,
    ) -> Option<Duration> {
        self.floor = self.floor.min(self.estimate);
        if sample.min(self.estimate) <= self.floor + 3 * tolerance(self.floor) {
            self.rise = None;
            return None;
        }
        let Some(rise) = &mut self.rise else {
            self.rise = Some(Rise { since: now, traffic: traffic(), lowest: sample });
            return None;
        };
        rise.lowest = rise.lowest.min(sample);
        let rise = self.rise.take_if(|rise| now.since(rise.since) >= limits::RTT_RISE)?;
        if traffic().saturating_sub(rise.traffic) > limits::RTT_RISE_BYTES {
            return None;
        }
        self.floor = rise.lowest.min(self.estimate);
        Some(self.floor)
    }
}

/// Returns the deviation from a round-trip time that is not worth a probe.
fn tolerance(rtt: Duration) -> Duration {
    (rtt / 16).max(limits::RTT_TOLERANCE)
}

/// What a transport has to report for an [`RttMonitor`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RttReport {
    /// The time for [`Event::LinkRtt`](crate::node::Event::LinkRtt).
    pub estimate: Option<Duration>,
    /// The time for [`Event::LinkMinRtt`](crate::node::Event::LinkMinRtt).
    pub floor: Option<Duration>,
}

/// The distance of a sample from the estimate before it.
#[derive(Clone, Copy, Debug, Default)]
struct Deviation {
    size: Duration,
    is_up: bool,
}

/// A period in which every sample was well above the floor.
#[derive(Clone, Copy, Debug)]
struct Rise {
    since: Instant,
    /// The connection's bytes at the start.
    traffic: u64,
    lowest: Duration,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rng::Rng;

    const HOUR_MS: u64 = 3_600_000;

    /// Runs a path of 10 ms for an hour, with a keep-alive every 40 s. Returns the number of probes
    /// and the last floor.
    fn run(bytes_per_ms: u64, mut sample_ms: impl FnMut() -> u64) -> (u32, Option<Duration>) {
        let mut estimate = Duration::from_millis(10);
        let mut monitor = RttMonitor::new(Instant::ZERO, estimate);
        let mut now = Instant::ZERO;
        let mut probes = 0;
        let mut floor = None;
        while now.as_millis() < HOUR_MS {
            now = monitor.deadline().min(now + 2 * limits::QUIET_PING_INTERVAL);
            probes += u32::from(monitor.poll(now) || monitor.on_ping(now));
            estimate = (estimate * 7 + Duration::from_millis(sample_ms())) / 8;
            let report = monitor.on_received(now, estimate, || now.as_millis() * bytes_per_ms);
            floor = report.floor.or(floor);
        }
        (probes, floor)
    }

    #[test]
    fn link_43_a_steady_path_needs_no_probes_and_jitter_few() {
        assert_eq!(run(0, || 10), (0, None));
        let mut rng = Rng::new([1; 32]);
        let (probes, _) = run(0, || 2 + rng.below(17));
        assert!(probes < 30, "{probes} probes in an hour");
    }

    #[test]
    fn link_44_neither_traffic_nor_a_pause_makes_a_path_longer() {
        assert!(run(0, || 200).1 > Some(Duration::from_millis(170)));
        assert_eq!(run(100, || 200).1, None);
        let mut pause = Some(2_000);
        assert_eq!(run(0, || pause.take().unwrap_or(10)).1, None);
    }
}
