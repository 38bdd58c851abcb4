//! The room that a store has on its disk, shared by the store and the handles that write to it.

use std::{
    fmt,
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{
            AtomicBool, AtomicU64,
            Ordering::{Relaxed, SeqCst},
        },
    },
};

use metrics::Gauge;
use mosaik_proto::{
    compaction::{Budget, Effect, room_needed, shared_room},
    limits,
};

use super::{
    disk::{Disk, FreeSpace},
    volume::{Share, Wake},
};
use crate::{allocator::record_turnover, sync::watch::lock};

/// Stands for a size that is not known.
const UNKNOWN: u64 = u64::MAX;

/// Keeps the sizes from which a [`Budget`] decides on writes. Not a stable API.
///
/// The sizes are estimates, so none needs to be ordered with another.
pub struct Space {
    free: OnceLock<FreeSpace>,
    share: OnceLock<Share>,
    wake: OnceLock<Wake>,
    on_room: OnceLock<Box<dyn Fn(u64) + Send + Sync>>,
    live: AtomicU64,
    /// The bytes of the log and its snapshot.
    pub(super) stored: AtomicU64,
    /// The bytes of the reserve, and of the snapshot that is being written.
    pub(super) reserve: AtomicU64,
    staged: AtomicU64,
    /// True from the start of a snapshot until it has replaced the log or was given up.
    is_staging: AtomicBool,
    /// See [`Budget::admit`].
    overdraft: AtomicU64,
    /// The room at this store's last measurement, and the last one that was reported.
    room: AtomicU64,
    reported: AtomicU64,
    /// The room that a quorum of the other voters has (GRP-113).
    quorum_room: AtomicU64,
    /// True while the member keeps entries from the store, until there is room for them (GRP-135).
    is_postponing: AtomicBool,
    /// True from the first use of the reserve until it is complete again.
    pub(super) spent: AtomicBool,
    /// True if a removal or a compaction may use the rest of the reserve.
    pub(super) claimed: AtomicBool,
    /// True if a failed store should be reopened at once, because of that claim.
    pub(super) retry: AtomicBool,
    gauges: Mutex<Option<SizeGauges>>,
}

/// The gauges of a store's live size and of its files.
#[derive(Debug)]
pub(crate) struct SizeGauges {
    pub(crate) live: Gauge,
    pub(crate) disk: Gauge,
}

/// Keeps the [`SizeGauges`] of a store up to date until it is dropped, which removes their series.
#[derive(Debug)]
pub(crate) struct Exported(Arc<Space>);

impl Drop for Exported {
    fn drop(&mut self) {
        lock(&self.0.gauges).take();
        // The state is freed when its group or collection closes.
        record_turnover(self.0.live());
    }
}

impl Default for Space {
    fn default() -> Self {
        Self {
            free: OnceLock::new(),
            share: OnceLock::new(),
            wake: OnceLock::new(),
            on_room: OnceLock::new(),
            live: AtomicU64::new(UNKNOWN),
            stored: AtomicU64::new(0),
            reserve: AtomicU64::new(0),
            staged: AtomicU64::new(0),
            is_staging: AtomicBool::new(false),
            overdraft: AtomicU64::new(0),
            room: AtomicU64::new(UNKNOWN),
            reported: AtomicU64::new(UNKNOWN),
            quorum_room: AtomicU64::new(UNKNOWN),
            is_postponing: AtomicBool::new(false),
            spent: AtomicBool::new(false),
            claimed: AtomicBool::new(false),
            retry: AtomicBool::new(false),
            gauges: Mutex::default(),
        }
    }
}

impl Space {
    /// Makes the store keep a reserve, and call `on_room` when its room has changed noticeably.
    pub fn subscribe(&self, on_room: impl Fn(u64) + Send + Sync + 'static) {
        self.on_room.get_or_init(|| Box::new(on_room));
    }

    /// Starts to update the gauges.
    pub(crate) fn export(self: &Arc<Self>, gauges: SizeGauges) -> Exported {
        lock(&self.gauges).insert(gauges).live.set(self.live() as f64);
        self.export_disk();
        Exported(Arc::clone(self))
    }

    /// Records the live size. Returns false, and keeps the old one, if it has hardly changed.
    pub fn set_live(&self, bytes: u64) -> bool {
        if let Some(gauges) = &*lock(&self.gauges) {
            gauges.live.set(bytes as f64);
        }
        let before = self.live.load(Relaxed);
        let changed = before == UNKNOWN || before.abs_diff(bytes) > before / 32 + 4_096;
        if changed {
            record_turnover(self.live().abs_diff(bytes));
            self.live.store(bytes, Relaxed);
            self.share_need();
        }
        changed
    }

    /// Returns false if a write must be refused. `pending` returns the bytes of earlier writes that
    /// are not on disk yet, and `effect` gets the result of `adds_data`. No closure is called while
    /// the disk has plenty of room.
    #[inline]
    pub(crate) fn admits(
        &self,
        pending: impl FnOnce() -> u64,
        adds_data: impl FnOnce() -> bool,
        effect: impl FnOnce(bool) -> Option<Effect>,
    ) -> bool {
        let budget = self.budget();
        let is_spent = self.spent.load(Relaxed);
        if !is_spent && budget.is_ample() {
            return true;
        }
        let pending = pending();
        if !is_spent && budget.admits_growth(pending) {
            return true;
        }
        if !adds_data() {
            self.admit_removal(&budget, || effect(false));
            return true;
        }
        // Space may have been freed a moment ago. Only writes to a full disk pay for this call.
        self.measure_volume();
        let budget = self.budget();
        budget.admits_growth(pending)
            || effect(true).is_some_and(|effect| self.admits_effect(&budget, effect, pending))
    }

    /// A removal is never refused, and pays the overdraft back.
    fn admit_removal(&self, budget: &Budget, effect: impl FnOnce() -> Option<Effect>) {
        self.claim();
        if self.overdraft.load(Relaxed) > 0
            && let Some(effect) = effect()
        {
            let repaid = |overdraft| Some(budget.overdraft_after(effect, overdraft).min(overdraft));
            let _ = self.overdraft.fetch_update(Relaxed, Relaxed, repaid);
        }
    }

    fn admits_effect(&self, budget: &Budget, effect: Effect, pending: u64) -> bool {
        let admit = |overdraft| budget.admit(effect, pending, overdraft);
        let is_admitted = self.overdraft.fetch_update(Relaxed, Relaxed, admit).is_ok();
        if is_admitted && effect.growth < 0 {
            self.claim();
        }
        is_admitted
    }

    pub(crate) fn set_quorum_room(&self, bytes: Option<u64>) {
        self.quorum_room.store(bytes.unwrap_or(UNKNOWN), Relaxed);
    }

    /// Makes the store measure its room although it gets no writes.
    pub(crate) fn set_postponing(&self, is_postponing: bool) {
        self.is_postponing.store(is_postponing, SeqCst);
        if let Some(wake) = self.wake.get().filter(|_| is_postponing) {
            wake();
        }
    }

    /// Returns true if the store lacks entries that its member has applied.
    pub(crate) fn is_postponing(&self) -> bool {
        self.is_postponing.load(SeqCst)
    }

    /// Returns true if the disk lacks the room for the next snapshot (GRP-113).
    pub(crate) fn is_nearly_full(&self) -> bool {
        self.budget().room < room_needed(self.live())
    }

    /// Lets the store use all of its reserve if the disk is full.
    pub(crate) fn claim(&self) {
        if self.spent.load(Relaxed) && !self.claimed.swap(true, Relaxed) {
            self.retry.store(true, Relaxed);
        }
    }

    /// Returns false if a snapshot is known not to fit.
    pub(crate) fn fits_snapshot(&self) -> bool {
        self.live() <= self.budget().room
    }

    #[inline]
    fn budget(&self) -> Budget {
        let live = self.live();
        let reserve = self.reserve.load(Relaxed);
        let room = self.share.get().map_or(UNKNOWN, |share| {
            shared_room(share.available().saturating_add(reserve), share.withheld(), live)
        });
        let stored = self.stored.load(Relaxed);
        Budget { live, stored, room, reserve, quorum_room: self.quorum_room.load(Relaxed) }
    }

    fn measure_volume(&self) {
        if let Some(share) = self.share.get() {
            share.set_free(self.free());
        }
    }

    /// Tells the volume how much free space this store needs besides its reserve.
    fn share_need(&self) {
        if let Some(share) = self.share.get() {
            share.set_needed(room_needed(self.live()).saturating_sub(self.reserve.load(Relaxed)));
        }
    }

    // --- used by the store -----------------------------------------------------------------

    pub(super) fn is_subscribed(&self) -> bool {
        self.on_room.get().is_some()
    }

    pub(super) fn set_wake(&self, wake: Wake) {
        self.wake.get_or_init(|| wake);
    }

    /// Joins the budget of the disk's volume, if its free space can be measured.
    pub(super) fn join_volume(&self, disk: &dyn Disk) {
        let Some(free) = disk.free_space() else { return };
        self.free.get_or_init(|| free);
        let device = disk.device().filter(|_| self.free() != UNKNOWN);
        self.share.get_or_init(|| Share::join(device, self.free(), self.wake.get().cloned()));
    }

    pub(super) fn leave_volume(&self) {
        self.end_snapshot();
        if let Some(share) = self.share.get() {
            share.leave();
        }
    }

    pub(super) fn live(&self) -> u64 {
        Some(self.live.load(Relaxed)).filter(|live| *live != UNKNOWN).unwrap_or(0)
    }

    /// Returns the free space of the volume, or the maximum if that is not known.
    pub(super) fn free(&self) -> u64 {
        self.free.get().and_then(|free| free()).unwrap_or(UNKNOWN)
    }

    /// Returns the free space that the reserve must leave to a larger store.
    pub(super) fn withheld(&self) -> u64 {
        self.share.get().map_or(0, Share::withheld)
    }

    /// Returns true while the store has to notice when space is freed. The margin is for other members,
    /// which refuse writes by the last report.
    pub(super) fn is_short(&self) -> bool {
        let needed = room_needed(self.live());
        self.room.load(Relaxed) < needed.saturating_add(needed / 4) || self.is_postponing()
    }

    /// Returns true if background work may take its time: the disk has room for the log to grow, and
    /// for another store's snapshot beside this one's (STORE-78).
    pub(super) fn has_slack(&self) -> bool {
        self.has_slack_without(0)
    }

    /// Returns true if there is slack even if a new snapshot gives nothing back, because the files that
    /// it replaces are freed later.
    pub(super) fn can_free_later(&self) -> bool {
        self.has_slack_without(self.staged.load(Relaxed))
    }

    fn has_slack_without(&self, bytes: u64) -> bool {
        let Budget { live, room, .. } = self.budget();
        let slack = live.saturating_add(bytes).saturating_add(2 * limits::COMMANDS_BYTES);
        !self.spent.load(Relaxed) && room >= room_needed(live).saturating_add(slack)
    }

    /// Returns true if the store has changed enough since the last measurement for another.
    pub(super) fn is_stale(&self, stored: u64) -> bool {
        let step = (self.room.load(Relaxed) / 32).min(limits::SEGMENT_STEP * 4);
        let before = self.stored.load(Relaxed);
        before == 0 || before.abs_diff(stored) > step
    }

    /// STORE-78: returns false if a snapshot should wait for those of other stores. One that
    /// `has_waited` also waits until the files that they have replaced are gone.
    pub(super) fn take_turn(&self, has_waited: bool) -> bool {
        let live = self.live();
        let room = self.free().saturating_add(self.reserve.load(Relaxed));
        self.begin_snapshot(|unwritten| match unwritten {
            Some(unwritten) => room >= room_needed(live.saturating_add(unwritten)),
            None => !has_waited || room >= live,
        })
    }

    /// Records the start of a snapshot, which replaces any that was staged.
    pub(super) fn restart_snapshot(&self) {
        if self.staged.load(Relaxed) > 0 {
            self.end_snapshot();
        }
        self.begin_snapshot(|_| true);
    }

    fn begin_snapshot(&self, may_begin: impl FnOnce(Option<u64>) -> bool) -> bool {
        let begins =
            self.share.get().is_none_or(|share| share.begin_snapshot(self.live(), may_begin));
        self.is_staging.fetch_or(begins, Relaxed);
        begins
    }

    pub(super) fn end_snapshot(&self) {
        let staged = self.staged.swap(0, Relaxed);
        let was_staging = self.is_staging.swap(false, Relaxed);
        if let Some(share) = self.share.get().filter(|_| was_staging || staged > 0) {
            share.end_snapshot(staged);
        }
    }

    /// Measures the room that the old snapshot has given back by being closed.
    pub(super) fn on_snapshot_replaced(&self) {
        if self.is_staging.load(Relaxed) {
            self.end_snapshot();
            self.measure(self.stored.load(Relaxed));
        }
    }

    pub(super) fn on_staged(&self, bytes: u64) {
        // A snapshot releases the overwritten values that it has passed.
        record_turnover(bytes);
        self.staged.fetch_add(bytes, Relaxed);
        if let Some(share) = self.share.get() {
            share.on_staged(bytes);
        }
        self.export_disk();
    }

    fn export_disk(&self) {
        if let Some(gauges) = &*lock(&self.gauges) {
            let files = [&self.stored, &self.reserve, &self.staged].map(|it| it.load(Relaxed));
            gauges.disk.set(files.into_iter().sum::<u64>() as f64);
        }
    }

    pub(super) fn measure(&self, stored: u64) {
        self.stored.store(stored, Relaxed);
        self.share_need();
        self.measure_volume();
        let room = self.budget().room;
        self.room.store(room, Relaxed);
        self.export_disk();
        let reported = self.reported.load(Relaxed);
        let needed = room_needed(self.live());
        if room.min(self.quorum_room.load(Relaxed)) >= needed {
            self.overdraft.store(0, Relaxed);
        }
        let crosses = |limit| (room < limit) != (reported < limit);
        if let Some(on_room) = self.on_room.get()
            && (room.abs_diff(reported) > room / 16 || crosses(needed) || crosses(self.live()))
        {
            self.reported.store(room, Relaxed);
            on_room(room);
        }
    }
}

impl fmt::Debug for Space {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Space").field("room", &self.room).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIVE: u64 = 1 << 30;

    fn with_free_space(free: u64) -> Space {
        let space = Space::default();
        space.share.get_or_init(|| Share::join(None, free, None));
        space.set_live(LIVE);
        space
    }

    #[test]
    fn store_88_slack_leaves_room_for_a_second_snapshot() {
        assert!(!with_free_space(2 * LIVE).has_slack());
        assert!(with_free_space(LIVE / 2 * 5).has_slack());
    }

    #[test]
    fn store_89_files_are_not_held_in_the_room_that_their_removal_gives_back() {
        let space = with_free_space(LIVE / 2 * 5);
        assert!(space.can_free_later());
        space.on_staged(LIVE);
        assert!(space.has_slack() && !space.can_free_later());
    }
}
