//! A node's pool of large byte buffers.

use std::sync::Arc;

use bytes::{Buf as _, Bytes, BytesMut};

use super::{primitives::Mutex, watch::lock};

/// The capacity from which buffers are pooled. Allocators reuse smaller ones well.
pub(crate) const POOLED_BYTES: usize = 16 * 1024;
/// The granularity of pooled capacities.
const STEP_BYTES: usize = 4 * 1024;
/// The unused bytes before a new buffer. Allocators start all large blocks at the same offset in a
/// page, so an item would be copied to just a length prefix behind its own offset. At distances of
/// 1 to 31 bytes, `rep movsb`, and so glibc's `memcpy`, is ten times slower on AMD processors.
const SKEW_BYTES: usize = 256;
/// The pool keeps one of this many shares of the node's memory budget.
const BUDGET_SHARES: u64 = 64;

/// The free buffers of all streams and channels of a node. The default pool keeps none.
///
/// New memory is not in the CPU cache, and costs a page fault per page if the allocator had
/// returned it to the system.
#[derive(Debug, Default)]
pub(crate) struct BufferPool {
    /// The most recently used buffer is last.
    free: Mutex<Vec<BytesMut>>,
    limit_bytes: usize,
}

impl BufferPool {
    pub(crate) fn new(memory_budget: u64) -> Self {
        let limit_bytes = usize::try_from(memory_budget / BUDGET_SHARES).unwrap_or(usize::MAX);
        Self { free: Mutex::default(), limit_bytes }
    }

    /// Returns an empty buffer for at least `capacity` bytes, and not many more.
    pub(crate) fn take(&self, capacity: usize) -> BytesMut {
        if capacity < POOLED_BYTES {
            return BytesMut::with_capacity(capacity);
        }
        let fits = capacity..=capacity + capacity / 8 + STEP_BYTES;
        let mut free = lock(&self.free);
        if let Some(at) = free.iter().rposition(|buffer| fits.contains(&buffer.capacity())) {
            return free.remove(at);
        }
        drop(free);
        let mut buffer =
            BytesMut::with_capacity(SKEW_BYTES + capacity.next_multiple_of(STEP_BYTES));
        buffer.resize(SKEW_BYTES, 0);
        buffer.advance(SKEW_BYTES);
        buffer
    }

    /// Moves the contents of `buffer` to one with this capacity.
    pub(crate) fn grow(&self, buffer: &mut BytesMut, capacity: usize) {
        let mut next = self.take(capacity);
        next.extend_from_slice(buffer);
        self.put(std::mem::replace(buffer, next));
    }

    /// Shares the contents of a buffer, which returns to the pool after its last slice is dropped.
    ///
    /// Budgets count contents, so these are copied if they leave much of the buffer unused.
    pub(crate) fn freeze(self: &Arc<Self>, buffer: BytesMut) -> Bytes {
        if buffer.len() < buffer.capacity() / 4 * 3 {
            let copy = Bytes::copy_from_slice(&buffer);
            self.put(buffer);
            copy
        } else if self.keeps(&buffer) {
            Bytes::from_owner(Lent { buffer, pool: Arc::clone(self) })
        } else {
            buffer.freeze()
        }
    }

    fn keeps(&self, buffer: &BytesMut) -> bool {
        (POOLED_BYTES..=self.limit_bytes).contains(&buffer.capacity())
    }

    fn put(&self, mut buffer: BytesMut) {
        if !self.keeps(&buffer) {
            return;
        }
        buffer.clear();
        let mut free = lock(&self.free);
        free.push(buffer);
        let mut bytes: usize = free.iter().map(BytesMut::capacity).sum();
        while bytes > self.limit_bytes {
            bytes -= free.remove(0).capacity();
        }
    }
}

/// A buffer whose contents are in use.
struct Lent {
    buffer: BytesMut,
    pool: Arc<BufferPool>,
}

impl AsRef<[u8]> for Lent {
    fn as_ref(&self) -> &[u8] {
        &self.buffer
    }
}

impl Drop for Lent {
    fn drop(&mut self) {
        self.pool.put(std::mem::take(&mut self.buffer));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIZE: usize = 64 * 1024;

    fn pool_of(buffers: usize) -> Arc<BufferPool> {
        Arc::new(BufferPool::new((buffers * SIZE) as u64 * BUDGET_SHARES))
    }

    fn lend(pool: &Arc<BufferPool>, bytes: usize) -> Bytes {
        let mut buffer = pool.take(SIZE);
        buffer.resize(bytes, 1);
        pool.freeze(buffer)
    }

    fn free_buffers(pool: &BufferPool) -> usize {
        lock(&pool.free).len()
    }

    #[test]
    fn a_buffer_is_reused_once_all_slices_are_dropped() {
        let pool = pool_of(2);
        let slice = lend(&pool, SIZE).slice(..10);
        let address = slice.as_ptr();
        assert_eq!(free_buffers(&pool), 0);
        drop(slice);
        assert_ne!(pool.take(SIZE / 2).as_ptr(), address, "half of it would be unused");
        assert_ne!(pool.take(SIZE + 1).as_ptr(), address);
        assert_eq!(pool.take(SIZE - 1).as_ptr(), address);
    }

    #[test]
    fn win_15_the_pool_keeps_only_its_share_of_the_budget() {
        let pool = pool_of(2);
        drop(Vec::from_iter((0..10).map(|_| lend(&pool, SIZE))));
        assert_eq!(free_buffers(&pool), 2);
    }

    #[test]
    fn win_15_short_contents_do_not_keep_their_buffer() {
        let pool = pool_of(2);
        let contents = lend(&pool, SIZE / 2);
        assert_eq!(free_buffers(&pool), 1);
        assert_eq!(contents, vec![1; SIZE / 2]);
    }
}
