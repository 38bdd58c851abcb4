//! Tests how much of its disk a store takes, and what it does when the disk is full.

use mosaik_storage::{LogStore, Wal};

use crate::{
    model::{Durable, Model, Step},
    random_steps::{PossibleStates, reopen},
    sim_disk::{Fault, Rng, SimDisk},
};

const LARGE: Step = Step::Large { bytes: 100_000 };

fn used(disk: &SimDisk) -> usize {
    disk.contents().values().map(Vec::len).sum()
}

/// STORE-50: also if entries follow the marker before the snapshot is done.
#[test]
fn store_50_a_snapshot_replaces_the_log_before_it() {
    let compact = [Step::Marker, LARGE, Step::Sync, Step::Compact { before: 1, bytes: 10 }];
    let reset = [Step::Reset { ahead: 1, bytes: 10 }, LARGE, Step::Sync, Step::Sync];
    for steps in [compact, reset] {
        let (disk, mut model) = (SimDisk::default(), Model::default());
        let mut store = Wal::on(Box::new(disk.view()));
        store.load().unwrap();
        model.run([&LARGE; 5].into_iter().chain(&steps), &mut store);
        assert!(used(&disk) < 200_000, "{} bytes after {steps:?}", used(&disk));
        drop(store);
        reopen(&disk, &PossibleStates(vec![model]));
    }
}

fn with_reserve(disk: &SimDisk) -> Wal {
    let store = Wal::on(Box::new(disk.view()));
    store.space().unwrap().subscribe(drop);
    store
}

/// Grows and shrinks a store with a reserve until a step fails. Returns what it may then hold.
fn grow_and_shrink(disk: &SimDisk) -> PossibleStates {
    let (mut store, mut model) = (with_reserve(disk), Model::default());
    let mut possible = PossibleStates(vec![model.clone()]);
    let (compact, reset) =
        (Step::Compact { before: 0, bytes: 10 }, Step::Reset { ahead: 1, bytes: 10 });
    let steps = [Step::Boot, LARGE, LARGE, Step::Sync, Step::Marker, compact, LARGE, reset];
    let _ = store.load().and_then(|_| {
        steps.iter().try_for_each(|step| {
            let result = model.step(step, &mut store);
            possible.push(&model, *result.as_ref().unwrap_or(&Durable::No));
            result.and_then(|_| if let Step::Sync = step { store.settle() } else { Ok(()) })
        })
    });
    possible
}

/// STORE-50, STORE-52, STORE-53: neither the new segments nor the reserve can cost data, and reading
/// without a write finds what a start finds.
#[test]
fn a_fault_at_every_call_of_a_store_with_a_reserve() {
    let clean = SimDisk::default();
    grow_and_shrink(&clean);
    assert!(used(&clean) < 20_000, "{:?}", clean.contents().keys());
    for call in 0..clean.calls() {
        for fault in [Fault::Crash, Fault::Full, Fault::Io] {
            let disk = SimDisk::default();
            disk.fail_at(call, fault);
            let possible = grow_and_shrink(&disk);
            disk.crash(&mut Rng(call));
            let before = disk.contents();
            let read = with_reserve(&disk).load_read_only().map(|found| found.loaded.stored);
            assert!(disk.contents() == before, "call {call}: reading changed the files");
            let stored = with_reserve(&disk).load().unwrap().stored;
            let read = read.unwrap_or_default();
            assert_eq!((read.hard, read.base, read.runs), (stored.hard, stored.base, stored.runs));
            reopen(&disk, &possible);
        }
    }
}

/// STORE-52: the reserve holds no data, and is completed again. STORE-53: corrupt data is not read.
#[test]
fn store_52_a_damaged_reserve_is_harmless() {
    let (disk, mut model) = (SimDisk::default(), Model::default());
    let mut store = with_reserve(&disk);
    store.load().unwrap();
    model.run([&LARGE; 2], &mut store);
    drop(store);
    let reserve = disk.contents().remove("reserve").unwrap();
    for damaged in [Vec::new(), vec![0xff; 1_000], vec![1; 3 * reserve.len()]] {
        disk.put("reserve", damaged);
        with_reserve(&disk).load().unwrap();
        assert_eq!(disk.contents()["reserve"].len(), reserve.len());
        reopen(&disk, &PossibleStates(vec![model.clone()]));
    }
    disk.flip("0000000000000001.wal", 50_000, 1);
    assert!(with_reserve(&disk).load_read_only().is_none());
}
