//! Keeps the log that members need while they catch up (GRP-100, GRP-101).
//!
//! A member fetches a snapshot and then replays the log after it. If that log were compacted
//! meanwhile, the member would have to start again, and under steady writes it would never finish.

use crate::{
    ids::PeerId,
    limits,
    raft::{Lag, Log, LogIndex},
    support::sorted::SortedMap,
    time::Instant,
};

/// The members for which a leader delays compaction.
#[derive(Debug, Default)]
pub(in crate::groups) struct Retention {
    members: SortedMap<PeerId, Hold>,
    refresh: Refresh,
}

/// Whether the members that fetch should get a newer snapshot. They get one at most, so that they
/// finish however long it takes to write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Refresh {
    #[default]
    Unneeded,
    Due,
    Done,
}

/// What is kept for one member.
#[derive(Clone, Copy, Debug)]
struct Hold {
    /// The member needs the entries after this one.
    after: LogIndex,
    stage: Stage,
    /// When the hold ends, unless the member makes progress.
    until: Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Fetching,
    /// `backlog` is the size of the log that followed the member's snapshot when it was installed.
    Replaying {
        backlog: u64,
    },
}

/// The current snapshot, and the sizes in bytes that limit what is kept.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    /// The last entry of the current snapshot.
    pub(super) last: LogIndex,
    /// The size of the current snapshot.
    pub(super) snapshot: u64,
    /// The log that is kept in any case. A member within it has caught up.
    pub(super) tail: u64,
    /// The most log that is kept for a member.
    pub(super) most: u64,
}

impl Retention {
    /// Returns when the next member runs out of time.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.members.values().map(|hold| hold.until).min()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns true while a member fetches or installs a snapshot.
    pub(in crate::groups) fn is_fetched(&self) -> bool {
        self.members.values().any(|hold| hold.stage == Stage::Fetching)
    }

    /// GRP-100: returns true if a fetch has just begun behind a log that is worth replacing.
    pub(super) fn wants_refresh(&self) -> bool {
        self.refresh == Refresh::Due && self.is_fetched()
    }

    /// Records that a snapshot marker was appended.
    pub(super) fn on_marker(&mut self) {
        if self.refresh == Refresh::Due {
            self.refresh = Refresh::Done;
        }
    }

    /// Ends the holds of the fetching members that `keep` rejects.
    pub(in crate::groups) fn keep_fetches(&mut self, keep: impl Fn(&PeerId) -> bool) {
        if !self.members.is_empty() {
            self.members.retain(|peer, hold| hold.stage != Stage::Fetching || keep(peer));
        }
    }

    pub(in crate::groups) fn end_hold(&mut self, peer: &PeerId) {
        self.members.remove(peer);
    }

    /// Ends all holds.
    pub(super) fn clear(&mut self) {
        self.members.clear();
    }

    /// Records that a member asked for the current snapshot, or for a chunk of it.
    pub(super) fn on_fetch(&mut self, peer: PeerId, bounds: Bounds, log: &Log, now: Instant) {
        if !self.is_fetched() {
            self.refresh = bounds.refresh(log);
        }
        let until = now + limits::CATCH_UP_SILENCE;
        self.members.insert(peer, Hold { after: bounds.last, stage: Stage::Fetching, until });
    }

    /// Records that snapshot bytes left for a member. On a slow link, they do so long after its last
    /// request.
    pub(super) fn on_drained(&mut self, peer: PeerId, now: Instant) {
        if let Some(hold) = self.members.get_mut(&peer).filter(|it| it.stage == Stage::Fetching) {
            hold.until = now + limits::CATCH_UP_SILENCE;
        }
    }

    /// Starts a hold for each connected member that compacting up to `floor` would leave behind. It
    /// is a short one until the member shows progress.
    pub(super) fn on_snapshot(
        &mut self,
        floor: LogIndex,
        bounds: Bounds,
        log: &Log,
        lags: impl Iterator<Item = Lag>,
        now: Instant,
    ) {
        // All fetches start again.
        if self.refresh != Refresh::Done {
            self.refresh = bounds.refresh(log);
        }
        let (stage, until) = (Stage::Replaying { backlog: 0 }, now + limits::FETCH_SILENCE);
        for lag in lags.filter(|lag| lag.linked && (log.base().index..floor).contains(&lag.durable))
        {
            self.members.entry(lag.replica.peer).or_insert(Hold {
                after: lag.durable,
                stage,
                until,
            });
        }
    }

    /// Follows the members' progress, and returns how far the log may be compacted: to `floor` at
    /// most. A hold outlasts the connection, so that a flapping link does not restart a catch-up.
    pub(super) fn advance(
        &mut self,
        floor: LogIndex,
        bounds: Bounds,
        log: &Log,
        lags: impl Iterator<Item = Lag>,
        now: Instant,
    ) -> LogIndex {
        for lag in lags.filter(|lag| lag.linked) {
            if let Some(hold) = self.members.get_mut(&lag.replica.peer) {
                hold.advance(lag.durable, log, now);
            }
        }
        self.members.retain(|_, hold| {
            let useful = hold.is_useful(floor, bounds, log);
            let fetching = hold.stage == Stage::Fetching;
            if fetching && !useful {
                // The member starts again with the current snapshot, which has to last.
                hold.after = bounds.last;
            }
            now < hold.until && (useful || fetching)
        });
        self.members.values().map(|hold| hold.after).fold(floor, LogIndex::min)
    }
}

impl Bounds {
    /// Decides whether a new snapshot would spare a member much of the log.
    fn refresh(&self, log: &Log) -> Refresh {
        let long = (self.snapshot / 2).max(limits::SNAPSHOT_AFTER_LEAST_BYTES);
        if log.weight_after(self.last) > long { Refresh::Due } else { Refresh::Unneeded }
    }
}

impl Hold {
    fn advance(&mut self, durable: LogIndex, log: &Log, now: Instant) {
        if self.stage == Stage::Fetching && durable >= self.after {
            self.stage = Stage::Replaying { backlog: log.weight_after(self.after) };
        } else if durable <= self.after {
            return;
        }
        (self.after, self.until) = (durable, now + limits::CATCH_UP_SILENCE);
    }

    fn is_useful(&self, floor: LogIndex, bounds: Bounds, log: &Log) -> bool {
        let lag = log.weight_after(self.after);
        let backlog = match self.stage {
            Stage::Replaying { .. } if lag <= bounds.tail && self.after >= floor => return false,
            Stage::Replaying { backlog } => backlog,
            Stage::Fetching => 0,
        };
        // A member that gains on the writes always passes the second test. For one that falls
        // further behind, the current snapshot becomes the shorter way.
        let covered = lag.saturating_sub(log.weight_after(floor));
        covered == 0 || lag <= bounds.most && covered <= bounds.snapshot.saturating_add(backlog)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::{
        raft::{Kind, Run, Term},
        support::fixtures::replica_id,
    };

    const ENTRY: u64 = 1_000;
    const BOUNDS: Bounds =
        Bounds { last: LogIndex(10), snapshot: 30 * ENTRY, tail: 2 * ENTRY, most: 80 * ENTRY };

    /// A leader with one other member.
    #[derive(Default)]
    struct Leader {
        retention: Retention,
        log: Log,
        now: Instant,
    }

    fn lag(durable: Option<u64>) -> impl Iterator<Item = Lag> {
        let lag = |durable| Lag {
            replica: replica_id(1),
            voter: false,
            linked: true,
            received: durable,
            durable,
        };
        durable.map(LogIndex).map(lag).into_iter()
    }

    impl Leader {
        /// The member has installed the snapshot at entry 10 when the log ends at entry 50.
        fn replaying() -> Self {
            let mut leader = Self::default();
            leader.retention.on_fetch(replica_id(1).peer, BOUNDS, &leader.log, leader.now);
            assert_eq!(leader.kept(50, 10, Some(0)), 10);
            assert!(leader.retention.is_fetched());
            assert_eq!(leader.kept(50, 10, Some(10)), 10);
            assert!(!leader.retention.is_fetched());
            leader
        }

        /// Extends the log to `last`, and returns how far it may be compacted.
        fn kept(&mut self, last: u64, floor: u64, durable: Option<u64>) -> u64 {
            while self.log.last().index.0 < last {
                let data = Bytes::from_static(&[0; ENTRY as usize - limits::RUN_COST]);
                let run = Run::empty(Term(1), self.log.last().index.next(), Kind::Control);
                self.log.append(Run { data, ..run });
            }
            self.retention.advance(LogIndex(floor), BOUNDS, &self.log, lag(durable), self.now).0
        }
    }

    #[test]
    fn grp_100_a_fetch_behind_a_long_log_gets_one_new_snapshot() {
        let mut leader = Leader::replaying();
        leader.kept(limits::SNAPSHOT_AFTER_LEAST_BYTES / ENTRY + 20, 10, None);
        let Leader { retention, log, now } = &mut leader;
        assert!(!retention.wants_refresh());
        retention.on_fetch(replica_id(2).peer, BOUNDS, log, *now);
        assert!(retention.wants_refresh());
        retention.on_marker();
        retention.on_snapshot(LogIndex(10), BOUNDS, log, lag(None), *now);
        retention.on_fetch(replica_id(3).peer, BOUNDS, log, *now);
        assert!(!retention.wants_refresh(), "further members do not restart the fetch");
    }

    #[test]
    fn grp_101_the_log_is_kept_for_a_member_that_gains() {
        let mut leader = Leader::replaying();
        assert_eq!(leader.kept(60, 58, Some(21)), 21);
        assert_eq!(leader.kept(70, 68, None), 21, "the link is down for a moment");
        assert_eq!(leader.kept(200, 198, Some(170)), 170);
        assert_eq!(leader.kept(300, 298, Some(299)), 298);
        assert!(leader.retention.is_empty());
    }

    #[test]
    fn grp_101_a_member_that_falls_behind_loses_its_hold() {
        let mut leader = Leader::replaying();
        assert_eq!(leader.kept(90, 90, Some(20)), 20);
        assert_eq!(leader.kept(92, 92, Some(21)), 92, "the snapshot is the shorter way");
        let mut leader = Leader::replaying();
        assert_eq!(leader.kept(100, 30, Some(20)), 20);
        assert_eq!(leader.kept(102, 30, Some(21)), 30, "the log is at its bound");
    }

    #[test]
    fn grp_101_a_member_without_progress_loses_its_hold() {
        let mut leader = Leader::replaying();
        leader.now = leader.now + limits::CATCH_UP_SILENCE / 2;
        assert_eq!(leader.kept(50, 40, Some(10)), 10);
        leader.now = leader.retention.deadline().unwrap();
        assert_eq!(leader.now, Instant::ZERO + limits::CATCH_UP_SILENCE);
        assert_eq!(leader.kept(50, 40, Some(10)), 40);
    }

    #[test]
    fn grp_101_a_member_that_lags_at_a_snapshot_gets_the_shorter_way() {
        for (durable, kept) in [(20, 20), (5, 40)] {
            let mut leader = Leader::default();
            leader.kept(50, 0, None);
            leader.retention.on_snapshot(
                LogIndex(40),
                BOUNDS,
                &leader.log,
                lag(Some(durable)),
                leader.now,
            );
            assert_eq!(leader.kept(50, 40, Some(durable)), kept);
        }
    }
}
