//! The invariants of [`Expiry`].

use super::Expiry;
use crate::{
    collections::{Lease, Table},
    support::invariants::{Check, Invariants},
};

impl Expiry {
    /// Panics unless every TTL in `table` has a timer, or gets one from the next polls.
    pub fn check_invariants(&self, table: &Table, check: &Check) {
        self.timers.check_invariants(check);
        if !self.written.is_empty() || self.timers.is_scanning() {
            return;
        }
        for (key, leased) in check.each(table.leases()) {
            let has_ttl = matches!(leased.lease, Lease::For(_));
            assert!(
                !has_ttl || self.timers.contains(key),
                "{key:?} would never expire: {leased:?}"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use crate::{
        collections::{
            Blob,
            table::{Command, Step},
        },
        groups::Index,
    };

    #[test]
    #[should_panic(expected = "would never expire")]
    fn a_ttl_without_a_timer_is_detected() {
        let mut table = Table::default();
        let lend = Step::Lend(Blob::new(), Blob::new(), Lease::For(1));
        table.apply(Command::of(vec![], vec![lend]), Index(1), drop);
        Expiry::new([0; 8]).check_invariants(&table, &Check::default());
    }
}
