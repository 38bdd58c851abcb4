//! When obsolete data is worth a snapshot, and how much room a store needs (ADR 0029). The rules
//! are the same for groups and eventual collections.
//!
//! The *live size* is about the size that a snapshot would have now. The *room* of a store is the
//! free space of its volume, plus its reserve and what is written of snapshots. A larger store on the
//! volume reduces it.

mod admission;

pub use self::admission::{Budget, Effect, shared_room};
use crate::{limits, time::Instant};

/// STORE-52: returns the size of the reserve that a store of `bytes` keeps.
#[must_use]
pub fn reserve_bytes(bytes: u64) -> u64 {
    if bytes < limits::RESERVE_FROM_BYTES {
        return 0;
    }
    (bytes / 4).next_power_of_two().clamp(limits::RESERVE_LEAST_BYTES, limits::RESERVE_BYTES)
}

/// STORE-51: returns the room that a store needs to take a snapshot and keep its reserve.
#[must_use]
pub fn room_needed(live: u64) -> u64 {
    live.saturating_add(live / 16 + 2 * limits::SEGMENT_STEP + reserve_bytes(live))
}

/// STORE-51: returns true if most of a store is garbage and a snapshot fits. A compaction is then
/// due, and writes wait for it instead of being refused.
pub(crate) const fn will_compact(live: u64, stored: u64, room: u64) -> bool {
    live <= room
        && stored.saturating_sub(live) > live.saturating_add(2 * limits::GARBAGE_LEAST_BYTES)
}

/// Estimates how much of a snapshot and the log after it is obsolete.
///
/// The estimate compares live sizes only with each other, so an error in them cannot cause one
/// snapshot after another.
#[derive(Debug, Default)]
pub(crate) struct Garbage {
    live: Option<u64>,
    room: Option<u64>,
    /// The memory that is left, if the log is kept there.
    memory_room: Option<u64>,
    /// The live size at the snapshot, and the highest since.
    base: u64,
    peak: u64,
    /// The bytes of the log after the snapshot.
    logged: u64,
    /// The attempts since the last snapshot, and the live size at the latest.
    attempts: u32,
    attempted: u64,
    due: Option<Instant>,
    /// True from an eviction until the next attempt.
    is_hastened: bool,
}

impl Garbage {
    pub(crate) fn set_live(&mut self, bytes: u64) {
        (self.live, self.peak) = (Some(bytes), self.peak.max(bytes));
    }

    /// Returns the live size, or zero if it is unknown.
    pub(crate) fn live(&self) -> u64 {
        self.live.unwrap_or(0)
    }

    pub(crate) const fn set_room(&mut self, bytes: u64) {
        self.room = Some(bytes);
    }

    pub(crate) const fn set_memory_room(&mut self, bytes: Option<u64>) {
        self.memory_room = bytes;
    }

    pub(crate) const fn on_logged(&mut self, bytes: u64) {
        self.logged += bytes;
    }

    /// Records the start of a snapshot, and returns the bytes of the log that it covers.
    pub(crate) fn on_attempt(&mut self) -> u64 {
        self.is_hastened = false;
        self.attempts = self.attempts.saturating_add(1);
        (self.attempted, self.due) = (self.live.unwrap_or(0), None);
        self.logged
    }

    /// Records a snapshot of this live size that covers so many bytes of the log.
    pub(crate) fn on_snapshot(&mut self, live: u64, covered: u64) {
        (self.base, self.peak) = (live, live.max(self.live.unwrap_or(0)));
        (self.logged, self.attempts, self.due) = (self.logged.saturating_sub(covered), 0, None);
    }

    /// GRP-109: returns true if a snapshot is due. It is so after `delays` times
    /// [`limits::GARBAGE_DELAY`], or with `prompt` at once if there is much to gain.
    pub(crate) fn poll(&mut self, now: Instant, delays: u32, prompt: bool) -> bool {
        if !self.is_worth_a_snapshot() || !self.fits() {
            self.pause();
            return false;
        }
        let live = self.live.unwrap_or(u64::MAX);
        let much = limits::SNAPSHOT_AFTER_LEAST_BYTES.min(self.room.unwrap_or(u64::MAX) / 4);
        // A snapshot that failed is worth another attempt at once only if it has become much smaller.
        let failures = if live < self.attempted / 2 { 0 } else { self.attempts.min(6) };
        let next = now + limits::GARBAGE_DELAY * (delays << failures);
        let is_urgent = self.is_hastened || self.is_pressing() || self.bytes() > much;
        let is_due = prompt && is_urgent && failures == 0 || self.due.is_some_and(|at| at <= now);
        self.due = Some(self.due.filter(|_| !is_due).map_or(next, |due| due.min(next)));
        is_due
    }

    /// MEM-28: returns the garbage if it exceeds the live size, and a snapshot waits only for its delay.
    pub(crate) fn overdue_bytes(&self) -> u64 {
        let bytes = self.bytes();
        if bytes > self.live() && self.is_worth_a_snapshot() { bytes } else { 0 }
    }

    /// Ends that delay, because the node needs the memory.
    pub(crate) const fn hasten(&mut self) {
        self.is_hastened = true;
    }

    pub(crate) const fn is_hastened(&self) -> bool {
        self.is_hastened
    }

    /// Stops the timer, because no snapshot can be taken now.
    pub(crate) const fn pause(&mut self) {
        self.due = None;
    }

    pub(crate) const fn deadline(&self) -> Option<Instant> {
        self.due
    }

    /// Returns false if a snapshot is known not to fit on the disk.
    pub(crate) fn fits(&self) -> bool {
        !self.lacks(|live| live)
    }

    /// GRP-135: returns the bytes by which the log may grow, and leave room for a snapshot. Returns
    /// `None` if there is no such room now.
    pub(crate) fn room_for_log(&self) -> Option<u64> {
        let (live, room) = self.live.zip(self.room)?;
        let spare = room.checked_sub(live.saturating_add(live / 64 + limits::SEGMENT_STEP / 2))?;
        // The log stops early enough that its last blocks do not take that room.
        Some(spare.saturating_sub(limits::SEGMENT_STEP / 2))
    }

    /// GRP-135: returns the bytes of new entries that fit, even if they and the `unapplied` bytes of
    /// earlier ones enlarge the snapshot by as much.
    pub(crate) fn write_budget(&self, unapplied: u64) -> u64 {
        self.room_for_log().unwrap_or(0).saturating_sub(unapplied) / 2
    }

    /// GRP-135: returns true if the log could take the room of a snapshot. Sizes are reported late, so
    /// that includes a snapshot which no longer fits, unless most of its room is gone.
    pub(crate) fn has_room_to_keep(&self) -> bool {
        self.is_scarce() && !self.lacks(|live| (live / 2).max(limits::SEGMENT_STEP))
    }

    /// Returns true if the disk can take so many bytes of entries, whatever that leaves.
    pub(crate) fn has_room_for(&self, bytes: u64) -> bool {
        self.room.is_none_or(|room| bytes <= room)
    }

    /// Returns the bytes of postponed entries that are worth a snapshot. Fewer are within the budget of
    /// a disk that is not short of room.
    pub(crate) fn least_gain(&self) -> u64 {
        (self.live() / 64).max(limits::SEGMENT_STEP / 2)
    }

    /// Returns true if the state has lost half of its size since the snapshot.
    pub(crate) fn has_shrunk(&self) -> bool {
        self.live.is_some_and(|live| live < self.peak / 2)
    }

    /// Returns true if there is no room for the usual amount of obsolete data.
    pub(crate) fn is_tight(&self) -> bool {
        self.lacks(|live| live.saturating_mul(2).saturating_add(limits::COMMANDS_BYTES))
            || self.lacks_memory(self.live() / 8)
    }

    /// Returns true if the commands in flight, and `unwritten` bytes that wait for the disk, could take
    /// the room that a snapshot needs.
    pub(crate) fn is_contended(&self, unwritten: u64) -> bool {
        self.lacks(|live| live.saturating_add(limits::COMMANDS_BYTES + unwritten))
    }

    /// Returns true if the disk has no room for more data.
    pub(crate) fn is_short(&self) -> bool {
        self.lacks(room_needed)
    }

    /// Returns true if a member with so much room can fetch this snapshot, replay the log after it, and
    /// take the next one.
    pub(crate) fn can_follow(&self, room: u64) -> bool {
        room >= self.live.unwrap_or(0).saturating_mul(2).saturating_add(self.logged)
    }

    /// GRP-113: returns the room if it may be too small for what other members write, or for the log
    /// that a leader keeps during a fetch.
    pub(crate) fn scarce_room(&self) -> Option<u64> {
        let (live, room) = self.live.zip(self.room).filter(|_| self.is_scarce())?;
        (!will_compact(live, self.base.saturating_add(self.logged), room)).then_some(room)
    }

    /// GRP-40: returns true if the log is short enough, and the disk large enough, for a snapshot to wait.
    pub(crate) fn can_wait(&self) -> bool {
        let is_measured = self.live.is_some() && self.room.is_some();
        is_measured && !self.is_scarce() && self.logged < limits::SNAPSHOT_INTERVAL_BYTES
    }

    fn is_scarce(&self) -> bool {
        let kept = limits::SNAPSHOT_PATIENCE * limits::SNAPSHOT_AFTER_BYTES;
        self.lacks(|live| live.saturating_mul(4).saturating_add(kept))
    }

    /// Returns true if there is ample room, and too little garbage to start the timer.
    pub(crate) fn is_negligible(&self) -> bool {
        !self.is_scarce() && !self.is_short() && !self.is_worth_a_snapshot()
    }

    fn is_worth_a_snapshot(&self) -> bool {
        let garbage = self.bytes();
        let live = self.live.unwrap_or(u64::MAX);
        let worth = || {
            if self.is_pressing() {
                // Writes that do not grow go on, and must not use up the margin of `room_needed`.
                live / 32
            } else if self.is_tight() {
                live / 4
            } else {
                live.saturating_add(live / 4)
            }
        };
        garbage > limits::GARBAGE_LEAST_BYTES && garbage > worth()
    }

    /// Returns the stored bytes that a snapshot would free.
    fn bytes(&self) -> u64 {
        self.base.saturating_add(self.logged).saturating_sub(self.live.unwrap_or(u64::MAX))
    }

    fn is_pressing(&self) -> bool {
        self.is_short() || self.lacks_memory(self.live.unwrap_or(u64::MAX) / 64)
    }

    fn lacks_memory(&self, needed: u64) -> bool {
        self.memory_room.is_some_and(|room| room <= needed)
    }

    fn lacks(&self, needed: impl FnOnce(u64) -> u64) -> bool {
        self.live.zip(self.room).is_some_and(|(live, room)| room < needed(live))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1_000_000;

    fn holding(live: u64) -> Garbage {
        let mut garbage = Garbage::default();
        garbage.set_live(live);
        garbage.on_snapshot(live, 0);
        garbage
    }

    /// Overwrites until a snapshot is due at once, and returns the megabytes that it took.
    fn overwritten(garbage: &mut Garbage) -> Option<u64> {
        (1..=1_000).find(|_| {
            garbage.on_logged(MB);
            garbage.poll(Instant::ZERO, 1, true)
        })
    }

    #[test]
    fn grp_109_the_log_follows_the_live_size_and_the_room() {
        assert_eq!(overwritten(&mut holding(300 * MB)), Some(376));
        assert_eq!(overwritten(&mut holding(10_000)), Some(5));
        assert_eq!(overwritten(&mut Garbage::default()), None, "the live size is unknown");
        for (room, due) in [(500 * MB, Some(76)), (320 * MB, Some(10)), (299 * MB, None)] {
            let mut garbage = holding(300 * MB);
            garbage.set_room(room);
            assert_eq!(overwritten(&mut garbage), due);
        }
    }

    #[test]
    fn grp_109_new_data_is_not_garbage() {
        let mut garbage = holding(0);
        for live in 1..500 {
            garbage.on_logged(MB + 100);
            garbage.set_live(live * MB);
            assert!(!garbage.poll(Instant::ZERO, 1, true) && garbage.deadline().is_none());
        }
        garbage.set_live(0);
        assert!(garbage.has_shrunk() && garbage.poll(Instant::ZERO, 1, true));
    }

    #[test]
    fn grp_109_failures_back_off_until_the_state_shrinks() {
        let mut garbage = holding(300 * MB);
        garbage.set_live(100 * MB);
        for delays in [2, 4, 8] {
            garbage.on_attempt();
            assert!(!garbage.poll(Instant::ZERO, 1, true));
            assert_eq!(garbage.deadline(), Some(Instant::ZERO + limits::GARBAGE_DELAY * delays));
        }
        garbage.set_live(0);
        assert!(garbage.poll(Instant::ZERO, 1, true));
        garbage.on_attempt();
        assert!(!garbage.poll(Instant::ZERO, 1, true), "an empty state cannot shrink");
    }
}
