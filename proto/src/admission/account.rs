//! The sizes of one store, and the decisions that follow from them.

use super::{Demand, MemberRoom, MemoryRoom, NodeRoom, Volume};
use crate::{
    compaction::{Budget, Effect, room_needed, shared_room},
    groups::Rejection,
    ids::PeerId,
    limits,
};

/// What one group or eventual collection takes on this node, and the room that it has left.
#[derive(Debug, Default)]
pub struct Account {
    live: Option<u64>,
    /// The bytes of the log and its snapshot, of the reserve, and of the snapshot that is being written.
    stored: u64,
    reserve: u64,
    staged: u64,
    reserve_use: ReserveUse,
    /// What the volume has recorded: the free space that the store needs while it is open, and the
    /// expected size of the snapshot that it writes.
    needed: Option<u64>,
    snapshot: Option<u64>,
    /// See [`Budget::admit`].
    overdraft: u64,
    /// The room at this store's last measurement, and the last one that was reported.
    room: Option<u64>,
    reported: Option<u64>,
    /// The room that a quorum of the other voters has (GRP-113).
    quorum_room: Option<u64>,
    /// True while the member keeps entries from the store, until there is room for them (GRP-135).
    is_postponing: bool,
    /// The memory that this node has left, and the least that another member has (MEM-04).
    own_memory: Option<NodeRoom>,
    others_memory: Option<(PeerId, MemberRoom)>,
    /// True if the member in `others_memory` limits writes as a worker (MEM-36).
    is_fullest_a_worker: bool,
    /// The least memory that the content takes on any member.
    content: u64,
    last_full: Option<FullMember>,
}

/// The member whose lack of memory has caused a refusal.
#[derive(Clone, Copy, Debug)]
enum FullMember {
    This,
    Other(PeerId),
}

/// How far a full disk has used the reserve (STORE-52).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ReserveUse {
    #[default]
    Unused,
    /// A part has been released, and the reserve is not complete again.
    Spent,
    /// A removal or a compaction may use the rest. `is_new` until a failed store has retried.
    Claimed { is_new: bool },
}

// --- writes --------------------------------------------------------------------------------

impl Account {
    /// Returns the [memory](Demand::memory) below which a write needs no further check, if the volume
    /// is ample. It is the maximum if nothing limits writes.
    #[must_use]
    pub fn allowance(&self) -> u64 {
        if self.is_spent() || !self.budget(&Volume::default()).is_ample() {
            return 0;
        }
        self.memory_room()
    }

    /// Returns the bytes by which the content may grow in the memory and on the disks that limit writes.
    #[must_use]
    pub fn room_bytes(&self, volume: &Volume) -> u64 {
        let Budget { live, room, quorum_room, .. } = self.budget(volume);
        // A byte of content also needs its room in the next snapshot.
        let on_disk = room.min(quorum_room).saturating_sub(room_needed(live)) / 2;
        self.memory_room().min(on_disk)
    }

    fn memory_room(&self) -> u64 {
        let rooms = self.own_memory.map(|own| own.room).into_iter().chain(self.others_room());
        rooms.map(|room| room.growth).fold(u64::MAX, u64::min)
    }

    /// Returns true if the write may grow the content.
    #[must_use]
    pub fn admits_growth(&self, volume: &Volume, demand: &Demand) -> bool {
        self.fits_memory(demand, None) && self.budget(volume).admits_growth(demand.pending_bytes)
    }

    /// Decides on a write that adds data. Where the content may not grow, it is admitted by its effect, if
    /// that is known (STORE-76, MEM-03).
    ///
    /// # Errors
    /// The reason for refusing the write.
    pub fn admit(
        &mut self,
        volume: &Volume,
        demand: &Demand,
        effect: Option<Effect>,
    ) -> Result<(), Rejection> {
        if !self.fits_memory(demand, effect) {
            let other = self.others_memory.filter(|_| self.fits_own_memory(demand, effect));
            self.last_full =
                Some(other.map_or(FullMember::This, |(peer, _)| FullMember::Other(peer)));
            return Err(Rejection::MemoryFull);
        }
        let budget = self.budget(volume);
        if budget.admits_growth(demand.pending_bytes) {
            return Ok(());
        }
        let effect = effect.ok_or(Rejection::DiskFull)?;
        if demand.ends_job && effect.grows() {
            // The shared room includes what another store needs, which growth must not take.
            let alone = volume.available.saturating_add(self.reserve);
            let budget = Budget { room: alone.saturating_sub(self.withheld(volume)), ..budget };
            let fits = budget.admits_follow_ups(effect, demand.pending_bytes);
            return if fits { Ok(()) } else { Err(Rejection::DiskFull) };
        }
        let overdraft = budget.admit(effect, demand.pending_bytes, self.overdraft);
        self.overdraft = overdraft.ok_or(Rejection::DiskFull)?;
        if effect.growth < 0 {
            self.claim_reserve();
        }
        Ok(())
    }

    fn fits_memory(&self, demand: &Demand, effect: Option<Effect>) -> bool {
        let is_worker = self.is_fullest_a_worker;
        // A diskless worker announces a third of its room, which must not bar large jobs from an empty queue.
        let fits = |room| demand.fits(room, 0, effect) || is_worker && demand.fits_alone(room);
        self.fits_own_memory(demand, effect) && self.others_room().is_none_or(fits)
    }

    fn fits_own_memory(&self, demand: &Demand, effect: Option<Effect>) -> bool {
        let resident = |own: NodeRoom| if own.is_measured { demand.pending_bytes } else { 0 };
        self.own_memory.is_none_or(|own| demand.fits(own.room, resident(own), effect))
    }

    /// Records that the group has refused a write for lack of memory after this account admitted it:
    /// this member if it `is_behind`, and otherwise the leader on behalf of the fullest voter.
    pub fn on_refused_by_group(&mut self, is_behind: bool, is_voter: bool) {
        let own = self.own_memory.filter(|_| is_voter).map(|own| own.room.rewrites);
        self.last_full = match self.others_memory {
            _ if is_behind => Some(FullMember::This),
            Some((peer, theirs)) if own.is_none_or(|own| theirs.room.rewrites < own) => {
                Some(FullMember::Other(peer))
            }
            _ => own.map(|_| FullMember::This),
        };
    }

    /// MEM-34: returns the member that lacked the memory for the last write that was refused for that.
    #[must_use]
    pub fn last_full_member(&self, me: PeerId) -> Option<PeerId> {
        self.last_full.map(|member| match member {
            FullMember::This => me,
            FullMember::Other(peer) => peer,
        })
    }

    fn others_room(&self) -> Option<MemoryRoom> {
        self.others_memory.map(|(_, others)| others.with_content(self.content))
    }

    /// Records the memory that this node has left, or that it has no limit.
    pub fn set_own_memory(&mut self, own: Option<NodeRoom>) {
        self.own_memory = own.map(|own| NodeRoom { content: self.content, ..own });
    }

    /// Records the least memory that the content takes on any member. Returns true if that changes
    /// [`own_memory`](Self::own_memory), which it does only in steps that are worth telling others.
    pub fn set_content(&mut self, bytes: u64) -> bool {
        self.content = bytes;
        let is_outdated = |own: NodeRoom| own.content.abs_diff(bytes) > own.room.growth / 8 + 4_096;
        let has_changed = self.own_memory.is_some_and(is_outdated);
        if has_changed {
            self.set_own_memory(self.own_memory);
        }
        has_changed
    }

    /// Returns the memory that this node has left, if it has a limit.
    #[must_use]
    pub const fn own_memory(&self) -> Option<NodeRoom> {
        self.own_memory
    }

    /// Records the least memory that another member has left and which member that is, or that none
    /// has a limit.
    pub const fn set_others_memory(&mut self, room: Option<(PeerId, MemberRoom)>) {
        self.others_memory = room;
    }

    /// Records whether that member limits writes as a worker (MEM-36).
    pub const fn set_fullest_is_worker(&mut self, is_worker: bool) {
        self.is_fullest_a_worker = is_worker;
    }

    /// MEM-24: returns the other member with the least memory, if this node's content leaves it full.
    #[must_use]
    pub fn full_voter(&self) -> Option<PeerId> {
        let (peer, room) = self.others_memory?;
        room.caught_up(self.content).is_used_up().then_some(peer)
    }

    /// Returns the disk space that this node has left before it refuses new data, if that is known.
    #[must_use]
    pub fn disk_room(&self, volume: &Volume) -> Option<u64> {
        let room = self.budget(volume).room;
        (volume.available != u64::MAX).then(|| room.saturating_sub(room_needed(self.live())))
    }

    /// Returns true if removals have to [`repay`](Self::repay).
    #[must_use]
    pub const fn is_overdrawn(&self) -> bool {
        self.overdraft > 0
    }

    /// Lets a removal pay the overdraft back.
    pub fn repay(&mut self, volume: &Volume, effect: Effect) {
        let after = self.budget(volume).overdraft_after(effect, self.overdraft);
        self.overdraft = self.overdraft.min(after);
    }

    /// Records the room of the other voters, or that it limits no write.
    pub const fn set_quorum_room(&mut self, bytes: Option<u64>) {
        self.quorum_room = bytes;
    }

    fn budget(&self, volume: &Volume) -> Budget {
        let (live, reserve) = (self.live(), self.reserve);
        let alone = volume.available.saturating_add(reserve);
        Budget {
            live,
            stored: self.stored,
            room: shared_room(alone, self.withheld(volume), live),
            reserve,
            quorum_room: self.quorum_room.unwrap_or(u64::MAX),
        }
    }
}

// --- sizes ---------------------------------------------------------------------------------

impl Account {
    /// Makes the store's needs count on its volume.
    pub fn join(&mut self, volume: &mut Volume) {
        if self.needed.is_none() {
            self.needed = Some(0);
            volume.add_need(0);
        }
    }

    /// Leaves the volume, because the store is closed.
    pub fn leave(&mut self, volume: &mut Volume) {
        self.end_snapshot(volume);
        if let Some(needed) = self.needed.take() {
            volume.remove_need(needed);
        }
    }

    /// Records the live size. Returns false, and keeps the old one, if it has hardly changed.
    pub fn set_live(&mut self, volume: &mut Volume, bytes: u64) -> bool {
        let has_changed = self.live.is_none_or(|live| live.abs_diff(bytes) > live / 32 + 4_096);
        if has_changed {
            self.live = Some(bytes);
            self.share_need(volume);
        }
        has_changed
    }

    /// Records the size of the log and its snapshot.
    pub fn set_stored(&mut self, volume: &mut Volume, bytes: u64) {
        self.stored = bytes;
        self.share_need(volume);
    }

    /// Follows a measurement of the volume. Returns the room if it has changed enough to be reported.
    pub fn on_measured(&mut self, volume: &Volume) -> Option<u64> {
        let Budget { live, room, quorum_room, .. } = self.budget(volume);
        self.room = Some(room);
        if room.min(quorum_room) >= room_needed(live) {
            self.overdraft = 0;
        }
        let reported = self.reported.unwrap_or(u64::MAX);
        let crosses = |limit| (room < limit) != (reported < limit);
        let is_news =
            room.abs_diff(reported) > room / 16 || crosses(room_needed(live)) || crosses(live);
        is_news.then(|| *self.reported.insert(room))
    }

    /// Records whether the store lacks entries that its member has applied.
    pub const fn set_postponing(&mut self, is_postponing: bool) {
        self.is_postponing = is_postponing;
    }

    /// Returns true if the store lacks entries that its member has applied.
    #[must_use]
    pub const fn is_postponing(&self) -> bool {
        self.is_postponing
    }

    /// Returns the live size, or zero if it is unknown.
    #[must_use]
    pub fn live(&self) -> u64 {
        self.live.unwrap_or(0)
    }

    /// Returns the bytes of the log and its snapshot.
    #[must_use]
    pub const fn stored(&self) -> u64 {
        self.stored
    }

    /// Returns the bytes of all files.
    #[must_use]
    pub const fn disk_bytes(&self) -> u64 {
        self.stored + self.reserve + self.staged
    }

    /// Returns the free space that the reserve must leave to a larger store.
    #[must_use]
    pub fn withheld(&self, volume: &Volume) -> u64 {
        volume.needed().saturating_sub(self.needed.unwrap_or(0))
    }

    /// Returns true if the disk lacks the room for the next snapshot (GRP-113).
    #[must_use]
    pub fn is_nearly_full(&self, volume: &Volume) -> bool {
        self.budget(volume).room < room_needed(self.live())
    }

    /// Returns true while the store has to notice when space is freed. The margin is for other members,
    /// which refuse writes by the last report.
    #[must_use]
    pub fn is_short(&self) -> bool {
        let needed = room_needed(self.live());
        self.room.is_some_and(|room| room < needed.saturating_add(needed / 4)) || self.is_postponing
    }

    /// Returns true if a store of `stored` bytes has changed enough for another measurement.
    #[must_use]
    pub fn is_stale(&self, stored: u64) -> bool {
        let step = (self.room.unwrap_or(u64::MAX) / 32).min(limits::SEGMENT_STEP * 4);
        self.stored == 0 || self.stored.abs_diff(stored) > step
    }

    /// Tells the volume how much free space this store needs besides its reserve.
    fn share_need(&mut self, volume: &mut Volume) {
        let bytes = room_needed(self.live()).saturating_sub(self.reserve);
        if let Some(needed) = self.needed.as_mut().filter(|needed| **needed != bytes) {
            volume.remove_need(core::mem::replace(needed, bytes));
            volume.add_need(bytes);
        }
    }
}

// --- the reserve ---------------------------------------------------------------------------

impl Account {
    /// Records the size of the reserve's files.
    pub const fn set_reserve(&mut self, bytes: u64) {
        self.reserve = bytes;
    }

    /// Records that a part of the reserve is released. Returns true if it is the first.
    pub fn spend_reserve(&mut self) -> bool {
        let is_first = !self.is_spent();
        if is_first {
            self.reserve_use = ReserveUse::Spent;
        }
        is_first
    }

    /// Lets the store use all of its reserve if the disk is full.
    pub fn claim_reserve(&mut self) {
        if self.reserve_use == ReserveUse::Spent {
            self.reserve_use = ReserveUse::Claimed { is_new: true };
        }
    }

    /// Returns true once after a claim, for which a failed store should be reopened at once.
    pub const fn take_retry(&mut self) -> bool {
        match &mut self.reserve_use {
            ReserveUse::Claimed { is_new } => core::mem::replace(is_new, false),
            _ => false,
        }
    }

    /// Records that the reserve is complete.
    pub const fn on_reserve_complete(&mut self) {
        self.reserve_use = ReserveUse::Unused;
    }

    /// Returns true from the first use of the reserve until it is complete again.
    #[must_use]
    pub fn is_spent(&self) -> bool {
        self.reserve_use != ReserveUse::Unused
    }

    /// Returns true if a removal or a compaction may use the rest of the reserve.
    #[must_use]
    pub const fn is_claimed(&self) -> bool {
        matches!(self.reserve_use, ReserveUse::Claimed { .. })
    }
}

// --- snapshots -----------------------------------------------------------------------------

impl Account {
    /// Returns false if a snapshot is known not to fit.
    #[must_use]
    pub fn fits_snapshot(&self, volume: &Volume) -> bool {
        self.live() <= self.budget(volume).room
    }

    /// Returns true if background work may take its time: the disk has room for the log to grow, and
    /// for another store's snapshot beside this one's (STORE-78), and no write waits for it (MEM-05).
    #[must_use]
    pub fn has_slack(&self, volume: &Volume) -> bool {
        self.has_slack_without(volume, 0)
    }

    /// Returns true if there is slack even if a new snapshot gives nothing back, because the files that
    /// it replaces are freed later.
    #[must_use]
    pub fn can_free_later(&self, volume: &Volume) -> bool {
        self.has_slack_without(volume, self.staged)
    }

    fn has_slack_without(&self, volume: &Volume, bytes: u64) -> bool {
        let Budget { live, room, .. } = self.budget(volume);
        let slack = live.saturating_add(bytes).saturating_add(2 * limits::COMMANDS_BYTES);
        let is_awaited = self.own_memory.is_some_and(|own| own.is_tight);
        !self.is_spent() && !is_awaited && room >= room_needed(live).saturating_add(slack)
    }

    /// STORE-78: begins a snapshot, or returns false if it should wait for those of other stores. One
    /// that `has_waited` also waits until the files that they have replaced are gone.
    pub fn take_turn(&mut self, volume: &mut Volume, free: u64, has_waited: bool) -> bool {
        self.set_snapshot(volume, None);
        let (live, room) = (self.live(), free.saturating_add(self.reserve));
        let begins = match volume.unwritten() {
            Some(unwritten) => room >= room_needed(live.saturating_add(unwritten)),
            None => !has_waited || room >= live,
        };
        self.set_snapshot(volume, begins.then_some(live));
        begins
    }

    /// Records the start of a snapshot, which replaces any that was staged.
    pub fn restart_snapshot(&mut self, volume: &mut Volume) {
        self.end_snapshot(volume);
        self.set_snapshot(volume, Some(self.live()));
    }

    /// Records that a part of the snapshot was written.
    pub const fn on_staged(&mut self, volume: &mut Volume, bytes: u64) {
        self.staged += bytes;
        volume.staged += bytes;
    }

    /// Records that the snapshot has replaced the log or was given up. Returns false if there was none.
    pub fn end_snapshot(&mut self, volume: &mut Volume) -> bool {
        let was_staging = self.snapshot.is_some() || self.staged > 0;
        volume.staged = volume.staged.saturating_sub(core::mem::take(&mut self.staged));
        self.set_snapshot(volume, None);
        was_staging
    }

    const fn set_snapshot(&mut self, volume: &mut Volume, expected: Option<u64>) {
        if let Some(before) = core::mem::replace(&mut self.snapshot, expected) {
            volume.remove_snapshot(before);
        }
        if let Some(expected) = expected {
            volume.add_snapshot(expected);
        }
    }
}

#[cfg(test)]
mod tests;
