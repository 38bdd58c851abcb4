//! Tests backups of open stores, and the stored commit point.

use std::{
    sync::atomic::{AtomicU64, Ordering::SeqCst},
    thread,
};

use mosaik_driver::backup;
use mosaik_proto::{
    Digest,
    groups::CommitPoint,
    raft::{Position, Run},
};
use mosaik_storage::{LogStore, Wal};
use mosaik_testkit::TempDir;
use proptest::prelude::*;

use crate::{
    files::store_dir,
    model::{LINEAGE, Model, Step, steps, without_restarts},
    random_steps::{SEGMENT, empty_store, wal},
    sim_disk::Rng,
};

/// Creates a group's store in a data directory, with its model.
fn open(dir: &TempDir) -> (Wal, Model) {
    let path = dir.join(Digest::from("group").to_string());
    let (mut store, mut model) = (Wal::new(path).with_segment_bytes(SEGMENT), Model::default());
    store.load().unwrap();
    model.run(&[Step::Reset { ahead: 1, bytes: 10 }, Step::Sync], &mut store);
    (store, model)
}

fn back_up(dir: &TempDir) -> backup::GroupInfo {
    let file = dir.join("backup");
    backup::save(dir.path(), &file, |_| {}).unwrap();
    backup::verify(&file, |_| {}).unwrap().groups.remove(0)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, ..ProptestConfig::default() })]

    #[test]
    fn store_23_a_backup_equals_the_state_after_a_restart(steps in steps()) {
        let dir = store_dir();
        let (mut store, mut model) = open(&dir);
        model.run(without_restarts(&steps), &mut store);
        store.sync().unwrap();
        let (saved, loaded) = (back_up(&dir), store.load().unwrap());
        let runs = || loaded.stored.runs.iter();
        let bytes: u64 = runs().map(|run| run.data.len() as u64).chain(loaded.snapshot).sum();
        let last = loaded.stored.base.commands + runs().map(Run::commands).sum::<u64>();
        prop_assert_eq!((saved.bytes, saved.last.0, saved.term), (bytes, last, model.hard.term));
    }
}

#[test]
fn store_23_a_store_is_backed_up_while_it_compacts() {
    let (dir, synced_term) = (store_dir(), AtomicU64::new(0));
    let (mut store, mut model) = open(&dir);
    let round = [
        Step::Append { count: 5, size: 1_400, terms: 1 },
        Step::Replace { cut: 2, count: 3 },
        Step::Compact { before: 2, bytes: 20_000 },
        Step::Sync,
    ];
    thread::scope(|scope| {
        let backups = scope.spawn(|| {
            for _ in 0..200 {
                let synced = synced_term.load(SeqCst);
                assert!(back_up(&dir).term.0 >= synced);
            }
        });
        while !backups.is_finished() {
            model.run(&round, &mut store);
            synced_term.store(model.hard.term.0, SeqCst);
        }
    });
}

#[test]
fn store_21_the_commit_point_survives_a_shutdown_but_not_a_wipe() {
    for seed in 0..16 {
        let (disk, mut store, _) = empty_store();
        let point = CommitPoint { lineage: LINEAGE, position: Position::default() };
        store.save_commit(point);
        drop(store);
        disk.crash(&mut Rng(seed));
        let mut store = wal(&disk);
        store.load().unwrap();
        assert_eq!(store.saved_commit(), Some(point));
        store.wipe().unwrap();
        store.load().unwrap();
        assert_eq!(store.saved_commit(), None);
    }
}
