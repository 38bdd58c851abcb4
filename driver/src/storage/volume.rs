//! The stores of this process that share a volume, and so one budget (STORE-77).

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
};

use mosaik_proto::host::process::ProcessLocal;

use crate::sync::watch::lock;

/// The volumes that have an open store, by device number.
static VOLUMES: ProcessLocal<Mutex<BTreeMap<u64, Weak<Volume>>>> = ProcessLocal::new();

/// Makes an idle store measure its room.
pub(super) type Wake = Arc<dyn Fn() + Send + Sync>;

/// One store's part in the budget of its volume.
pub(super) struct Share {
    volume: Arc<Volume>,
    id: u64,
    /// The free space that the store needs, as the volume has recorded it.
    needed: AtomicU64,
}

/// The atomics let writers read the budget without a lock.
#[derive(Default)]
struct Volume {
    /// The free space at the last measurement by any store, plus `staged` at that time.
    available: AtomicU64,
    /// The bytes of the snapshots that are being written, which come back when they are complete.
    staged: AtomicU64,
    /// The most free space that one store needs.
    needed: AtomicU64,
    is_short: AtomicBool,
    stores: Mutex<Stores>,
}

#[derive(Default)]
struct Stores {
    last_id: u64,
    open: BTreeMap<u64, Option<Wake>>,
    /// The free space that each store needs, with its id.
    needs: BTreeSet<(u64, u64)>,
    /// The expected sizes of the snapshots that are being written.
    snapshots: BTreeMap<u64, u64>,
}

impl Share {
    /// Joins the budget of a device. A store on an unknown device has one of its own.
    pub(super) fn join(device: Option<u64>, free: u64, wake: Option<Wake>) -> Self {
        let volume = device.map_or_else(Arc::default, Volume::of);
        let mut stores = lock(&volume.stores);
        stores.last_id += 1;
        let id = stores.last_id;
        stores.open.insert(id, wake);
        drop(stores);
        let share = Self { volume, id, needed: AtomicU64::new(0) };
        share.set_free(free);
        share
    }

    /// Returns the free space, plus what the snapshots that are being written will give back.
    #[inline]
    pub(super) fn available(&self) -> u64 {
        self.volume.available.load(Relaxed)
    }

    /// Returns how much more free space another store needs than this one.
    #[inline]
    pub(super) fn withheld(&self) -> u64 {
        self.volume.needed.load(Relaxed).saturating_sub(self.needed.load(Relaxed))
    }

    /// Records a measurement. When the volume becomes short, its idle stores have to compact and to
    /// tell other members.
    pub(super) fn set_free(&self, free: u64) {
        let volume = &self.volume;
        let available = free.saturating_add(volume.staged.load(Relaxed));
        volume.available.store(available, Relaxed);
        let is_short = available < volume.needed.load(Relaxed);
        if !volume.is_short.swap(is_short, Relaxed) && is_short {
            let wakes: Vec<_> = lock(&volume.stores).open.values().flatten().cloned().collect();
            for wake in wakes {
                wake();
            }
        }
    }

    pub(super) fn set_needed(&self, bytes: u64) {
        if self.needed.load(Relaxed) == bytes {
            return;
        }
        let mut stores = lock(&self.volume.stores);
        stores.needs.remove(&(self.needed.swap(bytes, Relaxed), self.id));
        if stores.open.contains_key(&self.id) {
            stores.needs.insert((bytes, self.id));
        }
        self.volume.needed.store(stores.needs.last().map_or(0, |(bytes, _)| *bytes), Relaxed);
    }

    /// Records the start of a snapshot if `may_begin` agrees, which gets the bytes that the snapshots
    /// of other stores have yet to write, if there are any.
    pub(super) fn begin_snapshot(
        &self,
        bytes: u64,
        may_begin: impl FnOnce(Option<u64>) -> bool,
    ) -> bool {
        let snapshots = &mut lock(&self.volume.stores).snapshots;
        snapshots.remove(&self.id);
        let unwritten =
            snapshots.values().sum::<u64>().saturating_sub(self.volume.staged.load(Relaxed));
        let begins = may_begin((!snapshots.is_empty()).then_some(unwritten));
        if begins {
            snapshots.insert(self.id, bytes);
        }
        begins
    }

    pub(super) fn on_staged(&self, bytes: u64) {
        self.volume.staged.fetch_add(bytes, Relaxed);
    }

    /// Records the end of a snapshot, of which `staged` bytes were written.
    pub(super) fn end_snapshot(&self, staged: u64) {
        self.volume.staged.fetch_sub(staged, Relaxed);
        lock(&self.volume.stores).snapshots.remove(&self.id);
    }

    /// Leaves the budget, because the store is closed. Its handles may still exist.
    pub(super) fn leave(&self) {
        let wake = lock(&self.volume.stores).open.remove(&self.id);
        drop(wake);
        self.set_needed(0);
    }
}

impl Volume {
    fn of(device: u64) -> Arc<Self> {
        let volumes = VOLUMES.get();
        let mut volumes = lock(&volumes);
        volumes.retain(|_, volume| volume.strong_count() > 0);
        let volume = volumes.get(&device).and_then(Weak::upgrade).unwrap_or_default();
        volumes.insert(device, Arc::downgrade(&volume));
        volume
    }
}
