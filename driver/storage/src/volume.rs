//! The stores of this process that share a device, and so one budget (STORE-77).

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use mosaik_os::internal::{process::ProcessLocal, watch::lock};
use mosaik_proto::internal::admission::Volume;

/// The devices that have an open store, by their number.
static DEVICES: ProcessLocal<Mutex<BTreeMap<u64, Weak<Device>>>> = ProcessLocal::new();

/// Makes an idle store measure its room.
pub(super) type Wake = Arc<dyn Fn() + Send + Sync>;

/// The budget of one device, and its open stores.
#[derive(Default)]
pub(super) struct Device {
    volume: Mutex<Volume>,
    /// A copy of [`Volume::is_ample`], which writers read without the lock.
    is_ample: AtomicBool,
    stores: Mutex<Vec<Wake>>,
}

impl Device {
    /// Returns the device with this number. A store on an unknown device has one of its own.
    pub(super) fn of(number: Option<u64>) -> Arc<Self> {
        let Some(number) = number else { return Arc::default() };
        let devices = DEVICES.get();
        let mut devices = lock(&devices);
        devices.retain(|_, device| device.strong_count() > 0);
        let device = devices.get(&number).and_then(Weak::upgrade).unwrap_or_default();
        devices.insert(number, Arc::downgrade(&device));
        device
    }

    #[inline]
    pub(super) fn is_ample(&self) -> bool {
        self.is_ample.load(Relaxed)
    }

    pub(super) fn with<R>(&self, change: impl FnOnce(&mut Volume) -> R) -> R {
        let volume = &mut *lock(&self.volume);
        let result = change(volume);
        self.is_ample.store(volume.is_ample(), Relaxed);
        result
    }

    /// Records a measurement, and wakes the stores if the volume has become short.
    pub(super) fn set_free(&self, free: u64) {
        if self.with(|volume| volume.set_free(free)) {
            let stores = lock(&self.stores).clone();
            for wake in stores {
                wake();
            }
        }
    }

    pub(super) fn add_store(&self, wake: &Wake) {
        lock(&self.stores).push(Arc::clone(wake));
    }

    pub(super) fn remove_store(&self, wake: &Wake) {
        lock(&self.stores).retain(|other| !Arc::ptr_eq(other, wake));
    }
}
