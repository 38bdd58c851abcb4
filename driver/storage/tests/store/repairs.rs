//! Injects a crash or an I/O error at every disk call of a repair.

use mosaik_proto::raft::Stored;
use mosaik_storage::{LogStore, StoreError, Wal};

use crate::{
    model::{Model, Step, found},
    random_steps::{empty_store, wal},
    sim_disk::{Fault, Rng, SimDisk},
};

/// Returns an open store whose oldest segment is corrupt, with its contents.
fn corrupt_store() -> (SimDisk, Wal, Model, Stored) {
    let (disk, mut store, mut model) = empty_store();
    let append = Step::Append { count: 5, size: 1_000, terms: 1 };
    let compact = Step::Compact { before: 2, bytes: 3_000 };
    let steps =
        [Step::Boot, append.clone(), Step::Sync, append.clone(), compact, append, Step::Sync];
    model.run(&steps, &mut store);
    let stored = store.load().unwrap().stored;
    let oldest = disk.contents().into_keys().find(|name| name.ends_with(".wal")).unwrap();
    disk.flip(&oldest, 12_400, 1);
    (disk, store, model, stored)
}

/// STORE-81: a crash leaves either the corrupt store or the complete new one.
#[test]
fn a_crash_at_every_call_of_a_rewrite() {
    for call in 0.. {
        let (disk, mut store, model, stored) = corrupt_store();
        disk.fail_at(call, Fault::Crash);
        let is_repaired = store.rewrite_log(stored.base.lineage, &stored.runs).is_ok();
        let is_last = !disk.has_failed();
        drop(store);
        for seed in 0..4 {
            let disk = disk.fork();
            disk.crash(&mut Rng(4 * call + seed));
            let mut store = wal(&disk);
            match store.load() {
                Err(StoreError::Damaged { .. }) if !is_repaired => {}
                Ok(loaded) => assert_eq!(found(&mut store, &loaded).unwrap(), model, "call {call}"),
                other => panic!("call {call}: {other:?}"),
            }
        }
        if is_last {
            assert!(is_repaired && call > 5);
            break;
        }
    }
}

/// STORE-81: a full disk leaves the store open, so that the repair can be repeated.
#[test]
fn a_rewrite_that_fails_before_its_rename_can_be_repeated() {
    for call in 0..4 {
        let (disk, mut store, mut model, stored) = corrupt_store();
        disk.fail_at(call, Fault::Full);
        store.rewrite_log(stored.base.lineage, &stored.runs).unwrap_err();
        store.rewrite_log(stored.base.lineage, &stored.runs).unwrap();
        let append = Step::Append { count: 9, size: 1_000, terms: 1 };
        model.run(&[append.clone(), Step::Sync, append, Step::Sync], &mut store);
        let loaded = store.load().unwrap();
        assert_eq!(found(&mut store, &loaded).unwrap(), model);
    }
}
