//! Deletions that meet members which were reverted to copies of their volumes, or merely lag.

use std::time::Duration;

use mosaik::groups::Blocked;
use mosaik_sim::{Cluster, Fault, HostId, Role};

use super::hosts::{Hosts, Numbers, open_job, stored, three_servers};
use crate::common::simulated_nodes::Nodes;

const HOUR_MS: i64 = 3_600_000;
const SECOND: Duration = Duration::from_secs(1);

fn restart_servers(hosts: &mut Cluster) -> [Numbers; 3] {
    for at in 0..3 {
        hosts.crash(HostId(at));
    }
    for at in 0..3 {
        hosts.start(HostId(at));
    }
    open_job(hosts)
}

/// Copies the servers' volumes, restarts them `restarts` times with more writes, and deletes the map.
/// Then reverts and stops the first `reverted` servers.
fn delete_and_revert(hosts: &mut Cluster, restarts: u32, reverted: usize) {
    let mut maps = open_job(hosts);
    hosts.fill(&maps);
    let copies = [0, 1, 2].map(|at| hosts.world().volume(HostId(at)).snapshot());
    for round in 0..restarts {
        maps = restart_servers(hosts);
        for value in 0..3 {
            hosts.wait(maps[0].insert(100 + round, value)).expect("committed");
        }
    }
    hosts.pass(3 * SECOND);
    hosts.delete(&maps[0]);
    hosts.pass(SECOND);
    for at in 0..3 {
        hosts.crash(HostId(at));
    }
    for (at, copy) in copies.iter().enumerate().take(reverted) {
        hosts.world().volume(HostId(at)).restore(copy);
    }
}

fn has_stopped(map: &Numbers) -> bool {
    matches!(map.admin().status().blocked, Some(Blocked::DeletedElsewhere { .. }))
}

/// After two restarts, the deleted log is longer and has a higher term, so only the time tells. With
/// the clocks set back, only the term does.
#[test]
fn grp_130_later_writes_survive_a_reader_that_saw_the_deletion_and_recover_continues() {
    for (seed, role, restarts, jump_ms) in [(1, Role::Server, 2, 0), (2, Role::Client, 0, -HOUR_MS)]
    {
        let mut hosts = three_servers(seed);
        let laptop = hosts.add_node(role, |builder| builder);
        let reader = Numbers::reader(&hosts.start(laptop), "job");
        delete_and_revert(&mut hosts, restarts, 3);
        hosts.wait(reader.when().deleted());
        let mend = hosts.isolate(laptop);
        for at in 0..3 {
            hosts.world().inject(Fault::Jump(HostId(at), jump_ms));
        }
        let maps = restart_servers(&mut hosts);
        // One server gets the write only in a later term.
        hosts.crash(HostId(2));
        let last = hosts.wait(maps[0].insert(2, 2)).expect("committed").0.0;
        let maps = restart_servers(&mut hosts);
        hosts.wait(maps[0].admin().redundant());

        hosts.world().inject(mend);
        if role == Role::Server {
            hosts.crash(laptop);
        }
        let reader = Numbers::reader(&hosts.start(laptop), "job");
        hosts.wait_until(|| maps.iter().all(has_stopped));
        hosts.assert_pending(3 * SECOND, maps[0].when().online());
        for (at, map) in maps.iter().enumerate() {
            assert!(map.keys().eq([1, 2]));
            assert_eq!(stored(&mut hosts, at), [last]);
        }

        hosts.wait(maps[1].admin().recover([])).expect("recovered");
        hosts.wait(maps[1].insert(3, 3)).expect("committed");
        for map in &maps {
            assert_eq!(hosts.keys(map), [1, 2, 3]);
        }
        hosts.wait_until(|| reader.try_keys().flatten().eq([1, 2, 3]));
    }
}

#[test]
fn grp_130_a_closed_store_with_later_writes_survives_a_voter_that_saw_the_deletion() {
    let mut hosts = three_servers(3);
    delete_and_revert(&mut hosts, 2, 2);
    let open = |hosts: &mut Cluster| [0, 1].map(|at| Numbers::new(&hosts.start(HostId(at)), "job"));
    let maps = open(&mut hosts);
    let last = hosts.wait(maps[0].insert(2, 2)).expect("committed").0.0;
    hosts.pass(SECOND);
    for at in 0..2 {
        hosts.crash(HostId(at));
    }
    for at in 0..3 {
        hosts.start(HostId(at));
    }
    hosts.pass(5 * SECOND);
    assert_eq!([0, 1].map(|at| stored(&mut hosts, at)), [[last], [last]]);
    let maps = open(&mut hosts);
    hosts.wait_until(|| maps.iter().all(has_stopped));
}

#[test]
fn grp_130_copies_without_later_writes_are_deleted_again() {
    let mut hosts = three_servers(4);
    delete_and_revert(&mut hosts, 0, 2);
    let maps = [0, 1].map(|at| Numbers::new(&hosts.start(HostId(at)), "job"));
    assert_eq!(hosts.keys(&maps[0]), [1]);
    hosts.start(HostId(2));
    for map in &maps {
        hosts.wait(map.when().deleted());
    }
}

#[test]
fn grp_130_a_leader_that_was_cut_off_is_deleted_with_its_uncommitted_writes() {
    let mut hosts = three_servers(5);
    let maps = open_job(&hosts);
    hosts.fill(&maps);
    let leader = maps[0].admin().status().leader;
    let old = (0..3).find(|at| Some(hosts.node_at(*at).local().id()) == leader).expect("a leader");
    let version = hosts.wait(maps[old].insert(2, 2)).expect("committed");
    hosts.isolate(HostId(old));
    let _writes: Vec<_> = (3..9).map(|key| maps[old].insert(key, key)).collect();
    hosts.delete(&maps[(old + 1) % 3]);
    assert_eq!(maps[old].admin().status().log.index().0, version.0.0 + 6);
    // The word of one voter has to suffice.
    hosts.crash(HostId((old + 2) % 3));
    hosts.world().inject(Fault::Mend(vec![
        (HostId(old), HostId((old + 1) % 3)),
        (HostId((old + 1) % 3), HostId(old)),
    ]));
    hosts.wait(maps[old].when().deleted());
}

#[test]
fn grp_130_a_member_that_lags_is_deleted_although_its_clock_is_ahead() {
    for (seed, opens) in [(6, true), (7, false)] {
        let mut hosts = three_servers(seed);
        hosts.world().inject(Fault::Jump(HostId(2), HOUR_MS));
        let maps = open_job(&hosts);
        hosts.fill(&maps);
        hosts.crash(HostId(2));
        hosts.delete(&maps[0]);
        let node = hosts.start(HostId(2));
        let _map = opens.then(|| Numbers::new(&node, "job"));
        hosts.pass(5 * SECOND);
        assert!(stored(&mut hosts, 2).iter().all(|last| *last == 0));
    }
}
