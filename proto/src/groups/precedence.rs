//! The split brains that age decides, whatever the number of voters (GRP-92, GRP-170).
//!
//! Normally the cluster with more voters continues. That is wrong if the larger one exists only
//! because its members could not see the data, so the origins of the two lineages come first.

use crate::{
    limits,
    raft::{Beginning, Lineage},
    time::UnixMillis,
};

/// Returns true if a lineage began with a restore or a recovery.
pub(super) fn is_rollback(lineage: Lineage) -> bool {
    matches!(lineage.origin().beginning, Beginning::Restore | Beginning::Recovery)
}

/// Returns true if a lineage began with a recovery that no operator has ordered.
pub(super) fn is_automatic(lineage: Lineage) -> bool {
    lineage.origin().beginning == Beginning::Automatic
}

/// Returns true if `older` continues against `younger` even with fewer voters. `commands` is the
/// last command index of `older`, or zero if that is unknown.
///
/// This never holds in both directions, so two leaders cannot keep outbidding each other.
pub(super) fn wins_by_age(older: Lineage, commands: u64, younger: Lineage) -> bool {
    let older = older.origin();
    let younger = younger.origin();
    if older.created >= younger.created {
        return false;
    }
    match (older.beginning, younger.beginning) {
        // An ancestor that still lives shows that the recovery was a mistake.
        (_, Beginning::Automatic) => true,
        // An operator has chosen this data, and the other cluster began afterwards without it.
        (Beginning::Restore, _) => true,
        // The same, but a fork's id has the time of its parent. Lineages from before the recovery,
        // such as that parent, are ranked as usual.
        (Beginning::Recovery, _) => recovered_at(commands).is_some_and(|at| younger.created >= at),
        // The younger one did not begin as a new group: it may be a substitute for the older.
        (_, beginning) => beginning != Beginning::Bootstrap,
    }
}

/// Estimates the time of a recovery from the last command index of its lineage.
///
/// No id records that time, but a recovery makes the indexes continue at the Unix time in
/// microseconds (STORE-27). Each thousand commands since then make the estimate a millisecond late.
fn recovered_at(commands: u64) -> Option<UnixMillis> {
    (commands >= limits::RESTORE_GAP).then_some(UnixMillis(commands / 1_000))
}

/// One lineage of a split brain, as a leader sees it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Side {
    pub(super) lineage: Lineage,
    pub(super) parent: Option<Lineage>,
    pub(super) has_commands: bool,
    /// True if one of its voters is known to be durable.
    pub(super) has_disk: bool,
}

impl Side {
    /// GRP-170: returns true if this lineage has older data on a disk, and `other` is only in memory.
    pub(super) fn wins_by_disks(&self, other: &Self) -> bool {
        // An operator's fork is dated before its parent, although it is younger.
        let is_older = self.lineage.created() < other.lineage.created()
            && self.parent != Some(other.lineage)
            || other.parent == Some(self.lineage);
        is_older && self.has_commands && self.has_disk && !other.has_disk
    }
}

#[cfg(test)]
mod tests {
    use super::{Beginning::*, *};

    const START: u64 = 1_800_000_000_000;

    fn lineage(beginning: Beginning, ms: u64) -> Lineage {
        let plain = Lineage::new([7; 16], UnixMillis(START + ms));
        plain.with_beginning(beginning)
    }

    #[test]
    fn grp_92_only_an_older_lineage_wins_by_age() {
        let wins = |a, b| wins_by_age(lineage(a, 1), 9, lineage(b, 2));
        assert!(!wins(Bootstrap, Bootstrap) && !wins(DespiteStore, Bootstrap));
        assert!(wins(Restore, Bootstrap));
        for beginning in [DespiteStore, Restore, Recovery, Automatic] {
            assert!(wins(beginning, Automatic));
            assert!(wins(Bootstrap, beginning));
            assert!(!wins_by_age(lineage(beginning, 2), u64::MAX, lineage(Bootstrap, 1)));
        }
    }

    #[test]
    fn grp_92_no_fork_wins_against_its_parent_by_age() {
        for parent in [Bootstrap, Restore, Recovery, Automatic].map(|it| lineage(it, 1)) {
            for beginning in [Recovery, Automatic] {
                let fork = parent.fork(beginning, [9; 16]);
                assert!(!wins_by_age(fork, (START + 50) * 1_000, parent));
                assert_eq!(wins_by_age(parent, 9, fork), beginning == Automatic);
            }
        }
    }

    #[test]
    fn grp_170_a_fork_is_younger_than_its_parent() {
        let parent = lineage(Bootstrap, 1);
        let side =
            |lineage, parent, has_disk| Side { lineage, parent, has_commands: true, has_disk };
        let fork = |has_disk| side(parent.fork(Recovery, [9; 16]), Some(parent), has_disk);
        assert!(side(parent, None, true).wins_by_disks(&fork(false)));
        assert!(!side(parent, None, true).wins_by_disks(&fork(true)));
        assert!(!fork(true).wins_by_disks(&side(parent, None, false)));
    }

    #[test]
    fn grp_92_a_recovery_counts_from_its_own_time() {
        let (recovered, index) = (lineage(Recovery, 0), (START + 50) * 1_000 + 7);
        assert!(wins_by_age(recovered, index, lineage(Bootstrap, 51)));
        assert!(!wins_by_age(recovered, index, lineage(Bootstrap, 49)));
        assert!(!wins_by_age(recovered, index, lineage(Restore, 1)), "its parent");
        assert!(!wins_by_age(recovered, 7, lineage(Bootstrap, 51)), "the time is unknown");
    }
}
