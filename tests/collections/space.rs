//! Disk space comes back, and a full disk can be read and emptied. Runs in virtual time.

mod backlog;
mod copy_on_write;
mod eventual_memory;
mod memory_limit;
mod net_effect;
mod shared_budget;
mod small_voter;
mod unequal_memory;

use std::time::Duration;

use mosaik::{
    Bytes,
    collections::{CollectionConfig, Error, Log, Map, OperatorError, Queue, Store, eventual},
    driver::Network,
    groups::{Blocked, Rejection},
};
use mosaik_sim::{Cluster, HostId, Role, level2};

use crate::common::simulated_nodes::{Nodes, modelled};

const KB: usize = 1_000;
const MB: usize = 1_000 * KB;
/// The most that an empty collection takes: one step of its log, and a block for each small file.
const EMPTY: usize = 110 * KB;

fn value(bytes: usize) -> Bytes {
    vec![7; bytes].into()
}

/// A server's simulated volume.
struct Volume {
    files: level2::Volume,
    /// The bytes that the node uses without any collection.
    base: u64,
}

impl Volume {
    /// Returns the bytes that the collections use.
    fn used(&self) -> usize {
        (self.files.used() - self.base) as usize
    }

    /// Leaves this much space, as another program would.
    fn set_free(&self, bytes: usize) {
        self.files.set_capacity(Some(self.files.used() + bytes as u64));
    }

    /// Leaves no space at all, not even in the last block of a file.
    fn refuse_all_writes(&self) {
        self.files.set_copy_on_write(true);
        self.files.set_capacity(Some(0));
    }

    fn contents(&self) -> Vec<Vec<u8>> {
        self.files.files().iter().map(|path| self.files.read(path).expect("a file")).collect()
    }
}

/// Starts a server that has `size` bytes for its collections.
fn start(nodes: &mut Cluster, size: usize) -> (Network, Volume) {
    let (_, network, volume) = start_host(nodes, size);
    (network, volume)
}

fn start_host(nodes: &mut Cluster, size: usize) -> (HostId, Network, Volume) {
    let host = nodes.add_node(Role::Server, |builder| builder);
    let network = nodes.start(host);
    pass(nodes, 1);
    let files = nodes.world().volume(host);
    let volume = Volume { base: files.used(), files };
    volume.set_free(size);
    (host, network, volume)
}

/// Repeats a write, which gets a new number each time, until the volume refuses it. Returns how many
/// have succeeded.
fn fill<T, V, F: Future<Output = Result<V, Error<T>>>>(
    nodes: &mut Cluster,
    mut write: impl FnMut(u32) -> F,
) -> u32 {
    let mut count = 0;
    // A compaction may make room for a little more.
    for _ in 0..2 {
        while !is_disk_full(&nodes.wait(write(count))) {
            count += 1;
            assert!(count < 1_000, "the volume cannot hold that much");
        }
        pass(nodes, 1);
    }
    count
}

fn pass(nodes: &mut Cluster, seconds: u64) {
    nodes.pass(Duration::from_secs(seconds));
}

fn is_disk_full<T, V>(result: &Result<V, Error<T>>) -> bool {
    matches!(result, Err(Error::Refused(_, Rejection::DiskFull)))
}

/// Defines the tests for one kind of map.
macro_rules! suite {
    ($name:ident, $map:ty, $open:expr) => {
        mod $name {
            use super::*;

            fn open(nodes: &mut Cluster, node: &Network) -> $map {
                let map: $map = ($open)(node);
                nodes.wait(map.when().loaded());
                map
            }

            fn filled(size: usize, count: u32, bytes: usize) -> (Cluster, Network, Volume, $map) {
                let mut nodes = modelled(1);
                let (node, volume) = start(&mut nodes, size);
                let map = open(&mut nodes, &node);
                for key in 0..count {
                    nodes.wait(map.insert(key, value(bytes))).expect("there is room");
                }
                (nodes, node, volume, map)
            }

            /// STORE-50, GRP-109, EVT-44
            #[test]
            fn an_overwritten_value_takes_little_disk() {
                let (mut nodes, _node, volume, map) = filled(8 * MB, 0, 0);
                for _ in 0..205 {
                    nodes.wait(map.insert(0, value(50 * KB))).expect("there is room");
                    assert!(volume.used() < 4 * MB, "{}", volume.used());
                }
                pass(&mut nodes, 30);
                assert!(volume.used() < 200 * KB, "{}", volume.used());
                let contents = volume.contents();
                pass(&mut nodes, 100);
                assert!(volume.contents() == contents, "an idle collection writes nothing");
            }

            /// GRP-109, EVT-44: also if the process stops before it has compacted.
            #[test]
            fn space_comes_back_after_a_shrink() {
                for restart in [false, true] {
                    let (mut nodes, node, volume, mut map) = filled(100 * MB, 10, 100 * KB);
                    nodes.wait(map.compact()).expect("compacted");
                    nodes.wait(map.clear()).expect("cleared");
                    if restart {
                        drop(map);
                        pass(&mut nodes, 3);
                        map = open(&mut nodes, &node);
                    }
                    pass(&mut nodes, 30);
                    assert!(volume.used() < EMPTY && map.is_empty(), "{}", volume.used());
                }
            }

            /// GRP-110, EVT-45
            #[test]
            fn compaction_on_request_has_freed_the_space_when_it_resolves() {
                let (mut nodes, _node, volume, map) = filled(100 * MB, 10, 100 * KB);
                (0..4).for_each(|key| drop(nodes.wait(map.remove(&key))));
                let before = volume.used();
                nodes.wait(map.compact()).expect("compacted");
                assert!(volume.used() < before - 300 * KB, "{} of {before}", volume.used());
                assert_eq!(map.len(), 6);
            }

            /// STORE-51, GRP-111
            #[test]
            fn a_volume_that_the_data_has_filled_takes_removals() {
                let (mut nodes, _node, volume, map) = filled(6 * MB, 0, 0);
                let mut key = 0;
                while !is_disk_full(&nodes.wait(map.insert(key, value(100 * KB)))) {
                    key += 1;
                    assert!(key < 60, "the volume cannot hold that much");
                }
                assert!(key > 22 && map.len() == key as usize, "{key} entries");
                let before = volume.used();
                (0..key / 3).for_each(|key| _ = nodes.wait(map.remove(&key)).expect("removed"));
                pass(&mut nodes, 30);
                assert!(volume.used() < before - 400 * KB, "{} of {before}", volume.used());
                nodes.wait(map.insert(0, value(100 * KB))).expect("there is room again");
            }

            /// STORE-52
            #[test]
            fn a_volume_that_another_program_has_filled_can_be_cleared() {
                for restart in [false, true] {
                    let (mut nodes, node, volume, mut map) = filled(100 * MB, 20, 100 * KB);
                    if restart {
                        drop(map);
                        pass(&mut nodes, 3);
                        volume.set_free(0);
                        map = open(&mut nodes, &node);
                    } else {
                        pass(&mut nodes, 1);
                        volume.set_free(0);
                        drop(nodes.wait(map.insert(0, value(100 * KB))));
                    }
                    pass(&mut nodes, 10);
                    assert!(is_disk_full(&nodes.wait(map.insert(0, value(100 * KB)))));
                    let refused = nodes.wait(map.compact());
                    assert_eq!((refused, map.len()), (Err(OperatorError::CompactionFailed), 20));
                    nodes.wait(map.clear()).expect("cleared");
                    nodes.wait(map.insert(0, value(500 * KB))).expect("the space is back");
                    pass(&mut nodes, 1);
                    assert!(volume.used() < MB, "{}", volume.used());
                }
            }

            /// STORE-53: this store is too small to have a reserve.
            #[test]
            fn a_store_on_a_full_disk_can_be_read() {
                let (mut nodes, node, volume, map) = filled(MB, 10, KB);
                nodes.wait(map.compact()).expect("compacted");
                nodes.wait(map.insert(10, value(KB))).expect("there is room");
                drop(map);
                for _ in 0..2 {
                    pass(&mut nodes, 8);
                    volume.refuse_all_writes();
                    let map = open(&mut nodes, &node);
                    pass(&mut nodes, 10);
                    assert_eq!((map.len(), map.try_get(&3)), (11, Ok(Some(value(KB)))));
                }
                let map = open(&mut nodes, &node);
                assert!(nodes.wait(map.insert(11, value(KB))).is_err());
                volume.set_free(MB);
                pass(&mut nodes, 10);
                nodes.wait(map.insert(12, value(KB))).expect("there is room again");
            }
        }
    };
}

suite!(raft, Map<u32, Bytes>, |node| Map::new(node, "map"));
suite!(in_a_store, Map<u32, Bytes>, |node| Store::new(node, "store").map("map"));
suite!(crdt, eventual::Map<u32, Bytes>, |node| eventual::Map::new(node, "map"));

/// STORE-50: the log is reset after such a snapshot, which needs room too.
#[test]
fn a_snapshot_that_only_just_fits_replaces_the_log() {
    for free in (60 * KB..100 * KB).step_by(4 * KB) {
        let mut nodes = modelled(1);
        let (node, volume) = start(&mut nodes, MB);
        let map = eventual::Map::<u32, Bytes>::new(&node, "map");
        nodes.wait(map.when().loaded());
        for key in (0..6).cycle().take(10) {
            nodes.wait(map.insert(key, value(10 * KB))).expect("there is room");
        }
        pass(&mut nodes, 3);
        let before = volume.used();
        volume.set_free(free);
        let compacted = nodes.within(Duration::from_secs(10), map.compact());
        pass(&mut nodes, 3);
        assert!(volume.used() < before + 30 * KB, "{compacted:?} with {free} bytes free");
    }
}

#[test]
fn a_write_to_a_deleted_map_reports_that_and_not_the_full_disk() {
    let mut nodes = modelled(1);
    let (node, _volume) = start(&mut nodes, 2 * MB);
    let map = Map::<u32, Bytes>::new(&node, "map");
    fill(&mut nodes, |key| map.insert(key, value(100 * KB)));
    nodes.wait(map.delete()).expect("deleted");
    let result = nodes.wait(map.insert(1_000, value(100 * KB)));
    assert!(matches!(result, Err(Error::Deleted(_))), "{result:?}");
}

/// GRP-111: joining, taking and confirming add no data.
#[test]
fn a_queue_that_has_filled_its_volume_can_be_drained() {
    for in_store in [false, true] {
        let mut nodes = modelled(1);
        let (node, _volume) = start(&mut nodes, 6 * MB);
        let queue = if in_store {
            let store = <Store>::new(&node, "store");
            nodes.wait(async move { store.queue::<Bytes>("queue").await }).expect("opened")
        } else {
            Queue::new(&node, "queue")
        };
        let pushed = (0..60).position(|_| is_disk_full(&nodes.wait(queue.push(value(100 * KB)))));
        let pushed = pushed.expect("the volume cannot hold that much");
        assert!(pushed > 22 && queue.len() == pushed, "{pushed} jobs");

        let mut worker = queue.worker(4);
        nodes.wait(async move {
            for _ in 0..pushed {
                worker.next().await.expect("a job").confirm().await.expect("confirmed");
            }
        });
        pass(&mut nodes, 30);
        nodes.wait(queue.push(value(MB))).expect("there is room again");
        assert_eq!(queue.len(), 1);
    }
}

/// GRP-111
#[test]
fn a_log_that_has_filled_its_volume_can_be_trimmed() {
    let mut nodes = modelled(1);
    let (node, _volume) = start(&mut nodes, 6 * MB);
    let log = Log::<Bytes>::new(&node, "log");
    let appended = (0..60).position(|_| is_disk_full(&nodes.wait(log.append(value(100 * KB)))));
    assert_eq!(appended, Some(log.len()));
    nodes.wait(log.trim(log.last_offset().expect("an entry"))).expect("trimmed");
    pass(&mut nodes, 30);
    nodes.wait(log.append(value(MB))).expect("there is room again");
    assert_eq!(log.len(), 1);
}

fn open(node: &Network) -> Map<u32, Bytes> {
    Map::new_with_config(node, "map", CollectionConfig::default().with_founders(3))
}

fn three(nodes: &mut Cluster) -> [(Map<u32, Bytes>, Network, Volume); 3] {
    let members = [(); 3].map(|()| start(nodes, 100 * MB));
    let members = members.map(|(node, volume)| (open(&node), node, volume));
    nodes.wait(members[0].0.when().online());
    nodes.wait(members[0].0.insert(0, value(1))).expect("committed");
    members.iter().for_each(|(map, ..)| nodes.wait(map.admin().redundant()));
    members
}

/// Overwrites 1 MB a hundred times, at nearly 100 MB/s. Returns the number of snapshots, and the peak use
/// of the volume.
fn overwrite_quickly(size: usize) -> (u64, usize) {
    let mut nodes = modelled(6);
    let (node, volume) = start(&mut nodes, size);
    let map = Map::<u32, Bytes>::new(&node, "map");
    nodes.wait(map.when().online());
    let mut peak = 0;
    for _ in 0..100 {
        nodes.wait(map.extend((0..10).map(|key| (key, value(100 * KB))))).expect("there is room");
        peak = peak.max(volume.used());
        nodes.pass(Duration::from_millis(10));
    }
    pass(&mut nodes, 1);
    assert!(volume.used() < 10 * MB, "{} bytes at rest", volume.used());
    let files = volume.files.files();
    let name = files.iter().find_map(|path| path.file_name()?.to_str()?.strip_suffix(".snap"));
    (u64::from_str_radix(name.expect("a snapshot"), 16).expect("its number"), peak)
}

/// GRP-40
#[test]
fn a_small_busy_map_takes_fewer_snapshots_if_the_disk_has_plenty_of_room() {
    let (snapshots, peak) = overwrite_quickly(1_000 * MB);
    assert!(snapshots <= 10 && peak < 40 * MB, "{snapshots} snapshots, {peak} bytes");
    let (snapshots, peak) = overwrite_quickly(100 * MB);
    assert!(snapshots > 10 && peak < 20 * MB, "{snapshots} snapshots, {peak} bytes");
}

/// GRP-109, GRP-110
#[test]
fn every_member_gives_its_space_back() {
    let mut nodes = modelled(2);
    let members = three(&mut nodes);
    let leads = |map: &Map<u32, Bytes>, node: &Network| {
        map.admin().status().leader == Some(node.local().id())
    };
    let (follower, ..) = members.iter().find(|(map, node, _)| !leads(map, node)).expect("found");
    for requested in [false, true] {
        (0..5).for_each(|key| drop(nodes.wait(follower.insert(key, value(100 * KB)))));
        nodes.wait(follower.clear()).expect("cleared");
        assert!(members.iter().all(|(.., volume)| volume.used() > 500 * KB));
        if requested {
            nodes.wait(follower.compact()).expect("compacted");
        }
        pass(&mut nodes, if requested { 1 } else { 15 });
        assert!(members.iter().all(|(.., volume)| volume.used() < EMPTY));
    }
}

/// GRP-112: if the others saw both starts, which have one number, they would take the second for a
/// rollback.
#[test]
fn a_member_that_cannot_record_its_start_stays_apart() {
    let mut nodes = modelled(3);
    let [(other, _first, _), _third, (mut map, node, volume)] = three(&mut nodes);
    let replica = map.admin().status().replica;
    for _ in 0..2 {
        drop(map);
        pass(&mut nodes, 8);
        volume.refuse_all_writes();
        map = open(&node);
        pass(&mut nodes, 8);
        let status = map.admin().status();
        assert!(matches!(status.blocked, Some(Blocked::StoreFailed(_))), "{status:?}");
        assert!(map.len() == 1 && !map.is_online() && status.bonds.is_empty(), "{status:?}");
    }
    nodes.wait(other.insert(1, value(1))).expect("the others have a quorum");
    volume.set_free(MB);
    nodes.wait(map.when().online());
    assert_eq!((map.len(), map.admin().status().replica), (2, replica));
}

/// Fills a follower's disk, writes more than it will have room for, and frees space. The follower is
/// `stalled` for some seconds after the first writes.
fn catch_up_on_a_small_volume(stalled: u64) {
    let mut nodes = modelled(5);
    let members = three(&mut nodes);
    let follows = |map: &Map<u32, Bytes>, node: &Network| {
        map.admin().status().leader != Some(node.local().id())
    };
    let (late, _, volume) =
        members.iter().find(|(map, node, _)| follows(map, node)).expect("found");
    let (leader, ..) = members.iter().find(|(map, node, _)| !follows(map, node)).expect("found");
    volume.set_free(0);
    for (count, seconds) in [(150, stalled), (60, stalled), (200, 0)] {
        for key in (0..10).cycle().take(count) {
            nodes.wait(leader.insert(key, value(100 * KB))).expect("the others have a quorum");
        }
        pass(&mut nodes, seconds);
    }
    volume.set_free(16 * MB);
    pass(&mut nodes, 60);
    nodes.wait(leader.admin().redundant());
    assert_eq!(late.version(), leader.version());
}

/// GRP-111
#[test]
fn a_follower_that_was_full_replays_no_more_than_fits() {
    catch_up_on_a_small_volume(0);
}

/// GRP-113
#[test]
fn a_follower_that_was_full_fetches_a_recent_snapshot() {
    catch_up_on_a_small_volume(20);
}

/// GRP-113
#[test]
fn a_writer_without_a_disk_does_not_fill_the_voters() {
    let mut nodes = modelled(6);
    let members = three(&mut nodes);
    let client = nodes.start_node(|builder| builder).network;
    let map = open(&client);
    let fill = |nodes: &mut Cluster| {
        let mut results = (0..200).map(|key| nodes.wait(map.insert(key, value(50 * KB))));
        results.find(Result::is_err)
    };
    // One full voter stops no write.
    members[0].2.set_free(100 * KB);
    for key in 0..3 {
        nodes.wait(map.insert(key, value(KB))).expect("committed");
    }
    for (.., volume) in &members {
        volume.set_free(6 * MB);
    }
    assert!(fill(&mut nodes).is_some_and(|result| is_disk_full(&result)));
    assert!(map.len() > 30 && members.iter().all(|(map, ..)| map.is_online()));

    nodes.wait(map.clear()).expect("a removal is accepted");
    nodes.wait(map.insert(0, value(50 * KB))).expect("there is room at once");
    assert!(fill(&mut nodes).is_some_and(|result| is_disk_full(&result)));
    for (.., volume) in &members {
        volume.set_free(20 * MB);
    }
    pass(&mut nodes, 3);
    nodes.wait(map.insert(0, value(50 * KB))).expect("the voters have noticed the space");
}

/// GRP-111
#[test]
fn a_voter_without_room_is_not_counted() {
    let mut nodes = modelled(4);
    let [(map, _first, _), _second, (_third, _node, volume)] = three(&mut nodes);
    volume.set_free(100 * KB);
    nodes.wait(map.insert(1, value(1))).expect("committed");
    pass(&mut nodes, 3);
    assert_eq!(map.admin().status().tolerates, 0);
    volume.set_free(MB);
    pass(&mut nodes, 3);
    assert_eq!(map.admin().status().tolerates, 1);
}
