//! Tests stores on the real file system.

use std::fs;

use mosaik_proto::internal::LOST_STORE;
use mosaik_storage::{LogStore, StoreError, Wal};
use mosaik_testkit::TempDir;

use crate::{
    crashes::workload,
    model::{Model, Step, found},
    random_steps::{self, SEGMENT},
    sim_disk::SimDisk,
};

/// Picks a directory on the disk that holds the build. The store creates it.
pub(crate) fn store_dir() -> TempDir {
    TempDir::absent_in(env!("CARGO_TARGET_TMPDIR"))
}

fn wal(dir: &TempDir) -> Wal {
    Wal::new(dir.path()).with_segment_bytes(SEGMENT)
}

fn file_names(dir: &TempDir) -> Vec<String> {
    let names = fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().file_name());
    let mut names: Vec<_> = names.map(|name| name.into_string().unwrap()).collect();
    names.sort();
    names
}

/// Copies the files that a killed process leaves behind: the operating system has all its writes.
fn copy(from: &TempDir) -> TempDir {
    let to = TempDir::new_in(env!("CARGO_TARGET_TMPDIR"));
    for entry in fs::read_dir(from.path()).unwrap() {
        let entry = entry.unwrap();
        fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
    }
    to
}

/// STORE-01: the store is complete after each step of the workload, whether it is closed or killed.
#[test]
fn a_kill_after_each_step_loses_nothing() {
    let dir = store_dir();
    let mut store = wal(&dir);
    let loaded = store.load().unwrap();
    assert!(loaded.fresh);
    let mut model = Model::default();
    for step in workload().iter().filter(|step| !matches!(step, Step::Reopen)) {
        model.step(step, &mut store).unwrap();
        store.sync().unwrap();
        let copied = copy(&dir);
        let mut again = wal(&copied);
        let after = again.load().unwrap();
        assert!(!after.fresh && after.storage_id == loaded.storage_id);
        assert_eq!(found(&mut again, &after).unwrap(), model);
    }
    drop(store);
    let mut store = wal(&dir);
    let after = store.load().unwrap();
    assert_eq!((after.cut, found(&mut store, &after).unwrap()), (0, model));
}

/// STORE-15: a directory has only one user at a time.
#[test]
fn two_stores_never_share_a_directory() {
    let dir = store_dir();
    let mut first = wal(&dir);
    first.load().unwrap();
    let mut second = wal(&dir);
    assert!(matches!(second.load(), Err(StoreError::Locked)));
    assert!(matches!(second.wipe(), Err(StoreError::Locked)));
    first.raise_boot().unwrap();
    drop(first);
    assert_eq!(second.load().unwrap().boot, 1);
}

/// STORE-16: each start increments the boot number, and a thousand starts use little disk space.
#[test]
fn the_boot_number_survives_a_thousand_restarts() {
    let dir = store_dir();
    boots(20, || wal(&dir));
    let disk = SimDisk::default();
    boots(1_000, || random_steps::wal(&disk));
    let files = disk.contents();
    assert!(files.values().map(Vec::len).sum::<usize>() < 64 * 1024, "{:?}", files.keys());
}

fn boots(count: u64, open: impl Fn() -> Wal) {
    for boot in 1..=count {
        let mut store = open();
        let loaded = store.load().unwrap();
        assert_eq!((loaded.boot, loaded.fresh), (boot - 1, boot == 1));
        assert_eq!(store.raise_boot().unwrap(), boot);
    }
}

/// STORE-14: a corrupt store cannot be used. After a wipe it has a new replica id.
#[test]
fn a_wiped_store_has_a_new_replica_id() {
    let dir = store_dir();
    let mut store = wal(&dir);
    let storage_id = store.load().unwrap().storage_id;
    store.raise_boot().unwrap();
    let mut model = Model::default();
    model.step(&Step::Append { count: 3, size: 10, terms: 1 }, &mut store).unwrap();
    drop(store);
    let file = dir.join("0000000000000001.wal");
    let mut bytes = fs::read(&file).unwrap();
    let end = bytes.len() - 1;
    bytes[end] ^= 4;
    fs::write(&file, bytes).unwrap();
    let mut store = wal(&dir);
    let error = store.load().unwrap_err();
    assert!(matches!(&error, StoreError::Damaged { file, .. } if file == "0000000000000001.wal"));
    assert!(matches!(store.raise_boot(), Err(StoreError::Poisoned)));
    store.wipe().unwrap();
    let loaded = store.load().unwrap();
    assert!(loaded.storage_id != storage_id && loaded.boot == 0 && loaded.stored.runs.is_empty());
    assert_eq!(file_names(&dir), ["0000000000000002.wal", "lock"]);
}

/// STORE-14: the files of the last few corrupt stores are kept for inspection.
#[test]
fn store_14_files_of_a_lost_store_are_kept() {
    let dir = store_dir();
    let mut store = wal(&dir);
    for round in 1..=4 {
        let loaded = store.load().unwrap();
        let lost = loaded.boots.iter().any(|(id, _)| *id == LOST_STORE);
        assert_eq!((loaded.stored.runs.len(), lost), (0, round > 1), "{round}");
        let mut model = Model::default();
        model.step(&Step::Append { count: 3, size: 10, terms: 1 }, &mut store).unwrap();
        store.sync().unwrap();
        store.set_aside().unwrap();
    }
    store.load().unwrap();
    let kept = |n: u64| format!("{:016x}.wal.before-{n:016x}.damaged", n - 1);
    assert_eq!(file_names(&dir), [kept(4), kept(5), "0000000000000005.wal".into(), "lock".into()]);
    // A kept file opens as a store again when it is copied elsewhere under its original name.
    let copied = TempDir::new_in(env!("CARGO_TARGET_TMPDIR"));
    fs::copy(dir.join(kept(5)), copied.join("0000000000000004.wal")).unwrap();
    assert_eq!(wal(&copied).load().unwrap().stored.runs.len(), 1);
}

#[test]
fn store_92_the_first_lost_store_is_kept_until_a_replacement_has_caught_up() {
    let dir = store_dir();
    let mut store = wal(&dir);
    let mut keeps_first_after = |count| {
        store.load().unwrap();
        if count > 0 {
            Model::default().step(&Step::Append { count, size: 10, terms: 1 }, &mut store).unwrap();
        }
        store.sync().unwrap();
        store.set_aside().unwrap();
        let names = file_names(&dir);
        assert!(names.iter().filter(|name| name.ends_with(".damaged")).count() <= 3);
        names[0].starts_with("0000000000000001.wal.before-")
    };
    assert!([3, 0, 0, 2, 1, 0].into_iter().all(&mut keeps_first_after));
    assert!(!keeps_first_after(3));
}

/// A reader keeps its snapshot while later ones replace it.
#[test]
fn a_snapshot_is_readable_while_it_is_replaced() {
    let dir = store_dir();
    let mut store = wal(&dir);
    store.load().unwrap();
    let mut model = Model::default();
    let append = Step::Append { count: 5, size: 10, terms: 0 };
    let compact = |bytes| Step::Compact { before: 0, bytes };
    model.run([&append, &compact(600_000)], &mut store);
    let reader = store.open_snapshot().unwrap().unwrap();
    let expected = model.snapshot.clone().unwrap();
    model.run([&append, &compact(10), &append, &compact(20)], &mut store);
    let chunks = (0..).map_while(|number| reader.chunk(number).unwrap());
    assert_eq!(chunks.flatten().collect::<Vec<u8>>(), expected);
}

/// STORE-35: whatever happens to the active segment's name, no later step is acknowledged, and a
/// replacement is left as it is.
#[test]
#[cfg(unix)]
fn a_store_that_has_lost_its_name_acknowledges_nothing() {
    let contents = |dir: &TempDir| {
        let read = |name: String| (fs::read(dir.join(&name)).unwrap(), name);
        Vec::from_iter(file_names(dir).into_iter().map(read))
    };
    let steps = Vec::from_iter(workload().into_iter().filter(|it| !matches!(it, Step::Reopen)));
    for (at, next) in steps.iter().enumerate() {
        let (dir, moved) = (store_dir(), store_dir());
        let (mut store, mut model) = (wal(&dir), Model::default());
        store.load().unwrap();
        for step in &steps[..at] {
            model.step(step, &mut store).unwrap();
        }
        store.sync().unwrap();
        let copied = copy(&dir);
        match at % 3 {
            0 => fs::rename(dir.path(), moved.path()).unwrap(),
            1 => fs::remove_dir_all(dir.path()).unwrap(),
            _ => file_names(&dir).iter().for_each(|name| fs::remove_file(dir.join(name)).unwrap()),
        }
        let replacement = (at % 2 == 0).then(|| {
            fs::rename(copied.path(), dir.path()).unwrap();
            contents(&dir)
        });
        assert!(model.step(next, &mut store).is_err() || store.sync().is_err(), "step {at}");
        assert!(matches!(store.load(), Err(StoreError::Misplaced(_))), "step {at}");
        assert!(matches!(store.set_aside(), Err(StoreError::Misplaced(_))), "step {at}");
        drop(store);
        assert!(replacement.is_none_or(|before| before == contents(&dir)), "step {at}");
    }
}
