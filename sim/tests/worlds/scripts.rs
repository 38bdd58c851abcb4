//! The methods of `Cluster` with which a test controls hosts by itself.

use std::future::pending;

use mosaik_collections::{CollectionConfig, Map};
use mosaik_sim::{Cluster, Failure, Role};

use crate::support::{SECOND, secs};

#[test]
fn the_supervisor_restarts_only_the_servers_that_a_script_has_not_stopped() -> Result<(), Failure> {
    let mut cluster = Cluster::builder(1).start_nodes()?;
    let [stopped, crashed, killed] = cluster.servers().try_into().expect("three servers");
    let added = cluster.add_node(Role::Server, |builder| builder);
    cluster.start(added);
    cluster.stop(stopped);
    cluster.crash(crashed);
    for is_started in [false, true] {
        for host in [stopped, crashed, killed, added] {
            cluster.world().kill(host);
        }
        cluster.run_for(2 * SECOND)?;
        let running = [stopped, crashed, killed, added].map(|host| cluster.network(host).is_some());
        assert_eq!(running, [is_started, is_started, true, false]);
        for host in [stopped, crashed, added] {
            cluster.start(host);
        }
    }
    Ok(())
}

#[test]
fn an_added_node_joins_through_the_seeds_of_the_cluster() -> Result<(), Failure> {
    let mut cluster = Cluster::builder(2).with_hosts(1).start_nodes()?;
    let served = Map::<u8, u8>::new(&cluster.start(cluster.servers()[0]), "map");
    cluster.wait(served.insert(1, 1)).expect("committed");
    let host = cluster.add_node(Role::Client, |builder| builder);
    let heal = cluster.isolate(host);
    let config = CollectionConfig::default().non_voting();
    let map = Map::<u8, u8>::new_with_config(&cluster.start(host), "map", config);
    assert_eq!(cluster.within(secs(5), map.when().online()), None);
    cluster.world().inject(heal);
    cluster.wait_until(|| map.try_contains_key(&1) == Ok(true));
    Ok(())
}

#[test]
fn a_wait_ends_at_the_moment_of_its_result_or_its_limit() {
    let mut cluster = Cluster::empty(3);
    let host = cluster.add_node(Role::Client, |builder| builder);
    let host = cluster.world().host(host);
    let start = cluster.now();
    cluster.wait(host.sleep(SECOND / 8));
    assert_eq!(cluster.now(), start + SECOND / 8);
    assert_eq!(cluster.within(SECOND / 8, pending::<()>()), None);
    assert_eq!(cluster.now(), start + SECOND / 4);
}

#[test]
#[should_panic = "has exited: no licence"]
fn a_start_reports_the_error_of_the_program() {
    let mut cluster = Cluster::empty(4);
    let host = cluster.add_host(Role::Client, |_, _| async { Err("no licence") });
    cluster.start(host);
}

#[test]
#[should_panic = "a broken promise"]
fn a_failure_is_not_taken_for_a_timeout() {
    let mut cluster = Cluster::empty(5);
    let host = cluster.add_node(Role::Client, |builder| builder);
    cluster.world().host(host).fail("a broken promise");
    cluster.within(SECOND, pending::<()>());
}
