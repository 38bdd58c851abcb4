//! The memory that the send queues of a node's producers share (WIN-15).

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use super::buffer_pool::BufferPool;

/// The send queues hold one of this many shares of the node's memory budget.
const BUDGET_SHARES: u64 = 16;

/// One send queue's part of the shared memory. Dropping it returns that part.
#[derive(Debug, Default)]
pub(crate) struct SendMemory {
    pub(super) pool: Arc<BufferPool>,
    /// The bytes that all queues hold, and their limit.
    total: Arc<AtomicUsize>,
    limit: usize,
    held: usize,
}

impl SendMemory {
    pub(crate) fn new(pool: Arc<BufferPool>, memory_budget: u64) -> Self {
        let limit = usize::try_from(memory_budget / BUDGET_SHARES).unwrap_or(usize::MAX);
        Self { pool, total: Arc::default(), limit, held: 0 }
    }

    /// Returns the part of another queue of the same node.
    pub(crate) fn for_queue(&self) -> Self {
        let pool = Arc::clone(&self.pool);
        Self { pool, total: Arc::clone(&self.total), limit: self.limit, held: 0 }
    }

    /// Returns the bytes that no queue holds.
    #[inline]
    pub(super) fn free(&self) -> usize {
        self.limit.saturating_sub(self.total.load(Relaxed))
    }

    /// Sets the bytes that this queue holds.
    #[inline]
    pub(super) fn hold(&mut self, bytes: usize) {
        if bytes != self.held {
            // The sum wraps back if the queue holds less than before.
            self.total.fetch_add(bytes.wrapping_sub(self.held), Relaxed);
            self.held = bytes;
        }
    }
}

impl Drop for SendMemory {
    fn drop(&mut self) {
        self.hold(0);
    }
}
