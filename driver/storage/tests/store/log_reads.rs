//! Tests a store that leaves its log on disk, and the reads of that log.

use mosaik_proto::raft::{LogIndex, Run, Write};
use mosaik_storage::{LogReader, LogStore, StoreError, Wal};
use mosaik_testkit::size;
use proptest::prelude::*;

use crate::{
    model::{Model, Step, steps},
    random_steps::wal,
    sim_disk::{Fault, Rng, SimDisk},
};

const TAIL: u64 = 2_000;

fn open(disk: &SimDisk) -> (Wal, LogReader, Vec<Run>) {
    let mut store = wal(disk);
    let reader = store.log_reader(TAIL).unwrap();
    let runs = store.load().unwrap().stored.runs;
    (store, reader, runs)
}

/// Reads the model's range of entries, `bytes` at a time, and compares them.
fn read_all(reader: &LogReader, model: &Model, bytes: u64) -> Result<(), StoreError> {
    let (mut next, last) = (model.base.last.index.next(), model.last().index);
    let mut found = Model::default();
    while next <= last {
        let runs = reader.read(next, last, bytes)?;
        assert_eq!(runs[0].first, next);
        next = runs.last().unwrap().end().index.next();
        found.apply(&Write { runs, ..Write::default() });
    }
    assert!(found.entries == model.entries, "the entries differ");
    Ok(())
}

/// Returns a store with 40 kB of entries in several segments.
fn filled() -> (SimDisk, Wal, LogReader, Model) {
    let (disk, mut model) = (SimDisk::default(), Model::default());
    let (mut store, reader, _) = open(&disk);
    for _ in 0..20 {
        model.run(&[Step::Append { count: 2, size: 1_000, terms: 0 }, Step::Sync], &mut store);
    }
    (disk, store, reader, model)
}

fn segments(disk: &SimDisk) -> Vec<(String, Vec<u8>)> {
    disk.contents().into_iter().filter(|(name, _)| name.ends_with(".wal")).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: size::pick(24, 64), ..ProptestConfig::default() })]

    /// STORE-41: reads follow truncations, compactions, resets and restarts.
    #[test]
    fn reads_match_the_model(steps in steps(), bytes in 1u64..20_000) {
        let (disk, mut model) = (SimDisk::default(), Model::default());
        let (mut store, mut reader, _) = open(&disk);
        for step in &steps {
            match step {
                Step::Reopen => drop(store.load().unwrap()),
                Step::Crash { seed } => {
                    // The power fails during a write that would replace entries.
                    store.sync().unwrap();
                    model.clone().step(&Step::Replace { cut: 3, count: 2 }, &mut store).unwrap();
                    disk.fail_at(0, Fault::Crash);
                    drop(store);
                    disk.crash(&mut Rng(*seed));
                    let runs;
                    (store, reader, runs) = open(&disk);
                    if runs.last().is_some_and(|run| run.term > model.last().term) {
                        model.run(&[Step::Replace { cut: 3, count: 2 }], &mut store);
                    }
                }
                step => drop(model.step(step, &mut store).unwrap()),
            }
            store.sync().unwrap();
            read_all(&reader, &model, bytes).unwrap();
        }
    }
}

#[test]
fn store_42_opening_loads_only_a_tail() {
    let (disk, store, _, model) = filled();
    drop(store);
    let (_store, reader, runs) = open(&disk);
    let loaded: usize = runs.iter().map(|run| run.data.len()).sum();
    assert!(loaded as u64 <= 2 * TAIL, "{loaded}");
    assert_eq!(runs.last().unwrap().end(), model.last());
    assert!(reader.take_weights().iter().sum::<u64>() + loaded as u64 >= 40_000);
    read_all(&reader, &model, 5_000).unwrap();
}

#[test]
fn store_43_compaction_keeps_entries_until_they_are_released() {
    let (disk, mut store, reader, mut model) = filled();
    let (whole, before) = (model.clone(), segments(&disk).len());
    model.run(&[Step::Compact { before: 0, bytes: 10 }], &mut store);
    read_all(&reader, &whole, 5_000).unwrap();
    store.load().unwrap();
    read_all(&reader, &whole, 5_000).unwrap();
    let image = disk.image();
    let (_restarted, ..) = open(&image);
    assert_eq!(segments(&image).len(), 1, "a restart releases everything");
    assert!(reader.release(LogIndex(20)));
    store.settle().unwrap();
    assert!((2..before).contains(&segments(&disk).len()));
    assert_eq!(reader.read(LogIndex(21), LogIndex(21), 1).unwrap().len(), 1);
    assert!(reader.release(LogIndex(40)));
    store.settle().unwrap();
    assert_eq!(segments(&disk).len(), 1);
}

/// STORE-41: `read_all` fails the test if a read returns wrong data.
#[test]
fn a_read_detects_flipped_bytes() {
    let (disk, _store, reader, model) = filled();
    let (name, bytes) = segments(&disk).remove(1);
    // The records of entries follow the header pages and the checkpoint.
    for at in (12_288 + 200..bytes.len()).step_by(37) {
        disk.flip(&name, at, 4);
        let read = read_all(&reader, &model, 5_000);
        assert!(matches!(read, Err(StoreError::Damaged { .. })), "byte {at}: {read:?}");
        disk.flip(&name, at, 4);
    }
    read_all(&reader, &model, 5_000).unwrap();
}

#[test]
fn a_failed_read_leaves_the_store_usable() {
    for call in 0..8 {
        let (disk, mut store, reader, mut model) = filled();
        disk.fail_at(call, Fault::Io);
        assert!(
            matches!(read_all(&reader, &model, u64::MAX), Err(StoreError::Io { .. })),
            "{call}"
        );
        model.run(&[Step::Append { count: 1, size: 10, terms: 0 }, Step::Sync], &mut store);
        read_all(&reader, &model, u64::MAX).unwrap();
    }
}

/// A start that fails because the disk is full must never make a read report corruption.
#[test]
fn a_log_can_be_read_although_its_start_failed() {
    let (disk, store, _, model) = filled();
    drop(store);
    let mut readable = 0;
    for call in 0.. {
        let disk = disk.image();
        disk.fail_at(call, Fault::Full);
        let mut store = wal(&disk);
        let reader = store.log_reader(TAIL).unwrap();
        let failed = store.load().is_err();
        if !disk.has_failed() {
            break;
        }
        match read_all(&reader, &model, u64::MAX) {
            Ok(()) => readable += u64::from(failed),
            Err(error) => assert!(matches!(error, StoreError::Poisoned), "call {call}: {error}"),
        }
    }
    assert!(readable > 0);
}
