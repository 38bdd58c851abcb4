//! Injects a crash or an I/O error at every disk call of a workload that has every kind of step.

use mosaik_storage::{LogStore, StoreError, Wal};
use mosaik_testkit::size;

use crate::{
    model::{Durable, Model, Step, found},
    random_steps::{PossibleStates, empty_store, reopen, wal},
    sim_disk::{Fault, Rng, SimDisk},
};

/// Returns a workload that rolls over segments and truncates, compacts and resets the log.
pub(crate) fn workload() -> Vec<Step> {
    let append = |count, size| Step::Append { count, size, terms: 0 };
    vec![
        Step::Boot,
        Step::Append { count: 3, size: 20, terms: 1 },
        append(2, 1400),
        Step::Sync,
        Step::Vote { terms: 1 },
        append(4, 900),
        Step::Seen { who: 3, boot: 4 },
        Step::Sync,
        Step::Replace { cut: 3, count: 3 },
        append(1, 10),
        Step::Large { bytes: 66_000 },
        append(1, 10),
        Step::Marker,
        Step::Sync,
        Step::Compact { before: 2, bytes: 3_000 },
        append(5, 1000),
        Step::Sync,
        append(5, 1000),
        Step::Sync,
        Step::Stage { bytes: 50 },
        Step::Compact { before: 0, bytes: 300_000 },
        Step::Boot,
        append(2, 100),
        Step::Sync,
        Step::Reset { ahead: 5, bytes: 700 },
        Step::Discard { bytes: 60, finished: false },
        Step::Discard { bytes: 60, finished: true },
        append(3, 30),
        Step::Sync,
        Step::Reopen,
        append(1, 1),
        Step::Sync,
        Step::Compact { before: 1, bytes: 0 },
    ]
}

/// A store with its model, and the states that a crash may leave.
struct Workload {
    disk: SimDisk,
    store: Wal,
    model: Model,
    possible: PossibleStates,
}

impl Workload {
    /// Runs one step. If it fails, its effect may or may not survive.
    fn step(&mut self, step: &Step) -> Result<(), StoreError> {
        if let Step::Reopen = step {
            self.store = wal(&SimDisk::default());
            self.store = wal(&self.disk);
            let loaded = self.store.load()?;
            assert_eq!(found(&mut self.store, &loaded)?, self.model);
            return Ok(());
        }
        let result = self.model.step(step, &mut self.store);
        self.possible.push(&self.model, *result.as_ref().unwrap_or(&Durable::No));
        result.map(|_| ())
    }
}

/// Runs the workload on a new disk with a fault at `call`. Stops at the first error, and returns
/// that with the remaining steps.
fn run_workload(call: u64, fault: Fault) -> (Workload, Option<(StoreError, Vec<Step>)>) {
    let disk = SimDisk::default();
    disk.fail_at(call, fault);
    let mut steps = workload().into_iter();
    let store = wal(&disk);
    let (model, possible) = (Model::default(), PossibleStates(vec![Model::default()]));
    let mut workload = Workload { disk, store, model, possible };
    let failed = match workload.store.load() {
        Err(error) => Some(error),
        Ok(_) => loop {
            let Some(step) = steps.next() else { break None };
            if let Err(error) = workload.step(&step) {
                break Some(error);
            }
        },
    };
    (workload, failed.map(|error| (error, steps.collect())))
}

/// Runs the whole workload without a fault, closes the store and returns its disk.
fn after_workload() -> SimDisk {
    let (Workload { disk, store, .. }, failed) = run_workload(u64::MAX, Fault::Crash);
    assert!(failed.is_none(), "{failed:?}");
    drop(store);
    disk
}

/// STORE-01, STORE-10, STORE-11, STORE-12: after a crash at any call nothing durable is lost,
/// however much of that call reached the disk, and the remaining steps can be done.
#[test]
fn a_crash_at_every_call() {
    for call in 0..after_workload().calls() {
        for seed in 0..size::pick(1, 6) {
            let (Workload { disk, store, possible, .. }, failed) = run_workload(call, Fault::Crash);
            drop(store);
            assert!(disk.has_failed());
            disk.crash(&mut Rng(call * 100 + seed));
            let (store, model) = reopen(&disk, &possible);
            let possible = PossibleStates(vec![model.clone()]);
            let mut workload = Workload { disk, store, model, possible };
            for step in failed.into_iter().flat_map(|(_, steps)| steps) {
                workload
                    .step(&step)
                    .unwrap_or_else(|error| panic!("call {call} seed {seed}: {error}"));
            }
            let Workload { disk, store, model, .. } = workload;
            drop(store);
            reopen(&disk, &PossibleStates(vec![model]));
        }
    }
}

/// STORE-07, STORE-08: after an error nothing more is reported as durable, and the next start finds
/// everything that was, also if the power fails after that start.
fn an_error_at_every_call(fault: Fault, is_right: impl Fn(&StoreError) -> bool) {
    let mut tolerated = 0;
    for call in 0..after_workload().calls() {
        let (Workload { disk, mut store, possible, .. }, failed) = run_workload(call, fault);
        match &failed {
            Some((error, _)) => {
                assert!(is_right(error), "call {call}: {error:?}");
                // A failed snapshot leaves the log usable; any other error poisons the store.
                let goes_on = store.raise_boot().is_ok();
                let in_snapshot = error.to_string().contains("snapshot");
                assert!(!goes_on || in_snapshot, "call {call}: {error}");
                if goes_on {
                    let names: Vec<_> = disk.contents().into_keys().collect();
                    assert!(names.iter().all(|name| !name.ends_with(".tmp")), "{names:?}");
                    continue;
                }
                assert!(matches!(store.sync(), Err(StoreError::Poisoned)));
            }
            None => tolerated += 1,
        }
        drop(store);
        assert!(disk.has_failed());
        let names_after = |disk: &SimDisk| disk.contents().len();
        let (store, model) = reopen(&disk, &possible);
        // Whatever a start finds is durable from then on, even if it was not before.
        disk.fail_at(0, Fault::Crash);
        drop(store);
        disk.crash(&mut Rng(call));
        let (store, _) = reopen(&disk, &PossibleStates(vec![model]));
        drop(store);
        assert!(names_after(&disk) <= 5, "nothing is left over: {:?}", disk.contents().keys());
    }
    // Errors are ignored only when deleting obsolete files and when the store is dropped.
    assert!(tolerated < 30, "{tolerated} errors were not noticed");
}

#[test]
fn no_space_at_every_call() {
    an_error_at_every_call(Fault::Full, |error| matches!(error, StoreError::Full { .. }));
}

#[test]
fn an_input_output_error_at_every_call() {
    an_error_at_every_call(Fault::Io, |error| matches!(error, StoreError::Io { .. }));
}

/// A short write or read is completed by the next call.
#[test]
fn a_short_write_or_read_at_every_call() {
    for call in 0..after_workload().calls() {
        let (Workload { disk, store, model, .. }, failed) = run_workload(call, Fault::Short);
        assert!(failed.is_none(), "call {call}: {failed:?}");
        drop(store);
        reopen(&disk, &PossibleStates(vec![model]));
    }
}

/// STORE-08: crashes at every disk call of recovery, in a store left by a failed sync or a crash.
#[test]
fn a_crash_at_every_call_of_a_start() {
    let calls = after_workload().calls();
    let faults = (0..calls).flat_map(|call| [(call, Fault::Io), (call, Fault::Crash)]);
    // An odd step alternates between the two kinds of fault.
    for (first, fault) in faults.step_by(size::pick(7, 1)) {
        let (Workload { disk, store, possible, .. }, _) = run_workload(first, fault);
        drop(store);
        disk.revive();
        for call in 0.. {
            let disk = disk.fork();
            disk.fail_at(call, Fault::Crash);
            drop(wal(&disk).load());
            if !disk.has_failed() {
                break;
            }
            disk.crash(&mut Rng(first * 1_000 + call));
            reopen(&disk, &possible);
        }
    }
}

/// STORE-04: the process dies before its last mark is synced, and the power fails during the next start.
#[test]
fn a_start_never_has_two_unsynced_marks() {
    for closing in 0..2 {
        let (disk, mut store, mut model) = empty_store();
        model.run(&[Step::Append { count: 2, size: 50, terms: 1 }, Step::Sync], &mut store);
        disk.fail_at(closing, Fault::Crash);
        drop(store);
        disk.revive();
        let possible = PossibleStates(vec![model]);
        for (call, seed) in (0..16).flat_map(|call| (0..24).map(move |seed| (call, seed))) {
            let disk = disk.fork();
            disk.fail_at(call, Fault::Crash);
            drop(wal(&disk).load());
            disk.lose(2, &mut Rng(seed));
            disk.revive();
            reopen(&disk, &possible);
        }
    }
}

/// STORE-14: a crash at any disk call of a wipe leaves either the corrupt store or a new one.
#[test]
fn a_crash_at_every_call_of_a_wipe() {
    let disk = after_workload();
    let mut store = wal(&disk);
    let storage_id = store.load().unwrap().storage_id;
    drop(store);
    let first = disk.contents().keys().find(|name| name.ends_with(".wal")).unwrap().clone();
    disk.flip(&first, 12_400, 1);
    for call in 0.. {
        let disk = disk.image();
        disk.fail_at(call, Fault::Crash);
        let mut store = wal(&disk);
        let _ = store.wipe();
        let done = !disk.has_failed();
        drop(store);
        disk.crash(&mut Rng(call));
        let mut store = wal(&disk);
        match store.load() {
            Err(StoreError::Damaged { .. }) if !done => {}
            Ok(loaded) => {
                assert!(loaded.storage_id != storage_id && loaded.boot == 0);
                assert_eq!(found(&mut store, &loaded).unwrap(), Model::default());
            }
            other => panic!("call {call}: {other:?}"),
        }
        store.wipe().unwrap();
        store.load().unwrap();
        if done {
            break;
        }
    }
}

/// STORE-06: a torn tail is truncated wherever it is torn. If the sync mark covers it, it is
/// reported as corruption.
#[test]
fn a_batch_that_is_torn_at_every_byte() {
    let (disk, mut store, mut model) = empty_store();
    model.run(&[Step::Append { count: 2, size: 50, terms: 1 }, Step::Sync], &mut store);
    let name = disk.contents().keys().next().unwrap().clone();
    let before = disk.contents()[&name].clone();
    let mut possible = PossibleStates(vec![model.clone()]);
    for batch in [
        Step::Append { count: 3, size: 70, terms: 0 },
        Step::Replace { cut: 2, count: 2 },
        Step::Append { count: 1, size: 200, terms: 1 },
    ] {
        let durable = model.step(&batch, &mut store).unwrap();
        possible.push(&model, durable);
    }
    store.sync().unwrap();
    let after = disk.contents()[&name].clone();
    drop(store);
    let pages = 12_288;
    let end = after.iter().rposition(|byte| *byte != 0).unwrap() + 1;
    let start = (pages..end).find(|at| before[*at] != after[*at]).unwrap();
    for tear in start..end {
        for (kept, lost) in [(&after, &before), (&before, &after)] {
            // Try both the sync mark from before the batch and the one from after it.
            for (mark, torn) in [(&before, true), (&after, false)] {
                let mut bytes = kept[..tear].to_vec();
                bytes.extend_from_slice(&lost[tear..]);
                bytes[..pages].copy_from_slice(&mark[..pages]);
                let disk = SimDisk::default();
                disk.put(&name, bytes.clone());
                if torn {
                    reopen(&disk, &possible);
                } else if bytes[start..end] != after[start..end] {
                    let result = wal(&disk).load();
                    assert!(
                        matches!(result, Err(StoreError::Damaged { .. })),
                        "{tear}: {result:?}"
                    );
                }
            }
        }
    }
}
