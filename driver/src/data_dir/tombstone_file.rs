//! The file in which a node keeps the tombstones of deleted groups (STORE-56).
//!
//! It has up to [`limits::TOMBSTONES`] slots with a checksum each. A tombstone is written into one
//! slot, which lies within one disk sector, so a power failure cannot damage the others.

use std::io;

use mosaik_proto::{
    Digest,
    groups::{DeletionClaim, Tombstone},
    internal::sorted::SortedMap,
    limits,
    raft::Lineage,
    time::UnixMillis,
};
use mosaik_storage::internal::{read_full, write_full};

use super::{lease_file::StoredLeases, log_end_file};
use crate::storage::disk::{Disk, DiskFile};

/// The name of the file in a data directory.
pub(crate) const FILE: &str = "tombstones";

const SLOT_BYTES: usize = 128;
const CHECKSUM_BYTES: usize = 8;

/// What a node has stored about deleted groups.
#[derive(Clone, Debug, Default)]
pub(crate) struct StoredTombstones {
    pub(crate) tombstones: Vec<Tombstone>,
    /// The claims that set the index floors.
    pub(crate) floors: Vec<DeletionClaim>,
    pub(crate) leases: StoredLeases,
}

impl StoredTombstones {
    /// Reads the tombstones, and completes them with the ends of their logs.
    pub(crate) fn load(disk: &dyn Disk) -> Self {
        let floors = log_end_file::load(disk);
        let ends: SortedMap<_, _> = floors.iter().map(|claim| (claim.id(), claim)).collect();
        let complete = |tombstone: Tombstone| {
            let end = ends.get(&tombstone.claim().id());
            end.map_or(tombstone, |claim| tombstone.with_end_of(claim, None))
        };
        let tombstones = load(disk).into_iter().map(complete).collect();
        Self { tombstones, floors, leases: StoredLeases::load(disk) }
    }
}

/// Reads all tombstones that are intact.
pub fn load(disk: &dyn Disk) -> Vec<Tombstone> {
    match disk.open(FILE).and_then(|file| slots(&*file)) {
        Ok(slots) => slots.into_iter().flatten().collect(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        Err(error) => {
            tracing::warn!(%error, "cannot read the tombstones of deleted groups; members that were down during a deletion do not learn of it from this node");
            Vec::new()
        }
    }
}

/// Stores a tombstone durably, in place of the oldest one if the file is full. Calls must not overlap.
pub(crate) fn store(disk: &dyn Disk, tombstone: &Tombstone) -> io::Result<()> {
    let file = match disk.open(FILE) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => disk.create(FILE)?,
        opened => opened?,
    };
    let slots = slots(&*file)?;
    let is_same = |it: &Tombstone| (it.key, it.lineage) == (tombstone.key, tombstone.lineage);
    let same = slots.iter().position(|slot| slot.as_ref().is_some_and(is_same));
    let unused = || slots.iter().position(Option::is_none);
    let next = || (slots.len() < limits::TOMBSTONES).then_some(slots.len());
    let oldest = || (0..slots.len()).min_by_key(|at| slots[*at].map(|it| it.at));
    let slot = same.or_else(unused).or_else(next).or_else(oldest).unwrap_or(0);
    // An equal slot is written again, because an earlier sync of it may have failed.
    let bytes = encode(same.and_then(|at| slots[at].as_ref()).unwrap_or(tombstone));
    write_full(&*file, &bytes, (slot * SLOT_BYTES) as u64)?;
    file.sync()?;
    disk.sync_names()
}

fn slots(file: &dyn DiskFile) -> io::Result<Vec<Option<Tombstone>>> {
    let mut bytes = vec![0; file.length()?.min((limits::TOMBSTONES * SLOT_BYTES) as u64) as usize];
    let length = read_full(file, &mut bytes, 0)?;
    Ok(bytes[..length].as_chunks().0.iter().map(decode).collect())
}

fn encode(tombstone: &Tombstone) -> Vec<u8> {
    let Tombstone { key, ids: [group, former], lineage, at, .. } = tombstone;
    let mut bytes = [key, group, former].map(|id| *id.as_bytes()).concat();
    bytes.extend(lineage.0.into_iter().chain(at.0.to_be_bytes()));
    let checksum = Digest::hash(&bytes);
    bytes.extend(&checksum.as_bytes()[..CHECKSUM_BYTES]);
    bytes
}

fn decode(slot: &[u8; SLOT_BYTES]) -> Option<Tombstone> {
    let (bytes, checksum) = slot.split_last_chunk::<CHECKSUM_BYTES>()?;
    let ([key, group, former], rest) = bytes.as_chunks::<32>() else { return None };
    let (lineage, at) = rest.split_first_chunk()?;
    let at = UnixMillis(u64::from_be_bytes(at.try_into().ok()?));
    let [key, group, former] = [*key, *group, *former].map(Digest::from_bytes);
    let is_intact = Digest::hash(bytes).as_bytes().starts_with(checksum);
    is_intact.then(|| Tombstone::new(key, [group, former], Lineage(*lineage), at))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use mosaik_testkit::TempDir;

    use super::*;
    use mosaik_storage::internal::Directory;

    fn tombstone(number: usize) -> Tombstone {
        let key = Digest::from_usize(number);
        Tombstone::new(key, [key.hashed(); 2], Lineage([7; 16]), UnixMillis(number as u64))
    }

    #[test]
    fn store_56_the_file_is_bounded_and_damage_costs_one_slot() {
        let dir = TempDir::new();
        let (disk, last) = (Directory::new(&dir), limits::TOMBSTONES);
        let mut bytes: Vec<_> = (0..last).flat_map(|it| encode(&tombstone(it))).collect();
        bytes[5 * SLOT_BYTES + 100] ^= 1;
        fs::write(dir.join(FILE), &bytes).unwrap();
        assert_eq!(load(&disk).len(), last - 1);
        for number in [last, last, last + 1] {
            store(&disk, &tombstone(number)).unwrap();
        }
        let mut stored = load(&disk);
        stored.sort_by_key(|it| it.at);
        assert!(stored.into_iter().eq((1..=last + 1).filter(|it| *it != 5).map(tombstone)));
        assert_eq!(fs::metadata(dir.join(FILE)).unwrap().len(), bytes.len() as u64);
    }
}
