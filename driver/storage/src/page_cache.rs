//! Keeps large logs and snapshots out of the page cache (STORE-98).
//!
//! A running member has its state and the tail of its log in memory, so it rarely reads its files. Cached,
//! they would take up to three times the content, and be freed by the gigabyte. A virtual machine
//! that returns such memory to its host may complete no sync meanwhile.

use std::ops::Range;

use super::disk::DiskFile;

/// The unit of eviction. Linux caches a file in aligned pieces of up to this size, and keeps a piece
/// that a request covers only in part.
const BLOCK_BYTES: u64 = 2 * 1024 * 1024;

/// Evicts the blocks that a sequential writer or reader has completed by advancing over `passed`, which
/// must be durable. The first block stays: it has the header, and all of a small file.
pub(super) fn evict_behind(file: &dyn DiskFile, passed: Range<u64>) {
    let block_start = |offset: u64| offset - offset % BLOCK_BYTES;
    let blocks = block_start(passed.start).max(BLOCK_BYTES)..block_start(passed.end);
    if !blocks.is_empty() {
        file.evict(blocks);
    }
}
