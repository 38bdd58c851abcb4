//! Leases: what a TTL entry or an ephemeral entry is bound to. [`Expiry`](super::Expiry) ends them.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Blob, Table};
use crate::{groups::Index, ids::PeerId, limits, time::Instant};

/// The condition under which a map entry stays alive: a TTL or a member's session.
#[doc(alias = "ttl")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lease {
    /// A TTL in milliseconds, counted from the entry's last write or renewal.
    For(u64),
    /// The entry is ephemeral, and lives while this session's member is reachable.
    While(Session),
}

impl Lease {
    /// Creates a TTL lease of at least one millisecond.
    #[must_use]
    pub fn of(time: Duration) -> Self {
        Self::For(u64::try_from(time.as_millis()).unwrap_or(u64::MAX).max(1))
    }
}

/// Identifies one run of a member's process. A restarted process has a new session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Session {
    /// The member's peer id.
    pub peer: PeerId,
    /// A random number chosen when the process started.
    pub number: [u8; 8],
}

/// A lease, and the index of the command that started or last renewed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leased {
    /// The TTL or session that the entry is bound to.
    pub lease: Lease,
    /// The index of the command that started or last renewed the lease.
    pub since: Index,
}

/// A simple expiry tracker, without batches or checkpoints. Superseded by [`Expiry`](super::Expiry).
#[derive(Clone, Debug, Default)]
pub struct Watch {
    timed: BTreeMap<Blob, Timed>,
    /// The TTL entries, ordered by when they are next checked.
    moments: BTreeSet<(Instant, Blob)>,
    /// The sessions that own entries, and since when each has been unreachable.
    sessions: BTreeMap<Session, Option<Instant>>,
}

/// The timer of one TTL entry.
#[derive(Clone, Copy, Debug)]
struct Timed {
    /// The index of the command that started or last renewed the lease.
    since: Index,
    begun: Instant,
    /// When to check the entry next. Renewals do not move this, since most entries are renewed many
    /// times.
    moment: Instant,
}

impl Watch {
    /// Starts tracking the current lease of `key`, if it has one.
    pub fn note(&mut self, key: &Blob, table: &Table, now: Instant) {
        let Some(Leased { lease, since }) = table.leased(key) else { return };
        let time = match lease {
            Lease::For(millis) => Duration::from_millis(*millis),
            Lease::While(session) => {
                self.sessions.entry(*session).or_default();
                return;
            }
        };
        let known = self.timed.get(key).copied();
        if known.is_some_and(|known| known.since == *since) {
            return;
        }
        let end = now + time;
        let moment = known.map_or(end, |known| known.moment.min(end));
        self.timed.insert(key.clone(), Timed { since: *since, begun: now, moment });
        if known.is_none_or(|known| known.moment != moment) {
            if let Some(known) = known {
                self.moments.remove(&(known.moment, key.clone()));
            }
            self.moments.insert((moment, key.clone()));
        }
    }

    /// Returns the expired keys with the indexes of their leases. Keys that still exist after
    /// [`limits::LEASE_AGAIN`] are returned again.
    pub fn over(
        &mut self,
        table: &Table,
        now: Instant,
        is_member: impl Fn(&Session) -> bool,
    ) -> Vec<(Blob, Index)> {
        let mut over = Vec::new();
        while self.moments.first().is_some_and(|(moment, _)| *moment <= now) {
            let Some((_, key)) = self.moments.pop_first() else { break };
            let (Some(timed), Some(Leased { lease: Lease::For(millis), since })) =
                (self.timed.get_mut(&key), table.leased(&key))
            else {
                self.timed.remove(&key);
                continue;
            };
            let end = timed.begun + Duration::from_millis(*millis);
            timed.moment = end;
            if end <= now {
                over.push((key.clone(), *since));
                timed.moment = now + limits::LEASE_AGAIN;
            }
            self.moments.insert((timed.moment, key));
        }
        self.lost(now, is_member, table, &mut over);
        over
    }

    /// Adds the keys owned by expired sessions to `over`.
    fn lost(
        &mut self,
        now: Instant,
        is_member: impl Fn(&Session) -> bool,
        table: &Table,
        over: &mut Vec<(Blob, Index)>,
    ) {
        let mut lost = BTreeSet::new();
        for (session, away) in &mut self.sessions {
            if is_member(session) {
                *away = None;
            } else if now.since(*away.get_or_insert(now)) >= limits::MEMBER_AWAY {
                lost.insert(*session);
            }
        }
        if lost.is_empty() && (self.sessions.is_empty() || table.has_leases()) {
            return;
        }
        // Sessions without entries are forgotten.
        self.sessions.clear();
        for (key, leased) in table.leases() {
            let Lease::While(session) = leased.lease else { continue };
            self.sessions.insert(session, None);
            if lost.contains(&session) {
                over.push((key.clone(), leased.since));
            }
        }
    }

    /// Returns true if no lease is being tracked.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.timed.is_empty() && self.sessions.is_empty()
    }

    /// Returns the next time at which an entry may expire, no earlier than `now`, or `None` if
    /// there are no leases.
    #[must_use]
    pub fn next(&self, now: Instant) -> Option<Instant> {
        let timed = self.moments.first().map(|(moment, _)| *moment);
        let session = (!self.sessions.is_empty()).then(|| now + limits::LEASE_AGAIN);
        Some([timed, session].into_iter().flatten().min()?.max(now))
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::table::{Command, Step},
        *,
    };

    const SESSION: Session = Session { peer: PeerId::from_bytes([1; 32]), number: [0; 8] };

    fn at(seconds: u64) -> Instant {
        Instant::from_millis(seconds * 1_000)
    }

    /// A table and its expiry tracker, as one member has them.
    #[derive(Default)]
    struct Member {
        table: Table,
        watch: Watch,
        index: u64,
    }

    impl Member {
        fn step(&mut self, step: Step, now: Instant) {
            let key = step.key().clone();
            self.apply(Command::of(Vec::new(), Vec::from([step])));
            self.watch.note(&key, &self.table, now);
        }

        fn apply(&mut self, command: Command) {
            self.index += 1;
            self.table.apply(command, Index(self.index), |_| ());
        }

        fn over(&mut self, now: Instant, here: bool) -> usize {
            let over = self.watch.over(&self.table, now, |_| here);
            let count = over.len();
            self.apply(Command::End(over));
            count
        }
    }

    fn lend(key: &'static str, lease: Lease) -> Step {
        Step::Lend(key.into(), Blob::new(), lease)
    }

    #[test]
    fn an_entry_expires_after_its_ttl_and_not_before() {
        let mut member = Member::default();
        member.step(lend("a", Lease::For(10_000)), at(5));
        member.step(lend("b", Lease::For(60_000)), at(5));
        assert_eq!(member.watch.next(at(5)), Some(at(15)));
        assert_eq!(member.over(at(14), true), 0);
        member.step(Step::Renew("a".into()), at(14));
        assert_eq!((member.over(at(15), true), member.watch.next(at(15))), (0, Some(at(24))));
        assert_eq!((member.over(at(24), true), member.table.len()), (1, 1));
        // A shorter TTL takes effect immediately.
        member.step(lend("b", Lease::For(1_000)), at(30));
        assert_eq!((member.over(at(30), true), member.watch.next(at(30))), (0, Some(at(31))));
        assert_eq!((member.over(at(31), true), member.table.len()), (1, 0));
        assert_eq!((member.over(at(90), true), member.watch.next(at(90))), (0, None));
    }

    /// The leader may have sent the removal before it saw the renewal.
    #[test]
    fn a_stale_removal_spares_a_renewed_entry() {
        let mut member = Member::default();
        member.step(lend("a", Lease::For(1_000)), at(0));
        let over = member.watch.over(&member.table, at(1), |_| true);
        member.step(Step::Renew("a".into()), at(1));
        member.apply(Command::End(over));
        assert_eq!(member.table.len(), 1);
        // An entry that is overwritten without a TTL no longer expires.
        member.apply(Command::Insert(Vec::from([("a".into(), "b".into())])));
        assert_eq!((member.over(at(60), true), member.table.len()), (0, 1));
    }

    #[test]
    fn an_ephemeral_entry_expires_with_its_session() {
        let mut member = Member::default();
        member.step(lend("a", Lease::While(SESSION)), at(0));
        assert_eq!(member.over(at(100), true), 0);
        assert_eq!(member.over(at(101), false), 0, "it may come back");
        assert_eq!(member.over(at(102), true), 0);
        assert_eq!(member.over(at(103), false), 0);
        let away = at(103) + limits::MEMBER_AWAY;
        assert_eq!((member.over(away, false), member.table.len()), (1, 0));
        assert_eq!((member.over(at(200), false), member.watch.next(at(200))), (0, None));
    }
}
