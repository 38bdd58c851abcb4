//! The session rules apply from the first use of a queue.

use mosaik::{
    collections::{NewJob, Queue, Store},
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
fn que_32_the_first_writes_of_a_queue_keep_their_order_without_being_polled() {
    let (mut cluster, network) = server();
    let queue = Queue::<u8>::new(&network, "jobs");
    let paused = queue.pause();
    let replaced = queue.replace(NewJob::new(1));
    let second = cluster.wait(queue.push(2)).expect("committed");
    assert!(queue.is_paused() && queue.len() == 2);
    assert!(cluster.wait(replaced).expect("committed") < second);
    cluster.wait(paused).expect("committed");
}

#[test]
fn que_32_the_first_job_of_a_queue_can_be_replaced_after_its_window() {
    let (mut cluster, network) = server();
    let in_store = cluster.wait(<Store>::new(&network, "store").queue::<u8>("jobs"));
    for queue in [Queue::<u8>::new(&network, "jobs"), in_store.expect("opened")] {
        let queue = queue.with_dedup_window(SECOND);
        cluster.wait(queue.push(NewJob::new(1).once("key"))).expect("committed");
        cluster.pass(10 * SECOND);
        cluster.wait(queue.replace(NewJob::new(2).once("key"))).expect("committed");
        assert_eq!(queue.len(), 1);
    }
}

#[test]
fn que_05_with_sessions_a_job_can_push_its_successor_under_its_own_key() {
    let (mut cluster, network) = server();
    let store = <Store>::new(&network, "store");
    cluster.wait(store.when().online());
    let queue = cluster.wait(store.queue::<u8>("ticks")).expect("opened").with_dedup_window(SECOND);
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
