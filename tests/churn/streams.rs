//! Streams, their consumers, consumer groups and jobs.

use std::time::Duration;

use mosaik::driver::Network;
use mosaik::streams::{Consumer, Producer, consumer, producer};

use super::{row::Operation, site::Site};
use crate::common::simulated_nodes::Nodes as _;

/// Returns a builder with a replay buffer that a few items fill.
pub(super) fn producer<'a>(node: &'a Network, name: &str) -> producer::Builder<'a, u64> {
    node.streams().producer().with_stream_id(name).with_tail(8, 1_024)
}

pub(super) fn consumer<'a>(node: &'a Network, name: &str) -> consumer::Builder<'a, u64> {
    node.streams().consumer().with_stream_id(name)
}

/// Passes one item, once both ends are connected.
pub(super) fn pass(site: &mut Site, producer: &Producer<u64>, consumer: &mut Consumer<u64>) {
    site.cluster.wait(consumer.when().subscribed());
    site.cluster.wait(producer.send(7)).expect("sent");
    assert_eq!(site.cluster.wait(consumer.next()), Some(7));
}

pub(super) fn streams(site: &mut Site) -> Operation {
    let [a, b] = [site.node(), site.node()];
    Box::new(move |site, number| {
        let name = format!("stream {number}");
        let producer = producer(&a, &name).build().expect("the name is new");
        pass(site, &producer, &mut consumer(&b, &name).build());
    })
}

pub(super) fn consumers(site: &mut Site) -> Operation {
    let [a, b] = [site.node(), site.node()];
    let producer = producer(&a, "stream").build().expect("the only one");
    Box::new(move |site, _| {
        let _node = &a;
        pass(site, &producer, &mut consumer(&b, "stream").build());
    })
}

pub(super) fn preferring_consumers(site: &mut Site) -> Operation {
    let [a, b] = [site.node(), site.node()];
    let producer = producer(&a, "stream").build().expect("the only one");
    Box::new(move |site, _| {
        let _node = &a;
        pass(site, &producer, &mut consumer(&b, "stream").prefer_lowest_rtt().build());
    })
}

pub(super) fn producers(site: &mut Site) -> Operation {
    let [a, b] = [site.node(), site.node()];
    let mut consumer = consumer(&b, "stream").build();
    Box::new(move |site, _| {
        let _node = &b;
        pass(site, &producer(&a, "stream").build().expect("the only one"), &mut consumer);
        site.cluster.pass(Duration::from_millis(100));
    })
}

/// Each group leaves a job behind, and is abandoned before the producer's limit is reached.
pub(super) fn consumer_groups(site: &mut Site) -> Operation {
    let [a, b] = [site.node(), site.node()];
    let producer = producer(&a, "jobs").with_tail(128, 1 << 20).build().expect("the only one");
    Box::new(move |site, number| {
        let _node = &a;
        let mut worker = consumer(&b, "jobs").shared(format!("release {number}")).build();
        site.cluster.wait(worker.when().subscribed());
        site.cluster.wait(producer.send(number)).expect("sent");
        assert_eq!(site.cluster.wait(worker.next()).as_deref(), Some(&number));
        drop(worker);
        site.cluster.pass(Duration::from_millis(1_500));
    })
}

/// Jobs are dropped, miss their deadline, or are confirmed long before it.
pub(super) fn failing_jobs(site: &mut Site) -> Operation {
    let [a, b] = [site.node(), site.node()];
    let producer = producer(&a, "jobs").with_max_deliveries(2).build().expect("the only one");
    let timeout = Duration::from_millis(100);
    let mut worker = consumer(&b, "jobs").shared("workers").with_ack_timeout(timeout).build();
    Box::new(move |site, number| {
        let _nodes = (&a, &b);
        site.cluster.wait(producer.send(number)).expect("sent");
        drop(site.cluster.wait(worker.next()));
        let job = site.cluster.wait(worker.next()).expect("a redelivery");
        if number % 2 == 0 {
            job.extend_deadline(Duration::from_secs(1_000_000)).expect("in time");
            job.confirm();
        } else {
            site.cluster.pass(2 * timeout);
        }
        site.cluster.wait(producer.flush()).expect("confirmed or dead-lettered");
    })
}
