//! The deadlines of TTL entries on one member.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::time::Duration;

use super::{
    Env, Member,
    batch::Batch,
    command_ages::{self, Ages},
    exact_ages::ExactAges,
};
use crate::{
    collections::{Blob, Lease, Leased, Table},
    groups::Index,
    limits,
    support::invariants::{Check, Invariants},
    time::{Instant, earliest},
};

/// The longest TTL whose exact age is sent to a restarted member: a century.
const EXACT_TTL_MS: i64 = 100 * 365 * 24 * 3_600 * 1_000;

/// The deadlines of a table's TTL entries.
#[derive(Debug, Default)]
pub(super) struct Timers {
    by_key: BTreeMap<Blob, Timer>,
    queue: BTreeSet<(Instant, Blob)>,
    ages: Ages,
    exact: ExactAges,
    /// The running pass over all leases.
    scan: Option<Scan>,
    /// True if a checkpoint has brought deadlines forward since the last pass began.
    stale: bool,
    /// The pass that has to follow it.
    next_scan: Option<Purpose>,
    /// Present while the table has TTL entries.
    schedule: Option<Schedule>,
}

#[derive(Debug)]
struct Scan {
    next_key: Blob,
    purpose: Purpose,
}

/// The reason for a pass. Each one also brings the deadlines up to date.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Purpose {
    Update,
    /// Starts the timers of a snapshot.
    Restore,
    /// Reads the timers for a restarted member.
    Answer,
}

#[derive(Clone, Copy, Debug)]
struct Timer {
    since: Index,
    deadline: Instant,
    /// The position in the queue. A renewal does not move it, because most are followed by another.
    wake: Instant,
}

/// The schedule of checkpoints.
#[derive(Clone, Copy, Debug)]
struct Schedule {
    began: Instant,
    next: Instant,
    /// When a timer was last started, and a lower bound for the TTLs that were running then.
    last_start: Instant,
    shortest: Duration,
    /// The longest TTL since `began`.
    longest_ms: u64,
}

impl Timers {
    pub(super) fn restored(&self) -> Self {
        let scan = Some(Scan { next_key: Blob::new(), purpose: Purpose::Restore });
        Self { ages: self.ages.clone(), scan, ..Self::default() }
    }

    pub(super) const fn checkpoint_now(&mut self) {
        if let Some(schedule) = &mut self.schedule {
            schedule.next = Instant::ZERO;
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.queue.is_empty() && self.schedule.is_none() && self.scan.is_none()
    }

    pub(super) fn contains(&self, key: &Blob) -> bool {
        self.by_key.contains_key(key)
    }

    /// Returns the time until a lease ends. Only the leader moves its timers for each checkpoint, so
    /// this consults the ages too.
    pub(super) fn remaining(&self, key: &[u8], leased: Leased, now: Instant) -> Option<Duration> {
        let Lease::For(ttl_ms) = leased.lease else { return None };
        let start = self.ages.get(leased.since);
        let age_ms = start.and_then(|start| u64::try_from(now.as_millis() as i64 - start).ok());
        let by_age = Duration::from_millis(ttl_ms.saturating_sub(age_ms.unwrap_or(0)));
        let timer = self.by_key.get(key).filter(|timer| timer.since == leased.since);
        Some(timer.map_or(by_age, |timer| timer.deadline.since(now).min(by_age)))
    }

    /// Returns `true` while a pass over all leases may still start timers.
    pub(super) const fn is_scanning(&self) -> bool {
        self.scan.is_some()
    }

    pub(super) const fn exact_ages(&mut self) -> &mut ExactAges {
        &mut self.exact
    }

    /// Drops all timers.
    pub(super) fn clear(&mut self) {
        (self.by_key, self.queue) = (BTreeMap::new(), BTreeSet::new());
    }

    /// When the scan continues or the next checkpoint is due.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let scan = (self.scan.is_some() || self.next_scan.is_some()).then_some(Instant::ZERO);
        earliest([scan, self.schedule.map(|schedule| schedule.next), self.exact.deadline()])
    }

    /// Merges a checkpoint of another process. An empty one asks for exact ages.
    pub(super) fn on_checkpoint(&mut self, ages: &[(Index, u64)], env: Env, can_vote: bool) {
        self.stale |= self.ages.merge(ages, env.now);
        let purpose = if ages.is_empty() {
            // A member that is not online replays an old request.
            (can_vote && env.online_as.is_some()).then_some(Purpose::Answer)
        } else {
            let is_kept = self.exact.receive(command_ages::starts(ages, env.now), env.now);
            is_kept.then_some(Purpose::Update)
        };
        self.next_scan = self.next_scan.max(purpose);
    }

    /// Starts or stops the timers of written keys, and continues the scan.
    pub(super) fn update(&mut self, table: &Table, env: Env, written: &[Blob]) {
        if !table.has_ttls() {
            *self = Self::default();
            return;
        }
        for key in written {
            if let Some(leased @ Leased { lease: Lease::For(_), .. }) = table.leased(key) {
                self.start(key, leased, env.now);
                if env.online_as.is_none() {
                    self.exact.on_inexact_timer();
                }
            } else if let Some(timer) = self.by_key.remove(key) {
                self.queue.remove(&(timer.wake, key.clone()));
            }
        }
        // Only the leader acts on deadlines, so the others save the pass.
        if env.leads && core::mem::take(&mut self.stale) {
            self.next_scan.get_or_insert(Purpose::Update);
        }
        if self.scan.is_none() {
            let purpose = self.next_scan.take();
            self.scan = purpose.map(|purpose| Scan { next_key: Blob::new(), purpose });
        }
        match self.scan.take() {
            Some(scan) => self.scan = self.continue_scan(scan, table, env.now),
            None => self.exact.forget_if_done(env.now),
        }
    }

    fn continue_scan(&mut self, scan: Scan, table: &Table, now: Instant) -> Option<Scan> {
        let Scan { next_key, purpose } = scan;
        let mut leases = table.leases_from(&next_key);
        for (key, leased) in leases.by_ref().take(limits::EXPIRY_KEYS) {
            self.start(key, leased, now);
            let (Lease::For(ttl_ms), Some(timer)) = (leased.lease, self.by_key.get(key)) else {
                continue;
            };
            match purpose {
                Purpose::Update => {}
                Purpose::Restore => self.exact.on_inexact_timer(),
                Purpose::Answer => {
                    // A deadline that has saturated says nothing about the start.
                    if let Some(ttl_ms) =
                        i64::try_from(ttl_ms).ok().filter(|ttl| *ttl < EXACT_TTL_MS)
                    {
                        self.exact.sample(leased.since, timer.deadline.as_millis() as i64 - ttl_ms);
                    }
                }
            }
        }
        leases.next().map(|(key, _)| Scan { next_key: key.clone(), purpose })
    }

    /// Fires up to `budget` timers; the leader adds expired keys to the batch. Returns when to call
    /// again.
    pub(super) fn collect(
        &mut self,
        table: &Table,
        Env { now, leads, .. }: Env,
        budget: usize,
        batch: &mut Batch,
        member: &mut impl Member,
    ) -> Option<Instant> {
        for _ in 0..budget {
            let Some((_, key)) = self.queue.first().filter(|(wake, _)| *wake <= now) else { break };
            let lease = table.leased(key).and_then(|leased| match leased.lease {
                Lease::For(ttl_ms) => Some((leased.since, Duration::from_millis(ttl_ms))),
                Lease::While(_) => None,
            });
            let timer = self.by_key.get_mut(key).zip(lease);
            let wake = match timer.filter(|(timer, (since, _))| timer.since == *since) {
                Some((timer, (_, ttl))) => {
                    let outage = member.outage().filter(|_| !member.is_delay(key));
                    let due = outage
                        .map_or(timer.deadline, |outage| outage.postpone(timer.deadline, ttl));
                    timer.wake = if due > now {
                        due
                    } else if !leads || !member.is_confirmed_since(due) {
                        // Without a quorum, a removal would commit when one returns, before any renewal.
                        return Some(now + limits::LEASE_AGAIN);
                    } else if batch.push(key, timer.since) {
                        now + limits::LEASE_AGAIN
                    } else {
                        break;
                    };
                    Some(timer.wake)
                }
                None => {
                    self.by_key.remove(key);
                    None
                }
            };
            let key = self.queue.pop_first().map(|(_, key)| key);
            self.queue.extend(wake.zip(key));
        }
        self.queue.first().map(|(wake, _)| *wake)
    }

    /// The ages to write to the log, if this member leads and a checkpoint is due (COL-03).
    pub(super) fn checkpoint(&mut self, Env { now, leads, .. }: Env) -> Option<Vec<(Index, u64)>> {
        let schedule = self.schedule.as_mut().filter(|schedule| schedule.next <= now)?;
        if let Some((first_wake, _)) = self.queue.first() {
            schedule.on_first_wake(*first_wake);
        }
        schedule.next = now + schedule.interval(now);
        // An unfinished scan may not have seen the longest TTL, or the shortest.
        let (horizon_ms, resolution) = match self.scan {
            Some(_) => (u64::MAX, Duration::ZERO),
            None => (schedule.longest_ms, schedule.resolution(now)),
        };
        leads.then(|| self.ages.checkpoint(now, horizon_ms, resolution))
    }

    /// COL-21: the request for exact ages, which is empty, or the next part of an answer.
    pub(super) fn exchange(&mut self, env: Env, can_vote: bool) -> Option<Vec<(Index, u64)>> {
        if self.scan.is_some() {
            return None;
        }
        let asks = can_vote && env.online_as.is_some() && self.exact.ask(env.now);
        if asks { Some(Vec::new()) } else { self.exact.next_part(env.now) }
    }

    fn start(&mut self, key: &Blob, Leased { lease, since }: &Leased, now: Instant) {
        let Lease::For(ttl_ms) = *lease else { return };
        self.schedule.get_or_insert_with(|| Schedule::new(now)).on_ttl(ttl_ms, now);
        let start = self.ages.start_of(*since, now);
        let start = self.exact.start_of(*since).map_or(start, |exact| exact.min(start));
        let end_ms = i128::from(start) + i128::from(ttl_ms);
        let end_ms = u64::try_from(end_ms.max(0)).unwrap_or(u64::MAX);
        let deadline = Instant::ZERO + Duration::from_millis(end_ms);
        let known = self.by_key.get(key).copied();
        if known.is_some_and(|known| known.since == *since && known.deadline <= deadline) {
            return;
        }
        let wake = known.map_or(deadline, |known| known.wake.min(deadline));
        self.by_key.insert(key.clone(), Timer { since: *since, deadline, wake });
        if known.is_none_or(|known| known.wake != wake) {
            if let Some(known) = known {
                self.queue.remove(&(known.wake, key.clone()));
            }
            self.queue.insert((wake, key.clone()));
        }
    }
}

impl Schedule {
    fn new(now: Instant) -> Self {
        let next = now + limits::TTL_CHECKPOINT_MIN;
        Self { began: now, next, last_start: now, shortest: Duration::MAX, longest_ms: 0 }
    }

    fn on_ttl(&mut self, ttl_ms: u64, now: Instant) {
        self.longest_ms = self.longest_ms.max(ttl_ms);
        let ttl = Duration::from_millis(ttl_ms);
        let before = self.shortest_running(now);
        self.last_start = now;
        self.shortest = before.min(ttl);
        if ttl < before {
            self.next = self.next.min(now + self.interval(now));
        }
    }

    /// Forgets the short TTLs that have ended: every running one spans from the last start to `wake`.
    fn on_first_wake(&mut self, wake: Instant) {
        self.shortest = self.shortest.max(wake.since(self.last_start));
    }

    /// Returns the error that a checkpoint may have in the age of any command. It is small for every
    /// running TTL, and no more than what a crash between two checkpoints loses.
    fn resolution(&self, now: Instant) -> Duration {
        (self.shortest / command_ages::PRECISION).min(self.interval(now))
    }

    /// Returns a lower bound for the TTLs that have not run out. Without the second term, one short
    /// TTL would cause frequent checkpoints for as long as any long one runs.
    fn shortest_running(&self, now: Instant) -> Duration {
        self.shortest.max(now.since(self.last_start))
    }

    /// Returns the time until the next checkpoint. It starts short, so that even a crash-looping
    /// process records most of its uptime.
    fn interval(&self, now: Instant) -> Duration {
        let span = now.since(self.began).min(self.shortest_running(now));
        (span / 4).clamp(limits::TTL_CHECKPOINT_MIN, limits::TTL_CHECKPOINT_MAX)
    }
}

impl Invariants for Timers {
    fn check_invariants(&self, check: &Check) {
        assert_eq!(self.queue.len(), self.by_key.len(), "TTL timers by time and by key");
        for (wake, key) in check.each(&self.queue) {
            let actual = self.by_key.get(key).map(|timer| timer.wake);
            assert_eq!(actual, Some(*wake), "the timer of {key:?}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn col_03_checkpoints_become_rare_again_after_a_short_ttl() {
        let at = |seconds| Instant::ZERO + Duration::from_secs(seconds);
        let mut schedule = Schedule::new(at(0));
        schedule.on_ttl(86_400_000, at(0));
        schedule.on_ttl(200, at(1_000));
        assert_eq!(schedule.interval(at(1_001)), limits::TTL_CHECKPOINT_MIN);
        assert_eq!(schedule.interval(at(1_040)), Duration::from_secs(10));
        schedule.on_ttl(86_400_000, at(2_000));
        assert_eq!(schedule.interval(at(2_000)), limits::TTL_CHECKPOINT_MAX);
    }
}
