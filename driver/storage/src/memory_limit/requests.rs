//! What the requests and responses of clients need from the memory of their node (MEM-31 to MEM-33).

use std::{
    any::Any,
    sync::{Arc, Weak},
};

use mosaik_os::internal::watch::lock;
use mosaik_proto::internal::admission::Headroom;

use super::{Memory, trim};

/// The holder of charges that grow while it does nothing, such as those of pinned states.
pub trait Estimate: Any + Send + Sync {
    /// Sets them before a measurement. The rules for locks are those of [`Evict`](super::Evict).
    fn update_charges(&self);
}

impl Memory {
    /// Returns the node's one estimator, and creates it unless it still exists.
    ///
    /// # Panics
    /// If that has another type.
    pub fn estimator<T: Estimate>(&self, create: impl FnOnce(&Weak<T>) -> T) -> Arc<T> {
        let mut slot = lock(&self.estimator);
        if let Some(existing) = slot.as_ref().and_then(Weak::upgrade) {
            let existing: Arc<dyn Any + Send + Sync> = existing;
            return existing.downcast().expect("only one type is an estimator");
        }
        let created = Arc::new_cyclic(create);
        *slot = Some(Arc::<T>::downgrade(&created));
        created
    }

    /// Returns what the last measurement and the charges since leave, or `None` without a limit.
    pub fn headroom(&self) -> Option<Headroom> {
        lock(&self.state).memory.charges.headroom()
    }

    /// Counts bytes of buffers, and measures if that is due.
    pub fn on_allocated(&self, bytes: u64) {
        self.on_turnover(bytes);
    }

    /// Returns freed memory to the system, if the use is measured. Blocks.
    pub fn trim(&self) {
        if self.interval().is_some() {
            trim::now();
        }
    }

    pub(super) fn update_estimates(&self) {
        let estimator = lock(&self.estimator).as_ref().and_then(Weak::upgrade);
        if let Some(estimator) = estimator {
            estimator.update_charges();
        }
    }
}
