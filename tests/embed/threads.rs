//! The number of threads of a process whose node may start none.

#![cfg(target_os = "linux")]

use std::{fs, time::Duration};

use mosaik::{
    Bytes, Wait,
    collections::{Map, eventual},
    embed::Threads,
};
use mosaik_testkit::{TempDir, alone::in_own_process};

use super::own_loop::OwnLoop;

fn threads() -> usize {
    fs::read_dir("/proc/self/task").expect("a process has threads").count()
}

/// Threads of the pool and of the allocator stay for at least a second, so none escapes the count.
#[test]
fn a_node_without_threads_starts_none_in_its_whole_life() {
    if !in_own_process(module_path!(), "a_node_without_threads_starts_none_in_its_whole_life") {
        return;
    }
    let before = threads();
    let dir = TempDir::new();
    let secret = dir.path().join("secret");
    fs::write(&secret, mosaik::UniqueId::random().to_string()).unwrap();
    for is_graceful in [true, false] {
        let mut own = OwnLoop::new(Threads::None);
        let builder = own.driver.builder("embed").with_data_dir(dir.path().join("data"));
        let seed = format!("localhost:{}", own.addr().port());
        let builder = builder.with_secret_file(&secret).with_bootstrap(seed);
        let network = builder.with_solo_bootstrap(true).build().wait().unwrap();
        let map = Map::<u64, Bytes>::new(&network, "map");
        let notes = eventual::Map::<u64, u64>::new(&network, "notes");
        own.finish(notes.insert(1, 1)).unwrap();
        // This is enough data for snapshots, and for the allocator to be trimmed.
        for _ in 0..if is_graceful { 70 } else { 1 } {
            own.finish(map.insert(1, vec![7; 512 * 1024].into())).unwrap();
            assert_eq!(threads(), before);
        }
        if is_graceful {
            own.driver.spawn(network.shutdown());
            own.until(|driver| driver.is_finished().then_some(()));
        }
        drop(own);
        drop((map, notes, network));
        assert_eq!(threads(), before);
    }
}

#[test]
fn a_node_without_threads_waits_for_the_lock_of_another_host() {
    if !in_own_process(module_path!(), "a_node_without_threads_waits_for_the_lock_of_another_host")
    {
        return;
    }
    let before = threads();
    let dir = TempDir::new();
    let theirs = fs::File::create(dir.path().join("lock")).unwrap();
    theirs.try_lock().unwrap();
    let holder = "mosaik 1\nhost far-away\nkernel another\nprocess 4711\nstarted 1\n";
    fs::write(dir.path().join("holder"), holder).unwrap();

    let mut own = OwnLoop::new(Threads::None);
    let network = own.builder().with_data_dir(dir.path()).build().wait().unwrap();
    let local = network.local().clone();
    let mut online = own.driver.spawn(async move { local.online().await });
    // The first retry finds the lock still taken.
    own.finish(network.local().sleep(Duration::from_millis(1_100)));
    assert_eq!(online.try_take(), None);
    drop(theirs);
    own.until(|_| online.try_take());
    assert_eq!(threads(), before);
}
