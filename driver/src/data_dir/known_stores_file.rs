//! The file in which a node keeps the stores that its peers have listed (GRP-169).

use std::io;

use mosaik_proto::{internal::known_data::KnownStore, wire};

use super::checked_file;
use crate::storage::disk::Disk;

/// The name of the file in a data directory.
pub(crate) const FILE: &str = "known-stores";

/// Reads the stores. Without an intact file, the node relies on its peers.
pub(crate) fn load(disk: &dyn Disk) -> Vec<KnownStore> {
    checked_file::read(disk, FILE).ok().and_then(|it| wire::decode(&it).ok()).unwrap_or_default()
}

/// Replaces the stores durably. Calls must not overlap.
pub(crate) fn store(disk: &dyn Disk, stores: &[KnownStore]) -> io::Result<()> {
    checked_file::replace(disk, FILE, &wire::encode(&stores))
}
