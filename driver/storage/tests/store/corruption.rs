//! Tests that bit flips and other corruption of stored files are detected.

use mosaik_storage::{Damage, LogStore, StoreError};
use mosaik_testkit::size;

use crate::{
    crashes::workload,
    model::{Model, Step, found},
    random_steps::{empty_store, wal},
    sim_disk::{Fault, Rng, SimDisk},
};

/// Builds a store with several segments and a snapshot. Returns disk images from before and after
/// closing it.
fn store() -> (SimDisk, SimDisk, Model) {
    let (disk, mut store, mut model) = empty_store();
    let more = [
        Step::Append { count: 3, size: 20, terms: 0 },
        Step::Compact { before: 1, bytes: 1_000 },
        Step::Append { count: 5, size: 900, terms: 0 },
        Step::Sync,
        Step::Append { count: 3, size: 100, terms: 1 },
        Step::Sync,
        Step::Append { count: 1, size: 30, terms: 0 },
        Step::Sync,
    ];
    let workload = workload();
    let skipped = |step: &&Step| matches!(step, Step::Reopen | Step::Large { .. });
    model.run(workload.iter().chain(&more).filter(|step| !skipped(step)), &mut store);
    assert_eq!(model.snapshot.as_ref().unwrap().len(), 1_000);
    let used = disk.image();
    drop(store);
    (used, disk.image(), model)
}

/// Returns the names and contents of the segments, oldest first.
fn segments(disk: &SimDisk) -> Vec<(String, Vec<u8>)> {
    disk.contents().into_iter().filter(|(name, _)| name.ends_with(".wal")).collect()
}

/// Returns true if this offset of a segment is in one of its two sync marks.
fn in_mark(at: usize) -> bool {
    (4096..4096 + 64).contains(&at) || (8192..8192 + 64).contains(&at)
}

/// Flips each byte in turn and returns the offsets where that was not reported. The loaded contents
/// must then be unchanged.
fn unnoticed(disk: &SimDisk, model: &Model, mask: impl Fn(usize) -> u8) -> Vec<(String, usize)> {
    let mut unnoticed = Vec::new();
    for (name, bytes) in disk.contents() {
        for at in 0..bytes.len() {
            let disk = disk.image();
            disk.flip(&name, at, mask(at));
            let mut store = wal(&disk);
            match store.load() {
                Ok(loaded) => {
                    let found = found(&mut store, &loaded).unwrap();
                    assert!(
                        found == *model,
                        "byte {at} of {name} changed the contents without an error"
                    );
                    unnoticed.push((name.clone(), at));
                }
                Err(StoreError::Damaged { .. } | StoreError::NewerFormat { .. }) => {}
                Err(other) => panic!("byte {at} of {name}: {other}"),
            }
        }
    }
    unnoticed
}

/// STORE-02, STORE-04, STORE-13: every byte of a closed store is verified. Only one of the last
/// segment's two sync marks may be corrupt, because they are redundant.
#[test]
fn a_flipped_byte_is_detected_after_a_clean_shutdown() {
    let (_, disk, model) = store();
    let names = disk.contents();
    assert!(names.keys().filter(|name| name.ends_with(".wal")).count() >= 2, "{:?}", names.keys());
    assert!(names.keys().any(|name| name.ends_with(".snap")));
    let last = names.keys().rfind(|name| name.ends_with(".wal")).unwrap().clone();
    for bit in 0..size::pick(1, 3) {
        for (name, at) in unnoticed(&disk, &model, |at| 1 << ((at + bit * 3) % 8)) {
            assert!(name == last && in_mark(at), "byte {at} of {name}");
        }
    }
}

/// STORE-02: after a kill, the preallocated zeros of the last segment may also change unnoticed.
#[test]
fn a_flipped_byte_is_detected_after_a_kill() {
    let (disk, _, model) = store();
    let (last, bytes) = segments(&disk).pop().unwrap();
    let end = bytes.iter().rposition(|byte| *byte != 0).unwrap() + 1;
    // A few of the zeros are enough to try.
    disk.put(&last, bytes[..end + 100].to_vec());
    for (name, at) in unnoticed(&disk, &model, |at| 0x80 >> (at % 8)) {
        assert!(name == last && (in_mark(at) || at >= end), "byte {at} of {name}");
    }
}

/// STORE-06: missing, truncated and extended files are detected. Only the boot number can reveal
/// that the newest segment is missing.
#[test]
fn missing_truncated_and_extended_files_are_detected() {
    let (_, disk, _) = store();
    let names = disk.contents();
    let last = names.keys().rfind(|name| name.ends_with(".wal")).unwrap();
    for (name, bytes) in &names {
        let load = |change: &dyn Fn(&SimDisk)| {
            let disk = disk.image();
            change(&disk);
            wal(&disk).load()
        };
        let is_damaged = |result| matches!(result, Err(StoreError::Damaged { .. }));
        if name != last {
            assert!(is_damaged(load(&|disk| disk.delete(name))), "{name} is gone");
            let mut longer = bytes.clone();
            longer.push(0);
            assert!(is_damaged(load(&|disk| disk.put(name, longer.clone()))), "{name} is longer");
        }
        let end = bytes.iter().rposition(|byte| *byte != 0).unwrap();
        for length in [0, 1, 100, 4096, 12_287, 12_288, end / 2 + 6_144, end] {
            if length < bytes.len() {
                let result = load(&|disk| disk.put(name, bytes[..length].to_vec()));
                assert!(is_damaged(result), "{name} is {length} bytes long");
            }
        }
    }
}

/// STORE-03: a newer format is refused, and is not reported as corruption.
#[test]
fn a_newer_format_is_rejected() {
    let (_, disk, _) = store();
    let (name, mut bytes) = segments(&disk).remove(0);
    bytes[8] = 2;
    let check = blake3::derive_key("mosaik store: header", &bytes[..72]);
    bytes[72..88].copy_from_slice(&check[..16]);
    disk.put(&name, bytes);
    let result = wal(&disk).load();
    assert!(matches!(result, Err(StoreError::NewerFormat { version: 2, .. })), "{result:?}");
}

/// STORE-05: sync marks copied from another segment are rejected.
#[test]
fn sync_marks_of_another_segment_are_rejected() {
    let (_, disk, _) = store();
    let segments = segments(&disk);
    let [.., (_, older), (last, newest)] = &segments[..] else { panic!("there are two") };
    let mut mixed = newest.clone();
    mixed[4096..12_288].copy_from_slice(&older[4096..12_288]);
    disk.put(last, mixed);
    let result = wal(&disk).load();
    assert!(matches!(result, Err(StoreError::Damaged { damage: Damage::Marks, .. })), "{result:?}");
}

/// STORE-09: a record length beyond the end of the file is a torn tail, and allocates nothing.
#[test]
fn a_record_length_beyond_the_file_is_a_torn_tail() {
    let (_, disk, model) = store();
    let (last, bytes) = segments(&disk).pop().unwrap();
    for length in [u32::MAX, 1 << 31, 100] {
        let mut longer = bytes.clone();
        longer.extend_from_slice(&length.to_le_bytes());
        longer.extend_from_slice(&[0x85; 60]);
        disk.put(&last, longer);
        let mut store = wal(&disk);
        let loaded = store.load().unwrap();
        assert_eq!(loaded.cut, 64);
        assert_eq!(found(&mut store, &loaded).unwrap(), model);
    }
}

/// STORE-04: the sync mark of the last batch is durable after the next batch, or once the store is
/// idle.
#[test]
fn an_idle_store_syncs_its_last_mark() {
    for settle in [false, true] {
        let (disk, mut store, mut model) = empty_store();
        model.run(&[Step::Append { count: 1, size: 30, terms: 1 }, Step::Sync], &mut store);
        if settle {
            store.settle().unwrap();
        }
        disk.fail_at(0, Fault::Crash);
        drop(store);
        disk.lose(0, &mut Rng(0));
        let (name, bytes) = disk.contents().into_iter().next().unwrap();
        let end = bytes.iter().rposition(|byte| *byte != 0).unwrap();
        disk.flip(&name, end, 1);
        let result = wal(&disk).load();
        match result {
            Err(StoreError::Damaged { .. }) => assert!(settle),
            Ok(loaded) => assert!(!settle && loaded.cut > 0),
            Err(other) => panic!("{other}"),
        }
    }
}

/// STORE-04: if a sync mark is torn, the other one is only one batch older.
#[test]
fn a_torn_sync_mark_falls_back_to_the_previous_one() {
    let (disk, mut store, mut model) = empty_store();
    let name = disk.contents().into_keys().next().unwrap();
    let mut ends = Vec::new();
    for _ in 0..4 {
        model.run(&[Step::Append { count: 1, size: 30, terms: 0 }, Step::Sync], &mut store);
        ends.push(disk.contents()[&name].iter().rposition(|byte| *byte != 0).unwrap());
    }
    let used = disk.image();
    for slot in [4096, 8192] {
        let torn = used.image();
        torn.flip(&name, slot, 1);
        torn.flip(&name, ends[2], 1);
        let result = wal(&torn).load();
        assert!(matches!(result, Err(StoreError::Damaged { .. })), "{result:?}");
    }
}
