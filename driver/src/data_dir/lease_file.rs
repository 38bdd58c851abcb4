//! The file in which a node keeps the leases on the locks of deleted groups (GRP-149).
//!
//! It has a checksum, a wall time and the leases as of that time. It is replaced as a whole.

use std::{io, time::Duration};

use mosaik_proto::{internal::DeletedLease, time::UnixMillis, wire};

use super::checked_file;
use crate::storage::disk::Disk;

/// The name of the file in a data directory.
pub(crate) const FILE: &str = "deleted-locks";

/// Leases, and the wall time at which they had their remaining times.
#[derive(Clone, Debug, Default)]
pub(crate) struct StoredLeases(UnixMillis, Vec<DeletedLease>);

impl StoredLeases {
    pub(crate) fn load(disk: &dyn Disk) -> Self {
        read(disk).unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(%error, "cannot read the leases on deleted locks; this node relies on its peers for them");
            }
            Self::default()
        })
    }

    /// Returns the leases that still run. A clock that was set back does not extend them.
    pub(crate) fn running_at(&self, now: UnixMillis) -> Vec<DeletedLease> {
        let age = Duration::from_millis(now.0.saturating_sub(self.0.0));
        let rest = |it: &DeletedLease| Some(it.with_remaining(it.remaining().checked_sub(age)?));
        self.1.iter().filter_map(rest).collect()
    }
}

/// Adds leases durably, and drops those that have ended. Calls must not overlap.
pub(crate) fn store(disk: &dyn Disk, new: &[DeletedLease], now: UnixMillis) -> io::Result<()> {
    let mut leases = StoredLeases::load(disk).running_at(now);
    leases.extend(new);
    checked_file::replace(disk, FILE, &wire::encode(&(now, leases)))
}

fn read(disk: &dyn Disk) -> io::Result<StoredLeases> {
    let (at, leases) =
        wire::decode(&checked_file::read(disk, FILE)?).or(Err(io::ErrorKind::InvalidData))?;
    Ok(StoredLeases(at, leases))
}
