//! Tests that the space of deleted files is freed in steps (STORE-89).

use mosaik_storage::{LogStore, Wal, internal::Freed};

use crate::{
    model::{Durable, Model, Step},
    random_steps::{PossibleStates, SEGMENT, reopen, wal},
    sim_disk::{Fault, Rng, SimDisk},
};

const STEP: u64 = SEGMENT / 4;
const SNAPSHOT_BYTES: u32 = 20_000;
const APPEND: Step = Step::Large { bytes: 10_000 };
const COMPACT: Step = Step::Compact { before: 0, bytes: SNAPSHOT_BYTES };

/// Only the stores of a node free in steps.
fn of_node(store: Wal) -> Wal {
    store.space().unwrap().subscribe(drop);
    store
}

/// Takes all steps that are possible. Returns their sizes, and why there are no more.
fn free(store: &mut Wal) -> (Vec<u64>, Freed) {
    let mut steps = Vec::new();
    loop {
        match store.free_step() {
            Freed::Bytes(bytes) => steps.push(bytes),
            end => return (steps, end),
        }
    }
}

/// Compacts a store twice, until a step fails. Returns what it may then hold, and the bytes freed.
fn compact_twice(disk: &SimDisk) -> (PossibleStates, Vec<u64>) {
    let mut store = of_node(wal(disk));
    let mut model = Model::default();
    let mut possible = PossibleStates(vec![model.clone()]);
    let mut freed = Vec::new();
    let round = [APPEND, Step::Sync, APPEND, Step::Sync, APPEND, COMPACT];
    if store.load().is_ok() {
        for step in round.iter().chain(&round) {
            let result = model.step(step, &mut store);
            possible.push(&model, *result.as_ref().unwrap_or(&Durable::No));
            if result.is_err() {
                break;
            }
            freed.extend(free(&mut store).0);
        }
    }
    (possible, freed)
}

#[test]
fn a_fault_at_every_call_while_files_are_freed_loses_nothing() {
    let clean = SimDisk::default();
    let (_, freed) = compact_twice(&clean);
    assert!(freed.iter().all(|bytes| *bytes <= STEP), "{freed:?}");
    assert!(freed.iter().sum::<u64>() > 60_000, "{freed:?}");
    for call in 0..clean.calls() {
        for fault in [Fault::Crash, Fault::Io] {
            let disk = SimDisk::default();
            disk.fail_at(call, fault);
            let (possible, _) = compact_twice(&disk);
            disk.crash(&mut Rng(call));
            reopen(&disk, &possible);
        }
    }
}

fn check_that_a_reader_keeps_its_file(store: Wal) {
    let mut store = of_node(store);
    let mut model = Model::default();
    store.load().unwrap();
    model.run([&APPEND, &COMPACT], &mut store);
    let reader = store.open_snapshot().unwrap().unwrap();
    let expected = reader.chunk(0).unwrap();
    model.run([&APPEND, &COMPACT], &mut store);
    assert_eq!(free(&mut store).1, Freed::InUse);
    assert_eq!(reader.chunk(0).unwrap(), expected);

    drop(reader);
    let (steps, end) = free(&mut store);
    assert!(steps.iter().sum::<u64>() > u64::from(SNAPSHOT_BYTES), "{steps:?}");
    assert_eq!(end, Freed::Nothing);
}

#[test]
fn a_file_that_is_still_read_is_not_shortened() {
    check_that_a_reader_keeps_its_file(wal(&SimDisk::default()));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "other systems free a file at once")]
fn a_real_file_that_is_still_read_is_not_shortened() {
    let dir = mosaik_testkit::TempDir::new();
    check_that_a_reader_keeps_its_file(Wal::new(dir.join("log")).with_segment_bytes(SEGMENT));
}

#[test]
fn a_file_with_a_second_name_is_not_shortened() {
    let dir = mosaik_testkit::TempDir::new();
    let mut store = of_node(Wal::new(dir.join("log")).with_segment_bytes(SEGMENT));
    let mut model = Model::default();
    store.load().unwrap();
    model.run([&APPEND, &COMPACT], &mut store);
    let link = dir.join("link");
    std::fs::hard_link(dir.join("log").join("0000000000000001.snap"), &link).unwrap();
    let before = std::fs::read(&link).unwrap();
    model.run([&APPEND, &COMPACT], &mut store);
    assert_eq!(free(&mut store).1, Freed::Nothing, "the store waits for the other name");
    drop(store);
    assert!(std::fs::read(&link).unwrap() == before);
}
