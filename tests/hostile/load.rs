//! Hostile peers in numbers. The tests here are small enough for every run; the ignored ones do the
//! same for longer and more often, and print what it cost:
//!
//! ```text
//! cargo test --release --test all hostile::load -- --ignored --nocapture --test-threads=1
//! ```

use std::time::{Duration, Instant};

use futures::{StreamExt, future::join_all, stream};
use mosaik::{
    network::LinkLimits,
    proto::{internal::discovery::frames, limits},
    *,
};
use mosaik_testkit::{alone::in_own_process, eventually, size::pick, soon, timeout};

use crate::{
    common::Data2,
    hostile::peers::{
        Hostile, Victim, counted,
        counts::refused,
        crowd::Crowd,
        memory,
        peer::{accept, announced, subscribe},
        report,
        victim::open_node,
        victim::patient,
    },
};

/// Waits until the victim has exactly `links` links; its catalog keeps the entries of peers that
/// left for a while.
async fn forgets(victim: &Victim, links: usize) {
    let linked = || {
        let catalog = victim.node.discovery().catalog();
        catalog.signed_peers().filter(|peer| catalog.rtt(&peer.id()).is_some()).count()
    };
    eventually(|| linked() == links).await;
}

/// Checks that the victim has rejected no hello. Failed TLS handshakes are not checked, because they
/// include the attempts that the honest peer abandons when it dials several addresses at once.
fn assert_no_hello_rejected(victim: &Victim) {
    for reason in ["different_network", "not_admitted", "protocol_violation", "version_mismatch"] {
        assert_eq!(refused(&victim.node, reason), 0, "refused as {reason}");
    }
}

/// Lets fresh keys connect, be admitted and drop, one after the other from several tasks.
async fn connect_and_drop(count: usize, limit: Duration) {
    let victim = Victim::new().await;
    let (before, start) = (memory(), Instant::now());
    let crowd = Crowd::new(&victim.node);
    let tasks = (0..8).map(|_| {
        let crowd = crowd.clone();
        tokio::spawn(async move {
            let mut made = 0;
            while made < count / 8 && start.elapsed() < limit {
                made += usize::from(crowd.visit().await);
            }
            made
        })
    });
    let made: usize = join_all(tasks).await.into_iter().map(|made| made.expect("no panic")).sum();
    println!("{made} fresh keys connected, were admitted and dropped in {:?}", start.elapsed());
    report("connect and drop", before);
    assert!(made > 0 && (made == count / 8 * 8 || start.elapsed() >= limit));
    assert_no_hello_rejected(&victim);
    forgets(&victim, 1).await;
    victim.was_undisturbed().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn some_fresh_keys_connect_and_drop() {
    connect_and_drop(pick(120, 400), timeout()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: `cargo xtask long` runs it"]
async fn as_many_fresh_keys_as_possible_in_ten_seconds() {
    connect_and_drop(10_000, Duration::from_secs(10)).await;
}

/// LINK-10: fresh keys connect and stay. Those above the limit are refused; the honest peer keeps
/// its link, and the node still dials.
async fn fill_the_links(links: usize, crowd: usize) {
    let victim = Victim::with(LinkLimits { links, ..patient() }).await;
    let (before, start) = (memory(), Instant::now());
    let strangers = Crowd::new(&victim.node);
    let (mut stay, mut busy) = (Vec::new(), 0);
    for _ in 0..crowd {
        match strangers.join().await {
            Ok(connection) => stay.push(connection),
            Err(code) => {
                assert_eq!(code, Some(CloseCode::BUSY));
                busy += 1;
            }
        }
    }
    // Some links are lost meanwhile on a machine that is too slow for a thousand of them in one
    // process.
    let alive = stay.iter().filter(|connection| connection.close_reason().is_none()).count();
    println!("{alive} of {crowd} fresh keys are linked after {:?}", start.elapsed());
    report("links held", before);
    assert!((links - 1 - links / 50..links).contains(&alive), "{alive} of {links}");
    assert!(busy >= (crowd - links) / 2, "{busy} were refused");
    assert_eq!(refused(&victim.node, "busy"), busy as u64);
    let friend = open_node(*victim.node.network_id()).await;
    victim.node.discovery().dial(friend.local().addr()).await;
    let linked = || victim.node.discovery().catalog().rtt(&friend.local().id()).is_some();
    eventually(linked).await;
    drop(stay);
    strangers.close();
    forgets(&victim, 2).await;
    victim.was_undisturbed().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_few_links_are_filled() {
    fill_the_links(20, 60).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: `cargo xtask long` runs it"]
async fn all_links_are_filled() {
    fill_the_links(limits::LINKS, 1_500).await;
}

/// LINK-16: peers from one address are refused as busy while its handshake permits are taken, and
/// all are admitted as permits are released.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_hundred_of_one_address_get_in() {
    const PERMITS: usize = 32;
    let victim = Victim::with(LinkLimits { handshakes_per_ip: PERMITS, ..patient() }).await;
    let crowd = Crowd::new(&victim.node);
    let mut waiting = Vec::new();
    for _ in 0..PERMITS {
        waiting.push(crowd.connect().await.expect("a permit"));
    }
    for _ in 0..PERMITS {
        assert_eq!(crowd.connect().await.err(), Some(Some(CloseCode::BUSY)));
    }
    let mut admitted = Vec::new();
    for peer in waiting {
        admitted.push(crowd.say_hello(peer).await.expect("admitted"));
    }
    // The peers share this process with the node. Without optimization, all their handshakes at once
    // could keep a connection silent for longer than the idle timeout.
    let joins = stream::iter(PERMITS..pick(3 * PERMITS, 300)).map(|_| join_with_retries(&crowd));
    admitted.extend(joins.buffer_unordered(4).map(|(link, _)| link).collect::<Vec<_>>().await);
    assert_no_hello_rejected(&victim);
    drop(admitted);
    crowd.close();
    victim.was_undisturbed().await;
}

/// Joins, and retries as a node does when refused as busy. Also returns the number of refusals.
async fn join_with_retries(crowd: &Crowd) -> (quinn::Connection, usize) {
    let mut refused = 0;
    loop {
        match crowd.join().await {
            Ok(connection) => return (connection, refused),
            Err(code) => assert_eq!(code, Some(CloseCode::BUSY)),
        }
        refused += 1;
        tokio::time::sleep(limits::REDIAL_MIN).await;
    }
}

/// LINK-16: three hundred simultaneous peers from one address exceed its default handshake limit.
/// All are admitted, some after retrying.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: `cargo xtask long` runs it"]
async fn three_hundred_of_one_address_get_in_at_once() {
    let victim = Victim::with(patient()).await;
    let (crowd, start) = (Crowd::new(&victim.node), Instant::now());
    let joins = (0..300).map(|_| join_with_retries(&crowd));
    let in_time = soon(join_all(joins)).await;
    let refused: usize = in_time.iter().map(|(_, refused)| refused).sum();
    println!("300 are in after {:?}, {refused} times refused", start.elapsed());
    assert_no_hello_rejected(&victim);
    drop(in_time);
    crowd.close();
    victim.was_undisturbed().await;
}

/// Opens and immediately closes subscriptions, and checks that `max_consumers` stays exact.
async fn subscribe_and_drop(count: usize) {
    let victim = Victim::new().await;
    let network = *victim.node.network_id();
    let stream = StreamId::from("two slots");
    let builder = victim.node.streams().producer::<Data2>().with_stream_id(stream);
    let producer = builder.with_max_consumers(2).build().expect("the only one");
    let consumer = victim.honest.streams().consumer::<Data2>().with_stream_id(stream).build();
    soon(producer.when().subscribed()).await;
    let me = Hostile::new(network);
    let (raw, _control) = me.join(&victim.node).await;
    eventually(|| victim.node.discovery().catalog().get(&me.id()).is_some()).await;
    let (before, start) = (memory(), Instant::now());
    let subscription = subscribe(&stream);
    let mut most = 0;
    for n in 0..count {
        let mut channel = raw.stream(&subscription).await;
        // Every third subscription waits for its answer first.
        if n % 3 == 0 {
            let _ = channel.next().await;
        }
        drop(channel);
        most = most.max(producer.consumers().count());
    }
    println!("{count} subscriptions dropped in {:?}", start.elapsed());
    report("subscribe and drop", before);
    assert!(most <= 2, "{most} consumers of two");
    eventually(|| producer.consumers().count() == 1).await;
    // Exactly one consumer slot is free.
    let mut first = raw.stream(&subscription).await;
    assert_eq!(first.next().await.expect("a slot").kind, 3);
    let mut second = raw.stream(&subscription).await;
    assert_eq!(second.ended().await, CloseCode::STREAM_NO_CAPACITY);
    drop((first, consumer));
    victim.was_undisturbed().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_thousand_subscriptions_are_dropped() {
    subscribe_and_drop(1_000).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: `cargo xtask long` runs it"]
async fn ten_thousand_subscriptions_are_dropped() {
    subscribe_and_drop(10_000).await;
}

/// WIRE-03: admitted links announce the longest frames that are allowed, and then trickle.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn announced_lengths_hold_no_memory() {
    if !in_own_process(module_path!(), "announced_lengths_hold_no_memory") {
        return;
    }
    let victim = Victim::new().await;
    let stream = StreamId::from("wanted");
    let _consumer = victim.node.streams().consumer::<Data2>().with_stream_id(stream).build();
    let peers: Vec<_> = (0..64).map(|_| Hostile::new(*victim.node.network_id())).collect();
    let mut held = Vec::new();
    for mut me in peers {
        me.fields.streams.insert(stream);
        let (raw, mut control) = me.join(&victim.node).await;
        let mut channel = raw.accept().await;
        channel.first().await;
        channel.next().await.expect("a subscription");
        channel.send(&accept(1, 0)).await;
        channel.send(&announced(4, limits::ITEM_BYTES as u32)).await;
        control.send(&announced(frames::ITEMS, limits::SYNC_FRAME_BYTES)).await;
        held.push((me, raw, control, channel));
    }
    let before = memory();
    for _ in 0..20 {
        for (_, _, control, channel) in &mut held {
            control.send(&[0]).await;
            channel.send(&[0]).await;
        }
    }
    report("64 links that announce 8 MiB each", before);
    assert!(memory() < before + 32 * 1024 * 1024);
    assert_eq!(counted(&victim.node, "mosaik.links.violations", ""), 0, "slow is not wrong");
    victim.was_undisturbed().await;
}
