//! The responses to the latest commands of requests with ids (COL-44).
//!
//! They are in no snapshot or digest.

use std::collections::VecDeque;

use bytes::Bytes;
use mosaik_driver::groups::Index;
use mosaik_proto::collections::Blob;

/// The memory beyond which the oldest responses are dropped. The latest is always kept.
const RESPONSES_BYTES: usize = 2 << 20;
/// The memory of a response besides its bytes.
const OVERHEAD: usize = 48;

#[derive(Default)]
pub(crate) struct Responses {
    entries: VecDeque<(Index, Blob)>,
    bytes: usize,
}

impl Responses {
    pub(super) fn push(&mut self, at: Index, response: &[u8]) {
        debug_assert!(self.entries.back().is_none_or(|(last, _)| *last <= at), "sorted by index");
        self.bytes += response.len() + OVERHEAD;
        while self.bytes > RESPONSES_BYTES
            && let Some((_, oldest)) = self.entries.pop_front()
        {
            self.bytes -= oldest.len() + OVERHEAD;
        }
        debug_assert!(!self.entries.is_empty() || self.bytes == response.len() + OVERHEAD);
        self.entries.push_back((at, response.into()));
    }

    pub(crate) fn get(&self, at: Index) -> Option<Bytes> {
        let position = self.entries.binary_search_by_key(&at, |(at, _)| *at).ok()?;
        Some(Bytes::copy_from_slice(&self.entries[position].1))
    }
}
