//! Tests that the items which a shutdown or a series of short-lived producers loses are counted.

use std::{iter, ops::Range, sync::mpsc, time::Duration};

use mosaik::{
    discovery::Events,
    driver::Network,
    streams::{Consumer, StreamEvent},
};
use mosaik_sim::{Cluster, HostId, Role};

use super::exclusion::send;
use crate::common::simulated_nodes::Nodes;

const SECOND: Duration = Duration::from_secs(1);

/// A publisher, a subscriber near it, and a node that is 50 ms away.
struct Site {
    sim: Cluster,
    source: Network,
    near: Consumer<u32>,
    far: Network,
    far_host: HostId,
    /// The events of the producers, which outlive their handles.
    events: Vec<Events<StreamEvent>>,
}

impl Site {
    fn new() -> Self {
        let mut sim = Cluster::empty(1);
        let hosts = [(); 3].map(|()| sim.add_node(Role::Client, |node| node));
        sim.world().set_latency(hosts[0], hosts[2], Duration::from_millis(50));
        let [source, near, far] = hosts.map(|host| sim.start(host));
        let near = near.streams().consume();
        sim.pass(5 * SECOND);
        Self { sim, source, near, far, far_host: hosts[2], events: Vec::new() }
    }

    /// Sends each item with a producer of its own.
    fn publish(&mut self, items: Range<u32>, pause: Duration) {
        for item in items {
            let producer = self.source.streams().produce();
            self.events.push(producer.events());
            send(&mut self.sim, &producer, item..item + 1);
            drop(producer);
            self.sim.pass(pause);
        }
    }

    fn stop_within(&mut self, time: Duration) {
        self.sim.wait(self.source.shutdown_within(time));
        self.sim.pass(20 * SECOND);
    }

    /// Returns the number of items that the producers have reported as missed.
    fn counted(&mut self) -> u64 {
        let events = self.events.iter_mut().flat_map(|it| iter::from_fn(|| it.try_recv().ok()?));
        let size = |event| match event {
            StreamEvent::Gap { first, last, .. } => last - first + 1,
            _ => 0,
        };
        events.map(size).sum()
    }
}

fn count(consumer: &mut Consumer<u32>) -> u64 {
    iter::from_fn(|| consumer.try_recv().ok()).count() as u64
}

#[test]
fn str_66_both_ends_report_the_producers_that_a_shutdown_cuts_off() {
    for time in [5 * SECOND, SECOND / 5, Duration::ZERO] {
        let mut site = Site::new();
        let mut far = site.far.streams().consume();
        site.publish(0..60, SECOND / 50);
        site.stop_within(time);
        let lost = 60 - count(&mut far);
        assert!(lost > 10 && far.missed() > 0, "{lost} items are lost within {time:?}");
        // One item may have been in transit.
        assert!((lost..=lost + 1).contains(&site.counted()));
        assert_eq!((count(&mut site.near), site.near.missed()), (60, 0));
    }
}

#[test]
fn str_66_a_shutdown_with_enough_time_reports_nothing() {
    let mut site = Site::new();
    let mut consumers = [(); 2].map(|()| site.far.streams().consume());
    site.publish(0..30, SECOND / 50);
    site.stop_within(30 * SECOND);
    assert_eq!(consumers.each_mut().map(|it| (count(it), it.missed())), [(30, 0); 2]);
    assert_eq!(site.counted(), 0);
}

#[test]
fn str_66_a_subscriber_that_has_left_is_not_counted() {
    let mut site = Site::new();
    let _far = site.far.streams().consume::<u32>();
    site.publish(0..2, SECOND / 2);
    site.sim.wait(site.far.shutdown());
    site.publish(2..4, SECOND / 2);
    site.stop_within(5 * SECOND);
    assert_eq!(site.counted(), 0);
}

#[test]
fn str_66_both_ends_report_the_producers_that_end_during_a_partition() {
    let mut site = Site::new();
    let mut far = site.far.streams().consume();
    site.publish(0..2, SECOND);
    let heal = site.sim.isolate(site.far_host);
    site.publish(2..5, SECOND);
    site.sim.pass(SECOND);
    site.sim.world().inject(heal);
    site.sim.pass(5 * SECOND);
    site.publish(5..7, SECOND);
    assert_eq!((count(&mut far), far.unknown_gaps(), site.counted()), (4, 1, 3));
}

#[test]
fn str_66_a_consumer_group_is_counted_once() {
    for (workers, time) in [(1, SECOND), (2, SECOND), (2, 60 * SECOND)] {
        let mut site = Site::new();
        let (done, jobs) = mpsc::channel();
        let tasks = Vec::from_iter((0..workers).map(|_| {
            let mut worker = site
                .far
                .streams()
                .consumer::<u32>()
                .with_stream_id("u32")
                .shared("workers")
                .build();
            let events = worker.events();
            let done = done.clone();
            let task = site.sim.spawn(async move {
                while let Some(job) = worker.next().await {
                    done.send(job.confirm()).expect("the test runs");
                }
            });
            (task, events)
        }));
        site.publish(0..40, SECOND / 50);
        site.stop_within(time);
        let lost = 40 - jobs.try_iter().count() as u64;
        assert_eq!((lost > 0, site.counted()), (time == SECOND, lost));
        for (_task, mut events) in tasks {
            let mut events = iter::from_fn(|| events.try_recv().ok()?);
            let is_told = events.any(|it| matches!(it, StreamEvent::UnknownGap { .. }));
            assert!(is_told == (lost > 0) || workers > 1 && lost > 0);
        }
    }
}

#[test]
fn str_27_items_in_transit_are_counted() {
    // The connection times out only during the longer shutdowns.
    for time in [2 * SECOND, 8 * SECOND, 30 * SECOND] {
        let mut site = Site::new();
        let mut far = site.far.streams().consume();
        let producer = site.source.streams().produce();
        site.sim.wait(producer.when().subscribed().minimum_of(2));
        send(&mut site.sim, &producer, 0..5);
        site.sim.wait(producer.flush()).expect("delivered");
        site.sim.isolate(site.far_host);
        send(&mut site.sim, &producer, 5..15);
        site.stop_within(time);
        assert_eq!((count(&mut far), producer.missed()), (5, 10), "within {time:?}");
    }
}

#[test]
fn str_27_the_items_that_a_stalled_consumer_has_are_not_counted() -> anyhow::Result<()> {
    let mut site = Site::new();
    let mut far = site.far.streams().consumer().with_window(2, 1_000).build();
    let producer = site.source.streams().producer().disconnect_lagging(false).build()?;
    site.sim.wait(producer.when().subscribed().minimum_of(2));
    send(&mut site.sim, &producer, 0..10);
    site.stop_within(SECOND);
    assert_eq!((count(&mut far), far.missed(), producer.missed()), (2, 8, 8));
    Ok(())
}

#[test]
fn str_20_the_sink_of_a_dropped_producer_gets_the_jobs_that_were_never_offered() {
    let mut site = Site::new();
    let _idle =
        site.far.streams().consumer::<u64>().with_stream_id("u64").shared("workers").build();
    let (sink, returned) = mpsc::channel();
    let producer = site.source.streams().producer::<u64>().with_tail(8, 1_000);
    let producer =
        producer.with_undelivered_sink(move |job| sink.send(job).expect("the test runs"));
    let producer = producer.build().expect("the first producer");
    for job in 0..200 {
        site.sim.wait(producer.send(job)).expect("accepted");
        site.sim.pass(SECOND / 1_000);
    }
    drop(producer);
    site.sim.crash(site.far_host);
    site.stop_within(8 * SECOND);
    assert_eq!(returned.try_iter().count(), 200);
}
