//! Tests that a consumer never gets the items of a time in which it or the producer was excluded.

use std::{
    iter,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::StreamExt as _;
use mosaik::{
    discovery::PeerInfo,
    driver::Network,
    streams::{Consumer, Producer, Replay},
    tickets::Zone,
};
use mosaik_sim::Cluster;

use crate::common::{Pass, simulated_nodes::Nodes};

const SECOND: Duration = Duration::from_secs(1);

pub(super) fn leads(peer: &PeerInfo) -> bool {
    peer.tags().contains(&"leader".into())
}

fn set_leader(sim: &mut Cluster, node: &Network, leads: bool) {
    let discovery = node.discovery();
    let edited = if leads { discovery.add_tags("leader") } else { discovery.remove_tags("leader") };
    edited.expect("the node runs");
    sim.pass(SECOND);
}

pub(super) fn send(sim: &mut Cluster, producer: &Producer<u32>, items: Range<u32>) {
    for item in items {
        sim.wait(producer.send(item)).expect("accepted");
        sim.pass(SECOND / 100);
    }
}

/// Returns the items that arrive until none has for a second.
pub(super) fn received(sim: &mut Cluster, consumer: &mut Consumer<u32>) -> Vec<u32> {
    iter::from_fn(|| sim.within(SECOND, consumer.next()).flatten()).collect()
}

/// STR-10, STR-48: the turns are much shorter than the backoff, and many nodes spread the tags.
#[test]
fn a_moving_tag_gives_each_node_the_items_of_its_turns() -> anyhow::Result<()> {
    for replay in [Replay::Live, Replay::Tail] {
        let mut sim = Cluster::empty(1);
        let [source, nodes @ ..] = sim.connected::<10>();
        let producer = source.streams().producer::<u32>().require(leads).build()?;
        let consume = |node: &Network| node.streams().consumer().with_replay(replay).build();
        let mut consumers = nodes.each_ref().map(consume);
        sim.pass(5 * SECOND);
        for (turn, node) in (0..18).zip(nodes.iter().cycle()) {
            node.discovery().add_tags("leader")?;
            sim.pass(SECOND / 10);
            producer.try_send(turn)?;
            sim.pass(SECOND / 10);
            node.discovery().remove_tags("leader")?;
        }
        for (turn, consumer) in (0..).zip(&mut consumers) {
            assert_eq!(received(&mut sim, consumer), [turn, turn + 9], "{replay:?}");
        }
    }
    Ok(())
}

#[test]
fn str_48_earlier_items_arrive_and_both_ends_count_the_withheld_ones() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [source, node] = sim.connected();
    let producer = source.streams().producer().require(leads).lossy().build()?;
    let mut consumer = node.streams().consumer().with_window(2, 1_000).build();
    for (turn, leads) in (0..).zip([true, false, true, false]) {
        set_leader(&mut sim, &node, leads);
        send(&mut sim, &producer, 3 * turn..3 * turn + 3);
    }
    set_leader(&mut sim, &node, true);
    assert_eq!(received(&mut sim, &mut consumer), [0, 1, 2, 6, 7, 8]);
    assert_eq!((consumer.missed(), consumer.unknown_gaps(), producer.missed()), (6, 0, 6));
    sim.wait(producer.flush())?;

    let mut second = node.streams().consumer().with_replay(Replay::Tail).build();
    assert_eq!(received(&mut sim, &mut second), [0, 1, 2, 6, 7, 8]);
    Ok(())
}

#[test]
fn str_48_items_in_the_send_queue_belong_to_the_turn_that_accepted_them() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [source, slow, next] = sim.connected();
    let producer = source.streams().producer().require(leads).with_tail(8, 1_000).build()?;
    let _unread = slow.streams().consumer::<u32>().with_window(2, 1_000).build();
    let mut consumer = next.streams().consume();
    set_leader(&mut sim, &slow, true);
    send(&mut sim, &producer, 0..50);
    set_leader(&mut sim, &slow, false);
    set_leader(&mut sim, &next, true);
    send(&mut sim, &producer, 50..52);
    assert_eq!(received(&mut sim, &mut consumer), [50, 51]);
    Ok(())
}

/// Where a ticket is required.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Guard {
    Stream,
    Zone,
    Connection,
}

/// STR-48, STR-50.
#[test]
fn a_renewed_ticket_of_either_end_delivers_nothing_from_its_lapse() -> anyhow::Result<()> {
    for guard in [Guard::Stream, Guard::Zone, Guard::Connection] {
        for lapsing in 0..2 {
            let mut sim = Cluster::empty(1);
            let pass = || Pass::new("member");
            let zone = Zone::new("zone", pass());
            let nodes = [(); 2].map(|()| {
                let node = sim.start_node(move |builder| match guard {
                    Guard::Connection => builder.require_ticket(pass()),
                    Guard::Stream | Guard::Zone => builder,
                });
                node.network
            });
            pass().grant([&nodes[1 - lapsing]]);
            nodes[lapsing].discovery().add_ticket(pass().until(sim.expiry_in(40 * SECOND)))?;
            let (producer, consumer) =
                (nodes[0].streams().producer(), nodes[1].streams().consumer());
            let (producer, consumer) = match guard {
                Guard::Stream => (producer.require_ticket(pass()), consumer.require_ticket(pass())),
                Guard::Zone => (producer.in_zone(&zone), consumer.in_zone(&zone)),
                Guard::Connection => (producer, consumer),
            };
            let producer = producer.lossy().build()?;
            let mut consumer = consumer.with_replay(Replay::Tail).build();
            sim.wait(producer.when().subscribed());
            send(&mut sim, &producer, 0..2);
            sim.pass(40 * SECOND);
            send(&mut sim, &producer, 2..5);
            pass().grant([&nodes[lapsing]]);
            sim.wait(producer.when().subscribed());
            send(&mut sim, &producer, 5..6);
            assert_eq!(received(&mut sim, &mut consumer), [0, 1, 5], "{guard:?} {lapsing}");
            assert_eq!((consumer.missed(), producer.missed()), (3, 3), "{guard:?} {lapsing}");
        }
    }
    Ok(())
}

#[test]
fn str_48_a_ticket_also_expires_while_its_consumer_is_closed() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [source, node] = sim.connected();
    let pass = Pass::new("member");
    node.discovery().add_ticket(pass.until(sim.expiry_in(10 * SECOND)))?;
    let producer =
        source.streams().producer().require_ticket(Pass::new("member")).lossy().build()?;
    sim.wait(node.streams().consume::<u32>().when().subscribed());
    send(&mut sim, &producer, 0..2);
    sim.pass(10 * SECOND);
    send(&mut sim, &producer, 2..4);
    pass.grant([&node]);
    sim.pass(SECOND);
    send(&mut sim, &producer, 4..5);
    let mut consumer = node.streams().consumer().with_replay(Replay::Tail).build();
    assert_eq!(received(&mut sim, &mut consumer), [0, 1, 4]);
    Ok(())
}

#[test]
fn str_49_a_first_replay_omits_the_time_without_the_tag() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [source, node] = sim.connected();
    let producer = source.streams().producer().require(leads).lossy().build()?;
    for (turn, leads) in (0..).zip([false, true, false, true]) {
        set_leader(&mut sim, &node, leads);
        send(&mut sim, &producer, turn..turn + 1);
    }
    let mut consumer = node.streams().consumer().with_replay(Replay::Tail).build();
    assert_eq!(received(&mut sim, &mut consumer), [1, 3]);
    Ok(())
}

#[test]
fn str_49_a_first_replay_follows_the_verdicts_of_its_time() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [source, node] = sim.connected();
    let is_allowed = Arc::new(AtomicBool::new(false));
    let verdict = Arc::clone(&is_allowed);
    let builder = source.streams().producer().require(move |_| verdict.load(Ordering::Relaxed));
    let producer = builder.lossy().build()?;
    for turn in 0..20 {
        is_allowed.store(turn % 2 == 1, Ordering::Relaxed);
        sim.pass(2 * SECOND);
        send(&mut sim, &producer, turn..turn + 1);
    }
    let mut consumer = node.streams().consumer().with_replay(Replay::Tail).build();
    assert_eq!(received(&mut sim, &mut consumer), Vec::from_iter((1..20).step_by(2)));
    Ok(())
}

#[test]
fn str_49_a_first_replay_omits_the_time_with_an_expired_ticket() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [source, node] = sim.connected();
    let pass = || Pass::new("member");
    node.discovery().add_ticket(pass().until(sim.expiry_in(5 * SECOND)))?;
    let producer = source.streams().producer().require_ticket(pass()).lossy().build()?;
    for item in 0..2 {
        sim.pass(3 * SECOND);
        send(&mut sim, &producer, item..item + 1);
    }
    pass().grant([&node]);
    sim.pass(SECOND);
    send(&mut sim, &producer, 2..3);
    let mut consumer = node.streams().consumer().with_replay(Replay::Tail).build();
    assert_eq!(received(&mut sim, &mut consumer), [0, 2]);
    Ok(())
}

#[test]
fn str_50_the_predicate_of_a_consumer_affects_no_other() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [source, node] = sim.connected();
    let producer = source.streams().produce();
    let mut selective = node.streams().consumer().require(leads).with_replay(Replay::Tail).build();
    let mut other = node.streams().consume();
    for (turn, leads) in (0..).zip([false, true, false, true]) {
        set_leader(&mut sim, &source, leads);
        send(&mut sim, &producer, turn..turn + 1);
    }
    assert_eq!(received(&mut sim, &mut selective), [1, 3]);
    assert_eq!(received(&mut sim, &mut other), [0, 1, 2, 3]);
    Ok(())
}

#[test]
fn str_51_the_only_worker_gets_its_backlog_but_nothing_from_its_exclusion() -> anyhow::Result<()> {
    for excluded in 0..2 {
        let mut sim = Cluster::empty(1);
        let nodes = sim.connected::<2>();
        set_leader(&mut sim, &nodes[1 - excluded], true);
        let producer = nodes[0].streams().producer().require(leads).lossy().build()?;
        let worker = nodes[1]
            .streams()
            .consumer::<u32>()
            .with_stream_id("u32")
            .require(leads)
            .with_window(1, 1_000);
        let mut worker = worker.shared("workers").build();
        for (turn, leads) in (0..).zip([true, false, true]) {
            set_leader(&mut sim, &nodes[excluded], leads);
            send(&mut sim, &producer, 3 * turn..3 * turn + 3);
        }
        let jobs = iter::from_fn(|| sim.within(SECOND, worker.next()).flatten());
        assert_eq!(jobs.map(|job| job.confirm()).collect::<Vec<_>>(), [0, 1, 2, 6, 7, 8]);
        assert_eq!((worker.missed(), producer.missed()), (3, 3));
    }
    Ok(())
}

#[test]
fn str_51_a_successor_with_a_late_tag_gets_the_backlog_of_its_group() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [source, first, successor] = sim.connected();
    let producer = source.streams().producer().require(leads).lossy().build()?;
    let join = |node: &Network| {
        node.streams().consumer::<u32>().with_stream_id("u32").shared("workers").build()
    };
    set_leader(&mut sim, &first, true);
    sim.wait(join(&first).when().subscribed());
    let mut worker = join(&successor);
    sim.pass(SECOND);
    send(&mut sim, &producer, 0..3);
    set_leader(&mut sim, &successor, true);
    let jobs = iter::from_fn(|| sim.within(SECOND, worker.next()).flatten());
    assert_eq!(jobs.map(|job| job.confirm()).collect::<Vec<_>>(), [0, 1, 2]);
    Ok(())
}

#[test]
fn str_51_a_worker_gets_nothing_that_queued_up_during_its_exclusion() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [source, node] = sim.connected();
    let producer = source.streams().producer().require(leads).with_tail(8, 1_000);
    let producer = producer.online_when(|peers| peers.minimum_of(0)).build()?;
    let mut worker =
        node.streams().consumer::<u32>().with_stream_id("u32").shared("workers").build();
    for (leads, items) in [(true, 0..1), (false, 1..50), (true, 50..51)] {
        set_leader(&mut sim, &node, leads);
        send(&mut sim, &producer, items);
    }
    let jobs = iter::from_fn(|| sim.within(SECOND, worker.next()).flatten());
    assert_eq!(jobs.map(|job| job.confirm()).collect::<Vec<_>>(), [0, 50]);
    Ok(())
}

/// STR-49, STR-51: the next leader opens its consumer or worker only when its turn has begun.
#[test]
fn a_first_subscription_gets_nothing_from_the_send_queue_of_another_turn() -> anyhow::Result<()> {
    for is_worker in [false, true] {
        let mut sim = Cluster::empty(1);
        let [source, slow, next] = sim.connected();
        let producer = source.streams().producer().require(leads).with_tail(8, 1_000).build()?;
        let _unread = slow.streams().consumer::<u32>().with_window(2, 1_000).build();
        set_leader(&mut sim, &slow, true);
        send(&mut sim, &producer, 0..50);
        set_leader(&mut sim, &slow, false);
        set_leader(&mut sim, &next, true);
        let builder = next.streams().consumer::<u32>().with_stream_id("u32");
        let mut items = if is_worker {
            builder.shared("workers").build().map(|job| job.confirm()).left_stream()
        } else {
            builder.build().right_stream()
        };
        send(&mut sim, &producer, 50..51);
        assert_eq!(sim.wait(items.next()), Some(50), "worker: {is_worker}");
    }
    Ok(())
}

#[test]
fn str_51_a_worker_that_is_excluded_while_it_is_closed_gets_nothing_from_that_time()
-> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [source, node] = sim.connected();
    let producer = source.streams().producer().require(leads).lossy().build()?;
    let join = || node.streams().consumer::<u32>().with_stream_id("u32").shared("workers").build();
    set_leader(&mut sim, &node, true);
    sim.wait(join().when().subscribed());
    for (turn, leads) in (0..).zip([true, false, true]) {
        set_leader(&mut sim, &node, leads);
        send(&mut sim, &producer, 2 * turn..2 * turn + 2);
    }
    let mut worker = join();
    let jobs = iter::from_fn(|| sim.within(SECOND, worker.next()).flatten());
    assert_eq!(jobs.map(|job| job.confirm()).collect::<Vec<_>>(), [0, 1, 4, 5]);
    assert_eq!(worker.missed(), 2);
    Ok(())
}
