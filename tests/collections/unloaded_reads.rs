//! A read never takes a replica that has not loaded for an empty one (COL-54).

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    time::Duration,
};

use futures::StreamExt;
use mosaik::{
    collections::{
        Cell, Counter, Lock, Log, Map, MapReader, OpenError, PriorityQueue, Queue, ReadError, Set,
        Store, StoreReader, Vec as Row, eventual,
    },
    groups::Blocked,
};
use mosaik_sim::{Cluster, HostId, Role};

const LOADING: ReadError = ReadError::Unavailable(Blocked::Loading);

/// Returns the message with which a read panics.
#[track_caller]
pub(super) fn panic_of<T>(read: impl FnOnce() -> T) -> String {
    let Err(panic) = catch_unwind(AssertUnwindSafe(read)) else { panic!("the read has returned") };
    *panic.downcast().expect("a formatted message")
}

/// Returns a stopped server that has stored a balance of 500 in three kinds of maps.
fn stopped_server() -> (Cluster, HostId) {
    let mut cluster = Cluster::empty(1);
    let host = cluster.add_node(Role::Server, |it| it);
    let node = cluster.start(host);
    cluster.wait(Map::new(&node, "alone").insert(1_u32, 500_u64)).unwrap();
    cluster.wait(Store::new(&node, "bank").map("part").insert(1_u32, 500_u64)).unwrap();
    cluster.wait(eventual::Map::new(&node, "merged").insert(1_u32, 500_u64)).unwrap();
    cluster.stop(host);
    (cluster, host)
}

#[test]
fn col_54_a_read_before_the_load_panics_and_its_try_form_fails() {
    macro_rules! unknown {
        ($handle:expr => $($read:ident / $try_read:ident($($arg:expr),*)),*) => {{
            let handle = &$handle;
            $(
                assert!(panic_of(|| handle.$read($($arg),*)).contains("Await `open`"));
                assert_eq!(handle.$try_read($($arg),*).err(), Some(LOADING));
            )*
        }};
    }
    let (mut cluster, host) = stopped_server();
    let node = cluster.start(host);
    let alone = Map::<u32, u64>::new(&node, "alone");
    let part = Store::new(&node, "bank").map::<u32, u64>("part");
    let merged = eventual::Map::<u32, u64>::new(&node, "merged");
    for map in [&alone, &part] {
        unknown!(map => get / try_get(&1), len / try_len(), is_empty / try_is_empty());
        assert!(map.try_keys().rev().eq([Err(LOADING)]));
        assert!(panic_of(|| map.range(..)).contains("`try_range`"));
    }
    unknown!(merged => get / try_get(&1), conflicts / try_conflicts(&1), len / try_len());
    unknown!(Set::<u8>::new(&node, "set") => contains / try_contains(&1));
    unknown!(Row::<u8>::new(&node, "vec") => back / try_back(), index_of / try_index_of(&1));
    unknown!(Cell::<u8>::new(&node, "cell") => get / try_get(), is_none / try_is_none());
    unknown!(Counter::new(&node, "counter") => get / try_get());
    unknown!(Lock::new(&node, "lock") => is_locked / try_is_locked());
    unknown!(Log::<u8>::new(&node, "log") => last_offset / try_last_offset());
    unknown!(Queue::<u8>::new(&node, "queue") => stats / try_stats());
    unknown!(PriorityQueue::<u8, u8, u8>::new(&node, "ranks") => get_max / try_get_max());
    unknown!(eventual::Counter::new(&node, "sum") => get / try_get());

    // No panic has poisoned or kept a lock.
    cluster.run_for(Duration::from_secs(1)).unwrap();
    assert_eq!([alone.get(&1), part.get(&1), merged.get(&1)], [Some(500); 3]);
}

#[test]
fn col_54_open_returns_a_handle_that_stays_readable() {
    let (mut cluster, host) = stopped_server();
    let node = cluster.start(host);
    let alone = cluster.wait(Map::<u32, u64>::open(&node, "alone")).unwrap();
    let part = cluster.wait(StoreReader::open_reader(&node, "bank")).unwrap().map("part");
    let merged = cluster.wait(eventual::Map::<u32, u64>::open(&node, "merged")).unwrap();
    let read = || [alone.get(&1), part.get(&1_u32), merged.get(&1)];
    let _: &MapReader<u32, u64> = &part;
    assert_eq!(read(), [Some(500); 3]);
    cluster.wait(alone.delete()).unwrap();
    assert_eq!(alone.try_len(), Err(ReadError::Unavailable(Blocked::Deleted)));
    cluster.stop(host);
    assert_eq!(read(), [None, Some(500), Some(500)]);
}

#[test]
fn col_54_whoever_is_told_of_a_change_can_read() {
    let (mut cluster, host) = stopped_server();
    let node = cluster.start(host);
    let alone = Map::<u32, u64>::new(&node, "alone");
    cluster.wait(alone.changes().next()).expect("the stored entry");
    assert_eq!(alone.get(&1), Some(500));
    let part = Store::new(&node, "bank").map::<u32, u64>("part");
    cluster.wait(part.when().updated());
    assert_eq!(part.get(&1), Some(500));
}

#[test]
fn col_54_open_names_what_it_waits_for() {
    let (mut cluster, host) = stopped_server();
    let node = cluster.start(host);
    let lonely = cluster.wait(MapReader::<u32, u64>::open_reader(&node, "nobody writes this"));
    assert!(matches!(lonely, Err(OpenError::NotLoaded(Blocked::Alone))), "{lonely:?}");
    let other = cluster.wait(Map::<u32, String>::open(&node, "alone"));
    assert!(matches!(other, Err(OpenError::NotLoaded(_))), "{other:?}");
    let other = cluster.wait(eventual::Map::<u32, String>::open(&node, "merged"));
    assert!(matches!(other, Err(OpenError::NotLoaded(_))), "{other:?}");
}

#[test]
fn col_54_other_types_are_not_read_as_empty() {
    let (mut cluster, host) = stopped_server();
    let node = cluster.start(host);
    let alone = Map::<u32, String>::new(&node, "alone");
    let part = Store::new(&node, "bank").map::<u32, String>("part");
    let merged = eventual::Map::<u32, String>::new(&node, "merged");
    cluster.run_for(Duration::from_secs(10)).unwrap();
    let panics = [panic_of(|| alone.len()), panic_of(|| part.len()), panic_of(|| merged.len())];
    assert!(panics.iter().all(|it| it.contains("u64")), "{panics:#?}");
}

#[test]
fn col_54_only_a_reader_without_stored_data_is_empty_before_it_has_loaded() {
    let (mut cluster, host) = stopped_server();
    let stored = MapReader::<u32, u64>::reader(&cluster.start(host), "alone");
    assert!(panic_of(|| stored.is_empty()).contains("has not loaded"));
    let client = cluster.add_node(Role::Client, |it| it);
    let blank = MapReader::<u32, u64>::reader(&cluster.start(client), "alone");
    assert!(blank.is_empty() && blank.try_is_empty() == Err(LOADING));
}
