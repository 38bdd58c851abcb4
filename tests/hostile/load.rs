//! Hostile peers in numbers. The tests here are small enough for every run; the ignored ones do the
//! same for longer and more often, and print what it cost:
//!
//! ```text
//! cargo test --release --test hostile load -- --ignored --nocapture --test-threads=1
//! ```

use std::time::{Duration, Instant};

use futures::future::join_all;
use mosaik::{
    network::LinkLimits,
    proto::{discovery::frames, limits},
    *,
};

use crate::{
    common::{Data2, eventually, eventually_within, node, shy, soon, within},
    peers::{
        Hostile, Victim, counted,
        counts::refused,
        crowd::Crowd,
        memory,
        peer::{accept, announced, subscribe},
        report,
    },
    support::alone::in_own_process,
};

/// Waits until the victim has exactly `links` links; its catalog keeps the entries of peers that
/// left for a while.
async fn forgets(victim: &Victim, links: usize) {
    let linked = || {
        let catalog = victim.node.discovery().catalog();
        catalog.signed_peers().filter(|peer| catalog.rtt(&peer.id()).is_some()).count()
    };
    eventually_within(Duration::from_secs(30), || linked() == links).await;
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
    forgets(&victim, 1).await;
    victim.was_undisturbed().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn some_fresh_keys_connect_and_drop() {
    connect_and_drop(400, Duration::from_secs(60)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "ten seconds of load: see above"]
async fn as_many_fresh_keys_as_possible_in_ten_seconds() {
    connect_and_drop(10_000, Duration::from_secs(10)).await;
}

/// LINK-10: fresh keys connect and stay. Those above the limit are refused; the honest peer keeps
/// its link, and the node still dials.
async fn fill_the_links(links: usize, crowd: usize) {
    let victim = Victim::with(LinkLimits { links, ..LinkLimits::default() }).await;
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
    let friend = node(*victim.node.network_id(), shy()).await;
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
#[ignore = "a thousand links: see above"]
async fn all_links_are_filled() {
    fill_the_links(limits::LINKS, 1_500).await;
}

/// LINK-16: three hundred peers at once from one address are more than it has seats for. All get
/// in, some of them when they try again as nodes do.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_hundred_of_one_address_get_in() {
    // Unoptimised and beside other tests, so many handshakes may take longer than the default allows.
    let handshake_timeout = limits::HANDSHAKE_TIMEOUT_MOST;
    let victim = Victim::with(LinkLimits { handshake_timeout, ..LinkLimits::default() }).await;
    let (crowd, start) = (Crowd::new(&victim.node), Instant::now());
    let joins = (0..300).map(|_| async {
        let mut refused = 0;
        loop {
            match crowd.join().await {
                Ok(connection) => return (connection, refused),
                Err(code) => assert_eq!(code, Some(CloseCode::BUSY)),
            }
            refused += 1;
            tokio::time::sleep(limits::REDIAL_MIN).await;
        }
    });
    let in_time = within(Duration::from_secs(20), join_all(joins)).await;
    let refused: usize = in_time.iter().map(|(_, refused)| refused).sum();
    println!("300 are in after {:?}, {refused} times refused", start.elapsed());
    drop(in_time);
    crowd.close();
    victim.was_undisturbed().await;
}

/// Ends subscriptions as soon as they begin. No seat of `max_consumers` may be lost or won.
async fn subscribe_and_drop(count: usize) {
    let victim = Victim::new().await;
    let network = *victim.node.network_id();
    let stream = StreamId::from("two seats");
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
    // Exactly one seat is free.
    let mut first = raw.stream(&subscription).await;
    assert_eq!(first.next().await.expect("a seat").kind, 3);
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
#[ignore = "ten thousand subscriptions: see above"]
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
