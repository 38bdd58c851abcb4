//! Owns the [`Account`] of one group or eventual collection, for its store and the handles that write.

mod memory;
mod tail;
mod writes;

use std::sync::{
    Arc, Mutex, OnceLock,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use metrics::Gauge;
use mosaik_os::internal::{allocator::record_turnover, watch::lock};
use mosaik_proto::internal::admission::{Account, Volume};

use self::{memory::OnNode, tail::Tail};
pub use self::{
    memory::{RefusedWrites, Reserved},
    writes::Proposed,
};
use super::{
    disk::{Disk, FreeSpace},
    volume::{Device, Wake},
};

/// Measures for an [`Account`], and passes on what it decides. Not a stable API.
#[derive(Default, derive_more::Debug)]
#[debug("Space {{ account: {account:?}, .. }}")]
pub struct Space {
    /// Locked before the device. No state machine is locked under it.
    account: Mutex<Account>,
    /// A copy of [`Account::allowance`], which writers read without the lock.
    allowance: AtomicU64,
    node: OnceLock<OnNode>,
    tail: OnceLock<Tail>,
    device: OnceLock<(Arc<Device>, FreeSpace)>,
    wake: OnceLock<Wake>,
    on_room: OnceLock<Box<dyn Fn(u64) + Send + Sync>>,
    gauges: Mutex<Option<SizeGauges>>,
}

/// The gauges of a store's live size, of its files and of the room for more.
#[derive(Debug)]
pub struct SizeGauges {
    /// The size of the live data.
    pub live: Gauge,
    /// The size of the files.
    pub disk: Gauge,
    /// The room for more data on the volume.
    pub disk_room: Gauge,
}

/// Keeps the [`SizeGauges`] of a member up to date. It is dropped when the member closes, which removes
/// their series, and its share of the memory.
#[derive(Debug)]
pub struct Exported(Arc<Space>);

impl Drop for Exported {
    fn drop(&mut self) {
        lock(&self.0.gauges).take();
        self.0.set_evictable_tail(0);
        self.0.leave_node();
        // The state is freed when its group or collection closes.
        record_turnover(self.0.read(Account::live));
    }
}

impl Space {
    /// Makes the store keep a reserve, and call `on_room` when its room has changed noticeably.
    pub fn subscribe(&self, on_room: impl Fn(u64) + Send + Sync + 'static) {
        self.on_room.get_or_init(|| Box::new(on_room));
    }

    /// Starts to update the gauges.
    pub fn export(self: &Arc<Self>, gauges: SizeGauges) -> Exported {
        gauges.live.set(self.read(Account::live) as f64);
        *lock(&self.gauges) = Some(gauges);
        self.export_disk();
        Exported(Arc::clone(self))
    }

    /// Reads the account.
    pub fn read<R>(&self, read: impl FnOnce(&Account) -> R) -> R {
        read(&lock(&self.account))
    }

    /// Asks the account a question that depends on its volume.
    pub fn ask<R>(&self, ask: impl FnOnce(&Account, &Volume) -> R) -> R {
        self.with_volume(|account, volume| ask(account, volume))
    }

    /// Changes the account.
    pub fn change<R>(&self, change: impl FnOnce(&mut Account) -> R) -> R {
        let account = &mut *lock(&self.account);
        let result = change(account);
        self.allowance.store(account.allowance(), Relaxed);
        result
    }

    /// Changes the account and its volume.
    pub(super) fn with_volume<R>(&self, change: impl FnOnce(&mut Account, &mut Volume) -> R) -> R {
        self.change(|account| match self.device.get() {
            Some((device, _)) => device.with(|volume| change(account, volume)),
            None => change(account, &mut Volume::default()),
        })
    }

    /// Records the live size. Returns false, and keeps the old one, if it has hardly changed.
    pub fn set_live(&self, bytes: u64) -> bool {
        if let Some(gauges) = &*lock(&self.gauges) {
            gauges.live.set(bytes as f64);
        }
        let (before, has_changed) =
            self.with_volume(|account, volume| (account.live(), account.set_live(volume, bytes)));
        if has_changed {
            record_turnover(before.abs_diff(bytes));
        }
        has_changed
    }

    /// Makes the store measure its room although it gets no writes.
    pub fn set_postponing(&self, is_postponing: bool) {
        self.change(|account| account.set_postponing(is_postponing));
        if let Some(wake) = self.wake.get().filter(|_| is_postponing) {
            wake();
        }
    }

    fn measure_volume(&self) {
        if let Some((device, _)) = self.device.get() {
            device.set_free(self.free());
        }
    }

    fn export_disk(&self) {
        let (bytes, room) =
            self.ask(|account, volume| (account.disk_bytes(), account.disk_room(volume)));
        if let Some(gauges) = &*lock(&self.gauges) {
            gauges.disk.set(bytes as f64);
            gauges.disk_room.set(room.map_or(f64::INFINITY, |room| room as f64));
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
        let Some(free) = disk.free_space().filter(|_| self.device.get().is_none()) else { return };
        let device = Device::of(disk.device().filter(|_| free().is_some()));
        if let Some(wake) = self.wake.get() {
            device.add_store(wake);
        }
        self.device.get_or_init(|| (device, free));
        self.with_volume(Account::join);
        self.measure_volume();
    }

    pub(super) fn leave_volume(&self) {
        self.with_volume(Account::leave);
        if let Some(((device, _), wake)) = self.device.get().zip(self.wake.get()) {
            device.remove_store(wake);
        }
    }

    /// Returns the free space of the volume, or the maximum if that is not known.
    pub(super) fn free(&self) -> u64 {
        self.device.get().and_then(|(_, free)| free()).unwrap_or(u64::MAX)
    }

    /// See [`Account::take_turn`].
    pub(super) fn take_turn(&self, has_waited: bool) -> bool {
        let free = self.free();
        self.with_volume(|account, volume| account.take_turn(volume, free, has_waited))
    }

    /// Measures the room that the old snapshot has given back by being closed.
    pub(super) fn on_snapshot_replaced(&self) {
        if self.with_volume(Account::end_snapshot) {
            self.measure_again();
        }
    }

    pub(super) fn on_staged(&self, bytes: u64) {
        // A snapshot releases the overwritten values that it has passed.
        record_turnover(bytes);
        self.with_volume(|account, volume| account.on_staged(volume, bytes));
        self.export_disk();
    }

    /// Measures the room of a store whose size has not changed.
    pub(super) fn measure_again(&self) {
        self.measure(self.read(Account::stored));
    }

    pub(super) fn measure(&self, stored: u64) {
        self.with_volume(|account, volume| account.set_stored(volume, stored));
        self.measure_volume();
        let room = self.with_volume(|account, volume| account.on_measured(volume));
        self.export_disk();
        if let Some((on_room, room)) = self.on_room.get().zip(room) {
            on_room(room);
        }
    }
}
