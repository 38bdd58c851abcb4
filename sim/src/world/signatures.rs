//! Shares signature checks, and the decoded records, between the nodes of a simulation. Without
//! that, a network of n nodes checks n² signatures and stores as many records.

use std::cell::RefCell;

use bytes::Bytes;
use mosaik_proto::{
    discovery::SignedPeerEntry,
    internal::{discovery::UnverifiedEntry, sorted::SortedMap},
    wire,
};

/// The number of records at which the cache is cleared.
const RECORDS: usize = 16 * 1024;

thread_local! {
    static VERIFIED: RefCell<SortedMap<Bytes, SignedPeerEntry>> = RefCell::default();
}

/// Has the same result as [`UnverifiedEntry::verify`].
pub(super) fn verify(entry: UnverifiedEntry) -> Option<SignedPeerEntry> {
    VERIFIED.with_borrow_mut(|verified| {
        let encoded = wire::encode(&entry);
        if let Some(known) = verified.get(&encoded) {
            return Some(known.clone());
        }
        if verified.len() >= RECORDS {
            verified.clear();
        }
        Some(verified.entry(encoded).or_insert(entry.verify()?).clone())
    })
}
