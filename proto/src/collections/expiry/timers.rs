//! The deadlines of TTL entries on one member.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::time::Duration;

use super::{Env, batch::Batch, command_ages::Ages};
use crate::{
    collections::{Blob, Lease, Leased, Table},
    groups::Index,
    invariants::{Check, Invariants},
    limits,
    time::{Instant, earliest},
};

/// The deadlines of a table's TTL entries.
#[derive(Debug, Default)]
pub(super) struct Timers {
    by_key: BTreeMap<Blob, Timer>,
    queue: BTreeSet<(Instant, Blob)>,
    ages: Ages,
    /// The next key of a running pass over all leases.
    scan: Option<Blob>,
    /// True if a checkpoint has brought deadlines forward since the last pass began.
    stale: bool,
    /// Present while the table has TTL entries.
    schedule: Option<Schedule>,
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
    /// The range of the TTLs seen since `began`.
    shortest_ms: u64,
    longest_ms: u64,
}

impl Timers {
    pub(super) fn restored(&self) -> Self {
        Self { ages: self.ages.clone(), scan: Some(Blob::new()), ..Self::default() }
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

    /// Returns `true` while a pass over all leases may still start timers.
    pub(super) const fn is_scanning(&self) -> bool {
        self.scan.is_some()
    }

    /// Drops all timers.
    pub(super) fn clear(&mut self) {
        (self.by_key, self.queue) = (BTreeMap::new(), BTreeSet::new());
    }

    /// When the scan continues or the next checkpoint is due.
    pub(super) fn deadline(&self) -> Option<Instant> {
        earliest([self.scan.as_ref().map(|_| Instant::ZERO), self.schedule.map(|it| it.next)])
    }

    /// Starts or stops the timers of written keys, merges a checkpoint, and continues the scan.
    pub(super) fn update(
        &mut self,
        table: &Table,
        env: Env,
        written: &[Blob],
        checkpoint: Option<Vec<(Index, u64)>>,
    ) {
        if !table.has_ttls() {
            (self.scan, self.stale, self.schedule) = (None, false, None);
            self.clear();
            return self.ages.clear();
        }
        self.stale |= checkpoint.is_some_and(|ages| self.ages.merge(&ages, env.now));
        for key in written {
            if let Some(leased @ Leased { lease: Lease::For(_), .. }) = table.leased(key) {
                self.start(key, leased, env.now);
            } else if let Some(timer) = self.by_key.remove(key) {
                self.queue.remove(&(timer.wake, key.clone()));
            }
        }
        // Only the leader acts on deadlines, so the others save the pass.
        if env.leads && core::mem::take(&mut self.stale) {
            self.scan = Some(Blob::new());
        }
        if let Some(from) = self.scan.take() {
            let mut leases = table.leases_from(&from);
            for (key, leased) in leases.by_ref().take(limits::EXPIRY_KEYS) {
                self.start(key, leased, env.now);
            }
            self.scan = leases.next().map(|(key, _)| key.clone());
        }
    }

    /// Fires up to `budget` timers; the leader adds expired keys to the batch. Returns when to call
    /// again.
    pub(super) fn collect(
        &mut self,
        table: &Table,
        Env { now, leads, .. }: Env,
        budget: usize,
        batch: &mut Batch,
    ) -> Option<Instant> {
        for _ in 0..budget {
            let Some((_, key)) = self.queue.first().filter(|(wake, _)| *wake <= now) else { break };
            let since = table.leased(key).filter(|it| matches!(it.lease, Lease::For(_)));
            let since = since.map(|leased| leased.since);
            let timer = self.by_key.get_mut(key).filter(|timer| Some(timer.since) == since);
            let wake = match timer {
                Some(timer) => {
                    timer.wake = if timer.deadline > now {
                        timer.deadline
                    } else if !leads {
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
        schedule.next = now + schedule.interval(now);
        // An unfinished scan may not have seen the longest TTL.
        let horizon_ms = if self.scan.is_some() { u64::MAX } else { schedule.longest_ms };
        leads.then(|| self.ages.checkpoint(now, horizon_ms))
    }

    fn start(&mut self, key: &Blob, Leased { lease, since }: &Leased, now: Instant) {
        let Lease::For(ttl_ms) = *lease else { return };
        self.schedule.get_or_insert_with(|| Schedule::new(now)).on_ttl(ttl_ms, now);
        let end_ms = i128::from(self.ages.start_of(*since, now)) + i128::from(ttl_ms);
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
        Self { began: now, next, shortest_ms: u64::MAX, longest_ms: 0 }
    }

    fn on_ttl(&mut self, ttl_ms: u64, now: Instant) {
        self.longest_ms = self.longest_ms.max(ttl_ms);
        if ttl_ms < self.shortest_ms {
            self.shortest_ms = ttl_ms;
            self.next = self.next.min(now + self.interval(now));
        }
    }

    /// Returns the time until the next checkpoint. It starts short, so that even a crash-looping
    /// process records most of its uptime.
    fn interval(&self, now: Instant) -> Duration {
        let span = now.since(self.began).min(Duration::from_millis(self.shortest_ms));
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
