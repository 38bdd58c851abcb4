//! Wall clocks that are wrong, ours among them, and the dates that all can work with.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::{fmt, time::Duration};

use super::{Abilities, Action, Discovery, SignedPeerEntry, Step, Timer};
use crate::{
    ids::LinkId,
    limits,
    time::{Instant, Now, UnixMillis},
};

/// How long to wait for the clocks of further peers before conclusions are drawn.
const SETTLE: Duration = Duration::from_millis(200);
/// Pause between two corrections: clocks of others must not make us sign all the time.
const PAUSE: Duration = Duration::from_secs(5);
/// Age of a link from which on the date in its peer's hello is taken for the peer's clock.
const PATIENCE: Duration = Duration::from_secs(3);
/// Interval at which a clock that differs from the others is compared again.
const LOOK: Duration = Duration::from_secs(10);
/// Milliseconds from which on a clock counts as set, and a new date is worth another signature.
const JUMP: u64 = 2_000;
/// Milliseconds from which on a difference is worth a warning.
const APART: u64 = 10_000;

/// Wall clocks of linked peers, and the *common date* that follows from them and ours.
///
/// Entries are signed and judged by the common date (DISC-04): the middle one of all these clocks, of
/// two middle ones the earlier. So a host whose clock is wrong is seen and sees others, and an entry
/// that is ahead of every clock we know of is refused. A clock is kept as its distance from our
/// monotonic one, in milliseconds: it stays right when ours is set.
#[derive(Debug, Default)]
pub(super) struct Clocks {
    own: Option<i64>,
    /// Clocks that peers told; at most [`limits::CLOCKS`].
    told: BTreeMap<LinkId, i64>,
    /// Guesses at the clocks of peers that cannot tell them.
    claims: BTreeMap<LinkId, Claim>,
    /// Links that brought entries dated too far ahead.
    late: BTreeSet<LinkId>,
    /// The difference between our wall clock and the common date.
    common: i64,
    /// How far the most advanced clock is ahead of the common date.
    latest: i64,
    /// The correction by which our entry is dated.
    signed: i64,
    /// The earliest moment for the next correction.
    next: Instant,
    /// The difference that the last warning named.
    warned: i64,
}

/// A guess at the clock of a peer that cannot tell it: no earlier than the date of its hello.
#[derive(Debug)]
struct Claim {
    since: Instant,
    clock: i64,
    /// True if the peer refused our entry, which is from the future by its clock.
    refuses_us: bool,
}

impl Clocks {
    /// Both clocks, the wall clock corrected to the common date.
    pub(super) const fn dated(&self, now: Now) -> Now {
        Now { wall: UnixMillis(now.wall.0.saturating_add_signed(self.common)), mono: now.mono }
    }

    /// How far a date may be ahead of the common one, if clocks may be `drift` apart.
    pub(super) const fn allowance(&self, drift: Duration) -> Duration {
        drift.saturating_add(Duration::from_millis(self.latest.unsigned_abs()))
    }

    /// Milliseconds that a signer adds to our wall clock.
    pub(super) const fn correction(&self) -> i64 {
        self.signed
    }

    /// How far our clock is ahead of most peers' clocks, in milliseconds.
    pub(super) fn ahead_of_most(&self) -> i64 {
        let Some(own) = self.own else { return 0 };
        let mut ahead: Vec<i64> = self.told.values().map(|clock| own - clock).collect();
        ahead.sort_unstable();
        let (Some(low), Some(high)) =
            (ahead.get((ahead.len().max(1) - 1) / 2), ahead.get(ahead.len() / 2))
        else {
            return 0;
        };
        // With an even number of clocks, both middle ones have to say so.
        if *low > 0 { *low } else { (*high).min(0) }
    }

    /// Notes the time of a step. True if the wall clock was set since the last one.
    pub(super) fn observe(&mut self, now: Now) -> bool {
        let own = distance(now.wall, now.mono);
        self.own.replace(own).is_some_and(|before| before.abs_diff(own) >= JUMP)
    }

    /// Notes a link that brought an entry dated too far ahead: it is asked again once clocks are
    /// known better.
    pub(super) fn too_late(&mut self, link: LinkId) {
        self.late.insert(link);
    }

    pub(super) fn forget(&mut self, link: LinkId) {
        self.told.remove(&link);
        self.claims.remove(&link);
        self.late.remove(&link);
    }

    /// Notes a peer's clock. True if anything can follow from it.
    fn tell(&mut self, link: LinkId, clock: i64) -> bool {
        if self.told.len() >= limits::CLOCKS && !self.told.contains_key(&link) {
            return false;
        }
        self.told.insert(link, clock).is_none_or(|before| before.abs_diff(clock) >= JUMP)
    }

    /// Takes guesses for clocks: those ahead of ours once their links are old enough, and those of
    /// peers that refuse our entry.
    fn believe(&mut self, now: Instant) {
        let own = self.own.unwrap_or_default();
        let claims = self.claims.iter().filter(|(_, claim)| {
            let ahead = claim.clock > own && now.since(claim.since) >= PATIENCE;
            ahead || claim.refuses_us
        });
        for (link, clock) in claims.map(|(link, claim)| (*link, claim.clock)).collect::<Vec<_>>() {
            self.tell(link, clock);
        }
    }

    /// Works out the common date and our correction. True if later dates are taken than before.
    fn settle(&mut self) -> bool {
        let own = self.own.unwrap_or_default();
        let before = self.common.saturating_add(self.latest);
        let mut clocks: Vec<i64> = self.told.values().copied().chain([own]).collect();
        clocks.sort_unstable();
        let middle = clocks[(clocks.len() - 1) / 2];
        self.common = middle - own;
        self.latest = clocks[clocks.len() - 1] - middle;
        // A peer that cannot hear of other clocks must find our dates in its own past.
        let refusing = self.claims.values().filter(|claim| claim.refuses_us);
        let date = refusing.map(|claim| claim.clock).chain([middle]).min().unwrap_or(middle);
        if (date - own).abs_diff(self.signed) >= JUMP {
            self.signed = date - own;
        }
        self.common.saturating_add(self.latest) > before
    }
}

const fn distance(wall: UnixMillis, mono: Instant) -> i64 {
    wall.ahead_of(UnixMillis(mono.as_millis()))
}

impl Discovery {
    /// Tells others that our wall clock was set, and has our entry dated anew.
    pub(super) fn clock_was_set(&mut self, step: &mut Step<'_>) {
        for (link, outlet) in &mut self.outlets {
            outlet.clock = outlet.hears_clocks;
            self.ready.insert(*link);
        }
        self.clocks.next = step.now.mono;
        self.settle_clocks(step);
    }

    /// Compares clocks with the peer of a new link (DISC-45).
    pub(super) fn compare_clocks(
        &mut self,
        link: LinkId,
        entry: &SignedPeerEntry,
        step: &Step<'_>,
    ) {
        let Some(outlet) = self.outlets.get_mut(&link) else { return };
        outlet.hears_clocks = entry.abilities().has(Abilities::CLOCKS);
        outlet.clock = outlet.hears_clocks;
        if !outlet.hears_clocks && self.clocks.claims.len() < limits::CLOCKS {
            let clock = distance(entry.wall(), step.now.mono);
            let claim = Claim { since: step.now.mono, clock, refuses_us: false };
            self.clocks.claims.insert(link, claim);
            if self.clocks.own.is_some_and(|own| clock > own) {
                self.look_at_clocks(PATIENCE, step);
            }
        }
    }

    /// How far the clock at the other end of a link is ahead of ours, in milliseconds, if that is known.
    pub(crate) fn clock_of(&self, link: LinkId) -> Option<i64> {
        Some(self.clocks.told.get(&link)?.saturating_sub(self.clocks.own?))
    }

    /// Notes what a peer's wall clock shows.
    pub(super) fn clock_told(&mut self, link: LinkId, wall: UnixMillis, step: &Step<'_>) {
        if self.clocks.tell(link, distance(wall, step.now.mono)) {
            self.look_at_clocks(SETTLE, step);
        }
    }

    /// Notes that the peer at the other end refused our entry: it got the entry with our hello, and
    /// does not hold it.
    pub(super) fn refuses_us(&mut self, link: LinkId, step: &Step<'_>) {
        if let Some(claim) = self.clocks.claims.get_mut(&link)
            && !core::mem::replace(&mut claim.refuses_us, true)
        {
            self.look_at_clocks(SETTLE, step);
        }
    }

    fn look_at_clocks(&mut self, after: Duration, step: &Step<'_>) {
        let at = (step.now.mono + after).max(self.clocks.next);
        if self.timers.at(&Timer::Clocks).is_none_or(|planned| at < planned) {
            self.timers.set(Timer::Clocks, Some(at));
        }
    }

    /// Draws conclusions from the clocks known so far: whether to date our entry anew, to ask links
    /// again, to warn.
    pub(super) fn settle_clocks(&mut self, step: &mut Step<'_>) {
        let signed = self.clocks.signed;
        self.clocks.believe(step.now.mono);
        if self.clocks.settle() {
            for link in core::mem::take(&mut self.clocks.late) {
                self.begin_round(link, step);
            }
        }
        if self.clocks.signed != signed
            && let Some(entry) = self.catalog.local()
        {
            self.clocks.next = step.now.mono + PAUSE;
            step.out.push(Action::Raise { above: entry.update_version() });
        }
        self.warn_of_clock();
        if self.clocks.warned != 0 || self.clocks.signed != 0 {
            self.look_at_clocks(LOOK, step);
        }
    }

    fn warn_of_clock(&mut self) {
        let ahead = self.clocks.ahead_of_most();
        let (apart, warned) = (ahead.unsigned_abs() >= APART, self.clocks.warned);
        if apart && ahead.abs_diff(warned) >= APART.max(warned.unsigned_abs() / 2) {
            self.clocks.warned = ahead;
            let (by, peers) = (Apart(ahead), self.clocks.told.len());
            tracing::warn!(
                peers,
                "this clock is {by} that of most peers: tickets end by it, dates of entries go by theirs"
            );
        } else if !apart && warned != 0 {
            self.clocks.warned = 0;
            tracing::info!("this clock agrees with that of most peers again");
        }
    }
}

/// How far one clock is ahead of another, in words.
struct Apart(i64);

impl fmt::Display for Apart {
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

    fn clocks(own: i64, told: &[i64]) -> Clocks {
        let told = told.iter().enumerate().map(|(link, clock)| (LinkId(link as u64), *clock));
        let mut clocks = Clocks { own: Some(own), told: told.collect(), ..Clocks::default() };
        clocks.settle();
        clocks
    }

    #[test]
    fn the_common_date_is_that_of_most_and_of_two_the_earlier() {
        const HOUR: i64 = 3_600_000;
        let common = |own, told: &[i64]| {
            let clocks = clocks(own, told);
            (clocks.common, clocks.latest)
        };
        assert_eq!(common(0, &[]), (0, 0));
        assert_eq!(common(0, &[HOUR]), (0, HOUR));
        assert_eq!(common(HOUR, &[0]), (-HOUR, HOUR));
        assert_eq!(common(-HOUR, &[0, 0]), (HOUR, 0));
        assert_eq!(common(0, &[0, HOUR]), (0, HOUR));
    }

    #[test]
    fn a_difference_is_said_if_most_agree_on_it() {
        assert_eq!(clocks(0, &[]).ahead_of_most(), 0);
        assert_eq!(clocks(0, &[7, 9]).ahead_of_most(), -7);
        assert_eq!(clocks(9, &[2, 0]).ahead_of_most(), 7);
        assert_eq!(clocks(0, &[-9, 9]).ahead_of_most(), 0);
        assert_eq!(clocks(0, &[-9, 0, 0]).ahead_of_most(), 0);
        let say = |seconds: i64| Apart(seconds * 1_000 + 20).to_string();
        assert_eq!(say(-7_200), "2 h behind");
        assert_eq!(say(90), "90 s ahead of");
        assert_eq!(say(-3_600), "60 min behind");
        assert_eq!(say(63_115_200), "2 years ahead of");
    }
}
