//! A queue that is beyond its limit judges a transaction by its net effect. Runs in virtual time.

use mosaik::{
    Bytes,
    collections::{Error, NewJob, Store},
};

use crate::common::simulated_nodes::{Nodes, modelled};

fn value(bytes: usize) -> Bytes {
    vec![7; bytes].into()
}

/// QUE-41: the jobs have fanned out to twice the limit, or were pushed with a higher one.
#[test]
fn a_job_can_always_be_replaced_by_one_of_no_greater_size() {
    let mut nodes = modelled(1);
    let node = nodes.start_node(|builder| builder).network;
    let shop = Store::new(&node, "shop");
    let producer = nodes.wait(shop.queue::<Bytes>("jobs")).expect("opened");
    let jobs = nodes.wait(shop.queue::<Bytes>("jobs")).expect("opened").with_max_bytes(3_000);
    for _ in 0..10 {
        nodes.wait(producer.push(value(1_000))).expect("pushed");
    }
    let push = |bytes| shop.transact().then(&jobs, NewJob::new(value(bytes)));
    let mut worker = jobs.worker(1);
    let job = nodes.wait(worker.next()).expect("a job");
    let twice = push(700).then(&jobs, NewJob::new(value(700))).confirming(&job).confirming(&job);
    for grows in [push(1), push(1_001).confirming(&job), twice] {
        assert!(matches!(nodes.wait(grows), Err(Error::Full(..))));
    }
    nodes.wait(push(1_000).confirming(&job)).expect("of the same size");
    assert_eq!(jobs.len(), 10);

    while !jobs.is_empty() {
        let job = nodes.wait(worker.next()).expect("a job");
        let transaction = if job.len() == 1_000 { push(900) } else { shop.transact() };
        nodes.wait(transaction.confirming(&job)).expect("confirmed");
    }
}
