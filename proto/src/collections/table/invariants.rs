//! The invariants of a [`Table`]: its leases, its index and its checksum follow from its entries.

use super::Table;
use crate::{
    collections::{Lease, checksum::Checksum},
    support::invariants::{Check, Invariants},
    wire,
};

impl Invariants for Table {
    fn check_invariants(&self, check: &Check) {
        let mut checksum = Checksum::default();
        for (key, value) in check.each(self.entries.iter()) {
            checksum.add([key, value]);
            check.charge_hash(key.len() + value.len());
        }
        let mut ephemeral = 0;
        for (key, leased) in check.each(self.leases.iter()) {
            assert!(self.entries.contains_key(key), "the removed key {key:?} has a lease");
            checksum.add([key, &wire::encode(leased), b"leased"]);
            check.charge_hash(key.len());
            if let Lease::While(session) = leased.lease {
                let is_indexed = self.ephemeral.contains_key(&(session, leased.since, key.clone()));
                assert!(is_indexed, "{key:?} would outlive {session:?}");
                ephemeral += 1;
            }
        }
        assert_eq!(self.ephemeral.len(), ephemeral, "ephemeral keys");
        assert_eq!(self.checksum, checksum, "the checksum of the table");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::collections::Blob;

    #[test]
    #[should_panic(expected = "the checksum of the table")]
    fn an_entry_that_bypassed_the_checksum_is_detected() {
        let mut table = Table::default();
        table.entries.insert(Blob::new(), Blob::new());
        table.check_invariants(&Check::default());
    }
}
