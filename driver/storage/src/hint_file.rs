//! Small checksummed files beside the log that hold optional hints. A missing or corrupt one is
//! ignored.

use std::io;

use mosaik_proto::{raft::StorageId, wire};
use serde::{Serialize, de::DeserializeOwned};

use super::{
    disk::DiskFile,
    full_io::{read_full, write_full},
    hash_chain::{CHECK, Chain},
};

/// Hints are padded to this size, so that one write within one sector replaces them.
const SIZE: usize = 128;

pub(super) fn write(
    file: &dyn DiskFile,
    offset: u64,
    storage_id: StorageId,
    value: &impl Serialize,
) -> io::Result<()> {
    let mut bytes = wire::encode(value).to_vec();
    bytes.resize(SIZE - CHECK, 0);
    bytes.extend(checksum(storage_id, &bytes));
    write_full(file, &bytes, offset)
}

pub(super) fn read<T: DeserializeOwned>(
    file: &dyn DiskFile,
    offset: u64,
    storage_id: StorageId,
) -> Option<T> {
    let mut bytes = [0; SIZE];
    read_full(file, &mut bytes, offset).ok()?;
    let (value, check) = bytes.split_at(SIZE - CHECK);
    let value = (*check == checksum(storage_id, value)).then_some(value)?;
    wire::decode_first(value).ok().map(|(value, _)| value)
}

/// The checksum is keyed with the replica id, so that a wiped store's hints do not apply to its
/// successor.
fn checksum(storage_id: StorageId, bytes: &[u8]) -> [u8; CHECK] {
    Chain::keyed("mosaik store 1: hint", &storage_id.0).next([bytes]).check()
}
