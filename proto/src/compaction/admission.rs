//! Decides which writes a nearly full volume still takes (STORE-51, STORE-76, STORE-77).

use super::{reserve_bytes, room_needed, will_compact};
use crate::{collections::NetChange, limits};

/// The most that a move may add, which may give an item a longer key, and the most that an overwrite may.
const SMALL_GROWTH_BYTES: u64 = 64;

/// What a writer knows of the room for one store. A room that is not known is `u64::MAX`.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    /// The live size.
    pub live: u64,
    /// The bytes of the log and its snapshot.
    pub stored: u64,
    /// The store's room on this node, from [`shared_room`].
    pub room: u64,
    /// The part of that room which is the store's reserve.
    pub reserve: u64,
    /// The room that a quorum of the other voters has (GRP-113).
    pub quorum_room: u64,
}

/// What a write would do to its store.
#[derive(Clone, Copy, Debug)]
pub struct Effect {
    /// The bytes that it appends to the log.
    pub logged: u64,
    /// The change of the live size.
    pub growth: i64,
    /// True if it leaves more entries than there were.
    pub adds_entries: bool,
}

impl Budget {
    /// Returns true if all the writes that a node can queue would fit.
    #[inline]
    #[must_use]
    pub fn is_ample(&self) -> bool {
        let needed = room_needed(self.live).saturating_add(2 * limits::COMMANDS_QUEUED_BYTES);
        self.room.min(self.quorum_room) > needed
    }

    /// STORE-51: returns true if the content may grow. `pending` are the bytes of earlier writes that
    /// are not on disk yet.
    pub(crate) fn admits_growth(&self, pending: u64) -> bool {
        let needed = room_needed(self.live);
        let quorum_needs = needed.max(pending.saturating_add(reserve_bytes(self.live)));
        let fits_log = pending <= self.room.saturating_sub(self.reserve);
        let compacts = will_compact(self.live, self.stored, self.room);
        self.quorum_room >= quorum_needs && fits_log && (compacts || self.room >= needed)
    }

    /// STORE-76: judges a write by its net effect, when the content may not grow. Returns `None` if the
    /// write is refused, and otherwise the new overdraft.
    ///
    /// Such a write still lengthens the log. While a snapshot fits, compaction gives that space back.
    /// Otherwise the write is charged to the *overdraft*, whose limit keeps the room for removals.
    #[must_use]
    pub fn admit(&self, effect: Effect, pending: u64, overdraft: u64) -> Option<u64> {
        if effect.grows() && !effect.is_small_overwrite() {
            return None;
        }
        let room = self.room.min(self.quorum_room);
        let unwritten = pending.saturating_add(effect.cost());
        if room.saturating_sub(unwritten) >= self.snapshot_room(effect) {
            return Some(0);
        }
        let overdraft = self.overdraft_after(effect, overdraft);
        // A prediction misses the pending writes, which may have freed the same data.
        (overdraft <= self.overdraft_limit() && unwritten <= room / 2).then_some(overdraft)
    }

    /// QUE-44: returns true if a write that ends a job may grow the content, although others may not. It
    /// gets half of the room that they leave beyond the next snapshot.
    pub(crate) fn admits_follow_ups(&self, effect: Effect, pending: u64) -> bool {
        let needed = room_needed(self.live.saturating_add_signed(effect.growth));
        let unwritten = pending.saturating_add(effect.cost());
        let left = self.room.min(self.quorum_room).saturating_sub(unwritten);
        left >= needed.midpoint(self.snapshot_room(effect))
    }

    /// Returns the room that a snapshot needs after this write.
    fn snapshot_room(&self, effect: Effect) -> u64 {
        let live = self.live.saturating_add_signed(effect.growth);
        // The live size is an estimate, and a snapshot must also fit after an overdraft.
        live.saturating_add(live / 64 + limits::SEGMENT_STEP / 2 + self.overdraft_limit())
    }

    fn overdraft_limit(&self) -> u64 {
        let room = self.room.min(self.quorum_room);
        reserve_bytes(self.live).max(limits::RESERVE_LEAST_BYTES).min(room) / 8
    }

    /// Charges a write to the overdraft. A write that frees a share of the content may use that share
    /// of the room: at this rate, the content runs out before the room does.
    pub(crate) fn overdraft_after(&self, effect: Effect, overdraft: u64) -> u64 {
        let freed = effect.growth.min(0).unsigned_abs();
        let room = self.room.min(self.quorum_room).min(self.live);
        let earned = u128::from(freed) * u128::from(room) / u128::from(self.live.max(1));
        overdraft.saturating_add(effect.cost()).saturating_sub(earned as u64)
    }
}

impl Effect {
    /// Describes a write of `logged` bytes.
    #[must_use]
    pub const fn new(logged: u64, change: NetChange) -> Self {
        Self { logged, growth: change.bytes, adds_entries: change.entries > 0 }
    }

    /// Returns true if the write only makes values a little longer. A consumer has to move its cursor
    /// before it can free any space.
    pub(crate) const fn is_small_overwrite(self) -> bool {
        !self.adds_entries && self.growth <= SMALL_GROWTH_BYTES.cast_signed()
    }

    /// Returns true if the write adds more than a move does.
    pub(crate) fn grows(self) -> bool {
        self.growth > (self.logged / 64).min(SMALL_GROWTH_BYTES).cast_signed()
    }

    const fn cost(self) -> u64 {
        self.logged.saturating_add(limits::RUN_COST as u64)
    }
}

/// STORE-77: returns the room of a store that would have `room` alone, if another store of its volume
/// needs `withheld` more bytes of free space than it does.
///
/// The other store can only make it short. It then stops growing, but keeps the room for its own
/// snapshot, without which it could not give space back.
#[inline]
#[must_use]
pub fn shared_room(room: u64, withheld: u64, live: u64) -> u64 {
    // Other members compare the result with their own estimate of the live size.
    let short = room_needed(live) - live / 32 - limits::SEGMENT_STEP / 8;
    room.saturating_sub(withheld).max(short).min(room)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1_000_000;

    fn budget(live: u64, room: u64) -> Budget {
        Budget { live, stored: live, room, reserve: 0, quorum_room: u64::MAX }
    }

    fn insert(logged: u64, growth: i64) -> Effect {
        Effect { logged, growth, adds_entries: true }
    }

    /// Repeats a write until it is refused or the content is gone, without any compaction.
    fn repeat(mut budget: Budget, effect: Effect) -> Budget {
        let mut overdraft = 0;
        while budget.live > 0
            && let Some(after) = budget.admit(effect, 0, overdraft)
        {
            overdraft = after;
            budget.room -= effect.cost();
            budget.live = budget.live.saturating_add_signed(effect.growth);
        }
        budget
    }

    #[test]
    fn store_76_overwrites_leave_room_for_a_snapshot() {
        for logged in [10, 50_000, MB, 5 * MB] {
            let full = budget(40 * MB, room_needed(40 * MB) - 1);
            let after = repeat(full, insert(logged, 0));
            assert!(after.room < full.room && after.room > after.live, "{after:?}");
        }
    }

    #[test]
    fn store_76_without_room_for_a_snapshot_only_a_drain_continues() {
        let filled = budget(40 * MB, 4 * MB);
        assert_eq!(repeat(filled, insert(1_000, -49_000)).live, 0);
        for (logged, growth) in [(100, 0), (20_000, -30_000)] {
            let after = repeat(filled, insert(logged, growth));
            assert!((3 * MB..4 * MB).contains(&after.room), "{after:?}");
        }
    }

    #[test]
    fn store_76_only_a_move_or_an_overwrite_may_add_a_few_bytes() {
        let full = budget(40 * MB, room_needed(40 * MB) - 1);
        let admits = |logged, growth| full.admit(insert(logged, growth), 0, 0).is_some();
        assert!(admits(50_000, 20));
        assert!(!admits(50_000, 100) && !admits(50, 2));
        let overwrite = |growth| Effect { adds_entries: false, ..insert(50, growth) };
        assert_eq!([7, 64, 65].map(|it| full.admit(overwrite(it), 0, 0)), [Some(0), Some(0), None]);
        let after = repeat(full, overwrite(64));
        assert!(after.live > full.live && after.room > after.live, "a snapshot fits: {after:?}");
    }

    #[test]
    fn store_77_a_larger_store_stops_growth_but_no_snapshot() {
        for live in [0, MB, 500 * MB] {
            let shared = budget(live, shared_room(900 * MB, 2_000 * MB, live));
            assert!(!shared.admits_growth(0));
            assert_eq!(shared.admit(insert(1_000, 0), 0, 0), Some(0));
        }
        assert_eq!(shared_room(900 * MB, 100 * MB, MB), 800 * MB);
        assert_eq!(shared_room(1_000, 100 * MB, MB), 1_000);
    }
}
