//! Memory that a node holds besides its content, and that shares one budget (MEM-25).

use std::sync::{Arc, Weak, atomic::Ordering::Relaxed};

use mosaik_os::internal::{allocator, watch::lock};
use mosaik_proto::internal::admission::{ChargeId, Purpose};

use super::Memory;

/// A part of a node's budget, until it is dropped. Each method takes a lock of the node, so a hot path
/// reports its size in steps.
#[derive(Debug)]
pub struct Charge {
    memory: Arc<Memory>,
    id: ChargeId,
}

/// The holder of memory that can be given up.
pub trait Evict: Send + Sync {
    /// Frees all but `keep` bytes of what is held for `purpose`, and [sets](Charge::set) the charge.
    /// A reader that needed them must get a reset or an error.
    ///
    /// Any thread that writes may call this, with the locks of a collection held. It must therefore take
    /// only a lock under which no collection is used, and not call [`Memory::evict`].
    fn evict(&self, purpose: Purpose, keep: u64);
}

impl Memory {
    /// Opens a charge of no bytes. Without a holder, it is only for [`Purpose::Buffer`].
    pub fn charge(self: &Arc<Self>, holder: Option<Weak<dyn Evict>>) -> Charge {
        let state = &mut *lock(&self.state);
        let id = state.memory.charges.open();
        if let Some(holder) = holder {
            state.evictable.insert(id, holder);
        }
        Charge { memory: Arc::clone(self), id }
    }

    /// Returns true if the node has a memory limit. Without one, nothing is refused or evicted.
    pub fn is_limited(&self) -> bool {
        lock(&self.state).memory.room().is_some()
    }

    /// Evicts what exceeds the budget. Each measurement does so too.
    pub fn evict(&self) {
        for purpose in [Purpose::History, Purpose::Reader] {
            let evictions = lock(&self.state).memory.charges.evictions(purpose);
            for (id, keep) in evictions {
                let holder = lock(&self.state).evictable.get(&id).and_then(Weak::upgrade);
                if let Some(holder) = holder {
                    holder.evict(purpose, keep);
                }
            }
        }
    }
}

impl Charge {
    /// Records the bytes that are about to be allocated. Once they are, they count twice until this is
    /// called again. It evicts nothing.
    pub fn set_reserved(&self, bytes: u64) {
        lock(&self.memory.state).memory.charges.set_reserved(self.id, bytes);
    }

    /// Records the bytes that are allocated now, and ends the reservation. It evicts nothing, so it may
    /// be called under any lock. Growth that no write follows needs a call of [`Memory::evict`].
    pub fn set(&self, purpose: Purpose, bytes: u64) {
        let before = lock(&self.memory.state).memory.charges.set(self.id, purpose, bytes);
        self.on_freed(before.saturating_sub(bytes));
        // Growth brings the next measurement closer.
        self.memory.countdown.fetch_sub(bytes.saturating_sub(before).cast_signed(), Relaxed);
    }

    /// Returns the memory of the node.
    #[must_use]
    pub const fn memory(&self) -> &Arc<Memory> {
        &self.memory
    }

    /// A measurement includes freed memory until the allocator has returned it.
    fn on_freed(&self, bytes: u64) {
        if bytes > 0 && self.memory.interval().is_some() {
            allocator::record_turnover(bytes);
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        let mut state = lock(&self.memory.state);
        state.evictable.remove(&self.id);
        let freed = state.memory.charges.close(self.id);
        drop(state);
        self.on_freed(freed);
    }
}
