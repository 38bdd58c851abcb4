//! The limit of a log by age (LOG-07 to LOG-09).
//!
//! Entries have no times. An append begins a *period*, unless one is running, and the end of the period
//! gives all entries so far one lease for the maximum age. Both are leases of a table, so an [`Expiry`]
//! times them like any TTL, and their number does not depend on the rate of appends.

use alloc::{vec, vec::Vec};

use serde::{Deserialize, Serialize};

use crate::{
    collections::{
        Blob, Expiry, Lease, Leased, State, Table,
        checksum::hash,
        table::{Command, Step},
    },
    groups::Index,
    wire,
};

// These values decide what a command does, so they are part of the format and not limits.
const PERIODS_PER_AGE: u64 = 100;
const PERIOD_MS_MIN: u64 = 250;
/// The offset in the key of a period's lease. No entry has it.
const PERIOD: u64 = 0;

/// A maximum age, and the leases of the entries up to some offsets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct AgeLimit {
    pub(super) max_ms: Option<u64>,
    pub(super) leases: Table,
}

/// An [`AgeLimit`] in a snapshot.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Stored(Option<u64>, Vec<(Blob, Leased)>);

impl AgeLimit {
    /// LOG-08: changes the limit of a log whose newest entry has the offset `newest`.
    pub(super) fn set(
        &mut self,
        max_ms: Option<u64>,
        newest: Option<u64>,
        at: Index,
        expiry: &mut Expiry,
    ) {
        // A program sets its limit at every start, which must not make the entries younger.
        if max_ms == self.max_ms {
            return;
        }
        let mut begun: Vec<_> =
            self.leases.leases().map(|(key, leased)| (offset_in(key), leased.since)).collect();
        begun.extend(newest.filter(|_| self.max_ms.is_none()).map(|newest| (newest, at)));
        let keys = self.leases.leases().map(|(key, _)| key.clone()).collect();
        self.apply(Command::Remove(keys), at, expiry);
        self.max_ms = max_ms;
        for (offset, since) in begun {
            self.begin(offset, since, expiry);
        }
    }

    pub(super) fn on_append(&mut self, at: Index, expiry: &mut Expiry) {
        if self.leases.get(&self.key(PERIOD)).is_none() {
            self.begin(PERIOD, at, expiry);
        }
    }

    /// Ends leases, and returns the offset through which the entries are too old, or zero.
    pub(super) fn expire(
        &mut self,
        keys: Vec<(Blob, Index)>,
        last: u64,
        at: Index,
        expiry: &mut Expiry,
    ) -> u64 {
        let ended = self.apply(Command::End(keys), at, expiry);
        if ended.contains(&PERIOD) {
            self.begin(last, at, expiry);
        }
        ended.into_iter().max().unwrap_or(0)
    }

    /// Makes the leader expire the entries up to `through` again, because one command could not remove all.
    pub(super) fn repeat(&mut self, through: u64, at: Index, expiry: &mut Expiry) {
        self.lend(through, 0, at, expiry);
    }

    pub(super) fn digest(&self) -> u64 {
        hash([&wire::encode(&self.max_ms), &self.leases.digest().to_le_bytes()])
    }

    pub(super) fn stored(&self) -> Stored {
        Stored(self.max_ms, self.leases.leases().map(|(key, it)| (key.clone(), *it)).collect())
    }

    pub(super) fn restored(Stored(max_ms, stored): Stored) -> Self {
        let mut leases = Table::default();
        for (key, Leased { lease, since }) in stored {
            leases.apply(lending(key, lease), since, drop);
        }
        Self { max_ms, leases }
    }

    /// Starts a period, or the lease of the entries up to an offset, as of the index `since`.
    fn begin(&mut self, offset: u64, since: Index, expiry: &mut Expiry) {
        let Some(max_ms) = self.max_ms else { return };
        let period_ms = (max_ms / PERIODS_PER_AGE).max(PERIOD_MS_MIN);
        self.lend(offset, if offset == PERIOD { period_ms } else { max_ms }, since, expiry);
    }

    fn lend(&mut self, offset: u64, ttl_ms: u64, since: Index, expiry: &mut Expiry) {
        self.apply(lending(self.key(offset), Lease::For(ttl_ms)), since, expiry);
    }

    /// Returns the offsets whose leases the command has added or ended.
    fn apply(&mut self, command: Command, at: Index, expiry: &mut Expiry) -> Vec<u64> {
        expiry.on_command(&command);
        let mut offsets = Vec::new();
        self.leases.apply(command, at, |change| offsets.push(offset_in(&change.at)));
        offsets
    }

    /// The key has the limit, so that neither a timer nor a removal in flight outlasts a change of it.
    fn key(&self, offset: u64) -> Blob {
        Blob::from([offset, self.max_ms.unwrap_or(0)].map(u64::to_be_bytes).as_flattened())
    }
}

fn lending(key: Blob, lease: Lease) -> Command {
    Command::of(Vec::new(), vec![Step::Lend(key, Blob::new(), lease)])
}

fn offset_in(key: &[u8]) -> u64 {
    key.first_chunk().copied().map_or(PERIOD, u64::from_be_bytes)
}
