//! The room that a write needs (MEM-03).

use super::MemoryRoom;
use crate::{compaction::Effect, limits};

/// The bytes of writes that do not grow the content, which may always be in flight. The program that
/// frees memory may need a lock or a counter for that.
const SMALL_WRITES_BYTES: u64 = 256 * 1024;
/// The fewest bytes that an entry takes in a write, but for trivial types.
const ENTRY_LEAST_BYTES: u64 = 4;

/// The size of a write, and of the earlier ones of this node to the same collection.
#[derive(Clone, Copy, Debug, Default)]
pub struct Demand {
    /// The encoded size of the write, or zero if it is not known.
    pub bytes: u64,
    /// The number of entries that it stores.
    pub entries: u64,
    /// The encoded size of the earlier writes that have no outcome yet.
    pub pending_bytes: u64,
    /// The number of those writes.
    pub pending_writes: u64,
    /// True if the write ends a job, and so may grow the content further than others (QUE-44).
    pub ends_job: bool,
}

impl Demand {
    /// Assumes as many entries as the write can have. Counting them may take decoding it.
    #[inline]
    #[must_use]
    pub const fn with_most_entries(self) -> Self {
        Self { entries: self.bytes / ENTRY_LEAST_BYTES + 1, ..self }
    }

    /// Returns the memory that a member needs for these writes if they all add to the content.
    #[inline]
    #[must_use]
    pub fn memory(&self) -> u64 {
        // The earlier writes are taken to resemble this one, in whichever respect makes them smaller.
        let alike = self.pending_writes.min(self.pending_bytes.div_ceil(self.bytes.max(1)));
        let entries = (alike + 1).saturating_mul(self.entries);
        self.data().saturating_add(entries.saturating_mul(limits::ENTRY_MEMORY_BYTES))
    }

    /// Returns true if the writes fit in `room`, of which they already occupy `resident` bytes. One that
    /// does not grow the content may use more of it.
    pub(super) fn fits(&self, room: MemoryRoom, resident: u64, effect: Option<Effect>) -> bool {
        let rewrites = |effect: Effect| {
            let frees = effect.growth.saturating_add_unsigned(effect.logged) <= 0;
            let is_small = self.pending_bytes + effect.logged <= SMALL_WRITES_BYTES;
            let has_room = self.data() - resident <= room.rewrites;
            if effect.grows() {
                return effect.is_small_overwrite() && has_room;
            }
            frees || is_small || has_room
        };
        let growth = if self.ends_job { room.rewrites } else { room.growth };
        self.memory() - resident <= growth || effect.is_some_and(rewrites)
    }

    /// MEM-36: returns true if this is the only write, and fits once its buffers are counted as passing.
    pub(super) fn fits_alone(&self, room: MemoryRoom) -> bool {
        let lasting = self.memory() - (self.data() - self.bytes);
        self.pending_bytes == 0 && lasting <= room.growth && self.data() <= room.rewrites
    }

    /// Writes in flight are also in the log, and in the buffers of a connection or of the disk.
    #[inline]
    fn data(&self) -> u64 {
        let bytes = self.pending_bytes + self.bytes;
        bytes + 2 * bytes.min(limits::COMMANDS_BYTES)
    }
}
