//! Clock skew detection, and a common time that all peers accept for timestamps in records.

use alloc::vec::Vec;
use core::{fmt, time::Duration};

use super::{Output, context::Cx, timer::Timer};
use crate::{
    ids::LinkId,
    limits,
    support::sorted::{SortedMap, SortedSet, sort},
    time::{Instant, Now, UnixMillis},
};

/// How long to wait for more peers' clock readings before recomputing the common time.
const SETTLE_DELAY: Duration = Duration::from_millis(200);
/// The minimum interval between corrections, so that remote clocks cannot force constant
/// re-signing.
const CORRECTION_INTERVAL: Duration = Duration::from_secs(5);
/// The interval at which a skewed clock is compared again.
const RECHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The smallest change in milliseconds that counts as a clock step and justifies re-signing.
const STEP_MS: u64 = 2_000;
/// The smallest clock skew in milliseconds that is logged as a warning.
const WARN_SKEW_MS: u64 = 10_000;

/// The wall clocks of connected peers, and the *common time* derived from them and the local clock.
///
/// Records are timestamped and validated by the common time (DISC-04), which is the lower median of
/// all known clocks. A host with a wrong clock therefore still takes part in discovery, while a
/// record that is ahead of every known clock is rejected. Each clock is stored as its offset in
/// milliseconds from the local monotonic clock, so it stays valid when the local wall clock is set.
#[derive(Debug, Default)]
pub(super) struct Clocks {
    own: Option<i64>,
    /// The clock readings that peers sent, at most [`limits::CLOCKS`].
    reported: SortedMap<LinkId, i64>,
    /// Connections that delivered records dated too far in the future.
    late: SortedSet<LinkId>,
    /// The offset from the local wall clock to the common time.
    common: i64,
    /// How far the latest known clock is ahead of the common time.
    latest: i64,
    /// The correction applied to the timestamp of this node's record.
    signed: i64,
    /// The earliest time for the next correction.
    next: Instant,
    /// The skew reported in the last warning.
    warned: i64,
}

impl Clocks {
    /// Returns `now` with the wall clock corrected to the common time.
    pub(super) const fn dated(&self, now: Now) -> Now {
        Now { wall: UnixMillis(now.wall.0.saturating_add_signed(self.common)), mono: now.mono }
    }

    /// Returns how far a timestamp may be ahead of the common time, given the allowed `drift`.
    pub(super) const fn allowance(&self, drift: Duration) -> Duration {
        drift.saturating_add(Duration::from_millis(self.latest.unsigned_abs()))
    }

    /// Returns the milliseconds to add to the local wall clock when signing.
    pub(super) const fn correction(&self) -> i64 {
        self.signed
    }

    /// Returns how many milliseconds the local clock is ahead of most peers' clocks.
    pub(super) fn ahead_of_most(&self) -> i64 {
        let Some(own) = self.own else { return 0 };
        let mut ahead: Vec<i64> = self.reported.values().map(|clock| own - clock).collect();
        sort(&mut ahead);
        let (Some(low), Some(high)) =
            (ahead.get((ahead.len().max(1) - 1) / 2), ahead.get(ahead.len() / 2))
        else {
            return 0;
        };
        // With an even number of clocks, both middle values must agree on the direction.
        if *low > 0 { *low } else { (*high).min(0) }
    }

    /// Records the time of a step. Returns true if the wall clock jumped since the previous step.
    pub(super) fn observe(&mut self, now: Now) -> bool {
        let own = distance(now.wall, now.mono);
        self.own.replace(own).is_some_and(|before| before.abs_diff(own) >= STEP_MS)
    }

    /// Records that all wall clocks have run for `time` while the monotonic clock stood still.
    pub(super) fn on_suspended(&mut self, time: Duration) {
        let millis = i64::try_from(time.as_millis()).unwrap_or(i64::MAX);
        for clock in self.own.iter_mut().chain(self.reported.values_mut()) {
            *clock = clock.saturating_add(millis);
        }
    }

    /// Records that a connection delivered a future-dated record, so that it is synced again once
    /// the allowed range grows.
    pub(super) fn too_late(&mut self, link: LinkId) {
        self.late.insert(link);
    }

    pub(super) fn forget(&mut self, link: LinkId) {
        self.reported.remove(&link);
        self.late.remove(&link);
    }

    /// Records a peer's clock. Returns true if it is new or changed significantly.
    fn record(&mut self, link: LinkId, clock: i64) -> bool {
        if self.reported.len() >= limits::CLOCKS && !self.reported.contains_key(&link) {
            return false;
        }
        self.reported.insert(link, clock).is_none_or(|before| before.abs_diff(clock) >= STEP_MS)
    }

    /// Recomputes the common time and the local correction. Returns true if later timestamps are
    /// now accepted.
    fn settle(&mut self) -> bool {
        let own = self.own.unwrap_or_default();
        let before = self.common.saturating_add(self.latest);
        let mut clocks: Vec<i64> = self.reported.values().copied().chain([own]).collect();
        sort(&mut clocks);
        let middle = clocks[(clocks.len() - 1) / 2];
        self.common = middle - own;
        self.latest = clocks[clocks.len() - 1] - middle;
        if self.common.abs_diff(self.signed) >= STEP_MS {
            self.signed = self.common;
        }
        self.common.saturating_add(self.latest) > before
    }

    /// Sends peers the new time after the local wall clock jumped, and allows a correction at once.
    pub(super) fn on_clock_set(&mut self, cx: &mut Cx<'_>) {
        cx.connections.update_all(|_, queue| {
            queue.clock = true;
            true
        });
        self.next = cx.now.mono;
    }

    /// Returns how many milliseconds the peer's clock on `link` is ahead of ours, if known.
    pub(super) fn clock_of(&self, link: LinkId) -> Option<i64> {
        Some(self.reported.get(&link)?.saturating_sub(self.own?))
    }

    /// Records the wall clock time that a peer sent.
    pub(super) fn on_clock(&mut self, link: LinkId, wall: UnixMillis, cx: &mut Cx<'_>) {
        if self.record(link, distance(wall, cx.now.mono)) {
            self.schedule_clock_check(SETTLE_DELAY, cx);
        }
    }

    fn schedule_clock_check(&self, after: Duration, cx: &mut Cx<'_>) {
        let at = (cx.now.mono + after).max(self.next);
        if cx.timers.at(&Timer::Clocks).is_none_or(|planned| at < planned) {
            cx.timers.set(Timer::Clocks, Some(at));
        }
    }

    /// Recomputes the common time, then re-signs this node's record or warns as needed. Returns the
    /// connections to sync again, because the records that they delivered may now be accepted.
    pub(super) fn review(&mut self, cx: &mut Cx<'_>) -> SortedSet<LinkId> {
        let signed = self.signed;
        let late = if self.settle() { core::mem::take(&mut self.late) } else { SortedSet::new() };
        if self.signed != signed
            && let Some(entry) = cx.catalog.local()
        {
            self.next = cx.now.mono + CORRECTION_INTERVAL;
            cx.out.push(Output::Raise { above: entry.update_version() });
        }
        self.warn_of_clock();
        if self.warned != 0 || self.signed != 0 {
            self.schedule_clock_check(RECHECK_INTERVAL, cx);
        }
        late
    }

    fn warn_of_clock(&mut self) {
        let ahead = self.ahead_of_most();
        let (apart, warned) = (ahead.unsigned_abs() >= WARN_SKEW_MS, self.warned);
        if apart && ahead.abs_diff(warned) >= WARN_SKEW_MS.max(warned.unsigned_abs() / 2) {
            self.warned = ahead;
            let (by, peers) = (Skew(ahead), self.reported.len());
            tracing::warn!(
                peers,
                "the local clock is {by} that of most peers; tickets expire by the local clock, \
                 so synchronize it"
            );
        } else if !apart && warned != 0 {
            self.warned = 0;
            tracing::info!("the local clock agrees with that of most peers again");
        }
    }
}

const fn distance(wall: UnixMillis, mono: Instant) -> i64 {
    wall.ahead_of(UnixMillis(mono.as_millis()))
}

/// Formats a clock offset in milliseconds as text, such as "2 h behind".
struct Skew(i64);

impl fmt::Display for Skew {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = (self.0.unsigned_abs() + 500) / 1_000;
        let units = [(31_557_600, "years"), (86_400, "days"), (3_600, "h"), (60, "min"), (1, "s")];
        let fits = |(length, _): &(u64, &str)| seconds >= 2 * length;
        let (length, unit) = units.into_iter().find(fits).unwrap_or((1, "s"));
        let direction = if self.0 > 0 { "ahead of" } else { "behind" };
        write!(f, "{} {unit} {direction}", (seconds + length / 2) / length)
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;

    fn clocks(own: i64, reported: &[i64]) -> Clocks {
        let reported =
            reported.iter().enumerate().map(|(link, clock)| (LinkId(link as u64), *clock));
        let mut clocks =
            Clocks { own: Some(own), reported: reported.collect(), ..Clocks::default() };
        clocks.settle();
        clocks
    }

    #[test]
    fn the_common_time_is_the_lower_median() {
        const HOUR: i64 = 3_600_000;
        let common = |own, reported: &[i64]| {
            let clocks = clocks(own, reported);
            (clocks.common, clocks.latest)
        };
        assert_eq!(common(0, &[]), (0, 0));
        assert_eq!(common(0, &[HOUR]), (0, HOUR));
        assert_eq!(common(HOUR, &[0]), (-HOUR, HOUR));
        assert_eq!(common(-HOUR, &[0, 0]), (HOUR, 0));
        assert_eq!(common(0, &[0, HOUR]), (0, HOUR));
    }

    #[test]
    fn skew_is_reported_if_most_peers_agree() {
        assert_eq!(clocks(0, &[]).ahead_of_most(), 0);
        assert_eq!(clocks(0, &[7, 9]).ahead_of_most(), -7);
        assert_eq!(clocks(9, &[2, 0]).ahead_of_most(), 7);
        assert_eq!(clocks(0, &[-9, 9]).ahead_of_most(), 0);
        assert_eq!(clocks(0, &[-9, 0, 0]).ahead_of_most(), 0);
        let shown = |seconds: i64| Skew(seconds * 1_000 + 20).to_string();
        assert_eq!(shown(-7_200), "2 h behind");
        assert_eq!(shown(90), "90 s ahead of");
        assert_eq!(shown(-3_600), "60 min behind");
        assert_eq!(shown(63_115_200), "2 years ahead of");
    }
}
