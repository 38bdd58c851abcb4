//! Small checksummed files beside the log. A hint that is missing or broken is ignored.

use std::io;

use mosaik_proto::{groups::CommitPoint, raft::SeatId, wire};
use serde::{Serialize, de::DeserializeOwned};

use super::{
    chain::{CHECK, Chain},
    disk::{Disk, DiskFile, read_full, write_full},
};

const COMMIT: &str = "commit";
/// Hints are padded to this size, so that one write within one sector replaces them.
const SIZE: usize = 128;

/// STORE-21: overwrites the commit point, without a sync.
pub(super) fn save_commit(disk: &dyn Disk, seat: SeatId, point: CommitPoint) -> io::Result<()> {
    let file = match disk.open(COMMIT) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => disk.create(COMMIT)?,
        opened => opened?,
    };
    write(&*file, seat, &(point.lineage, point.position))
}

pub(super) fn sync_commit(disk: &dyn Disk) -> io::Result<()> {
    disk.open(COMMIT)?.sync()?;
    disk.sync_names()
}

pub(super) fn saved_commit(disk: &dyn Disk, seat: SeatId) -> Option<CommitPoint> {
    let (lineage, position) = read(&*disk.open(COMMIT).ok()?, seat)?;
    Some(CommitPoint { lineage, position })
}

pub(super) fn write(file: &dyn DiskFile, seat: SeatId, value: &impl Serialize) -> io::Result<()> {
    let mut bytes = wire::encode(value).to_vec();
    bytes.resize(SIZE - CHECK, 0);
    bytes.extend(checksum(seat, &bytes));
    write_full(file, &bytes, 0)
}

pub(super) fn read<T: DeserializeOwned>(file: &dyn DiskFile, seat: SeatId) -> Option<T> {
    let mut bytes = [0; SIZE];
    read_full(file, &mut bytes, 0).ok()?;
    let (value, check) = bytes.split_at(SIZE - CHECK);
    let value = (*check == checksum(seat, value)).then_some(value)?;
    wire::decode_first(value).ok().map(|(value, _)| value)
}

/// Keyed with the seat, so that a wiped store's hints do not apply to its successor.
fn checksum(seat: SeatId, bytes: &[u8]) -> [u8; CHECK] {
    Chain::keyed("mosaik store 1: hint", &seat.0).next([bytes]).check()
}
