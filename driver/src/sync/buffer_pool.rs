//! A pool of reusable byte buffers.

use std::collections::VecDeque;

use bytes::BytesMut;

/// A pool of buffers whose contents were split off, oldest first. A buffer can be reused once all
/// slices of it have been dropped.
///
/// New memory is not in the CPU cache, and costs a page fault per page if the allocator had
/// returned it to the system.
#[derive(Debug, Default)]
pub(crate) struct BufferPool(VecDeque<BytesMut>);

impl BufferPool {
    /// Returns an empty buffer for at least `capacity` bytes, reusing the oldest if it is free.
    pub(crate) fn take(&mut self, capacity: usize) -> BytesMut {
        let free = self.0.front_mut().is_some_and(|oldest| oldest.try_reclaim(capacity));
        let free = free.then(|| self.0.pop_front()).flatten();
        free.unwrap_or_else(|| BytesMut::with_capacity(capacity))
    }

    /// Returns the remainder of a buffer to the pool, which keeps at most `most` buffers.
    pub(crate) fn put(&mut self, mut rest: BytesMut, most: usize) {
        rest.clear();
        // A buffer without capacity may have no allocation to reclaim.
        if rest.capacity() > 0 {
            self.0.push_back(rest);
        }
        while self.0.len() > most {
            self.0.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_is_reused_once_all_slices_are_dropped() {
        let mut pool = BufferPool::default();
        let give = |pool: &mut BufferPool| {
            let mut buffer = pool.take(100);
            buffer.extend_from_slice(&[1; 90]);
            let piece = buffer.split().freeze();
            pool.put(buffer, 2);
            piece
        };
        let first = give(&mut pool);
        let second = give(&mut pool);
        let (one, two) = (first.as_ptr(), second.as_ptr());
        assert_ne!(one, two);
        drop(first);
        let third = give(&mut pool);
        assert_eq!(third.as_ptr(), one, "the oldest is free");
        let fourth = give(&mut pool);
        assert_ne!(fourth.as_ptr(), two, "still held");
        assert_eq!(&second[..], [1; 90]);
        assert_eq!(pool.0.len(), 2);
    }
}
