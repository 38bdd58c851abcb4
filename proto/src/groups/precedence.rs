//! The split brains that age decides, whatever the number of voters (GRP-92, GRP-170).
//!
//! A lineage's id records how the lineage began, in bytes that are otherwise random.

use core::ops::Range;

use crate::{limits, raft::Lineage, time::UnixMillis};

/// The bytes of a lineage id that hold its [`Beginning`].
const TAG: Range<usize> = 4..7;

/// How a lineage began, unless that was an ordinary bootstrap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Beginning {
    /// It was bootstrapped although a peer had the group on its disk.
    DespiteStore,
    /// It was restored from a backup, at its creation time.
    Restore,
    /// An operator forced it from another lineage, whose creation time it keeps.
    Recovery,
    /// A survivor forked it from a lineage whose majority was proven dead (GRP-16).
    Automatic,
}

impl Beginning {
    pub(super) fn of(lineage: Lineage) -> Option<Self> {
        let all = [Self::DespiteStore, Self::Restore, Self::Recovery, Self::Automatic];
        all.into_iter().find(|beginning| lineage.0[TAG] == beginning.tag())
    }

    /// Returns `lineage` with this beginning recorded in it.
    pub(super) fn mark(self, mut lineage: Lineage) -> Lineage {
        lineage.0[TAG].copy_from_slice(&self.tag());
        lineage
    }

    /// Returns the id for a fork. It keeps the cluster's creation time, but an operator's fork ranks
    /// just above its parent, and an automatic one just below.
    pub(super) fn fork_of(self, parent: Lineage, random: [u8; 16]) -> Lineage {
        let UnixMillis(created) = parent.created();
        let created = match self {
            Self::Automatic => created + 1,
            // Such a parent would lose to anything older, however many voters it has.
            _ if is_automatic(parent) => created,
            _ => created.saturating_sub(1),
        };
        self.mark(Lineage::new(random, UnixMillis(created)))
    }

    const fn tag(self) -> [u8; 3] {
        match self {
            Self::DespiteStore => *b"new",
            Self::Restore => *b"rst",
            Self::Recovery => *b"rec",
            Self::Automatic => *b"aut",
        }
    }
}

/// Returns true if a lineage began with a restore or a recovery.
pub(super) fn is_rollback(lineage: Lineage) -> bool {
    matches!(Beginning::of(lineage), Some(Beginning::Restore | Beginning::Recovery))
}

/// Returns true if a lineage began with a recovery that no operator has ordered.
pub(super) fn is_automatic(lineage: Lineage) -> bool {
    Beginning::of(lineage) == Some(Beginning::Automatic)
}

/// Returns true if `older` continues against `younger` even with fewer voters. `commands` is the
/// last command index of `older`, or zero if that is unknown.
///
/// This never holds in both directions, so two leaders cannot keep outbidding each other.
pub(super) fn wins_by_age(older: Lineage, commands: u64, younger: Lineage) -> bool {
    if older.created() >= younger.created() {
        return false;
    }
    match Beginning::of(older) {
        // An ancestor that still lives shows that the recovery was a mistake.
        _ if is_automatic(younger) => true,
        Some(Beginning::Restore) => true,
        // The indexes continued at the time of the recovery, in microseconds (STORE-27). Lineages
        // from before that time, such as the parent, are ranked as usual.
        Some(Beginning::Recovery) => {
            commands >= limits::RESTORE_GAP && younger.created().0 >= commands / 1_000
        }
        Some(Beginning::DespiteStore | Beginning::Automatic) | None => {
            Beginning::of(younger).is_some()
        }
    }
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

    fn lineage(beginning: Option<Beginning>, ms: u64) -> Lineage {
        let plain = Lineage::new([7; 16], UnixMillis(START + ms));
        beginning.map_or(plain, |beginning| beginning.mark(plain))
    }

    #[test]
    fn grp_92_only_an_older_lineage_wins_by_age() {
        let wins = |a, b| wins_by_age(lineage(a, 1), 9, lineage(b, 2));
        assert!(!wins(None, None) && !wins(Some(DespiteStore), None));
        assert!(wins(Some(Restore), None));
        for beginning in [DespiteStore, Restore, Recovery, Automatic].map(Some) {
            assert!(wins(beginning, Some(Automatic)));
            assert!(wins(None, beginning));
            assert!(!wins_by_age(lineage(beginning, 2), u64::MAX, lineage(None, 1)));
        }
    }

    #[test]
    fn grp_92_no_fork_wins_against_its_parent_by_age() {
        for parent in
            [None, Some(Restore), Some(Recovery), Some(Automatic)].map(|it| lineage(it, 1))
        {
            for beginning in [Recovery, Automatic] {
                let fork = beginning.fork_of(parent, [9; 16]);
                assert!(!wins_by_age(fork, (START + 50) * 1_000, parent));
                assert_eq!(wins_by_age(parent, 9, fork), beginning == Automatic);
            }
        }
    }

    #[test]
    fn grp_170_a_fork_is_younger_than_its_parent() {
        let parent = lineage(None, 1);
        let side =
            |lineage, parent, has_disk| Side { lineage, parent, has_commands: true, has_disk };
        let fork = |has_disk| side(Recovery.fork_of(parent, [9; 16]), Some(parent), has_disk);
        assert!(side(parent, None, true).wins_by_disks(&fork(false)));
        assert!(!side(parent, None, true).wins_by_disks(&fork(true)));
        assert!(!fork(true).wins_by_disks(&side(parent, None, false)));
    }

    #[test]
    fn grp_92_a_recovery_counts_from_its_own_time() {
        let (recovered, index) = (lineage(Some(Recovery), 0), (START + 50) * 1_000 + 7);
        assert!(wins_by_age(recovered, index, lineage(None, 51)));
        assert!(!wins_by_age(recovered, index, lineage(None, 49)));
        assert!(!wins_by_age(recovered, index, lineage(Some(Restore), 1)), "its parent");
        assert!(!wins_by_age(recovered, 7, lineage(None, 51)), "the time is unknown");
    }
}
