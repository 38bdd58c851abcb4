//! STORE-98: which files of a store are in Linux's page cache.

use std::fs::{self, File};

use mosaik_storage::{
    LogStore as _, Wal,
    internal::{Directory, Verifier},
};
use mosaik_testkit::{TempDir, skip};
use rustix::fs::{Advice, fadvise};

use crate::{
    files::store_dir,
    model::{Model, Step, found},
};

const MIB: u32 = 1024 * 1024;
const FILE_MIB: u32 = 12;

/// Reads the files with this extension, and returns how many MiB had to come from the disk.
fn uncached_mib(dir: &TempDir, extension: &str) -> Option<u32> {
    let read_bytes = || {
        let counters = fs::read_to_string("/proc/thread-self/io").ok()?;
        counters.lines().find_map(|line| line.strip_prefix("read_bytes: ")?.parse::<u64>().ok())
    };
    let before = read_bytes()?;
    for entry in fs::read_dir(dir.path()).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|it| it == extension) {
            fs::read(path).unwrap();
        }
    }
    Some(((read_bytes()? - before) / u64::from(MIB)) as u32)
}

fn is_eviction_visible() -> bool {
    let dir = TempDir::new_in(env!("CARGO_TARGET_TMPDIR"));
    fs::write(dir.join("file.probe"), vec![7; MIB as usize]).unwrap();
    let file = File::open(dir.join("file.probe")).unwrap();
    file.sync_all().unwrap();
    fadvise(&file, 0, None, Advice::DontNeed).is_ok() && uncached_mib(&dir, "probe") == Some(1)
}

/// Asserts that a file has left the cache, and does so again when a check has read it.
fn assert_evicted(dir: &TempDir, extension: &str) {
    let after_write = uncached_mib(dir, extension).unwrap();
    assert!(after_write >= FILE_MIB / 2, "{extension}: {after_write} MiB after the write");
    assert!(Verifier::find_damage(&Directory::read_only(dir.path())).is_none());
    let after_check = uncached_mib(dir, extension).unwrap();
    assert!(after_check >= FILE_MIB / 2, "{extension}: {after_check} MiB after the check");
}

#[test]
fn store_98_only_a_fetched_snapshot_stays_in_the_page_cache() {
    if !is_eviction_visible() {
        return skip("the file system of `target` does not evict pages, or does not count reads");
    }
    let dir = store_dir();
    let mut store = Wal::new(dir.path());
    store.load().unwrap();
    let mut model = Model::default();
    let mut run = |step| {
        model.step(&step, &mut store).unwrap();
        store.sync().unwrap();
    };

    run(Step::Reset { ahead: 1, bytes: FILE_MIB * MIB });
    assert!(uncached_mib(&dir, "snap").unwrap() < FILE_MIB / 2);
    for _ in 0..3 * FILE_MIB {
        run(Step::Large { bytes: MIB / 3 });
    }
    assert_evicted(&dir, "wal");
    run(Step::Compact { before: 2, bytes: FILE_MIB * MIB });
    assert_evicted(&dir, "snap");

    let loaded = store.load().unwrap();
    assert!(found(&mut store, &loaded).unwrap() == model);
}
