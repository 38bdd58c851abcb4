//! Sizes the QUIC windows of links to their paths, within the transport's memory budget.

use std::time::Duration;

use mosaik_proto::{
    ids::LinkId,
    internal::{
        invariants::{Check, Invariants},
        sorted::SortedMap,
    },
    limits,
    time::Instant,
};
use quinn::VarInt;
use quinn_proto::Connection;

use super::scheduler::QUANTUM;
use crate::transport::quic::config::{LINK_WINDOW, SEND_WINDOW};

/// The send window of a link that holds no part of the budget.
pub(super) const MIN_SEND_WINDOW: u64 = 64 * 1024;

/// Bytes by which sparse channels may exceed the send window, so that bulk data cannot block them.
pub(super) const RESERVE: u64 = 128 * 1024;

/// Turns per send window. quinn searches its buffer's segments linearly for every packet, so
/// turns grow with the window.
const TURNS: u64 = 64;

/// Congestion windows per send window. QUIC keeps acknowledged data until everything before it is
/// acknowledged too, which takes two more round trips if a retransmission is lost.
const SEND_ROUNDS: u64 = 3;

/// Round trips of incoming data per receive window.
const RECEIVE_ROUNDS: u64 = 4;

/// Bytes per microsecond that no connection exceeds. CUBIC's window grows without limit on a path
/// that never loses a packet; this keeps the send window from following it.
const MAX_RATE: u64 = 2_500;

/// The shortest time over which the rate of incoming data is measured.
const MIN_SAMPLE: Duration = Duration::from_millis(10);

/// The interval at which grants that were not renewed return to the budget.
const GRANT_TTL: Duration = Duration::from_secs(1);

/// The direction of a window.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Direction {
    Send,
    Receive,
}

/// The budget from which links take windows above their minimum.
#[derive(Debug)]
pub(super) struct Windows {
    budget: u64,
    granted: u64,
    grants: SortedMap<(LinkId, Direction), Grant>,
    expires: Option<Instant>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Grant {
    bytes: u64,
    renewed: bool,
}

/// The receive window of a link.
#[derive(Debug)]
pub(super) struct ReceiveWindow {
    /// `None` until the link is admitted.
    size: Option<u64>,
    /// Bytes that were read from QUIC but still wait for a lost packet.
    reordered: u64,
    rate: ReceiveRate,
}

/// The bytes that a link has received since a point in time.
#[derive(Debug)]
struct ReceiveRate {
    since: Instant,
    bytes: u64,
}

impl ReceiveWindow {
    pub(super) const fn new(now: Instant) -> Self {
        Self { size: None, reordered: 0, rate: ReceiveRate { since: now, bytes: 0 } }
    }

    /// Returns true once the link is admitted.
    pub(super) const fn is_open(&self) -> bool {
        self.size.is_some()
    }

    /// Returns true if the window can hold more packets than quinn can put in order.
    pub(super) fn needs_reassembly(&self, conn: &Connection) -> bool {
        self.size.is_some() && conn.min_rtt() >= limits::LONG_PATH_RTT
    }

    pub(super) const fn reordered(&self) -> u64 {
        self.reordered
    }

    pub(super) fn resize(&mut self, conn: &mut Connection, size: u64) {
        self.size = Some(size);
        self.apply(conn);
    }

    /// Records that the reordered bytes of one channel changed from `before` to `after`.
    pub(super) fn on_reordered(&mut self, conn: &mut Connection, before: u64, after: u64) {
        if before != after {
            self.reordered = self.reordered + after - before;
            self.apply(conn);
        }
    }

    fn apply(&self, conn: &mut Connection) {
        if let Some(free) = self.size.map(|size| size.saturating_sub(self.reordered)) {
            conn.set_receive_window(VarInt::from_u64(free).unwrap_or(VarInt::MAX));
        }
    }
}

impl Windows {
    pub(super) const fn new(budget: u64) -> Self {
        Self { budget, granted: 0, grants: SortedMap::new(), expires: None }
    }

    /// Returns the send window for a link that has filled its current one.
    pub(super) fn send_window(&mut self, link: LinkId, conn: &Connection, now: Instant) -> u64 {
        let max = (SEND_ROUNDS * MAX_RATE * conn.min_rtt().as_micros() as u64).max(SEND_WINDOW);
        let wanted = conn.congestion_state().window().saturating_mul(SEND_ROUNDS).min(max);
        let extra = wanted.saturating_sub(MIN_SEND_WINDOW);
        MIN_SEND_WINDOW + self.request((link, Direction::Send), extra, now)
    }

    /// Records incoming data, and grows the link's receive window if its rate needs that.
    pub(super) fn on_received(
        &mut self,
        link: LinkId,
        conn: &mut Connection,
        window: &mut ReceiveWindow,
        bytes: usize,
        now: Instant,
    ) {
        let rate = &mut window.rate;
        rate.bytes += bytes as u64;
        let (elapsed, rtt) = (now.since(rate.since), conn.min_rtt());
        if elapsed < rtt.max(MIN_SAMPLE) {
            return;
        }
        let per_round = rate.bytes as f64 * rtt.div_duration_f64(elapsed);
        *rate = ReceiveRate { since: now, bytes: 0 };
        let extra = (RECEIVE_ROUNDS * per_round as u64).saturating_sub(LINK_WINDOW.into());
        if extra > 0 {
            // Data arrives in bursts after a loss, so a low sample does not shrink the window.
            let key = (link, Direction::Receive);
            let held = self.grants.get(&key).map_or(0, |grant| grant.bytes);
            window.resize(conn, u64::from(LINK_WINDOW) + self.request(key, extra.max(held), now));
        }
    }

    /// Returns the time at which [`expire`](Self::expire) has something to do.
    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.expires
    }

    /// Returns expired window grants to the budget, and lists the link and direction of each.
    pub(super) fn expire(&mut self, now: Instant) -> Vec<(LinkId, Direction)> {
        if self.expires.is_none_or(|expires| now < expires) {
            return Vec::new();
        }
        let stale = self.grants.extract_if(|_, grant| !std::mem::take(&mut grant.renewed));
        let stale = stale.map(|(key, grant)| {
            self.granted -= grant.bytes;
            key
        });
        let stale = stale.collect();
        self.expires = (!self.grants.is_empty()).then(|| now + GRANT_TTL);
        stale
    }

    /// Replaces a grant with as much of `wanted` as the budget allows.
    ///
    /// A link that takes more than an equal share leaves an eighth of the budget free. As other
    /// links take that, it gives up more, until all have their share.
    fn request(&mut self, key: (LinkId, Direction), wanted: u64, now: Instant) -> u64 {
        self.granted -= self.grants.entry(key).or_default().bytes;
        let (free, equal) = (self.budget - self.granted, self.budget / self.grants.len() as u64);
        let bytes = wanted.min(free).min(equal.max(free.saturating_sub(self.budget / 8)));
        self.granted += bytes;
        self.grants.insert(key, Grant { bytes, renewed: true });
        self.expires.get_or_insert_with(|| now + GRANT_TTL);
        bytes
    }
}

impl Invariants for Windows {
    fn check_invariants(&self, check: &Check) {
        let granted: u64 = check.each(self.grants.values()).map(|grant| grant.bytes).sum();
        assert_eq!(self.granted, granted, "the bytes granted to windows");
        assert!(granted <= self.budget, "windows take {granted} of {} bytes", self.budget);
        assert_eq!(self.expires.is_some(), !self.grants.is_empty(), "grants expire");
    }
}

pub(super) fn turn_bytes(send_window: u64) -> u64 {
    (send_window / TURNS).max(QUANTUM as u64)
}

/// Returns the buffered bytes below which QUIC should report room: enough for a whole turn.
pub(super) fn resume_below(send_window: u64) -> u64 {
    send_window - turn_bytes(send_window)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(windows: &mut Windows, link: u64, wanted: u64) -> u64 {
        windows.request((LinkId(link), Direction::Send), wanted, Instant::ZERO)
    }

    #[test]
    fn links_share_the_budget_and_never_exceed_it() {
        let mut windows = Windows::new(800);
        assert_eq!(request(&mut windows, 0, 9_000), 800);
        let mut grants = Vec::new();
        for _ in 0..10 {
            grants = (0..4).map(|link| request(&mut windows, link, 9_000)).collect();
            assert!(windows.granted <= 800);
        }
        assert_eq!(grants, [200; 4]);
        for link in 1..4 {
            request(&mut windows, link, 10);
        }
        assert_eq!(request(&mut windows, 0, 9_000), 670, "what others do not need is available");
    }

    #[test]
    #[should_panic(expected = "the bytes granted to windows")]
    fn a_leaked_grant_is_detected() {
        let mut windows = Windows::new(800);
        request(&mut windows, 0, 300);
        windows.grants.clear();
        windows.check_invariants(&Check::default());
    }

    #[test]
    fn an_idle_link_returns_its_grant() {
        let mut windows = Windows::new(800);
        request(&mut windows, 0, 300);
        request(&mut windows, 1, 300);
        assert_eq!(windows.expire(Instant::from_millis(1_000)), []);
        request(&mut windows, 1, 300);
        assert_eq!(windows.expire(Instant::from_millis(2_000)), [(LinkId(0), Direction::Send)]);
        assert_eq!(windows.expire(Instant::from_millis(3_000)), [(LinkId(1), Direction::Send)]);
        assert_eq!((windows.granted, windows.deadline()), (0, None));
    }
}
