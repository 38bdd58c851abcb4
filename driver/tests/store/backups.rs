//! Backups of stores that are open, and the commit point.

use std::{
    sync::atomic::{AtomicU64, Ordering::SeqCst},
    thread,
};

use mosaik_driver::{
    backup,
    storage::{LogStore, Wal},
};
use mosaik_proto::{
    Digest,
    groups::CommitPoint,
    raft::{Position, Run},
};
use proptest::prelude::*;

use crate::{
    files::Place,
    model::{LINEAGE, Model, Step, steps},
    models::{SEGMENT, wal},
    sim_disk::{Dice, SimDisk},
};

/// The store of a group in a data directory.
fn open(place: &Place) -> (Wal, Model) {
    let path = place.0.join(Digest::from("group").to_string());
    let (mut store, mut model) = (Wal::new(path).with_segment_bytes(SEGMENT), Model::default());
    store.load().unwrap();
    model.step(&Step::Reset { ahead: 1, bytes: 10 }, &mut store).unwrap();
    store.sync().unwrap();
    (store, model)
}

fn back_up(place: &Place) -> backup::GroupInfo {
    let file = place.0.join("backup");
    backup::save(&place.0, &file, |_| {}).unwrap();
    backup::verify(&file, |_| {}).unwrap().groups.remove(0)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, ..ProptestConfig::default() })]

    #[test]
    fn store_23_a_backup_holds_what_a_restart_finds(steps in steps()) {
        let place = Place::new();
        let (mut store, mut model) = open(&place);
        for step in steps.iter().filter(|step| !matches!(step, Step::Reopen | Step::Crash { .. })) {
            model.step(step, &mut store).unwrap();
        }
        store.sync().unwrap();
        let (saved, loaded) = (back_up(&place), store.load().unwrap());
        let runs = || loaded.stored.runs.iter();
        let bytes: u64 = runs().map(|run| run.data.len() as u64).chain(loaded.snapshot).sum();
        let last = loaded.stored.base.commands + runs().map(Run::commands).sum::<u64>();
        prop_assert_eq!((saved.bytes, saved.last.0, saved.term), (bytes, last, model.hard.term));
    }
}

#[test]
fn store_23_a_store_is_backed_up_while_it_compacts() {
    let (place, synced_term) = (Place::new(), AtomicU64::new(0));
    let (mut store, mut model) = open(&place);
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
                assert!(back_up(&place).term.0 >= synced);
            }
        });
        while !backups.is_finished() {
            for step in &round {
                model.step(step, &mut store).unwrap();
            }
            synced_term.store(model.hard.term.0, SeqCst);
        }
    });
}

#[test]
fn store_21_the_commit_point_survives_a_shutdown_but_not_a_wipe() {
    for seed in 0..16 {
        let (disk, point) =
            (SimDisk::default(), CommitPoint { lineage: LINEAGE, position: Position::default() });
        let mut store = wal(&disk);
        store.load().unwrap();
        store.save_commit(point);
        drop(store);
        disk.crash(&mut Dice(seed));
        let mut store = wal(&disk);
        store.load().unwrap();
        assert_eq!(store.saved_commit(), Some(point));
        store.wipe().unwrap();
        store.load().unwrap();
        assert_eq!(store.saved_commit(), None);
    }
}
