//! `recover`, `yield` and `restore` on a volume that has no room for a copy of its data (STORE-95).

use mosaik::{Bytes, collections::Map, groups::Blocked};
use mosaik_sim::HostId;

use super::hosts::{Command, SETTLE, Site};
use crate::common::simulated_nodes::Nodes;

type Files = Map<u32, Bytes>;

const NAMES: [&str; 4] = ["a", "b", "c", "d"];
const VALUES: u32 = 8;
const VALUE_BYTES: usize = 100_000;
const MAP_BYTES: u64 = VALUES as u64 * VALUE_BYTES as u64;

fn open(site: &Site, host: usize) -> [Files; 4] {
    NAMES.map(|name| Map::new(&site.node(host), name))
}

/// Returns a site with four maps of equal size, and their handles on each host.
fn filled(seed: u64) -> (Site, [[Files; 4]; 3]) {
    let mut site = Site::new(seed);
    let maps = [0, 1, 2].map(|host| open(&site, host));
    for map in &maps[0] {
        site.cluster.wait(map.when().online());
        for key in 0..VALUES {
            site.cluster.wait(map.insert(key, vec![1; VALUE_BYTES].into())).expect("committed");
        }
        site.cluster.wait(map.admin().redundant());
    }
    site.cluster.pass(SETTLE);
    (site, maps)
}

/// Leaves a host this many free bytes.
fn limit(site: &mut Site, host: usize, free: u64) {
    let volume = site.cluster.world().volume(HostId(host));
    volume.set_capacity(Some(volume.used() + free));
}

#[track_caller]
fn assert_complete(site: &mut Site, map: &Files) {
    site.cluster.wait_until(|| map.is_online() && map.len() == VALUES as usize);
}

/// Restores host 2 beside the running cluster, so that all its maps become read-only.
fn split(site: &mut Site) -> [Files; 4] {
    site.expect(2, Command::Backup, 0, &[]);
    site.cluster.crash(HostId(2));
    site.cluster.world().volume(HostId(2)).wipe();
    site.expect(2, Command::RestoreInPlace, 0, &[]);
    site.cluster.start(HostId(2));
    let maps = open(site, 2);
    let is_read_only =
        |map: &Files| matches!(map.admin().status().blocked, Some(Blocked::Stopped(_)));
    site.cluster.wait_until(|| maps.iter().all(is_read_only));
    site.cluster.pass(SETTLE);
    maps
}

#[test]
fn store_95_a_survivor_recovers_while_it_runs_and_while_it_is_stopped() {
    for is_running in [true, false] {
        let (mut site, _maps) = filled(1);
        limit(&mut site, 0, 2 * MAP_BYTES);
        site.cluster.crash(HostId(1));
        site.cluster.crash(HostId(2));
        if !is_running {
            site.cluster.crash(HostId(0));
        }
        site.expect(0, Command::Recover, 0, &["writes are all kept"]);
        site.cluster.crash(HostId(0));
        site.cluster.start(HostId(0));
        for map in &open(&site, 0) {
            assert_complete(&mut site, map);
            site.cluster.wait(map.remove(&0)).expect("committed");
        }
    }
}

#[test]
fn store_95_yield_saves_only_its_groups_and_never_goes_without_a_copy() {
    let (mut site, _maps) = filled(2);
    let maps = split(&mut site);
    limit(&mut site, 2, 2 * MAP_BYTES);
    site.expect(2, Command::Yield(None, None), 2, &["nothing was changed", "--save-to"]);

    site.expect(2, Command::Yield(Some("a"), None), 0, &["before-yield", "a#"]);
    assert_complete(&mut site, &maps[0]);

    site.expect(2, Command::Yield(None, Some("/backup/lost")), 0, &["/backup/lost"]);
    for map in &maps {
        assert_complete(&mut site, map);
    }
    let saved = site.cluster.world().volume(HostId(2)).read("/backup/lost").unwrap();
    assert!((3 * MAP_BYTES..4 * MAP_BYTES).contains(&(saved.len() as u64)));
}

#[test]
fn store_95_yield_does_not_overwrite_an_earlier_copy() {
    let (mut site, _maps) = filled(2);
    let _maps = split(&mut site);
    site.expect(2, Command::Yield(Some("a"), Some("/backup/lost")), 0, &["/backup/lost"]);
    site.expect(2, Command::Yield(Some("b"), Some("/backup/lost")), 2, &["already exists"]);
}

#[test]
fn store_95_a_restore_takes_the_reserves_but_no_data() {
    let (mut site, _maps) = filled(3);
    site.expect(0, Command::Backup, 0, &[]);
    (0..3).for_each(|host| site.cluster.crash(HostId(host)));
    let volume = site.cluster.world().volume(HostId(0));
    let with_reserves = volume.used();
    volume.set_capacity(Some(with_reserves + MAP_BYTES));
    site.expect(0, Command::RestoreInPlace, 2, &["nothing was changed", "another volume"]);
    site.expect(0, Command::Groups, 0, &["Some(\"d\"): None"]);

    volume.set_capacity(Some(with_reserves + 4 * MAP_BYTES));
    site.expect(0, Command::RestoreInPlace, 0, &["The old files are in"]);
    site.cluster.start(HostId(0));
    for map in &open(&site, 0) {
        assert_complete(&mut site, map);
    }
}
