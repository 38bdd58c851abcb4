//! Dirty flags that a group processes before the end of a step.

bitflags::bitflags! {
    /// A set of dirty flags. The parts of a group return them, and the group acts on them.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    #[must_use]
    pub(super) struct Changes: u8 {
        /// The connected members or their announcements changed.
        const BONDS = 1;
        /// This member's role in the cluster, or an input to that decision, changed.
        const CLUSTER = 2;
        /// The published status may have changed.
        const STATUS = 4;
        /// This member is the leader but should step down because of a fault.
        const STEP_DOWN = 8;
        /// This member has entered a lineage, with a new log.
        const NEW_LOG = 16;
        /// Uncommitted entries were removed from the log.
        const TRUNCATED = 32;
        /// [`CLUSTER`](Self::CLUSTER) and [`STATUS`](Self::STATUS) together.
        const CLUSTER_AND_STATUS = 2 | 4;
        /// [`BONDS`](Self::BONDS), [`CLUSTER`](Self::CLUSTER) and [`STATUS`](Self::STATUS) together.
        const ALL = 1 | 2 | 4;
    }
}

impl Changes {
    /// Returns these flags if the condition holds, and the empty set otherwise.
    pub(super) const fn when(self, so: bool) -> Self {
        if so { self } else { Self::empty() }
    }

    /// Clears the given flags. Returns true if any of them was set.
    pub(super) fn take(&mut self, these: Self) -> bool {
        let had = self.intersects(these);
        self.remove(these);
        had
    }
}
