//! Charges the tail of a log to the memory of its node (MEM-28).

use std::sync::{
    Arc, Weak,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use mosaik_proto::internal::admission::{Purpose, is_charge_outdated};

use super::Space;
use crate::memory_limit::{Charge, Evict};

/// The charge for entries that a core holds, and evicts in its next step.
pub(super) struct Tail {
    charge: Charge,
    charged: AtomicU64,
    evict: Box<dyn Fn(u64) + Send + Sync>,
}

impl Space {
    /// Calls `evict` with the bytes that the tail may keep, whenever it has to shrink.
    pub fn charge_tail(self: &Arc<Self>, evict: impl Fn(u64) + Send + Sync + 'static) {
        let Some(memory) = self.memory() else { return };
        let holder: Weak<dyn Evict> = Arc::<Self>::downgrade(self);
        self.tail.get_or_init(|| Tail {
            charge: memory.charge(Some(holder)),
            charged: AtomicU64::new(0),
            evict: Box::new(evict),
        });
    }

    /// Records the bytes of the tail that can be evicted.
    pub fn set_evictable_tail(&self, bytes: u64) {
        let Some(tail) = self.tail.get() else { return };
        // This evicts nothing, or a core that cannot free its tail would be asked without end.
        if is_charge_outdated(tail.charged.load(Relaxed), bytes) {
            tail.set(bytes);
        }
    }
}

impl Tail {
    fn set(&self, bytes: u64) {
        self.charged.store(bytes, Relaxed);
        self.charge.set(Purpose::History, bytes);
    }
}

impl Evict for Space {
    fn evict(&self, _: Purpose, keep: u64) {
        let Some(tail) = self.tail.get() else { return };
        // Otherwise each measurement would ask again until the core has run.
        tail.set(keep);
        (tail.evict)(keep);
    }
}
