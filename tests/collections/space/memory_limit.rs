//! Members refuse new data before they reach their memory limit. Runs in virtual time, where a node
//! estimates its use from its content; `flood::memory_limit` has real processes.

use futures::future::join_all;
use mosaik::{
    Bytes,
    collections::{CollectionConfig, Error, Log, Map, Store, eventual},
    driver::Network,
    groups::Rejection,
};
use mosaik_sim::{Cluster, HostId, Role};

use super::{KB, pass, value};
use crate::common::simulated_nodes::modelled;

/// Half of such a small limit is the margin.
const LIMIT: u64 = 8_000_000;
/// The values of 100 kB that fit in the other half, of which a write needs three times its size.
const FITTING: std::ops::RangeInclusive<u32> = 35..=40;

fn start(nodes: &mut Cluster, role: Role, limit: Option<u64>) -> (HostId, Network) {
    let host = nodes.add_node(role, move |builder| match limit {
        Some(bytes) => builder.with_memory_limit(bytes),
        None => builder,
    });
    (host, nodes.start(host))
}

/// Returns true if the write was refused for lack of memory, and false if it succeeded.
#[track_caller]
fn is_refused<T, V>(result: Result<V, Error<T>>) -> bool {
    match result {
        Ok(_) => false,
        Err(Error::Refused(_, Rejection::MemoryFull)) => true,
        Err(error) => panic!("{error}"),
    }
}

/// Repeats a write, which gets a new number each time, until it is refused. Returns how many have
/// succeeded.
fn fill<T, V, F: Future<Output = Result<V, Error<T>>>>(
    nodes: &mut Cluster,
    mut write: impl FnMut(u32) -> F,
) -> u32 {
    (0..200).find(|number| is_refused(nodes.wait(write(*number)))).expect("the limit holds less")
}

/// Defines the tests for one kind of map, of which a node holds `$copies` in memory, and a number of
/// small entries in the range `$small`.
macro_rules! suite {
    ($name:ident, $map:ty, $role:expr, $copies:expr, $small:expr) => {
        mod $name {
            use super::*;

            fn open() -> (Cluster, Network, $map) {
                let mut nodes = modelled(1);
                let (_, node) = start(&mut nodes, $role, Some(LIMIT));
                let map = <$map>::new(&node, "map");
                nodes.wait(map.when().online());
                (nodes, node, map)
            }

            /// MEM-01, MEM-02, MEM-03
            #[test]
            fn a_full_member_can_be_read_overwritten_and_drained() {
                let (mut nodes, _node, map) = open();
                let count = fill(&mut nodes, |key| map.insert(key, value(100 * KB)));
                assert!((27..=54).contains(&(count * $copies)), "{count}");
                assert_eq!((map.len(), map.get(&0)), (count as usize, Some(value(100 * KB))));
                assert!(!is_refused(nodes.wait(map.insert(0, value(100 * KB)))));
                assert!(is_refused(nodes.wait(map.insert(0, value(500 * KB)))));
                (0..5).for_each(|key| _ = nodes.wait(map.remove(&key)).expect("removed"));
                assert!(!is_refused(nodes.wait(map.insert(0, value(100 * KB)))));
            }

            /// MEM-03: their encoding takes a thirtieth of their memory.
            #[test]
            fn small_entries_count_with_their_overhead() {
                let (mut nodes, _node, map) = open();
                let batch =
                    |from, count| map.extend((from..from + count).map(|key| (key, value(1))));
                assert!(is_refused(nodes.wait(batch(0, 50_000))));
                fill(&mut nodes, |number| batch(number * 1_000, 1_000));
                assert!($small.contains(&map.len()), "{}", map.len());
            }

            /// MEM-03
            #[test]
            fn writes_in_flight_count() {
                let (mut nodes, _node, map) = open();
                let writes = Vec::from_iter((0..100).map(|key| map.insert(key, value(100 * KB))));
                let results = nodes.wait(join_all(writes));
                let accepted = results.iter().flatten().count();
                assert!(accepted == map.len() && (1..40).contains(&accepted), "{accepted}");
            }
        }
    };
}

suite!(durable, Map<u32, Bytes>, Role::Server, 1, 20_000..32_000);
suite!(without_a_data_directory, Map<u32, Bytes>, Role::Client, 3, 20_000..32_000);
// MEM-02: it keeps room for a copy of its tree.
suite!(eventually_consistent, eventual::Map<u32, Bytes>, Role::Server, 1, 7_000..16_000);

/// MEM-01
#[test]
fn all_collections_of_a_node_share_its_limit_until_they_close() {
    let mut nodes = modelled(1);
    let (_, node) = start(&mut nodes, Role::Server, Some(LIMIT));
    let log = Log::<Bytes>::new(&node, "log");
    let map = Map::<u32, Bytes>::new(&node, "map");
    let cache = eventual::Map::<u32, Bytes>::new(&node, "cache");
    for key in 0..12 {
        nodes.wait(log.append(value(100 * KB))).expect("there is room");
        nodes.wait(cache.insert(key, value(100 * KB))).expect("there is room");
    }
    let count = fill(&mut nodes, |key| map.insert(key, value(100 * KB)));
    assert!(FITTING.contains(&(24 + count)), "{count}");
    assert!(is_refused(nodes.wait(log.append(value(100 * KB)))));
    drop(log);
    pass(&mut nodes, 30);
    assert!(!is_refused(nodes.wait(map.insert(count, value(100 * KB)))));
}

/// MEM-03
#[test]
fn a_worker_of_a_full_store_takes_a_lock_and_confirms_its_jobs() {
    let mut nodes = modelled(1);
    let (_, node) = start(&mut nodes, Role::Server, Some(LIMIT));
    let shop = Store::new(&node, "shop");
    nodes.wait(shop.when().online());
    let jobs = nodes.wait(shop.queue::<Bytes>("jobs")).expect("opened");
    let count = fill(&mut nodes, |_| jobs.push(value(100 * KB)));
    let rest = fill(&mut nodes, |_| jobs.push(value(10 * KB)));
    let (lock, done) = (shop.lock("drain"), shop.counter("done"));
    let _guard = nodes.wait(lock.lock()).expect("locked");
    let mut worker = jobs.worker(1);
    for _ in 0..count + rest {
        let job = nodes.wait(worker.next()).expect("a job");
        nodes.wait(shop.transact().then(&done, 1).confirming(&job)).expect("confirmed");
    }
    assert!(!is_refused(nodes.wait(jobs.push(value(100 * KB)))));
}

#[test]
fn que_44_jobs_fan_out_in_a_full_store() {
    let mut nodes = modelled(1);
    let (_, node) = start(&mut nodes, Role::Server, Some(LIMIT));
    let shop = Store::new(&node, "shop");
    let [jobs, parts] =
        ["jobs", "parts"].map(|name| nodes.wait(shop.queue::<Bytes>(name)).expect("opened"));
    fill(&mut nodes, |_| jobs.push(value(100 * KB)));
    let mut worker = jobs.worker(1);
    let mut split = || {
        let job = nodes.wait(worker.next()).expect("a job");
        let split = shop.transact().then(&parts, value(300 * KB).into()).confirming(&job);
        is_refused(nodes.wait(split))
    };
    assert!(!split(), "the producers have left a margin");
    assert!((0..10).any(|_| split()), "the margin ends below the limit");
}

fn config() -> CollectionConfig {
    CollectionConfig::default().with_founders(3)
}

type Voter = (HostId, Map<u32, Bytes>);

/// Starts three voters with these limits, and a writer that has neither a limit nor a vote.
fn voters(limits: [Option<u64>; 3]) -> (Cluster, [Voter; 3], Map<u32, Bytes>) {
    let mut nodes = modelled(3);
    let voters = limits.map(|limit| {
        let (host, node) = start(&mut nodes, Role::Server, limit);
        (host, Map::new_with_config(&node, "map", config()))
    });
    let (_, node) = start(&mut nodes, Role::Client, None);
    let writer = Map::new_with_config(&node, "map", config().non_voting());
    nodes.wait(writer.when().online());
    pass(&mut nodes, 3);
    (nodes, voters, writer)
}

/// MEM-04: a quorum with room is not enough, because the full voter would be killed.
#[test]
fn the_voter_with_the_least_memory_limits_a_writer_without_a_limit() {
    let (mut nodes, voters, writer) = voters([None, Some(LIMIT), Some(8 * LIMIT)]);
    let (_, node) = start(&mut nodes, Role::Client, Some(LIMIT / 8));
    let reader = Map::<u32, Bytes>::reader_with_config(&node, "map", config());
    nodes.wait(reader.when().online());
    let count = fill(&mut nodes, |key| writer.insert(key, value(100 * KB)));
    assert!(FITTING.contains(&count), "{count}");

    for (host, _) in &voters {
        nodes.crash(*host);
    }
    pass(&mut nodes, 30);
    assert!(is_refused(nodes.wait(writer.insert(count, value(500 * KB)))));
    let _voters = voters
        .map(|(host, _)| Map::<u32, Bytes>::new_with_config(&nodes.start(host), "map", config()));
    nodes.wait(writer.when().online());
    pass(&mut nodes, 3);
    assert!(is_refused(nodes.wait(writer.insert(count, value(500 * KB)))));

    nodes.wait(writer.remove_many(0..20)).expect("removed");
    pass(&mut nodes, 1);
    assert!(!is_refused(nodes.wait(writer.insert(count, value(500 * KB)))));
}

/// MEM-04
#[test]
fn a_full_neighbour_limits_the_writer_of_an_eventual_collection() {
    let mut nodes = modelled(1);
    let [small, writer] = [Some(LIMIT), None].map(|limit| {
        let (_, node) = start(&mut nodes, Role::Client, limit);
        eventual::Map::<u32, Bytes>::new(&node, "cache")
    });
    nodes.wait(writer.when().synced());
    pass(&mut nodes, 1);
    // No write waits for the neighbour.
    let mut count = 0;
    for _ in 0..10 {
        count += fill(&mut nodes, |key| writer.insert(count + key, value(100 * KB)));
        pass(&mut nodes, 1);
    }
    assert!(FITTING.contains(&count) && small.len() == count as usize, "{count}");
    nodes.wait(writer.clear()).expect("cleared");
    pass(&mut nodes, 1);
    assert!(!is_refused(nodes.wait(writer.insert(0, value(100 * KB)))));
}

/// MEM-06
#[test]
fn a_full_member_catches_up_with_a_snapshot_of_other_data() {
    let (mut nodes, [(host, behind), _second, _third], writer) = voters([Some(LIMIT); 3]);
    let count = fill(&mut nodes, |key| writer.insert(key, value(100 * KB)));
    let heal = nodes.isolate(host);
    pass(&mut nodes, 30);
    // That is more than the log that a leader keeps.
    for round in 1..=3 {
        nodes.wait(writer.clear()).expect("cleared");
        pass(&mut nodes, 1);
        fill(&mut nodes, |key| writer.insert(round * count + key, value(100 * KB)));
    }
    nodes.wait(writer.compact()).expect("compacted");
    pass(&mut nodes, 90);
    nodes.world().inject(heal);
    nodes.wait(behind.when().reaches(writer.version()));
    assert!(behind.keys().eq(writer.keys()) && behind.contains_key(&(3 * count)));
}
