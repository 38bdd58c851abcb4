//! The invariants of the [`Catalog`]: its indexes and its fingerprint follow from its records.

use super::{Catalog, Stored, digest::weigh_local};
use crate::{
    limits,
    support::invariants::{Check, Invariants},
};

/// The cost of hashing a record, in visits.
const HASH_COST: usize = 4;

impl Invariants for Catalog {
    fn check_invariants(&self, check: &Check) {
        let mut fingerprint = self.local.as_ref().map_or(0, |entry| weigh_local(entry));
        for (peer, record) in check.each(&self.records) {
            let is_indexed = match (&record.held, record.down) {
                (Stored::Entry(_), None) => self.visible.contains(peer),
                (Stored::Entry(_), Some(at)) => self.down_peers.contains(&(at, *peer)),
                (Stored::Tombstone(_) | Stored::Floor(_), _) => {
                    self.ended.contains(&(record.since, *peer))
                }
            };
            assert!(is_indexed, "the record of {peer} is not indexed: {record:?}");
            fingerprint = fingerprint.wrapping_add(record.weight(peer));
            check.charge(HASH_COST);
        }
        let indexed = self.visible.len() + self.down_peers.len() + self.ended.len();
        assert_eq!(indexed, self.records.len(), "indexed records");
        assert_eq!(self.fingerprint, fingerprint, "the catalog's fingerprint");
        assert!(!self.records.contains_key(&self.me), "INV-DISC-11: this node is its own peer");

        // Hashes can collide, so not every record has to be listed.
        for (hash, peer) in check.each(&self.by_hash).filter(|(_, peer)| **peer != self.me) {
            let actual = self.records.get(peer).map(|record| record.hash);
            assert_eq!(actual, Some(*hash), "the hash of the record of {peer}");
        }
        let unsigned = self.unsigned.len();
        assert!(unsigned <= limits::UNSIGNED_PEERS, "{unsigned} records are unsigned");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::fixtures::local_entry;

    #[test]
    #[should_panic(expected = "is not indexed")]
    fn a_record_that_is_missing_from_its_index_is_detected() {
        let mut catalog = Catalog::default();
        catalog.set(local_entry(1).signed().clone());
        catalog.visible.clear();
        catalog.check_invariants(&Check::default());
    }
}
