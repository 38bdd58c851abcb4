//! Tests which consumers get the items that were sent before they subscribed.

use std::time::Duration;

use futures::StreamExt as _;
use mosaik::{driver::Network, streams::Consumer};
use mosaik_sim::{Cluster, Fault, HostId, Role};

use super::exclusion::{leads, received, send};
use crate::common::{Pass, simulated_nodes::Nodes};

const SECOND: Duration = Duration::from_secs(1);

/// Starts a source, a node near it, and one that is 30 ms away.
fn near_and_far(sim: &mut Cluster) -> [Network; 3] {
    let hosts = [(); 3].map(|()| sim.add_node(Role::Server, |node| node));
    sim.world().set_latency(hosts[0], hosts[2], Duration::from_millis(30));
    let nodes = hosts.map(|host| sim.start(host));
    sim.pass(5 * SECOND);
    nodes
}

#[test]
fn str_54_consumers_that_are_opened_with_the_producer_get_everything() {
    let mut sim = Cluster::empty(1);
    let [source, nodes @ ..] = near_and_far(&mut sim);
    let mut consumers = nodes.each_ref().map(|node| node.streams().consume());
    let producer = source.streams().produce();
    send(&mut sim, &producer, 0..3);
    for consumer in &mut consumers {
        assert_eq!(received(&mut sim, consumer), [0, 1, 2]);
    }
}

#[test]
fn str_54_a_new_node_starts_at_the_live_end() {
    let mut sim = Cluster::empty(1);
    let [source, near, _far] = near_and_far(&mut sim);
    let _first = near.streams().consume::<u32>();
    let producer = source.streams().produce();
    send(&mut sim, &producer, 0..3);
    let host = sim.add_node(Role::Client, |node| node);
    let mut late = sim.start(host).streams().consume();
    sim.wait(late.when().subscribed());
    send(&mut sim, &producer, 3..4);
    assert_eq!((received(&mut sim, &mut late), late.missed()), (vec![3], 0));
}

#[test]
fn str_54_a_consumer_waits_while_its_event_loop_stalls() {
    let mut sim = Cluster::empty(1);
    let [source, near, far] = near_and_far(&mut sim);
    let _first = near.streams().consume::<u32>();
    sim.world().stall_node(HostId(2), 4 * SECOND);
    let mut early = far.streams().consume();
    sim.pass(SECOND);
    let producer = source.streams().produce();
    send(&mut sim, &producer, 0..3);
    sim.pass(SECOND);
    let mut late = far.streams().consume();
    sim.wait(producer.when().subscribed().minimum_of(3));
    send(&mut sim, &producer, 3..4);
    assert_eq!(received(&mut sim, &mut early), [0, 1, 2, 3]);
    assert_eq!((received(&mut sim, &mut late), late.missed()), (vec![3], 0));
}

#[test]
fn str_54_stalls_at_both_ends_keep_the_order_of_consumer_and_item() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [source, near, _far] = near_and_far(&mut sim);
    source.discovery().add_tags("leader")?;
    sim.pass(SECOND);
    sim.world().stall_node(HostId(0), 2 * SECOND);
    sim.world().stall_node(HostId(1), 4 * SECOND);
    let build = || [near.streams().consume(), near.streams().consumer().require(leads).build()];
    let early = build();
    sim.pass(SECOND / 2);
    let producer = source.streams().producer().lossy().build()?;
    producer.try_send(0)?;
    sim.pass(SECOND / 2);
    let late = build();
    sim.wait(producer.when().subscribed().minimum_of(4));
    send(&mut sim, &producer, 1..2);
    assert_eq!(early.map(|mut it| received(&mut sim, &mut it)), [[0, 1]; 2]);
    assert_eq!(late.map(|mut it| received(&mut sim, &mut it)), [[1]; 2]);
    Ok(())
}

#[test]
fn str_54_a_stall_gives_a_local_consumer_no_earlier_item() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [node, ..] = near_and_far(&mut sim);
    let producer = node.streams().producer().lossy().build()?;
    sim.pass(2 * SECOND);
    sim.world().stall_node(HostId(0), 2 * SECOND);
    let mut early = node.streams().consumer().with_own(true).build();
    producer.try_send(0)?;
    sim.pass(SECOND);
    let mut late = node.streams().consumer().with_own(true).build();
    sim.wait(producer.when().subscribed().minimum_of(2));
    send(&mut sim, &producer, 1..2);
    assert_eq!(received(&mut sim, &mut early), [0, 1]);
    assert_eq!(received(&mut sim, &mut late), [1]);
    Ok(())
}

#[test]
fn str_54_a_ticket_counts_from_its_addition_while_the_event_loop_stalls() -> anyhow::Result<()> {
    for (steps, items, missed) in [
        (&["grant", "send"][..], vec![0, 1], 0),
        (&["send", "grant"], vec![1], 0),
        (&["grant", "send", "renew"], vec![1], 1),
    ] {
        let mut sim = Cluster::empty(1);
        let pass = || Pass::new("member");
        let [source, node] =
            [(); 2].map(|()| sim.start_node(move |it| it.require_ticket(pass())).network);
        pass().grant([&source]);
        let producer = source.streams().producer().lossy().build()?;
        sim.world().stall_node(HostId(1), 9 * SECOND);
        let mut consumer = node.streams().consume();
        for step in steps {
            sim.pass(SECOND);
            match *step {
                "grant" => pass().grant([&node]),
                "send" => producer.try_send(0)?,
                _ => node.discovery().replace_ticket(pass().until(sim.expiry_in(900 * SECOND)))?,
            }
        }
        sim.wait(consumer.when().subscribed());
        send(&mut sim, &producer, 1..2);
        assert_eq!(
            (received(&mut sim, &mut consumer), consumer.missed()),
            (items, missed),
            "{steps:?}"
        );
    }
    Ok(())
}

#[test]
fn str_54_the_start_of_a_producer_gives_no_items_of_its_predecessor() {
    let mut sim = Cluster::empty(1);
    let [source, near, far] = near_and_far(&mut sim);
    // It keeps the first producer from ending.
    let mut slow = near.streams().consumer().with_window(2, 1_000).build();
    let early = far.streams().consume::<u32>();
    let producer = source.streams().produce();
    sim.wait(producer.when().subscribed().minimum_of(2));
    send(&mut sim, &producer, 0..5);
    drop(producer);
    sim.pass(SECOND / 10);
    drop(early);
    sim.pass(SECOND / 10);
    assert!(source.discovery().me().streams().is_empty());

    let mut late = far.streams().consume();
    sim.pass(SECOND / 10);
    let producer = source.streams().produce();
    send(&mut sim, &producer, 5..6);
    assert_eq!((received(&mut sim, &mut late), late.missed()), (vec![5], 0));
    assert_eq!(received(&mut sim, &mut slow), Vec::from_iter(0..6));
}

/// Restarts the first host with its clock set back, after a consumer has left it for another.
fn restart_in_the_past(sim: &mut Cluster) -> (Network, Consumer<u32>) {
    let [first, second, node] = near_and_far(sim);
    let mut consumer = node.streams().consumer().prefer_lowest_rtt().build();
    for (item, source) in [(0, first), (1, second)] {
        send(sim, &source.streams().produce(), item..item + 1);
        assert_eq!(received(sim, &mut consumer), [item]);
        sim.pass(2 * SECOND);
    }
    sim.stop(HostId(0));
    sim.world().inject(Fault::Jump(HostId(0), -30_000));
    let source = sim.start(HostId(0));
    sim.pass(3 * SECOND);
    (source, consumer)
}

/// The consumer's former position has an incarnation between two of the new process.
#[test]
fn str_54_a_clock_that_was_set_back_costs_a_returning_consumer_no_items() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let (source, mut consumer) = restart_in_the_past(&mut sim);
    let mend = sim.isolate(HostId(2));
    let producer = source.streams().producer().lossy().build()?;
    send(&mut sim, &producer, 2..4);
    sim.pass(30 * SECOND);
    let _later = source.streams().produce::<String>();
    sim.world().inject(mend);
    sim.wait(producer.when().subscribed());
    assert_eq!(received(&mut sim, &mut consumer), [2, 3]);
    Ok(())
}

#[test]
fn str_56_a_clock_that_was_set_back_costs_no_items_of_a_closing_producer() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let (source, mut consumer) = restart_in_the_past(&mut sim);
    send(&mut sim, &source.streams().producer().lossy().build()?, 2..4);
    sim.pass(SECOND / 1_000);
    sim.world().inject(Fault::Jump(HostId(0), 60_000));
    for _ in 0..2_000 {
        drop(source.streams().produce::<String>());
        sim.pass(Duration::from_micros(1));
    }
    assert_eq!(received(&mut sim, &mut consumer), [2, 3]);
    Ok(())
}

#[test]
fn str_54_a_consumer_that_renews_its_ticket_while_it_is_cut_off_counts_the_earlier_items() {
    let mut sim = Cluster::empty(1);
    let [source, near, far] = near_and_far(&mut sim);
    let pass = Pass::new("renewed");
    pass.grant([&far]);
    let mut consumer = far.streams().consume();
    let _first = near.streams().consume::<u32>();
    let mend = sim.isolate(HostId(2));
    sim.pass(30 * SECOND);
    let producer = source.streams().produce();
    send(&mut sim, &producer, 0..3);
    sim.pass(SECOND);
    let ticket = pass.until(sim.expiry_in(3_600 * SECOND));
    far.discovery().replace_ticket(ticket).expect("the node runs");
    sim.pass(SECOND);
    sim.world().inject(mend);
    sim.wait(consumer.when().subscribed());
    send(&mut sim, &producer, 3..4);
    assert_eq!((received(&mut sim, &mut consumer), consumer.missed()), (vec![3], 3));
}

#[test]
fn str_54_a_standby_does_not_repeat_the_items_of_its_predecessor() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [source, near, far] = near_and_far(&mut sim);
    let mut active = near.streams().consume();
    let mut standby = far.streams().consume();
    let producer = source.streams().producer().with_max_consumers(1).build()?;
    send(&mut sim, &producer, 0..3);
    assert_eq!(received(&mut sim, &mut active), [0, 1, 2]);
    drop(active);
    sim.wait(standby.when().subscribed());
    send(&mut sim, &producer, 3..4);
    assert_eq!(received(&mut sim, &mut standby), [3]);
    Ok(())
}

#[test]
fn str_54_waiting_outside_the_network_does_not_count() -> anyhow::Result<()> {
    for outsider in 0..2 {
        let mut sim = Cluster::empty(1);
        let pass = || Pass::new("member");
        let nodes = [(); 2].map(|()| sim.start_node(move |it| it.require_ticket(pass())).network);
        pass().grant([&nodes[1 - outsider]]);
        let mut consumer = nodes[1].streams().consume();
        sim.pass(SECOND);
        let producer = nodes[0].streams().producer().lossy().build()?;
        send(&mut sim, &producer, 0..3);
        pass().grant([&nodes[outsider]]);
        sim.wait(consumer.when().subscribed());
        send(&mut sim, &producer, 3..4);
        assert_eq!(received(&mut sim, &mut consumer), [3], "{outsider}");
    }
    Ok(())
}

#[test]
fn str_55_a_tag_applies_from_the_next_send_in_every_turn() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [source, near, far] = near_and_far(&mut sim);
    let _all = near.streams().consume::<u32>();
    let mut consumer = far.streams().consumer().require(leads).build();
    let producer = source.streams().produce::<u32>();
    for first in [0, 2] {
        sim.pass(2 * SECOND);
        producer.try_send(first)?;
        source.discovery().add_tags("leader")?;
        producer.try_send(first + 1)?;
        // The consumer sees only this later version of the record.
        let _other = source.streams().produce::<String>();
        assert_eq!(received(&mut sim, &mut consumer), [first + 1]);
        source.discovery().remove_tags("leader")?;
    }
    Ok(())
}

#[test]
fn str_56_a_producer_for_each_item_loses_none() {
    let mut sim = Cluster::empty(1);
    let [source, nodes @ ..] = near_and_far(&mut sim);
    let mut consumers = nodes.each_ref().map(|node| node.streams().consume());
    sim.pass(SECOND);
    for item in 0..20 {
        send(&mut sim, &source.streams().produce(), item..item + 1);
    }
    for consumer in &mut consumers {
        assert_eq!(received(&mut sim, consumer), Vec::from_iter(0..20));
    }
    assert!(source.discovery().me().streams().is_empty());
}

#[test]
fn str_56_only_a_new_producer_with_items_delays_a_shutdown() {
    for (items, age, lingers) in [(1, 0, true), (0, 0, false), (1, 2, false)] {
        let mut sim = Cluster::empty(1);
        let [source, near, _far] = near_and_far(&mut sim);
        let _consumer = near.streams().consume::<u32>();
        let producer = source.streams().produce();
        sim.pass(age * SECOND);
        send(&mut sim, &producer, 0..items);
        let begin = sim.now();
        sim.wait(source.shutdown());
        let time = sim.now().since(begin);
        assert_eq!(time > SECOND * 9 / 10, lingers, "{time:?} with {items} items after {age} s");
        assert!(time < 2 * SECOND, "{time:?}");
    }
}

#[test]
fn str_56_later_producers_wait_for_a_consumer_that_still_reads_an_earlier_one() {
    let mut sim = Cluster::empty(1);
    let [source, near, far] = near_and_far(&mut sim);
    let _fast = near.streams().consume::<u32>();
    let mut slow = far.streams().consumer().with_window(2, 1_000).build();
    sim.pass(SECOND);
    for items in [0..5, 5..10] {
        send(&mut sim, &source.streams().produce(), items);
    }
    sim.pass(3 * SECOND);
    assert_eq!(received(&mut sim, &mut slow), Vec::from_iter(0..10));
}

#[test]
fn str_56_a_lingering_producer_keeps_its_limit_of_consumers() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [source, nodes @ ..] = near_and_far(&mut sim);
    let consumers = nodes.each_ref().map(|node| node.streams().consume());
    send(&mut sim, &source.streams().producer().with_max_consumers(1).build()?, 0..1);
    assert_eq!(consumers.map(|mut it| received(&mut sim, &mut it)).concat(), [0]);
    Ok(())
}

#[test]
fn str_55_a_preference_or_a_second_worker_changes_nothing() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [source, near, far] = near_and_far(&mut sim);
    let _all = near.streams().consume::<u32>();
    let mut preferring = far.streams().consumer().require(leads).prefer_lowest_rtt().build();
    let join = |node: &Network| {
        node.streams()
            .consumer::<u32>()
            .with_stream_id("u32")
            .require(leads)
            .shared("workers")
            .build()
    };
    let mut jobs = futures::stream::select(join(&near), join(&far));
    let producer = source.streams().produce::<u32>();
    for first in [0, 2] {
        sim.pass(2 * SECOND);
        producer.try_send(first)?;
        source.discovery().add_tags("leader")?;
        producer.try_send(first + 1)?;
        assert_eq!(sim.wait(jobs.next()).map(|job| job.confirm()), Some(first + 1));
        assert_eq!(sim.wait(preferring.next()), Some(first + 1));
        sim.pass(SECOND);
        source.discovery().remove_tags("leader")?;
    }
    Ok(())
}

#[test]
fn str_56_a_subscribed_node_may_have_another_consumer_that_waits_for_a_tag() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [source, node] = sim.connected();
    let _all = node.streams().consume::<u32>();
    let mut consumer = node.streams().consumer().require(leads).build();
    let producer = source.streams().produce::<u32>();
    sim.pass(5 * SECOND);
    source.discovery().add_tags("leader")?;
    producer.try_send(1)?;
    drop(producer);
    assert_eq!(received(&mut sim, &mut consumer), [1]);
    Ok(())
}

#[test]
fn str_56_a_new_process_whose_send_never_waits_finds_its_consumers() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let mut consumer = sim.start_node(|node| node).network.streams().consume();
    sim.assert_pending(2 * SECOND, consumer.next());
    let source = sim.start_node(|node| node);
    let producer = source.network.streams().producer::<u32>().lossy().build()?;
    producer.try_send(1)?;
    sim.stop(source.host);
    assert_eq!(received(&mut sim, &mut consumer), [1]);
    Ok(())
}
