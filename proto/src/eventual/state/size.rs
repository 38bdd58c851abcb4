//! The size of the entries that another replica lacks (MEM-15).

use alloc::vec::Vec;
use core::ops::Bound::{Excluded, Included, Unbounded};

use serde::{Deserialize, Serialize};

use super::State;
use crate::{eventual::vector::Vector, limits, support::sorted};

/// The largest samples, which stand only for themselves: an estimate that is too high would keep a
/// replica from a catch-up that fits.
const OUTLIERS: usize = 8;

/// The size of some entries.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(in crate::eventual) struct Size {
    /// The bytes of their keys and values.
    pub(in crate::eventual) bytes: u64,
    pub(in crate::eventual) entries: u64,
}

impl Size {
    /// Returns the memory of the entries, with their share of the reserved copy of the tree (MEM-02).
    pub(in crate::eventual) const fn memory(self) -> u64 {
        self.bytes.saturating_add(self.entries.saturating_mul(2 * limits::EVENTUAL_ENTRY_COST))
    }

    pub(in crate::eventual) const fn plus(self, other: Self) -> Self {
        Self {
            bytes: self.bytes.saturating_add(other.bytes),
            entries: self.entries.saturating_add(other.entries),
        }
    }
}

impl State {
    pub(in crate::eventual) const fn size(&self) -> Size {
        let entries = self.live.len() as u64;
        Size { bytes: self.content.bytes() - entries * limits::EVENTUAL_ENTRY_COST, entries }
    }

    /// Returns the size of the entries whose writes `vector` lacks. The bytes of more than
    /// `EVENTUAL_SIZE_SAMPLES` are estimated.
    pub(in crate::eventual) fn size_above(&self, vector: &Vector) -> Size {
        let entries = self.entries_above(vector);
        if entries == self.live.len() {
            return self.size();
        }
        let stride = entries.div_ceil(limits::EVENTUAL_SIZE_SAMPLES).max(1);
        let mut samples = Vec::new();
        let mut passed = 0;
        for top in self.content.seen.above(vector) {
            let known = top.replica.dot(vector.get(top.replica));
            let first = self.live.range(Unbounded, Included(&known)).len();
            let count = self.live.range(Excluded(&known), Included(&top)).len();
            // The offset within a stride varies, because sizes may repeat with the same period.
            while let next = samples.len() * stride + samples.len() % stride
                && next < passed + count
            {
                samples.push(self.bytes_at(first + next - passed).unwrap_or(0));
            }
            passed += count;
        }
        sorted::sort_by_key(&mut samples, |bytes| *bytes);
        let (typical, outliers) = samples.split_at(samples.len().saturating_sub(OUTLIERS));
        let bytes = typical.iter().sum::<u64>() * stride as u64 + outliers.iter().sum::<u64>();
        Size { bytes: bytes.min(self.size().bytes), entries: entries as u64 }
    }

    fn bytes_at(&self, index: usize) -> Option<u64> {
        let (dot, key) = self.live.nth(index)?;
        let entry = self.content.conflicts(key).iter().find(|entry| entry.dot == *dot)?;
        Some((key.len() + entry.value.len()) as u64)
    }
}
