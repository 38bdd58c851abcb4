//! Dirty flags that a group processes before the end of a step.

use core::ops::{BitOr, BitOrAssign};

/// A set of dirty flags. The parts of a group return them, and the group acts on them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[must_use]
pub(super) struct Changes(u8);

impl Changes {
    /// The empty set.
    pub(super) const NONE: Self = Self(0);
    /// The connected members or their announcements changed.
    pub(super) const BONDS: Self = Self(1);
    /// This member's role in the cluster, or an input to that decision, changed.
    pub(super) const CLUSTER: Self = Self(2);
    /// The published status may have changed.
    pub(super) const STATUS: Self = Self(4);
    /// This member is the leader but should step down because of a fault.
    pub(super) const STEP_DOWN: Self = Self(8);
    /// This member has entered a lineage, with a new log.
    pub(super) const NEW_LOG: Self = Self(16);
    /// Uncommitted entries were removed from the log.
    pub(super) const TRUNCATED: Self = Self(32);
    /// [`CLUSTER`](Self::CLUSTER) and [`STATUS`](Self::STATUS) together.
    pub(super) const CLUSTER_AND_STATUS: Self = Self(2 | 4);
    /// [`BONDS`](Self::BONDS), [`CLUSTER`](Self::CLUSTER) and [`STATUS`](Self::STATUS) together.
    pub(super) const ALL: Self = Self(1 | 2 | 4);

    /// Returns these flags if the condition holds, and the empty set otherwise.
    pub(super) const fn when(self, so: bool) -> Self {
        if so { self } else { Self::NONE }
    }

    /// Returns true if at least one flag of `any` is set.
    pub(super) const fn has(self, any: Self) -> bool {
        self.0 & any.0 != 0
    }

    pub(super) const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Clears the given flags. Returns true if any of them was set.
    pub(super) const fn take(&mut self, these: Self) -> bool {
        let had = self.has(these);
        self.0 &= !these.0;
        had
    }
}

impl BitOr for Changes {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl BitOrAssign for Changes {
    fn bitor_assign(&mut self, other: Self) {
        self.0 |= other.0;
    }
}
