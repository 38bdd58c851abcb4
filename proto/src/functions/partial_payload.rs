//! Joins the parts of a large request or response.

use alloc::vec::Vec;

use bytes::Bytes;

use super::frames::Violation;

/// FUN-03: the most memory for each received byte, whatever size the peer has announced. Each growth
/// may copy the payload, and this much gives one of up to 512 KiB its final buffer at once.
const CAPACITY_PER_BYTE: usize = 16;

/// The received bytes of a payload.
#[derive(Debug)]
pub(super) struct PartialPayload {
    bytes: Vec<u8>,
    size: usize,
}

impl PartialPayload {
    pub(super) const fn new(size: usize) -> Self {
        Self { bytes: Vec::new(), size }
    }

    /// Returns the announced size.
    pub(super) const fn size(&self) -> usize {
        self.size
    }

    pub(super) const fn is_complete(&self) -> bool {
        self.bytes.len() == self.size
    }

    /// Appends a part, unless it exceeds the announced size.
    pub(super) fn push(&mut self, part: &[u8]) -> Result<(), Violation> {
        let received = self.bytes.len() + part.len();
        (received <= self.size).ok_or(Violation)?;
        if received > self.bytes.capacity() {
            let capacity = self.size.min(received * CAPACITY_PER_BYTE);
            self.bytes.reserve_exact(capacity - self.bytes.len());
        }
        self.bytes.extend_from_slice(part);
        Ok(())
    }

    pub(super) fn finish(self) -> Bytes {
        debug_assert!(self.is_complete(), "{} of {} bytes", self.bytes.len(), self.size);
        self.bytes.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits;

    #[test]
    fn fun_03_memory_follows_the_received_bytes_and_ends_at_the_size() {
        let whole: Vec<u8> = (0..300_000u32).map(|at| (at % 251) as u8).collect();
        for (part_bytes, allocations) in [(1, 5), (limits::CALL_PART, 1)] {
            let mut payload = PartialPayload::new(whole.len());
            let mut capacities = Vec::new();
            for part in whole.chunks(part_bytes) {
                assert!(!payload.is_complete());
                assert_eq!(payload.push(part), Ok(()));
                assert!(payload.bytes.capacity() <= 16 * payload.bytes.len());
                capacities.push(payload.bytes.capacity());
            }
            capacities.dedup();
            assert_eq!(capacities.len(), allocations);
            assert_eq!(capacities.last(), Some(&whole.len()));
            assert_eq!(payload.push(&[0]), Err(Violation));
            assert!(payload.finish() == whole);
        }
    }
}
