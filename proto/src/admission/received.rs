//! What a member of a group has room for of the commands and snapshots that it receives (MEM-19 to MEM-21).

use serde::{Deserialize, Serialize};

use super::{MemberRoom, NodeRoom};
use crate::{limits, streams::item};

/// The room for rewrites at which a restore is given up. One chunk of small entries takes this much.
const RESTORE_RESERVE_BYTES: u64 = 8 * 1024 * 1024;
/// The memory of a restored entry besides its bytes, and what a key adds to that.
const ENTRY_BYTES: u64 = 20;
const KEY_BYTES: u64 = 60;

/// The size of a content, or of what commands may add to one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContentSize {
    /// The encoded size.
    pub bytes: u64,
    /// The number of entries.
    pub entries: u64,
    /// How many entries of a content have a key, and a place in a hash index.
    pub keyed: u64,
}

/// Returns the most entries that an encoded command can add, or `None` if it stores no value.
#[derive(Clone, Copy, Debug)]
pub struct EntryCounter(pub fn(&[u8]) -> Option<u64>);

impl EntryCounter {
    /// Returns the size of each command of a batch, or `None` for one that stores no value.
    pub(crate) fn each(self, batch: &[u8]) -> impl Iterator<Item = Option<ContentSize>> {
        let mut at = 0;
        core::iter::from_fn(move || {
            let (start, length) = item::locate(batch, at).ok()?;
            at = start + length;
            let entries = self.0(batch.get(start..at)?);
            Some(entries.map(|entries| ContentSize { bytes: length as u64, entries, keyed: 0 }))
        })
    }

    /// Returns the most that a batch can add.
    pub(crate) fn total(self, batch: &[u8]) -> ContentSize {
        self.each(batch).flatten().fold(ContentSize::default(), |sum, size| ContentSize {
            bytes: sum.bytes + size.bytes,
            entries: sum.entries.saturating_add(size.entries),
            keyed: 0,
        })
    }
}

impl PartialEq for EntryCounter {
    fn eq(&self, other: &Self) -> bool {
        core::ptr::fn_addr_eq(self.0, other.0)
    }
}

impl Eq for EntryCounter {}

/// The memory of one member, as its driver last reported it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MemberMemory {
    /// `None` without a limit.
    pub(crate) room: Option<NodeRoom>,
    pub(crate) content: ContentSize,
    /// How often each byte of the content is in memory.
    pub(crate) copies: u64,
}

impl MemberMemory {
    pub(crate) const fn new(is_durable: bool) -> Self {
        let content = ContentSize { bytes: 0, entries: 0, keyed: 0 };
        Self { room: None, content, copies: copies(is_durable) }
    }

    /// Estimates the memory that a content takes on this member.
    pub(crate) const fn cost(&self, size: ContentSize) -> u64 {
        let overhead = size.entries.saturating_mul(limits::ENTRY_MEMORY_BYTES);
        size.bytes.saturating_mul(self.copies).saturating_add(overhead)
    }

    /// Returns the memory that the content can gain before writers are refused.
    pub(crate) fn growth(&self) -> u64 {
        self.room.map_or(u64::MAX, |own| own.room.growth.saturating_mul(self.copies))
    }

    /// Returns the room for what this member receives. It ends well after the room for growth, so that
    /// a member can follow voters that have the same limit.
    pub(crate) fn receivable(&self) -> u64 {
        let rewrites = self.room.map_or(u64::MAX, |own| own.room.rewrites);
        rewrites - rewrites.saturating_sub(self.growth()) / 4
    }

    /// Returns what is left of another member's room for rewrites once it has this member's content,
    /// in terms of this member's [`cost`](Self::cost).
    pub(crate) const fn room_of(&self, other: MemberRoom, is_durable: bool) -> u64 {
        let lag = self.content.bytes.saturating_sub(other.content());
        (other.room.rewrites / copies(is_durable)).saturating_sub(lag).saturating_mul(self.copies)
    }

    /// MEM-21: returns true if a content fits in place of this member's, and of a log of `freed` bytes.
    pub(crate) fn fits(&self, size: ContentSize, freed: u64) -> bool {
        self.restored_cost(size) <= self.budget(freed)
    }

    /// Returns the size of the largest snapshot that fits, if its entries are like those of `like`.
    pub(crate) fn largest_snapshot(&self, like: ContentSize, freed: u64) -> u64 {
        let is_typical = like.bytes >= limits::GARBAGE_LEAST_BYTES;
        self.budget(freed)
            / if is_typical { self.restored_cost(like) / like.bytes } else { self.copies }
    }

    /// Estimates the memory of a restored content. The usual cost is an upper bound, by which a full
    /// voter could not be replaced with an equal one.
    fn restored_cost(&self, size: ContentSize) -> u64 {
        if !self.room.is_some_and(|own| own.is_measured) {
            return self.cost(size);
        }
        let entries = size.entries.saturating_mul(ENTRY_BYTES);
        // Values that are too long to be stored inline have an allocation each.
        let allocations = entries.min(size.bytes.saturating_sub(entries));
        let parts = [entries, allocations, size.keyed.saturating_mul(KEY_BYTES)];
        parts.into_iter().fold(size.bytes.saturating_mul(self.copies), u64::saturating_add)
    }

    fn budget(&self, freed: u64) -> u64 {
        let own = self.restored_cost(self.content).saturating_add(freed);
        // A member without any room can still follow a group that is nearly empty.
        own.saturating_add(self.receivable()).max(limits::GARBAGE_LEAST_BYTES * self.copies)
    }
}

/// MEM-02: a member without storage has each byte in its state and in two snapshots.
const fn copies(is_durable: bool) -> u64 {
    if is_durable { 1 } else { 3 }
}

impl MemberRoom {
    /// MEM-24: returns true if the room for growth is less than 1 MiB, and no more than the content.
    pub(crate) fn is_used_up(self) -> bool {
        self.room.growth < limits::FULL_ROOM_BYTES && self.room.growth <= self.content().max(4_096)
    }

    /// Returns the room once the member has caught up with a content of this size.
    pub(crate) fn caught_up(self, content: u64) -> Self {
        Self { room: self.with_content(content), ..self }
    }

    const fn content(self) -> u64 {
        self.capacity.saturating_sub(self.room.growth)
    }
}

impl NodeRoom {
    /// MEM-21: returns true if a restore that began with the room `before` has to be given up.
    #[must_use]
    pub fn ends_restore(self, before: Self) -> bool {
        self.room.rewrites < (before.room.rewrites / 4).min(RESTORE_RESERVE_BYTES)
    }

    /// Returns true if a complete restore has taken all of the room `before`, and has to be discarded.
    #[must_use]
    pub const fn rejects_restored(self, before: Self) -> bool {
        self.room.rewrites == 0 && before.room.rewrites >= limits::FULL_ROOM_BYTES
    }
}
