//! The budget that the stores on one device share (STORE-77, STORE-78).

use crate::{limits, support::sorted::SortedMap};

/// The free space of a device, and the sums of what its stores need.
#[derive(Debug)]
pub struct Volume {
    /// The free space at the last measurement by any store, plus `staged` at that time.
    pub(super) available: u64,
    /// The bytes of the snapshots that are being written, which come back when they are complete.
    pub(super) staged: u64,
    /// The number of those snapshots, and the sum of their expected sizes.
    snapshots: usize,
    expected: u64,
    /// The number of stores that need each amount of free space.
    needs: SortedMap<u64, usize>,
    is_short: bool,
}

/// A volume whose free space is not known.
impl Default for Volume {
    fn default() -> Self {
        Self {
            available: u64::MAX,
            staged: 0,
            snapshots: 0,
            expected: 0,
            needs: SortedMap::new(),
            is_short: false,
        }
    }
}

impl Volume {
    /// Records a measurement. Returns true if free space has just fallen below the threshold. The
    /// volume's idle stores must then compact, and notify the other members.
    pub fn set_free(&mut self, free: u64) -> bool {
        self.available = free.saturating_add(self.staged);
        let is_short = self.available < self.needed();
        !core::mem::replace(&mut self.is_short, is_short) && is_short
    }

    /// Returns true if all the writes that a node can queue for any store would fit.
    #[must_use]
    pub fn is_ample(&self) -> bool {
        self.available.saturating_sub(self.needed()) > 2 * limits::COMMANDS_QUEUED_BYTES
    }

    /// Returns the most free space that one store needs.
    pub(super) fn needed(&self) -> u64 {
        self.needs.last_key_value().map_or(0, |(bytes, _)| *bytes)
    }

    /// Returns the bytes that snapshots have yet to write, if any is being written.
    pub(super) fn unwritten(&self) -> Option<u64> {
        (self.snapshots > 0).then(|| self.expected.saturating_sub(self.staged))
    }

    pub(super) fn add_need(&mut self, bytes: u64) {
        *self.needs.entry(bytes).or_default() += 1;
    }

    pub(super) fn remove_need(&mut self, bytes: u64) {
        if let Some(stores) = self.needs.get_mut(&bytes) {
            *stores -= 1;
            if *stores == 0 {
                self.needs.remove(&bytes);
            }
        }
    }

    pub(super) const fn add_snapshot(&mut self, expected: u64) {
        self.snapshots += 1;
        self.expected = self.expected.saturating_add(expected);
    }

    pub(super) const fn remove_snapshot(&mut self, expected: u64) {
        self.snapshots = self.snapshots.saturating_sub(1);
        self.expected = self.expected.saturating_sub(expected);
    }
}
