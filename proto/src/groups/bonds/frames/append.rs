//! Writes `APPEND` frames without copying large entries.

use alloc::vec::Vec;
use core::mem;

use bytes::Bytes;

use super::{APPEND, Sink, put};
use crate::{
    limits,
    raft::{Append, codec},
    wire::{HEADER_LEN, Head, header},
};

/// Runs smaller than this many bytes are copied into a shared write. A separate write costs more,
/// and catching a follower up can produce tens of thousands in one step (INV-NODE-2).
pub(super) const SHARED: usize = 512;

/// Writes an append. The bytes of the runs are shared, not copied, but for small ones (GRP-08).
pub(super) fn put_append(append: &Append, heard: u32, scratch: &mut Vec<u8>, sink: &mut impl Sink) {
    let runs = &append.runs;
    debug_assert!(
        runs.len() <= limits::APPEND_RUNS,
        "an append has more runs than the receiver accepts"
    );
    scratch.clear();
    codec::put_heads(append, heard, scratch);
    if let [run] = &runs[..] {
        return put(APPEND, scratch, run.data.clone(), sink);
    }
    let bytes: usize = runs.iter().map(|run| run.data.len()).sum();
    let head = Head::new().with(&header(APPEND, (scratch.len() + bytes) as u32));
    if scratch.len() <= Head::CAPACITY - HEADER_LEN {
        sink(head.with(scratch), Bytes::new());
    } else {
        sink(head, Bytes::copy_from_slice(scratch));
    }
    let mut small = Vec::new();
    for run in runs {
        if run.data.len() < SHARED {
            small.extend_from_slice(&run.data);
            continue;
        }
        if !small.is_empty() {
            sink(Head::new(), mem::take(&mut small).into());
        }
        sink(Head::new(), run.data.clone());
    }
    if !small.is_empty() {
        sink(Head::new(), small.into());
    }
}
