//! Deleting a collection that other nodes have closed, or that is gone already.

use std::time::Duration;

use mosaik::{
    collections::{DeleteError, Lock, Store},
    groups::OperatorError,
};
use mosaik_sim::{Cluster, HostId, Role};

use super::hosts::{Hosts, Numbers, open_job, start_hosts, stored, three_servers};
use crate::common::simulated_nodes::Nodes;

const SECOND: Duration = Duration::from_secs(1);

#[track_caller]
fn assert_refused<T>(hosts: &mut Cluster, deletion: impl Future<Output = Result<T, DeleteError>>) {
    let error = hosts.within(10 * SECOND, deletion).expect("quick").err().expect("refused");
    let text = error.to_string();
    assert!(matches!(error, DeleteError::Group(OperatorError::NotOpen { .. })), "{text}");
    assert!(
        text.contains("\"job\"") && text.contains("open it") && !text.contains("recover"),
        "{text}"
    );
}

/// Restarts the servers, which all remain voters, without opening anything.
fn restart_closed(hosts: &mut Cluster) {
    for at in 0..3 {
        hosts.crash(HostId(at));
    }
    for at in 0..3 {
        hosts.start(HostId(at));
    }
}

#[test]
fn grp_132_closed_voters_are_named_and_opening_one_is_the_remedy() {
    let mut hosts = three_servers(1);
    let maps = open_job(&hosts);
    hosts.fill(&maps);
    restart_closed(&mut hosts);
    let map = Numbers::new(&hosts.node_at(0), "job");
    assert_refused(&mut hosts, map.delete());
    let _second = Numbers::new(&hosts.node_at(1), "job");
    hosts.delete(&map);
    hosts.pass(SECOND);
    assert!((0..3).all(|at| stored(&mut hosts, at).is_empty()));
}

#[test]
fn grp_132_voters_that_have_just_closed_are_named_and_nothing_is_deleted_later() {
    for survivor in 0..3 {
        let mut hosts = three_servers(6);
        let maps = open_job(&hosts);
        hosts.fill(&maps);
        let mut maps = Vec::from(maps);
        let map = maps.swap_remove(survivor);
        let entries = map.len();
        drop(maps);
        hosts.pass(SECOND);
        assert_refused(&mut hosts, map.delete());

        let reopened = Numbers::new(&hosts.node_at((survivor + 1) % 3), "job");
        hosts.pass(10 * SECOND);
        assert!(reopened.is_online() && entries > 0 && reopened.len() == entries);
    }
}

/// GRP-136
#[test]
fn grp_132_a_holder_that_is_down_does_not_delay_the_refusal() {
    let mut hosts = three_servers(1);
    let mut locks = Vec::from([0, 1, 2].map(|at| Lock::new(&hosts.node_at(at), "job")));
    hosts.wait(locks[0].when().online());
    let lock = locks[2].clone().with_session_timeout(60 * SECOND);
    let _guard = hosts.wait(async move { lock.lock().await }).expect("a quorum");
    hosts.wait(locks[0].admin().redundant());
    drop(locks.remove(1));
    hosts.crash(HostId(2));
    hosts.start(HostId(2));
    hosts.pass(6 * SECOND);
    assert_refused(&mut hosts, locks[0].delete());
}

#[test]
fn grp_132_a_collection_of_a_closed_store_is_refused_in_the_same_way() {
    let mut hosts = three_servers(2);
    let open = |hosts: &Cluster, at| <Store>::new(&hosts.node_at(at), "job");
    let maps = [0, 1, 2].map(|at| open(&hosts, at).map("rows"));
    hosts.fill(&maps);
    restart_closed(&mut hosts);
    let store = open(&hosts, 0);
    assert_refused(&mut hosts, store.delete_collection("rows"));
    assert_refused(&mut hosts, store.map::<u32, u32>("rows").delete());
    let _second = open(&hosts, 1);
    assert!(hosts.wait(store.delete_collection("rows")).expect("deleted"));
}

#[test]
fn grp_132_a_group_that_started_without_a_closed_store_is_not_deleted_in_its_place() {
    let mut hosts = start_hosts(3, 2, Role::Server);
    let open = |hosts: &Cluster, at| Numbers::new(&hosts.node_at(at), "job");
    // Only a store that no peer has heard of is not awaited.
    let heal = hosts.isolate(HostId(0));
    let written = open(&hosts, 0);
    hosts.wait(written.when().online());
    hosts.wait(written.insert(1, 1)).expect("committed");
    drop(written);
    hosts.pass(3 * SECOND);
    let doomed = open(&hosts, 1);
    hosts.wait(doomed.when().online());
    hosts.world().inject(heal);
    hosts.pass(60 * SECOND);
    assert_refused(&mut hosts, doomed.delete());

    let refusal = hosts.wait(doomed.insert(2, 2)).expect_err("the store is awaited now");
    assert!(refusal.to_string().contains("its data on disk"), "{refusal}");
    hosts.crash(HostId(1));
    hosts.start(HostId(1));
    hosts.pass(SECOND);
    let restarted = open(&hosts, 1);
    assert_refused(&mut hosts, restarted.delete());
}

#[test]
fn grp_132_a_second_deletion_succeeds_and_leaves_no_directory() {
    let mut hosts = three_servers(4);
    let maps = open_job(&hosts);
    hosts.fill(&maps);
    hosts.delete(&maps[0]);
    for restarts in [false, true] {
        if restarts {
            restart_closed(&mut hosts);
        }
        let again = Numbers::new(&hosts.node_at(0), "job").delete();
        hosts.within(10 * SECOND, again).expect("quick").expect("deleted");
        assert_eq!(stored(&mut hosts, 0), [0; 0]);
    }

    // The others might have created it again.
    hosts.isolate(HostId(0));
    hosts.pass(15 * SECOND);
    let alone = Numbers::new(&hosts.node_at(0), "job");
    assert_eq!(hosts.wait(alone.admin().delete_group()), Err(OperatorError::NoQuorum));
}

#[test]
fn grp_132_a_name_without_its_founders_is_refused() {
    let mut hosts = three_servers(5);
    let other = [0, 1, 2].map(|at| Numbers::new(&hosts.node_at(at), "other"));
    hosts.fill(&other);
    let map = Numbers::new(&hosts.node_at(0), "job");
    let result = hosts.wait(map.delete());
    assert!(matches!(result, Err(DeleteError::Group(OperatorError::NoQuorum))), "{result:?}");
    let _second = Numbers::new(&hosts.node_at(1), "job");
    hosts.delete(&map);
}
