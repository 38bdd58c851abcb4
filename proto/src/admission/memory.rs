//! The memory of one node, and how much of it is left for data (MEM-01, MEM-02).
//!
//! ```text
//! 0                                                        limit
//! │ in use │ next snapshots │ room for growth │    margin    │
//!                           │ room for rewrites      │
//! ```

use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::charges::{Budget, Charges};
use crate::{ids::PeerId, limits, time::Instant};

/// The margin of a large content is this, plus a share of the limit. It is for what varies with the
/// load: the log in memory, the chunks of a snapshot, writes in flight, and the kernel's buffers.
const MARGIN_BYTES: u64 = 24 * 1024 * 1024;
const MARGIN_SHARE: u64 = 16;
/// The bytes of tree nodes per entry that writes are expected to copy during a snapshot.
const COPIED_PER_ENTRY: u64 = limits::ENTRY_MEMORY_BYTES / 4;
/// The most memory that a byte of a snapshot is expected to take once it is restored.
const RESTORE_FACTOR: u64 = 32;
/// How long the system may take to get back the snapshot and the log that were replaced in memory.
const RELEASE_TIME: Duration = Duration::from_secs(2);
/// The bytes of data that are written between two measurements: at least, at most, and without a limit.
const STEP_LEAST_BYTES: u64 = 32 * 1024;
const STEP_BYTES: u64 = 4 * 1024 * 1024;
const STEP_UNLIMITED_BYTES: u64 = 64 * 1024 * 1024;
/// The recent log entries that a group or collection may keep until they are evicted.
const TAIL_LEAST_BYTES: u64 = 256 * 1024;
/// The time between two measurements while there is little room, and otherwise.
const INTERVAL_SHORT: Duration = Duration::from_millis(200);
const INTERVAL: Duration = Duration::from_secs(2);

/// The sums of what a node's groups and collections hold, and the room that follows from them.
#[derive(Debug, Default)]
pub struct Memory {
    /// What the node holds besides its content.
    pub charges: Charges,
    held: Footprint,
    /// The largest content since the node last had plenty of room.
    peak: u64,
    /// The bytes of the snapshots that are being taken in memory.
    staged: u64,
    /// The bytes that completed snapshots have replaced and that still count as used, and until when.
    released: Option<(u64, Instant)>,
    /// The use at the last measurement.
    used: u64,
    /// The part of that use that counts as room, because it is evicted as the content grows.
    evictable: u64,
    room: Option<NodeRoom>,
}

/// What a group or collection holds in memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Footprint {
    /// The live size.
    pub bytes: u64,
    /// The number of entries.
    pub entries: u64,
    /// The size of the next snapshot, if that is kept in memory.
    pub snapshot: u64,
}

/// A memory limit, and how much of it cannot be reclaimed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Usage {
    /// The limit in bytes.
    pub limit: u64,
    /// The bytes in use, or `None` if they cannot be measured and have to be estimated.
    pub used: Option<u64>,
}

/// The memory that a node has left for writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemoryRoom {
    /// The bytes for writes that enlarge the content.
    pub growth: u64,
    /// The bytes for writes that replace content, which is no less.
    pub rewrites: u64,
}

/// What a node knows of its own memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeRoom {
    /// The room for writes.
    pub room: MemoryRoom,
    /// The limit that is closest to being reached.
    pub limit: u64,
    /// True if there is no room for what writes copy while a snapshot is taken.
    pub is_tight: bool,
    /// True if the use was measured, and so includes the node's queued writes.
    pub is_measured: bool,
    /// The size of the content with which an [`Account`](super::Account) has this room.
    pub content: u64,
}

/// What a member tells the others of its memory (MEM-04).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberRoom {
    /// The room for writes.
    pub room: MemoryRoom,
    /// The size of the content at which that room ends. It limits a writer that is ahead of the member.
    pub capacity: u64,
}

impl Memory {
    /// Replaces what one group or collection holds. Returns by how much its content has changed.
    pub const fn set_footprint(&mut self, before: Footprint, now: Footprint) -> u64 {
        self.held.bytes = self.held.bytes - before.bytes + now.bytes;
        self.held.entries = self.held.entries - before.entries + now.entries;
        self.held.snapshot = self.held.snapshot - before.snapshot + now.snapshot;
        before.content().abs_diff(now.content())
    }

    /// Records that a part of a snapshot was written to memory.
    pub const fn on_staged(&mut self, bytes: u64) {
        self.staged += bytes;
    }

    /// Records the end of such a snapshot, which replaces about as much memory as it takes.
    pub fn end_snapshot(&mut self, bytes: u64, now: Instant) {
        self.staged -= bytes;
        self.released = Some((bytes, now + RELEASE_TIME));
    }

    /// Takes a measurement, or `None` without a limit. Returns true if the [`room`](Self::room) has
    /// changed, which it does only in steps that are worth telling other members.
    pub fn on_measured(&mut self, usage: Option<Usage>, now: Instant) -> bool {
        self.charges.set_budget(None);
        let room = usage.map(|usage| self.room_for(usage, now));
        let has_changed = match (self.room, room) {
            (Some(before), Some(room)) => before.differs_from(room),
            (before, room) => before != room,
        };
        if has_changed {
            self.room = room;
        }
        has_changed
    }

    /// Returns the room, or `None` without a limit.
    #[must_use]
    pub const fn room(&self) -> Option<NodeRoom> {
        self.room
    }

    /// Returns the bytes of data that may be written or removed before the next measurement.
    #[must_use]
    pub fn step(&self) -> u64 {
        // A small entry takes many times its size.
        let step = |own| (self.free_growth(own) / 64).clamp(STEP_LEAST_BYTES, STEP_BYTES);
        self.room.map_or(STEP_UNLIMITED_BYTES, step)
    }

    /// Returns the time until the next measurement, if the use can change without a write.
    #[must_use]
    pub fn interval(&self) -> Option<Duration> {
        let own = self.room.filter(|own| own.is_measured)?;
        Some(if self.free_growth(own) < MARGIN_BYTES { INTERVAL_SHORT } else { INTERVAL })
    }

    fn room_for(&mut self, usage: Usage, now: Instant) -> NodeRoom {
        let content = self.held.content();
        let needed = match usage.used {
            Some(used) => used.saturating_add(self.unallocated_snapshots(used, now)),
            // Besides the next snapshot, the last one and the log after it have about that size.
            None => content + 2 * self.held.snapshot,
        };
        let free = i128::from(usage.limit) - i128::from(needed);
        let full_margin = usage.full_margin();
        // The peaks depend on the content, however much the rest of the program uses.
        let data_margin = MARGIN_BYTES + (self.peak.max(content) + 2 * self.held.snapshot) / 8;
        let margin = full_margin.min(data_margin).min(2 * content);
        self.update_budget(usage, free, margin);
        let free = free + i128::from(self.evictable);
        // The margin grows with the content, so each new byte takes more than one until it is full.
        let growth = (free - i128::from(full_margin))
            .max((free - i128::from(data_margin)) * 8 / 9)
            .max((free - 2 * i128::from(content)) / 3);
        self.peak = if growth > i128::from(margin) { content } else { self.peak.max(content) };
        // An allocator may keep what removals have freed. If it does not reuse that either, the use
        // rises, and the room for rewrites ends the growth.
        let reusable = (self.peak - content).min(margin / 2);
        let reusable = if usage.used.is_some() { i128::from(reusable) } else { 0 };
        let rewrites = (free - i128::from(margin / 2)).max(0) as u64;
        let growth = ((growth + reusable).max(0) as u64).min(rewrites);
        NodeRoom {
            room: MemoryRoom { growth, rewrites },
            limit: usage.limit,
            is_tight: growth == 0 || rewrites < self.held.entries * COPIED_PER_ENTRY,
            is_measured: usage.used.is_some(),
            content: 0,
        }
    }

    /// MEM-25: gives the charges their budget, and finds how much of them counts as room.
    fn update_budget(&mut self, usage: Usage, free: i128, margin: u64) {
        // An estimate includes no charges.
        let charged = if usage.used.is_some() { self.charges.total() } else { 0 };
        let room = |charged: u64, margin: u64| {
            (free + i128::from(charged) - i128::from(margin)).max(0) as u64
        };
        let budget = Budget {
            growth: room(charged, margin),
            rewrites: room(charged, margin / 2),
            free: room(charged, 0),
            ceiling: usage.limit - usage.full_margin(),
        };
        self.charges.set_budget(Some(budget));
        // Charges within their budget are at most this. The bound keeps the content out of the margin
        // if a holder frees less than it has reported.
        let most = room(0, margin).saturating_mul(3);
        self.evictable = self.charges.evictable().min(charged).min(most);
    }

    /// Returns the room for growth that needs no eviction.
    fn free_growth(&self, own: NodeRoom) -> u64 {
        let growth = own.room.growth;
        // The charges take at most three quarters.
        growth.saturating_sub(self.evictable).max(growth / 4)
    }

    /// Returns the memory that the next snapshots need beyond what is in use.
    fn unallocated_snapshots(&mut self, used: u64, now: Instant) -> u64 {
        let returned = core::mem::replace(&mut self.used, used).saturating_sub(used);
        let released = self.released.filter(|(_, until)| now < *until);
        self.released = released.map(|(bytes, until)| (bytes.saturating_sub(returned), until));
        let allocated = self.staged.max(self.released.map_or(0, |(bytes, _)| bytes));
        self.held.snapshot.saturating_sub(allocated)
    }
}

impl Usage {
    /// Returns the margin of a large content.
    fn full_margin(self) -> u64 {
        (MARGIN_BYTES + self.limit / MARGIN_SHARE).min(self.limit / 2)
    }
}

impl Footprint {
    /// Estimates the memory of the content.
    #[must_use]
    pub const fn content(&self) -> u64 {
        self.bytes + self.entries * limits::ENTRY_MEMORY_BYTES
    }
}

impl MemoryRoom {
    /// MEM-11: returns the bytes of recent log entries that may be kept beside a content of this size.
    /// The sum of all tails is bounded by evictions (MEM-28).
    pub(crate) fn tail_bytes(self, content: u64) -> u64 {
        (self.growth / 4).max(content / 8).max(TAIL_LEAST_BYTES)
    }
}

impl MemberRoom {
    /// Returns the room that both have.
    #[must_use]
    pub fn least(self, other: Self) -> Self {
        let growth = self.room.growth.min(other.room.growth);
        let rewrites = self.room.rewrites.min(other.room.rewrites);
        let fullest = if other.capacity < self.capacity { other } else { self };
        Self { room: MemoryRoom { growth, rewrites }, ..fullest }
    }

    /// Returns the room that all these members have, and the member with the least capacity.
    pub(crate) fn least_of(rooms: impl Iterator<Item = (PeerId, Self)>) -> Option<(PeerId, Self)> {
        rooms.reduce(|(fullest, least), (peer, room)| {
            (if room.capacity < least.capacity { peer } else { fullest }, least.least(room))
        })
    }

    /// Returns the room that is left once the member has a content of this size.
    pub(super) fn with_content(self, content: u64) -> MemoryRoom {
        let growth = self.room.growth.min(self.capacity.saturating_sub(content));
        MemoryRoom { growth, ..self.room }
    }
}

impl NodeRoom {
    /// Returns what to tell the other members.
    #[must_use]
    pub const fn announcement(self) -> MemberRoom {
        let capacity = self.content.saturating_add(self.room.growth);
        MemberRoom { room: self.room, capacity }
    }

    /// Returns the room of a group without storage, which has each byte in its state and in two
    /// snapshots.
    #[must_use]
    pub const fn for_snapshots_in_memory(mut self) -> Self {
        self.room.growth /= 3;
        self
    }

    /// MEM-06: returns false if a state of `live` bytes has to be freed before a snapshot of this size
    /// is restored. The number of its entries is not known until then.
    #[must_use]
    pub const fn fits_restore(self, snapshot_bytes: u64, live: u64) -> bool {
        let most = snapshot_bytes.saturating_mul(RESTORE_FACTOR);
        // Freeing a small state gains little, and a restore beside it can be given up (MEM-21).
        let is_small = live < limits::GARBAGE_LEAST_BYTES || live < snapshot_bytes / RESTORE_FACTOR;
        most <= self.room.rewrites || is_small
    }

    fn differs_from(self, other: Self) -> bool {
        let differ = |a: u64, b: u64| (a == 0) != (b == 0) || a.abs_diff(b) > a / 8 + 4_096;
        differ(self.room.growth, other.room.growth)
            || differ(self.room.rewrites, other.room.rewrites)
            || (self.is_tight, self.is_measured) != (other.is_tight, other.is_measured)
    }
}

#[cfg(test)]
mod tests;
