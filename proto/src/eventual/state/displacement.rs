//! Makes room for a catch-up that does not fit beside the entries that it replaces (MEM-12).

use alloc::vec::Vec;
use core::ops::Bound::{Excluded, Unbounded};

use super::State;
use crate::eventual::{content::cost, vector::Dot};

/// The bytes that are freed for each that is missing, because the allocator returns them late.
const FREED_PER_MISSING: u64 = 2;
/// The entries that one step examines.
const STEP_ENTRIES: usize = 64 * 1024;
/// The entries that one step removes. Each may copy a leaf that readers still hold (MEM-09).
const STEP_REMOVALS: usize = 4_096;
/// The bytes that a catch-up may always add, because the margin has them.
const LEAST_ROOM_BYTES: u64 = 1024 * 1024;

/// Selects the entries of the shown state that a staged catch-up has removed.
#[derive(Debug, Default)]
pub(in crate::eventual) struct Displacement {
    /// The bytes that the catch-up had added when the room was measured.
    measured: u64,
    /// The bytes that were selected since.
    freed: u64,
    /// The last entry that was examined.
    cursor: Option<Dot>,
}

impl Displacement {
    /// Records a measurement of the room, which includes the `added` bytes of the catch-up.
    pub(in crate::eventual) const fn on_measured(&mut self, added: u64) {
        self.measured = added;
        self.freed = 0;
    }

    /// Examines all entries again, because a new source may have removed others.
    pub(in crate::eventual) const fn rewind(&mut self) {
        self.cursor = None;
    }

    /// Returns the entries to remove, so that the `added` bytes of `staged` fit in `room`.
    pub(in crate::eventual) fn select(
        &mut self,
        shown: &State,
        staged: &State,
        added: u64,
        room: u64,
    ) -> Vec<Dot> {
        debug_assert!(staged.content.seen().covers(shown.content.seen()));
        let missing = (added - self.measured).saturating_sub(room.max(LEAST_ROOM_BYTES));
        let due = missing * FREED_PER_MISSING;
        let mut selected = Vec::new();
        let start = self.cursor;
        let rest = shown.live.range(start.as_ref().map_or(Unbounded, Excluded), Unbounded);
        for (dot, key) in rest.take(STEP_ENTRIES) {
            if self.freed >= due || selected.len() == STEP_REMOVALS {
                break;
            }
            self.cursor = Some(*dot);
            if staged.live.get(dot).is_none()
                && let Some(entry) = shown.content.conflicts(key).iter().find(|it| it.dot == *dot)
            {
                self.freed += cost(key, &entry.value);
                selected.push(*dot);
            }
        }
        selected
    }
}
