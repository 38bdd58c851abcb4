//! When an idle connection is pinged, reported as silent and timed out (LINK-26).

use core::time::Duration;

use crate::{limits, time::Instant};

/// A timer that fires later than this indicates a local stall, during which no ping was repeated.
const STALL_THRESHOLD: Duration = Duration::from_millis(500);
/// The round trips that every timeout lasts at least, which covers three QUIC probe timeouts.
const ROUND_TRIPS: u32 = 6;
/// The most that a round trip counts for. Acknowledgements that have waited for a suspended process
/// inflate the estimate without bound, and a dead peer never corrects it.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(1_500);

/// How closely a transport monitors a connection. Each end chooses for itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum KeepAlive {
    /// Pings after [`limits::PING_INTERVAL`], and times out after [`limits::LINK_TIMEOUT`].
    #[default]
    Default,
    /// Like `Default`, and reports silence. For connections that carry application data.
    Busy,
    /// Like `Busy`, but times out after [`limits::CHECK_TIMEOUT`]. For failure detection.
    Watched,
    /// Like `Watched`, but an idle connection is pinged after [`limits::QUIET_PING_INTERVAL`].
    Quiet,
    /// Pings almost at once, and times out within a second. For a connection whose peer seems to
    /// have restarted.
    Challenged,
}

impl KeepAlive {
    /// Returns the idle time after which a ping is sent.
    #[must_use]
    pub const fn interval(self) -> Duration {
        match self {
            Self::Default | Self::Busy | Self::Watched => limits::PING_INTERVAL,
            Self::Quiet => limits::QUIET_PING_INTERVAL,
            Self::Challenged => limits::CHALLENGE_PING_INTERVAL,
        }
    }

    /// Returns how long a ping or data may be unanswered.
    #[must_use]
    pub const fn timeout(self) -> Duration {
        match self {
            Self::Default | Self::Busy => limits::LINK_TIMEOUT,
            Self::Watched | Self::Quiet => limits::CHECK_TIMEOUT,
            Self::Challenged => limits::CHALLENGE_TIMEOUT,
        }
    }
}

/// What a transport has to do for a [`KeepAliveTimer`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeepAliveAction {
    /// Send a packet that the peer must acknowledge, and retransmit it until it does.
    Ping,
    /// Report [`Event::LinkSilent`](crate::node::Event::LinkSilent).
    Silent,
    /// Drop the connection, and report it as timed out.
    TimedOut,
}

/// The keep-alive schedule of one connection, for transports to run.
#[derive(Clone, Copy, Debug)]
pub struct KeepAliveTimer {
    mode: KeepAlive,
    /// The mode with the shortest timeout since the last received packet.
    strictest: KeepAlive,
    received: Instant,
    /// When data was first written after the last received packet.
    written: Option<Instant>,
    /// When the unanswered ping was sent, and in which mode.
    pinged: Option<(Instant, KeepAlive)>,
    silent: bool,
}

impl KeepAliveTimer {
    /// Starts the schedule of a connection that received its last packet at `now`.
    #[must_use]
    pub const fn new(now: Instant) -> Self {
        let mode = KeepAlive::Default;
        Self { mode, strictest: mode, received: now, written: None, pinged: None, silent: false }
    }

    /// Changes the mode. A connection that is overdue in the new mode is pinged at once. A ping
    /// that has been sent keeps its timeout, and a longer timeout applies only after the next
    /// received packet, so that using a dead connection does not delay failure detection.
    /// [`KeepAlive::Challenged`] replaces a ping that has been sent.
    pub const fn set_mode(&mut self, mode: KeepAlive) {
        if matches!(mode, KeepAlive::Challenged) && !matches!(self.strictest, KeepAlive::Challenged)
        {
            self.pinged = None;
        }
        self.mode = mode;
        if mode.timeout().as_millis() <= self.strictest.timeout().as_millis() {
            self.strictest = mode;
        }
    }

    /// Records a received packet. Returns true if it ends a silence that was reported.
    pub const fn on_received(&mut self, now: Instant) -> bool {
        (self.received, self.written, self.pinged) = (now, None, None);
        self.strictest = self.mode;
        core::mem::replace(&mut self.silent, false)
    }

    /// Records that data was written, which the peer has to acknowledge.
    pub fn on_written(&mut self, now: Instant) {
        self.written.get_or_insert(now);
    }

    /// Returns the action that is due, if any. `rtt` is the connection's round-trip time.
    pub fn poll(&mut self, now: Instant, rtt: Duration) -> Option<KeepAliveAction> {
        let (at, action) = self.next(rtt);
        if now < at {
            return None;
        }
        let stalled = self.mode != KeepAlive::Default && now.since(at) > STALL_THRESHOLD;
        let action = if stalled { KeepAliveAction::Ping } else { action };
        if stalled {
            self.written = None;
        }
        match action {
            KeepAliveAction::Ping => self.pinged = Some((now, self.strictest)),
            KeepAliveAction::Silent => self.silent = true,
            KeepAliveAction::TimedOut => {}
        }
        Some(action)
    }

    /// Returns when [`poll`](Self::poll) must be called next.
    #[must_use]
    pub fn deadline(&self, rtt: Duration) -> Instant {
        self.next(rtt).0
    }

    fn next(&self, rtt: Duration) -> (Instant, KeepAliveAction) {
        let Some((pinged, mode)) = self.pinged else {
            let idle = self.received + self.mode.interval();
            let unanswered = self.written.map_or(idle, |at| at + limits::PING_INTERVAL);
            return (idle.min(unanswered), KeepAliveAction::Ping);
        };
        let least = rtt.min(ROUND_TRIP_MAX) * ROUND_TRIPS;
        if !self.silent && !matches!(mode, KeepAlive::Default | KeepAlive::Challenged) {
            return (pinged + limits::SILENT_AFTER.max(least), KeepAliveAction::Silent);
        }
        // As in QUIC, the long timeout counts from the first unanswered packet (RFC 9000, 10.1).
        let timeout = mode.timeout();
        let written = self.written.filter(|_| timeout == limits::LINK_TIMEOUT);
        (
            written.map_or(pinged, |at| at.min(pinged)) + timeout.max(least),
            KeepAliveAction::TimedOut,
        )
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::{KeepAliveAction::*, *};

    const RTT: Duration = Duration::from_millis(1);

    fn timer(mode: KeepAlive) -> KeepAliveTimer {
        let mut timer = KeepAliveTimer::new(Instant::ZERO);
        timer.set_mode(mode);
        timer
    }

    /// Returns the actions of a connection that receives nothing after `now`, with their times in ms.
    fn unanswered(
        mut timer: KeepAliveTimer,
        now: u64,
        rtt: Duration,
    ) -> Vec<(u64, KeepAliveAction)> {
        let mut actions = Vec::new();
        while actions.last().is_none_or(|(_, action)| *action != TimedOut) {
            let at = timer.deadline(rtt).max(Instant::from_millis(now));
            actions.push((at.as_millis(), timer.poll(at, rtt).unwrap()));
        }
        actions
    }

    #[test]
    fn link_26_each_mode_has_its_schedule() {
        let of = |mode| unanswered(timer(mode), 0, RTT);
        assert_eq!(of(KeepAlive::Default), [(1_500, Ping), (6_500, TimedOut)]);
        assert_eq!(of(KeepAlive::Busy), [(1_500, Ping), (2_200, Silent), (6_500, TimedOut)]);
        assert_eq!(of(KeepAlive::Watched), [(1_500, Ping), (2_200, Silent), (5_000, TimedOut)]);
        assert_eq!(of(KeepAlive::Quiet), [(20_000, Ping), (20_700, Silent), (23_500, TimedOut)]);
        let far = unanswered(timer(KeepAlive::Watched), 0, Duration::from_secs(1));
        assert_eq!(far, [(1_500, Ping), (7_500, Silent), (7_500, TimedOut)]);
    }

    #[test]
    fn link_26_a_round_trip_time_from_a_suspension_does_not_keep_a_dead_link() {
        let inflated = unanswered(timer(KeepAlive::Default), 0, Duration::from_secs(450));
        assert_eq!(inflated, [(1_500, Ping), (10_500, TimedOut)]);
    }

    #[test]
    fn link_26_unanswered_data_and_a_new_mode_bring_the_ping_forward() {
        let [mut busy, mut quiet] = [KeepAlive::Default, KeepAlive::Quiet].map(timer);
        busy.on_written(Instant::from_millis(100));
        assert_eq!(unanswered(busy, 0, RTT), [(1_500, Ping), (5_100, TimedOut)]);
        let mut watched = quiet;
        quiet.on_written(Instant::from_millis(9_000));
        assert_eq!(unanswered(quiet, 0, RTT)[0], (10_500, Ping));
        watched.set_mode(KeepAlive::Watched);
        let expected = [(9_000, Ping), (9_700, Silent), (12_500, TimedOut)];
        assert_eq!(unanswered(watched, 9_000, RTT), expected);
    }

    #[test]
    fn link_26_a_new_mode_does_not_delay_the_timeout() {
        let mut timer = timer(KeepAlive::Watched);
        assert_eq!(timer.poll(Instant::from_millis(1_500), RTT), Some(Ping));
        timer.set_mode(KeepAlive::Busy);
        assert_eq!(unanswered(timer, 0, RTT), [(2_200, Silent), (5_000, TimedOut)]);
    }

    #[test]
    fn link_26_a_challenge_shortens_the_wait_for_a_ping() {
        let mut timer = timer(KeepAlive::Default);
        assert_eq!(timer.poll(Instant::from_millis(1_500), RTT), Some(Ping));
        timer.set_mode(KeepAlive::Challenged);
        assert_eq!(unanswered(timer, 1_600, RTT), [(1_600, Ping), (2_100, TimedOut)]);
    }

    #[test]
    fn link_26_a_longer_timeout_applies_after_the_next_packet() {
        let mut timer = timer(KeepAlive::Quiet);
        timer.set_mode(KeepAlive::Busy);
        let expected = [(9_000, Ping), (9_700, Silent), (12_500, TimedOut)];
        assert_eq!(unanswered(timer, 9_000, RTT), expected);
        timer.on_received(Instant::from_millis(9_000));
        assert_eq!(unanswered(timer, 0, RTT).last(), Some(&(15_500, TimedOut)));
    }

    #[test]
    fn link_26_a_local_stall_restarts_the_wait_and_a_packet_ends_it() {
        let (mut timer, at) = (timer(KeepAlive::Watched), Instant::from_millis);
        assert_eq!(timer.poll(at(1_499), RTT), None);
        assert_eq!(timer.poll(at(1_500), RTT), Some(Ping));
        assert_eq!(timer.poll(at(9_000), RTT), Some(Ping));
        assert_eq!(timer.poll(at(9_700), RTT), Some(Silent));
        assert!(timer.on_received(at(9_800)) && !timer.on_received(at(9_900)));
        assert_eq!(timer.deadline(RTT), at(11_400));
    }
}
