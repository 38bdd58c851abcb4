//! Keeps the round-trip time of a connection current while it has little traffic (LINK-43, LINK-44).
//!
//! QUIC's estimate moves by an eighth per acknowledgement, so keep-alives reveal a change but would
//! take minutes to measure it. The monitor keeps its own estimate from the same samples. Queues and
//! busy processors only add delay, so a clearly shorter time replaces it. A longer one is probed
//! until the estimate has followed it, which QUIC's timers need too.

use core::time::Duration;

use crate::{limits, time::Instant};

/// The inverse of a sample's weight in the estimate (RFC 9002, section 5.3).
const SMOOTHING: u32 = 8;
/// The multiple of the jitter up to which a deviation is no sign of a change.
const JITTER_FACTOR: u32 = 6;
/// The factor by which a single sample must be below the estimate while the jitter is unknown.
const SETUP_DROP: u32 = 4;
/// The time by which a peer delays the acknowledgement of a single packet (RFC 9000, section 18.2).
const ACK_DELAY: Duration = Duration::from_millis(25);

/// Decides when a transport probes a connection's round-trip time, and what it reports.
///
/// A *probe* is two pings in separate packets, which the peer acknowledges at once. It delays the
/// acknowledgement of a single one, and on a path that has become shorter, QUIC counts that delay.
#[derive(Clone, Copy, Debug, Default)]
pub struct RttMonitor {
    /// QUIC's estimate, whose changes reveal the samples.
    smoothed: Duration,
    /// At most `smoothed`.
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
    /// What was sent at `sampled` and has not been acknowledged.
    request: Option<Request>,
    /// The consecutive samples that were taken for delayed acknowledgements.
    delayed_acks: u8,
    /// The end of the connection's setup, during which samples measure the processors.
    settled: Instant,
    /// True if a sample of the setup has deviated, and no probe has followed yet.
    is_unverified: bool,
}

impl RttMonitor {
    /// Starts with the estimate of the handshake.
    #[must_use]
    pub fn new(now: Instant, estimate: Duration) -> Self {
        Self {
            smoothed: estimate,
            estimate,
            reported: Some(estimate),
            changed: now,
            floor: estimate,
            sampled: now,
            interval: limits::RTT_STALE,
            probed: now,
            settled: now + limits::RTT_CONFIRM,
            ..Self::default()
        }
    }

    /// Takes QUIC's estimate and its lowest sample after each received packet. `traffic` returns the
    /// bytes that the connection has sent and received in all.
    pub fn on_received(
        &mut self,
        now: Instant,
        smoothed: Duration,
        min_rtt: Duration,
        traffic: impl FnOnce() -> u64,
    ) -> RttReport {
        let before = core::mem::replace(&mut self.smoothed, smoothed);
        if smoothed == before {
            return RttReport::default();
        }
        // On a new path, QUIC's estimate jumps, which looks like a sample below the lowest.
        let sample = (smoothed * SMOOTHING).saturating_sub(before * (SMOOTHING - 1)).max(min_rtt);
        let is_delayed = self.is_delayed_ack(now, sample);
        self.delayed_acks = if is_delayed { self.delayed_acks.saturating_add(1) } else { 0 };
        let sample = if is_delayed { self.estimate } else { sample };
        let has_dropped = match self.request.take() {
            Some(Request::SetupProbe) => sample * SETUP_DROP < self.estimate,
            Some(Request::DropProbe) => sample + self.threshold() < self.estimate,
            Some(Request::Ping | Request::Probe) | None => false,
        };
        self.on_sample(now, sample);
        if has_dropped {
            self.restart_from(sample);
        }
        let estimate = (self.estimate * (SMOOTHING - 1) + sample) / SMOOTHING;
        let estimate = estimate.max(min_rtt).min(smoothed);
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
        let is_news = has_dropped || is_sparse && has_moved;
        if is_news || !is_sparse {
            self.reported = is_news.then_some(estimate);
        }
        RttReport { estimate: is_news.then_some(estimate), floor }
    }

    /// Records a keep-alive ping. Returns true if it should be a probe.
    pub fn on_ping(&mut self, now: Instant) -> bool {
        // A peer that acknowledges at once on a longer path looks like one that delays.
        let is_in_doubt = self.can_hide_change() || self.delayed_acks > 1;
        let is_probe = is_in_doubt && now.since(self.probed) >= limits::RTT_EXACT;
        self.on_request(now, if is_probe { Request::Probe } else { Request::Ping });
        is_probe
    }

    /// Returns true if a probe must be sent now.
    pub fn poll(&mut self, now: Instant) -> bool {
        let is_due = self.deadline() <= now;
        if is_due {
            let request = if core::mem::take(&mut self.is_unverified) {
                Request::SetupProbe
            } else if self.interval == limits::RTT_FOLLOW && !self.deviation.is_up {
                Request::DropProbe
            } else {
                Request::Probe
            };
            self.on_request(now, request);
        }
        is_due
    }

    /// Returns when [`poll`](Self::poll) must be called next.
    #[must_use]
    pub fn deadline(&self) -> Instant {
        if self.is_unverified {
            return self.settled;
        }
        let stale = self.sampled + self.interval;
        // Turning a keep-alive into a probe is cheaper, so one is awaited first.
        let exact = self.probed + limits::RTT_EXACT + limits::RTT_STALE;
        if self.can_hide_change() { stale.min(exact) } else { stale }
    }

    /// Returns the round-trip time to report.
    #[must_use]
    pub const fn estimate(&self) -> Duration {
        self.estimate
    }

    fn on_request(&mut self, now: Instant, request: Request) {
        self.request = Some(request);
        self.sampled = now;
        self.interval = limits::RTT_STALE;
        if request != Request::Ping {
            self.probed = now;
        }
    }

    /// Returns true if a sample is the estimate plus the peer's delay. QUIC subtracts that delay
    /// unless the result would be its lowest sample, so it always does on a path that has grown.
    fn is_delayed_ack(&self, now: Instant, sample: Duration) -> bool {
        self.request == Some(Request::Ping)
            && now.since(self.sampled).abs_diff(sample) < ACK_DELAY / 2
            && sample.abs_diff(self.estimate + ACK_DELAY) <= 2 * limits::RTT_TOLERANCE
    }

    /// Returns the distance from the estimate beyond which a sample deviates.
    fn threshold(&self) -> Duration {
        tolerance(self.estimate).max(self.jitter * JITTER_FACTOR)
    }

    /// Replaces the estimate with a lower sample.
    fn restart_from(&mut self, sample: Duration) {
        // The jitter of the longer time would hide changes of the shorter one.
        let ratio = self.estimate.as_nanos() / sample.as_nanos().max(1);
        self.jitter /= u32::try_from(ratio).unwrap_or(u32::MAX);
        self.estimate = sample;
        self.deviation = Deviation::default();
        self.interval = limits::RTT_STALE;
    }

    /// Returns true if the path can shrink by the delay of an acknowledgement, which leaves the
    /// samples of single pings as they were.
    fn can_hide_change(&self) -> bool {
        self.estimate >= limits::RTT_EXACT_FROM
    }

    fn on_sample(&mut self, now: Instant, sample: Duration) {
        let size = sample.abs_diff(self.estimate);
        self.sampled = now;
        if now < self.settled {
            self.is_unverified |= size > self.threshold();
            return;
        }
        let is_up = sample > self.estimate;
        let before = core::mem::replace(&mut self.deviation, Deviation { size, is_up });
        let common = size.min(before.size);
        let contradicted = if is_up == before.is_up { Duration::ZERO } else { common };
        self.jitter = (self.jitter * (SMOOTHING - 1) + contradicted) / SMOOTHING;
        let threshold = self.threshold();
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

impl RttReport {
    /// Adds a later report to one that has not been delivered.
    pub fn merge(&mut self, later: Self) {
        self.estimate = later.estimate.or(self.estimate);
        self.floor = later.floor.or(self.floor);
    }
}

/// What was sent to obtain a sample.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Request {
    Ping,
    Probe,
    /// The probe after a setup whose samples deviated.
    SetupProbe,
    /// A probe after two downward deviations.
    DropProbe,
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
            let traffic = || now.as_millis() * bytes_per_ms;
            let report = monitor.on_received(now, estimate, Duration::ZERO, traffic);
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

    /// A monitor with the estimator of RFC 9002.
    struct Connection {
        now: Instant,
        monitor: RttMonitor,
        smoothed: Duration,
        min_rtt: Duration,
        reported: Duration,
        ack_delay: Duration,
    }

    impl Connection {
        /// Returns a connection whose setup has waited for the processor.
        fn after_slow_setup() -> Self {
            let rtt = Duration::from_millis(170);
            let monitor = RttMonitor::new(Instant::ZERO, rtt);
            let mut it = Self {
                now: Instant::ZERO,
                monitor,
                smoothed: rtt,
                min_rtt: rtt,
                reported: rtt,
                ack_delay: ACK_DELAY,
            };
            for sample_ms in [60, 400, 70, 60] {
                it.acknowledge(Duration::from_millis(sample_ms), Duration::ZERO);
            }
            it
        }

        fn acknowledge(&mut self, rtt: Duration, delay: Duration) {
            self.now = self.now + rtt + delay;
            self.min_rtt = self.min_rtt.min(rtt + delay);
            let sample = if rtt < self.min_rtt { rtt + delay } else { rtt };
            self.smoothed = (self.smoothed * 7 + sample) / 8;
            let report = self.monitor.on_received(self.now, self.smoothed, self.min_rtt, || 0);
            self.reported = report.estimate.unwrap_or(self.reported);
        }

        /// Idles on a path for two keep-alive intervals, and returns the number of probes.
        fn idle(&mut self, rtt: Duration) -> u32 {
            let end = self.now + 2 * limits::QUIET_PING_INTERVAL;
            let mut probes = 0;
            while self.now < end {
                self.now = self.monitor.deadline().min(self.now + limits::QUIET_PING_INTERVAL);
                let is_probe = self.monitor.poll(self.now) || self.monitor.on_ping(self.now);
                probes += u32::from(is_probe);
                self.acknowledge(rtt, if is_probe { Duration::ZERO } else { self.ack_delay });
            }
            probes
        }
    }

    #[test]
    fn link_43_one_probe_corrects_a_slow_setup_unless_it_may_be_jitter() {
        for (rtt, probes) in [(Duration::from_micros(200), 1), (Duration::from_millis(50), 3)] {
            let mut connection = Connection::after_slow_setup();
            assert_eq!(connection.idle(rtt), probes);
            assert_eq!(connection.reported.abs_diff(rtt).as_micros(), 0);
        }
    }

    #[test]
    fn link_43_a_delayed_acknowledgement_differs_from_a_path_that_grew_as_much() {
        let rtt = Duration::from_micros(200);
        let mut connection = Connection::after_slow_setup();
        connection.idle(rtt);
        assert_eq!(connection.idle(rtt / 2), 0);
        assert!(connection.monitor.estimate() <= rtt);
        connection.idle(rtt + ACK_DELAY);
        assert!(connection.reported > Duration::from_millis(22), "{:?}", connection.reported);
    }

    #[test]
    fn link_43_a_peer_that_never_delays_cannot_hide_a_longer_path() {
        let mut connection = Connection::after_slow_setup();
        connection.idle(Duration::from_millis(1));
        connection.ack_delay = Duration::ZERO;
        connection.idle(Duration::from_millis(28));
        connection.idle(Duration::from_millis(28));
        assert!(connection.reported > Duration::from_millis(24), "{:?}", connection.reported);
    }

    #[test]
    fn link_43_a_migration_reports_no_time_below_that_of_the_new_path() {
        let mut connection = Connection::after_slow_setup();
        connection.idle(Duration::from_millis(1));
        let rtt = Duration::from_millis(80);
        let report = connection.monitor.on_received(connection.now + 2 * rtt, rtt, rtt, || 0);
        assert_eq!(report.estimate, Some(rtt));
    }

    #[test]
    fn link_44_neither_traffic_nor_a_pause_makes_a_path_longer() {
        assert!(run(0, || 200).1 > Some(Duration::from_millis(170)));
        assert_eq!(run(100, || 200).1, None);
        let mut pause = Some(2_000);
        assert_eq!(run(0, || pause.take().unwrap_or(10)).1, None);
    }
}
