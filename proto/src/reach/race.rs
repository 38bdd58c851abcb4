//! The schedule of one dial: connection attempts to a peer's addresses start one after another and
//! race, as in Happy Eyeballs (RFC 8305). See REACH-05 and LINK-19.

use alloc::{collections::VecDeque, vec::Vec};
use core::time::Duration;

use crate::{limits, support::paths::DialError, time::Instant, wire::CloseCode};

/// The timeout of a dial, for all addresses together.
pub const TIMEOUT: Duration = Duration::from_secs(5);

/// The delay before the next address is tried while earlier attempts are still running.
pub const STAGGER: Duration = Duration::from_millis(100);

/// The interval at which an urgent dial starts new handshakes. QUIC doubles the pause between
/// retransmissions; restarting keeps every pause below 0.9 s.
const RESTART_INTERVAL: Duration = Duration::from_secs(2);

/// The number of addresses at which an urgent dial restarts its handshakes.
const RESTART_ADDRS: usize = 4;

/// The multiple of its lag for which a node waits for a response before it tries another address.
const LAGS_PER_RESPONSE: u32 = 4;

/// Returns the part of a timer's lag that does not count towards the timeout of a handshake.
///
/// Each lag counts a little, so that every timeout ends. A long one counts in full, because the peer
/// has given up meanwhile.
#[doc(hidden)]
#[must_use]
pub fn lost_time(lag: Duration) -> Duration {
    if lag < TIMEOUT { lag.saturating_sub(limits::LAG_MIN) } else { Duration::ZERO }
}

/// How a dial spaces its connection attempts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Pace {
    /// Each address is tried [`STAGGER`] after the previous one, or as soon as an attempt fails.
    Staggered,
    /// Like `Staggered`, but the first addresses are also tried again every two seconds.
    Urgent,
    /// All addresses are tried at once, for hole punching. The dial lasts [`limits::ROUND`].
    Simultaneous,
    /// Like `Simultaneous`, but the dial ends before QUIC's second retransmission.
    #[doc(hidden)]
    Brief,
}

/// Decides when each address of a dial is tried, and when the dial has failed.
///
/// `A` is whatever the transport needs to start an attempt. The transport calls
/// [`poll`](Self::poll) until it returns `Ok(None)`: at first, after each
/// [`on_failed`](Self::on_failed), and at the [`deadline`](Self::deadline). When an attempt
/// succeeds, it drops the race and abandons the other attempts.
#[derive(Debug)]
pub struct Race<A> {
    waiting: VecDeque<A>,
    running: usize,
    /// The number of waiting addresses that start without delay, because an attempt failed.
    released: usize,
    stagger: Duration,
    last_start: Instant,
    next_start: Instant,
    expires: Instant,
    /// When an urgent dial next restarts its handshakes, and at which addresses.
    restart: Option<(Instant, Vec<A>)>,
    /// The addresses that are tried only if the others do not respond, and from when.
    fallback: Option<(Instant, Vec<A>)>,
    /// The most informative failure so far.
    failure: DialError,
}

impl<A: Clone> Race<A> {
    /// Starts a dial that tries `addrs` in order.
    #[must_use]
    pub fn new(addrs: VecDeque<A>, pace: Pace, now: Instant) -> Self {
        let (stagger, timeout) = match pace {
            Pace::Staggered | Pace::Urgent => (STAGGER, TIMEOUT),
            Pace::Simultaneous => (Duration::ZERO, limits::ROUND),
            Pace::Brief => (Duration::ZERO, limits::UDP_PROBE),
        };
        let restart = (pace == Pace::Urgent)
            .then(|| (now + RESTART_INTERVAL, addrs.iter().take(RESTART_ADDRS).cloned().collect()));
        Self {
            waiting: addrs,
            running: 0,
            released: 0,
            stagger,
            last_start: now,
            next_start: now,
            expires: now + timeout,
            restart,
            fallback: None,
            failure: DialError::Transport,
        }
    }

    /// Adds the addresses of a second transport, which are tried once the others have failed or had
    /// their head start (TCP-03).
    #[must_use]
    pub fn with_fallback(mut self, addrs: Vec<A>, now: Instant) -> Self {
        self.fallback = (!addrs.is_empty()).then_some((now + limits::TCP_AFTER, addrs));
        self
    }

    /// Returns the next address to try, or `None` if no attempt is due.
    ///
    /// # Errors
    /// Fails with the most informative error once all attempts have failed or the dial has timed
    /// out.
    pub fn poll(&mut self, now: Instant) -> Result<Option<A>, DialError> {
        (now < self.expires).ok_or_else(|| more_informative(DialError::Timeout, self.failure))?;
        if let Some((at, addrs)) = self.restart.as_mut().filter(|(at, _)| *at <= now) {
            *at = now + RESTART_INTERVAL;
            self.waiting.extend(addrs.iter().cloned());
        }
        let is_exhausted = self.running == 0 && self.waiting.is_empty();
        if let Some((_, addrs)) = self.fallback.take_if(|(at, _)| *at <= now || is_exhausted) {
            self.waiting.extend(addrs);
        }
        if self.released == 0 && now < self.next_start {
            return Ok(None);
        }
        let Some(addr) = self.waiting.pop_front() else {
            self.released = 0;
            return if self.running == 0 { Err(self.failure) } else { Ok(None) };
        };
        self.running += 1;
        self.released = self.released.saturating_sub(1);
        self.last_start = now;
        self.next_start = now + self.stagger;
        Ok(Some(addr))
    }

    /// Records that an attempt returned by [`poll`](Self::poll) has failed or could not start.
    pub fn on_failed(&mut self, error: DialError) {
        self.running = self.running.saturating_sub(1);
        self.released += 1;
        // The path works, so more handshakes would only add to the peer's load (LINK-47).
        if error == DialError::Closed(CloseCode::BUSY) {
            self.restart = None;
            self.fallback = None;
        }
        self.failure = more_informative(error, self.failure);
    }

    /// Records that a timer of the transport has fired `lag` after its deadline. The missing response
    /// then says little about the path, so further attempts wait (LINK-48). Call it before `poll`.
    pub fn on_lag(&mut self, lag: Duration, now: Instant) {
        let lost = lost_time(lag);
        if lost.is_zero() || self.stagger.is_zero() {
            return;
        }
        self.expires = self.expires + lost;
        let response = now + lag * LAGS_PER_RESPONSE;
        // Each remaining address keeps its share of the time.
        let left = self.waiting.len() + self.fallback.as_ref().map_or(0, |(_, addrs)| addrs.len());
        self.last_start = self.last_start + lost;
        let share = self.expires.since(self.last_start) / (left as u32 + 1);
        self.next_start = self.next_start.max(response.min(self.last_start + share));
        // A restart would take the time of the addresses that are left.
        if let Some((at, _)) = self.restart.as_mut().filter(|_| left > 0) {
            *at = response.max(*at);
        }
    }

    /// Returns the time at which [`poll`](Self::poll) must be called again.
    #[must_use]
    pub fn deadline(&self) -> Instant {
        let start = (!self.waiting.is_empty()).then_some(self.next_start);
        let later = self.restart.iter().chain(&self.fallback).map(|(at, _)| *at);
        start.into_iter().chain(later).fold(self.expires, Instant::min)
    }
}

/// Returns the error that says more about the peer, or `earlier` if they rank equally.
fn more_informative(error: DialError, earlier: DialError) -> DialError {
    let rank = |error: DialError| match error {
        DialError::Closed(_) => 3,
        DialError::Timeout => 2,
        // A remote peer's loopback address may belong to a different node on this host.
        DialError::WrongPeer => 1,
        DialError::Transport | DialError::NoAddress => 0,
    };
    if rank(error) > rank(earlier) { error } else { earlier }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a dial in which address `n` fails at once with `errors[n]`, or else never responds.
    /// Returns each attempt with its start in milliseconds, and the dial's error with its time.
    fn run(errors: &[Option<DialError>], pace: Pace) -> (Vec<(usize, u64)>, (DialError, u64)) {
        finish(Race::new((0..errors.len()).collect(), pace, Instant::ZERO), errors)
    }

    fn finish(
        mut race: Race<usize>,
        errors: &[Option<DialError>],
    ) -> (Vec<(usize, u64)>, (DialError, u64)) {
        let (mut now, mut attempts) = (Instant::ZERO, Vec::new());
        loop {
            match race.poll(now) {
                Ok(Some(addr)) => {
                    attempts.push((addr, now.as_millis()));
                    errors[addr].into_iter().for_each(|error| race.on_failed(error));
                }
                Ok(None) => {
                    assert!(race.deadline() > now);
                    now = race.deadline();
                }
                Err(error) => return (attempts, (error, now.as_millis())),
            }
        }
    }

    #[test]
    fn reach_05_attempts_are_staggered_unless_one_fails() {
        let (attempts, end) = run(&[None, Some(DialError::WrongPeer), None, None], Pace::Staggered);
        assert_eq!(attempts, [(0, 0), (1, 100), (2, 100), (3, 200)]);
        assert_eq!(end, (DialError::Timeout, 5_000));
    }

    #[test]
    fn tcp_03_tcp_is_tried_when_udp_has_failed_or_had_its_head_start() {
        let attempts = |udp: &[usize], error| {
            let race = Race::new(udp.iter().copied().collect(), Pace::Staggered, Instant::ZERO);
            finish(race.with_fallback([1].into(), Instant::ZERO), &[error, None]).0
        };
        assert_eq!(attempts(&[0], None), [(0, 0), (1, 750)]);
        assert_eq!(attempts(&[0], Some(DialError::Transport)), [(0, 0), (1, 0)]);
        assert_eq!(attempts(&[0], Some(DialError::Closed(CloseCode::BUSY))), [(0, 0)]);
        assert_eq!(attempts(&[], None), [(1, 0)]);
    }

    #[test]
    fn the_most_informative_error_is_reported() {
        let busy = DialError::Closed(CloseCode::BUSY);
        let errors = [DialError::Transport, DialError::WrongPeer].map(Some);
        assert_eq!(run(&errors, Pace::Urgent).1, (DialError::WrongPeer, 0));
        assert_eq!(run(&[Some(busy), None], Pace::Staggered).1, (busy, 5_000));
        assert_eq!(run(&[], Pace::Staggered).1, (DialError::Transport, 0));
    }

    #[test]
    fn link_19_an_urgent_dial_restarts_its_first_addresses() {
        let (attempts, _) = run(&[None; 6], Pace::Urgent);
        let starts =
            |addr| attempts.iter().filter(|it| it.0 == addr).map(|it| it.1).collect::<Vec<_>>();
        assert_eq!(starts(0), [0, 2_000, 4_000]);
        assert_eq!(starts(3), [300, 2_300, 4_300]);
        assert_eq!(starts(4), [400]);
    }

    #[test]
    fn link_48_a_lagging_dial_tries_all_addresses_far_apart() {
        let lag = Duration::from_millis(500);
        let mut now = Instant::ZERO;
        let mut race =
            Race::new((0..4).collect(), Pace::Urgent, now).with_fallback([4].into(), now);
        let mut attempts = Vec::new();
        while let Ok(addr) = race.poll(now) {
            attempts.extend(addr.map(|addr| (addr, now)));
            now = now + lag;
            race.on_lag(lag, now);
        }
        assert!(attempts.iter().map(|it| it.0).take(6).eq([0, 1, 2, 3, 4, 0]), "{attempts:?}");
        assert!(attempts[..5].windows(2).all(|pair| pair[1].1.since(pair[0].1) >= 4 * lag));
        assert_eq!(now.as_millis(), 25_000);
    }

    #[test]
    fn reach_07_hole_punching_tries_all_addresses_at_once() {
        let (attempts, end) = run(&[None; 3], Pace::Simultaneous);
        assert_eq!(attempts, [(0, 0), (1, 0), (2, 0)]);
        assert_eq!(end, (DialError::Timeout, limits::ROUND.as_millis() as u64));
    }
}
