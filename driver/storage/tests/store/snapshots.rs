//! Tests snapshots that are unfinished or staged.

use mosaik_proto::{limits, raft::Write};
use mosaik_storage::{LogStore, StoreError, disk::Disk as _};

use crate::{
    model::{content, snapshot},
    random_steps::{empty_store, wal},
    sim_disk::{Fault, Rng, SimDisk},
};

const CHUNK: usize = limits::SNAPSHOT_CHUNK;

fn snapshot_files(disk: &SimDisk) -> Vec<String> {
    disk.contents().into_keys().filter(|name| name.contains(".snap")).collect()
}

/// STORE-45: a power failure cannot take synced bytes away, which shows that they were synced.
#[test]
fn store_45_a_snapshot_is_synced_while_it_is_written() {
    for seed in 0..8 {
        let (disk, mut store, _) = empty_store();
        store.begin_snapshot(&snapshot(5)).unwrap();
        disk.sync_names().unwrap();
        (0..2).for_each(|_| store.snapshot_chunk(&[7; CHUNK]).unwrap());
        let written = disk.contents().remove(&snapshot_files(&disk)[0]).unwrap();
        disk.fail_at(0, Fault::Crash);
        drop(store);
        disk.crash(&mut Rng(seed));
        assert!(disk.contents()[&snapshot_files(&disk)[0]] == written);
        // STORE-12
        wal(&disk).load().unwrap();
        assert_eq!(snapshot_files(&disk), [""; 0]);
    }
}

#[test]
fn store_46_an_abandoned_snapshot_leaves_no_file() {
    let (disk, mut store, _) = empty_store();
    for finished in [false, true] {
        store.begin_snapshot(&snapshot(5)).unwrap();
        store.snapshot_chunk(b"abandoned").unwrap();
        if finished {
            store.finish_snapshot().unwrap();
        }
        assert_eq!(snapshot_files(&disk).len(), 1);
        store.discard_snapshot();
        assert_eq!(snapshot_files(&disk), [""; 0]);
    }
    store.begin_snapshot(&snapshot(5)).unwrap();
    drop(store);
    assert_eq!(snapshot_files(&disk), [""; 0]);
}

#[test]
fn store_46_a_snapshot_that_a_write_refers_to_is_not_discarded() {
    let (disk, mut store, _) = empty_store();
    store.begin_snapshot(&snapshot(5)).unwrap();
    store.snapshot_chunk(b"used").unwrap();
    store.finish_snapshot().unwrap();
    store.write(&Write { reset: Some(snapshot(5)), ..Write::default() }).unwrap();
    store.discard_snapshot();
    drop(store);
    assert_eq!(wal(&disk).load().unwrap().snapshot, Some(4));
}

/// STORE-13
#[test]
fn every_corrupt_byte_of_a_staged_snapshot_is_detected() {
    let (disk, mut store, _) = empty_store();
    store.begin_snapshot(&snapshot(5)).unwrap();
    store.snapshot_chunk(&content(100)).unwrap();
    store.finish_snapshot().unwrap();
    let name = &snapshot_files(&disk)[0];
    let mut read = || store.open_staged_snapshot()?.unwrap().chunk(0);
    for at in 0..disk.contents()[name].len() {
        disk.flip(name, at, 1);
        assert!(matches!(read(), Err(StoreError::Damaged { .. })), "byte {at}");
        disk.flip(name, at, 1);
    }
    assert_eq!(read().unwrap().unwrap(), content(100));
}
