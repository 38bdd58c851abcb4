//! Queues that enable sessions by themselves.

use mosaik::{
    collections::{Error, NewJob, Queue, Store},
    driver::Network,
};
use mosaik_sim::{Cluster, Role};

use super::shop::{SECOND, next};
use crate::common::simulated_nodes::{Nodes as _, modelled};

fn server() -> (Cluster, Network) {
    let mut cluster = modelled(1);
    let host = cluster.add_node(Role::Server, |builder| builder);
    let network = cluster.start(host);
    (cluster, network)
}

#[test]
fn que_32_a_queue_gets_sessions_with_its_first_use_and_not_before() {
    let (mut cluster, network) = server();
    let [pushed, paused, unused] = ["a", "b", "c"].map(|name| Queue::<u8>::new(&network, name));
    cluster.wait(pushed.push(1)).expect("committed");
    cluster.wait(paused.pause()).expect("paused");
    cluster.pass(20 * SECOND);
    assert!(pushed.has_sessions() && paused.is_paused() && unused.version().is_zero());
    let closed = unused.admin().when().closed();
    drop(unused);
    cluster.wait(closed);
}

#[test]
fn que_32_a_write_that_is_dropped_before_the_gate_fails_the_next_one() {
    let (mut cluster, network) = server();
    let queue = Queue::<u8>::new(&network, "jobs");
    cluster.wait(queue.when().online());
    drop(queue.replace(NewJob::new(1)));
    let next = cluster.wait(queue.push(2));
    assert!(matches!(next, Err(Error::Unknown(_))), "{next:?}");
    cluster.wait(queue.replace(NewJob::new(1))).expect("committed");
}

#[test]
fn que_05_with_sessions_a_job_can_push_its_successor_under_its_own_key() {
    let (mut cluster, network) = server();
    let store = <Store>::new(&network, "store");
    cluster.wait(store.when().online());
    let queue = cluster.wait(store.queue::<u8>("ticks")).expect("opened").with_dedup_window(SECOND);
    assert!(queue.has_sessions());
    let tick = |number| NewJob::new(number).after(5 * SECOND).once("tick");
    cluster.wait(queue.push(tick(0))).expect("committed");
    let mut worker = queue.worker(1);
    for number in 0..3 {
        let job = next(&mut cluster, &mut worker);
        assert_eq!(*job, number);
        cluster
            .wait(store.transact().then(&queue, tick(number + 1)).confirming(&job))
            .expect("committed");
    }
}
