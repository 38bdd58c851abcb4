//! The outcomes of writes, as clients saw them.

use std::collections::BTreeSet;

use mosaik_collections::{Error, Version};

use crate::{failure::Failure, net::HostId};

/// Keys that a replica must and must not have. Every write inserts a new key.
#[derive(Clone, Debug, Default)]
pub(super) struct Ledger {
    required: BTreeSet<u64>,
    forbidden: BTreeSet<u64>,
}

impl Ledger {
    pub(super) fn record<T>(&mut self, key: u64, outcome: &Result<Version, Error<T>>) {
        match outcome {
            Ok(_) | Err(Error::Unheard(_)) => self.required.insert(key),
            Err(Error::Unknown(_) | Error::NetworkDown) => false,
            Err(_) => self.forbidden.insert(key),
        };
    }

    pub(super) fn acknowledged(&self) -> usize {
        self.required.len()
    }

    /// Expects the state of a backup: all later writes must be gone.
    pub(super) fn roll_back(&mut self, backup: &Self) {
        self.forbidden.extend(self.required.difference(&backup.required));
        self.required.clone_from(&backup.required);
    }

    /// Stops requiring writes that the survivor of a forced recovery does not have.
    pub(super) fn limit_to(&mut self, keys: &BTreeSet<u64>) {
        self.required.retain(|key| keys.contains(key));
    }

    pub(super) fn check(&self, host: HostId, keys: &BTreeSet<u64>) -> Result<(), Failure> {
        if let Some(first) = self.required.difference(keys).next() {
            let commands = self.required.difference(keys).count() as u64;
            return Err(Failure::Lost { commands, what: format!("{host} lacks key {first}") });
        }
        match self.forbidden.intersection(keys).next() {
            Some(key) => Err(Failure::Safety(format!("{host} has rejected or undone key {key}"))),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_rejected_and_undone_writes_are_found() {
        let accepts = |ledger: &Ledger, keys: &[u64]| {
            ledger.check(HostId(0), &keys.iter().copied().collect()).is_ok()
        };
        let mut ledger = Ledger::default();
        ledger.record::<()>(1, &Err(Error::Unheard(None)));
        ledger.record(2, &Err(Error::Unknown(())));
        ledger.record(3, &Err(Error::Offline(())));
        assert!(accepts(&ledger, &[1]) && accepts(&ledger, &[1, 2]));
        assert!(!accepts(&ledger, &[2]) && !accepts(&ledger, &[1, 3]));
        ledger.roll_back(&Ledger::default());
        assert!(accepts(&ledger, &[]) && !accepts(&ledger, &[1]));
    }
}
