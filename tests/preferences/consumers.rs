//! Consumers that take their best producers.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use mosaik::{
    PeerId,
    discovery::{Location, PeerInfo},
    network::Reason,
    streams::Replay,
};
use mosaik_sim::{Cluster, level2::Fault};

use super::star::{Star, locate, secs};
use crate::common::simulated_nodes::Nodes;

/// Ranks peers in this order.
fn in_order(peers: Vec<PeerId>) -> impl Fn(&PeerInfo) -> u32 {
    move |peer| peers.iter().take_while(|earlier| **earlier != peer.id()).count() as u32
}

/// PREF-02, PREF-07, PREF-09, PREF-10, over QUIC. Only an idle path changes, which the transport's
/// own estimate would not show.
#[test]
fn the_nearest_producers_serve_as_round_trips_change() {
    let mut star = Star::in_cluster(Cluster::empty(1), &[100, 6, 20]);
    let producers = star.produce();
    let mut subscriber = star.consume(|all| all.prefer_lowest_rtt().with_max_producers(2));
    star.assert_takes(&subscriber, &[1, 2], secs(2));
    star.sim.wait_until(|| !producers[0].is_online());
    subscriber.switches();

    star.set_rtt(0, 2);
    star.assert_takes(&subscriber, &[0, 1], secs(6));
    assert_eq!(subscriber.switches(), [(2, 0)]);
    star.sim.wait(producers[0].send(7)).expect("accepted");
    assert_eq!(star.sim.wait(subscriber.consumer.next()), Some(7));

    star.set_rtt(1, 60);
    star.assert_takes(&subscriber, &[0, 2], secs(12));
    assert_eq!(subscriber.switches(), [(1, 2)]);
    assert_eq!(subscriber.consumer.missed(), 0);
}

/// PREF-03.
#[test]
fn jitter_and_short_spikes_cause_no_switch() {
    let mut star = Star::with_jitter(&[30, 31, 32], 100);
    let _producers = star.produce();
    let mut subscriber = star.consume(|all| all.prefer_lowest_rtt());
    star.sim.pass(secs(10));
    subscriber.switches();
    let &[first] = &subscriber.producers()[..] else { panic!("one producer") };
    for _ in 0..10 {
        star.set_rtt(first, 300);
        star.sim.pass(secs(4));
        star.set_rtt(first, 30 + first as u64);
        star.sim.pass(secs(20));
    }
    assert_eq!(subscriber.switches(), []);
}

/// PREF-03: whichever producer is in use is the slower one, as with a queue of its own items.
#[test]
fn switches_that_undo_each_other_become_rare() {
    let mut star = Star::new(&[10, 10]);
    let _producers = star.produce();
    let mut subscriber = star.consume(|all| all.prefer_lowest_rtt());
    let mut switches = [0; 2];
    for count in &mut switches {
        for _ in 0..300 {
            for server in 0..2 {
                let is_used = subscriber.producers() == [server];
                star.set_rtt(server, if is_used { 80 } else { 10 });
            }
            star.sim.pass(secs(1));
            *count += subscriber.switches().len();
        }
    }
    assert!((2..=7).contains(&switches[0]) && switches[1] <= 1, "{switches:?}");
}

/// PREF-01.
#[test]
fn the_nearest_location_serves_as_nodes_move() {
    let mut star = Star::new(&[2, 30, 60, 2]);
    let berlin = (52.5, 13.4);
    let tokyo = (35.7, 139.7);
    let lima = (-12.0, -77.0);
    for (server, (latitude, longitude)) in star.servers.iter().zip([lima, tokyo, berlin]) {
        locate(&server.network, latitude, longitude);
    }
    locate(&star.client.network, 48.9, 2.4);
    let _producers = star.produce();
    let mut subscriber = star.consume(|all| all.prefer_nearest());
    star.assert_takes(&subscriber, &[2], secs(1));
    assert_eq!(subscriber.switches(), []);

    // Across the date line.
    locate(&star.client.network, 21.3, -157.9);
    star.assert_takes(&subscriber, &[1], secs(1));
    star.servers[1].network.discovery().set_location(None).expect("removed");
    star.assert_takes(&subscriber, &[0], secs(2));
    assert_eq!(subscriber.switches(), [(2, 1), (1, 0)]);

    let honolulu = Location::new(21.3, -157.9).expect("on Earth");
    let seed = star.servers[0].addr();
    let near = star
        .sim
        .start_node(move |builder| builder.with_bootstrap(seed.clone()).with_location(honolulu));
    let producer = near.network.streams().produce::<u64>();
    star.sim.wait(producer.when().subscribed());
}

/// PREF-01: a function may read the application's state, and may panic.
#[test]
fn the_applications_ranking_is_followed() {
    let mut star = Star::new(&[2, 2, 2]);
    let _producers = star.produce();
    let favourite = Arc::new(AtomicUsize::new(1));
    let (peers, current) = (star.peers(), Arc::clone(&favourite));
    let subscriber = star.consume(|all| {
        all.prefer(move |peer| {
            if peer.id() == peers[0] {
                std::panic::resume_unwind(Box::new("no rank"));
            }
            u32::from(peer.id() != peers[current.load(Relaxed)])
        })
    });
    star.assert_takes(&subscriber, &[1], secs(1));
    favourite.store(2, Relaxed);
    star.assert_takes(&subscriber, &[2], secs(2));
}

/// PREF-04, PREF-10, PREF-11.
#[test]
fn the_next_producer_takes_over_after_a_partition_a_crash_and_a_close() {
    let mut star = Star::new(&[2, 2, 2, 2]);
    let mut producers = star.produce();
    let order = in_order(star.peers());
    let mut subscriber = star.consume(|all| all.prefer(order));
    star.assert_takes(&subscriber, &[0], secs(1));

    let (client, best) = (star.client.host, star.servers[0].host);
    let paths = vec![(client, best), (best, client)];
    star.sim.world().inject(Fault::Cut(paths.clone()));
    star.sim.wait(producers[0].send(1)).expect("accepted");
    star.assert_takes(&subscriber, &[1], secs(7));
    assert_eq!(subscriber.consumer.unknown_gaps(), 1);
    star.sim.world().inject(Fault::Mend(paths));
    star.assert_takes(&subscriber, &[0], secs(30));
    star.sim.wait(producers[0].send(2)).expect("accepted");
    assert_eq!(star.sim.wait(subscriber.consumer.next()), Some(2), "no stale item");

    star.sim.crash(best);
    star.assert_takes(&subscriber, &[1], secs(7));

    // A producer that closes still delivers what it has accepted.
    star.sim.wait(producers[1].send(3)).expect("accepted");
    drop(producers.remove(1));
    star.assert_takes(&subscriber, &[2], secs(1));
    assert_eq!(subscriber.consumer.try_recv(), Ok(3));
    assert_eq!(subscriber.switches(), [(0, 1), (1, 0), (0, 1), (1, 2)]);
    assert_eq!(subscriber.consumer.missed(), 2);
}

/// PREF-04: more producers refuse than there are standbys, and the retries interrupt nothing.
#[test]
fn producers_that_refuse_are_skipped_until_they_accept() {
    let mut star = Star::new(&[2; 8]);
    let accepting = Arc::new(AtomicUsize::new(7));
    let mut producers = Vec::new();
    for (number, server) in star.servers.iter().enumerate() {
        let accepting = Arc::clone(&accepting);
        let builder = server.network.streams().producer::<u64>();
        let builder = builder.require(move |_| number >= accepting.load(Relaxed));
        producers.push(builder.build().expect("the first"));
    }
    let order = in_order(star.peers());
    let mut subscriber = star.consume(|all| all.prefer(order));
    star.assert_takes(&subscriber, &[7], secs(3));
    for item in 0..60 {
        producers[7].try_send(item).expect("a consumer");
        star.sim.pass(secs(1));
        assert_eq!(subscriber.consumer.try_recv(), Ok(item));
    }
    accepting.store(0, Relaxed);
    star.assert_takes(&subscriber, &[0], secs(32));
    assert_eq!(subscriber.switches().first().map(|(from, _)| *from), Some(7));
}

/// PREF-11: without another producer, a lost connection costs no item.
#[test]
fn the_only_producer_is_resumed() {
    let mut star = Star::new(&[2]);
    let producers = star.produce();
    let mut subscriber = star.consume(|all| all.prefer_lowest_rtt());
    star.assert_takes(&subscriber, &[0], secs(1));
    let heal = star.sim.isolate(star.client.host);
    star.sim.wait(producers[0].send(1)).expect("accepted");
    star.sim.pass(secs(30));
    star.sim.world().inject(heal);
    assert_eq!(star.sim.wait(subscriber.consumer.next()), Some(1));
    assert_eq!(subscriber.consumer.missed(), 0);
    assert_eq!(subscriber.switches(), []);
}

/// PREF-11, STR-54: one place is always free, so the consumer has waited since before every item.
#[test]
fn a_replaced_producer_does_not_repeat_its_first_items() {
    let mut star = Star::new(&[2, 2, 2]);
    let order = in_order(star.peers());
    let mut subscriber = star.consume(|all| all.prefer(order).with_max_producers(2));
    let mut producers = Vec::new();
    let mut cuts = Vec::new();
    for server in 0..3 {
        let producer = star.servers[server].network.streams().produce();
        star.sim.wait(producer.send(server as u64)).expect("accepted");
        assert_eq!(star.sim.wait(subscriber.consumer.next()), Some(server as u64));
        producers.push(producer);
        let (client, host) = (star.client.host, star.servers[server].host);
        cuts.push(vec![(client, host), (host, client)]);
        star.sim.world().inject(Fault::Cut(cuts[server].clone()));
        star.assert_takes(&subscriber, &[], secs(10));
    }
    let &[(replaced, 2)] = &subscriber.switches()[..] else { panic!("one switch") };
    star.sim.world().inject(Fault::Mend(cuts.remove(replaced)));
    star.assert_takes(&subscriber, &[replaced], secs(40));
    star.sim.wait(producers[replaced].send(3)).expect("accepted");
    assert_eq!(star.sim.wait(subscriber.consumer.next()), Some(3));
}

/// PREF-11: a replay does not repeat what an earlier subscription has delivered.
#[test]
fn a_replaying_consumer_continues_where_it_left() {
    let mut star = Star::new(&[2, 2]);
    let producers = star.produce();
    star.servers[0].network.discovery().add_tags("best").expect("room");
    star.sim.pass(secs(1));
    let mut subscriber = star.consume(|all| all.prefer_tags("best").with_replay(Replay::Tail));
    star.sim.wait(producers[0].send(1)).expect("accepted");
    assert_eq!(star.sim.wait(subscriber.consumer.next()), Some(1));
    for (from, to) in [(0, 1), (1, 0)] {
        star.servers[from].network.discovery().remove_tags("best").expect("removed");
        star.servers[to].network.discovery().add_tags("best").expect("room");
        star.assert_takes(&subscriber, &[to], secs(2));
    }
    star.sim.wait(producers[0].send(2)).expect("accepted");
    assert_eq!(star.sim.wait(subscriber.consumer.next()), Some(2));
    assert_eq!(subscriber.consumer.missed(), 0);
}

/// PREF-09: each switch would add a window of items to the queue.
#[test]
fn a_consumer_that_is_not_read_does_not_switch() {
    let mut star = Star::new(&[2, 2]);
    let producers = star.produce();
    let order = in_order(star.peers());
    let rank = move |peer: &PeerInfo| if peer.tags().is_empty() { 1 + order(peer) } else { 0 };
    let mut subscriber = star.consume(|all| all.prefer(rank).with_window(2, 1_000));
    for item in 0..3 {
        star.sim.wait(producers[0].send(item)).expect("accepted");
    }
    star.sim.pass(Duration::from_millis(100));
    star.servers[1].network.discovery().add_tags("best").expect("room");
    star.sim.pass(secs(20));
    assert_eq!(subscriber.switches(), []);
    assert_eq!(subscriber.consumer.try_recv(), Ok(0));
    star.assert_takes(&subscriber, &[1], secs(3));
}

/// PREF-09: a ranking chooses among the producers that the consumer accepts, including its own.
#[test]
fn requirements_come_before_the_ranking() {
    let mut star = Star::new(&[2, 20, 40]);
    let _producers = star.produce();
    let banned = Arc::new(AtomicUsize::new(0));
    let (peers, current) = (star.peers(), Arc::clone(&banned));
    let subscriber = star.consume(|all| {
        let allowed = all.require(move |peer| peer.id() != peers[current.load(Relaxed)]);
        allowed.prefer_lowest_rtt().with_own(true)
    });
    star.assert_takes(&subscriber, &[1], secs(2));
    let why = star.sim.wait(star.client.network.why("u64"));
    let findings = why.topics.iter().flat_map(|topic| &topic.findings);
    let third = star.peers()[2];
    assert!(
        findings
            .filter(|found| found.peer == third)
            .map(|found| found.reason)
            .eq([Reason::Outranked])
    );
    banned.store(1, Relaxed);
    star.assert_takes(&subscriber, &[0], secs(3));

    let own = star.client.network.streams().produce::<u64>();
    star.set_rtt(0, 20);
    star.sim.wait(own.when().subscribed());
}
