//! The file in which a node keeps where the logs of deleted groups ended (STORE-66).
//!
//! It has the claims of the node's own tombstones, whose slots have no room for that, and the index
//! floors that peers have told. As in the tombstone file, a power failure damages at most the slots
//! that are being written.

use std::io;

use mosaik_proto::{Digest, groups::DeletionClaim, internal::sorted::sort_by_key, limits};
use mosaik_storage::internal::{read_full, write_full};

use crate::storage::disk::{Disk, DiskFile};

/// The name of the file in a data directory.
pub(crate) const FILE: &str = "log-ends";

const SLOTS: usize = 2 * limits::TOMBSTONES;
const SLOT_BYTES: usize = 64;
const CHECKSUM_BYTES: usize = 8;

/// Reads all claims that are intact, oldest first.
pub(crate) fn load(disk: &dyn Disk) -> Vec<DeletionClaim> {
    let mut claims: Vec<_> = match disk.open(FILE).and_then(|file| slots(&*file)) {
        Ok(slots) => slots.into_iter().flatten().collect(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        Err(error) => {
            tracing::warn!(%error, "cannot read the indexes that deleted groups have used; a group of the same name may use them again, unless a peer knows them");
            Vec::new()
        }
    };
    sort_by_key(&mut claims, DeletionClaim::time);
    claims
}

/// Stores claims durably. Each replaces the one with its id, or the oldest if the file is full. Calls
/// must not overlap.
pub(crate) fn store(disk: &dyn Disk, claims: &[DeletionClaim]) -> io::Result<()> {
    let file = match disk.open(FILE) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => disk.create(FILE)?,
        opened => opened?,
    };
    let mut slots = slots(&*file)?;
    slots.resize(SLOTS, None);
    for claim in claims {
        let same = slots.iter().position(|slot| slot.is_some_and(|old| old.id() == claim.id()));
        // An unused slot counts as the oldest.
        let oldest = || (0..SLOTS).min_by_key(|at| slots[*at].map(|old| old.time()));
        let slot = same.or_else(oldest).unwrap_or(0);
        slots[slot] = Some(*claim);
        write_full(&*file, &encode(claim), (slot * SLOT_BYTES) as u64)?;
    }
    file.sync()?;
    disk.sync_names()
}

fn slots(file: &dyn DiskFile) -> io::Result<Vec<Option<DeletionClaim>>> {
    let mut bytes = vec![0; file.length()?.min((SLOTS * SLOT_BYTES) as u64) as usize];
    let length = read_full(file, &mut bytes, 0)?;
    Ok(bytes[..length].as_chunks().0.iter().map(decode).collect())
}

fn encode(claim: &DeletionClaim) -> Vec<u8> {
    let mut bytes = claim.encode_with_end().to_vec();
    bytes.resize(SLOT_BYTES - CHECKSUM_BYTES, 0);
    let checksum = Digest::hash(&bytes);
    bytes.extend(&checksum.as_bytes()[..CHECKSUM_BYTES]);
    bytes
}

fn decode(slot: &[u8; SLOT_BYTES]) -> Option<DeletionClaim> {
    let (bytes, checksum) = slot.split_last_chunk::<CHECKSUM_BYTES>()?;
    DeletionClaim::decode_with_end(bytes)
        .filter(|_| Digest::hash(bytes).as_bytes().starts_with(checksum))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use mosaik_proto::{groups::Tombstone, raft::Lineage, time::UnixMillis};
    use mosaik_testkit::TempDir;

    use super::*;
    use mosaik_storage::internal::Directory;

    fn claim(number: usize) -> DeletionClaim {
        let key = Digest::from_usize(number);
        Tombstone::new(key, [key; 2], Lineage([7; 16]), UnixMillis(number as u64)).claim()
    }

    #[test]
    fn store_66_the_file_is_bounded_and_damage_costs_one_slot() {
        let dir = TempDir::new();
        let disk = Directory::new(&dir);
        let mut bytes: Vec<_> = (0..SLOTS).flat_map(|number| encode(&claim(number))).collect();
        bytes[5 * SLOT_BYTES + 20] ^= 1;
        fs::write(dir.join(FILE), &bytes).unwrap();
        store(&disk, &[SLOTS, SLOTS, SLOTS + 1].map(claim)).unwrap();
        assert!(
            load(&disk).into_iter().eq((1..=SLOTS + 1).filter(|number| *number != 5).map(claim))
        );
        assert_eq!(fs::metadata(dir.join(FILE)).unwrap().len(), bytes.len() as u64);
    }
}
