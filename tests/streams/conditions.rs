//! Admission of subscriptions, and waiting for the state of a producer or consumer.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use mosaik::*;
use mosaik_sim::Cluster;
use mosaik_testkit::soon;

use crate::common::{Data1, is_ready, nodes, simulated_nodes::Nodes, streams::assert_delivers};

#[tokio::test]
async fn online_and_offline() {
    let [n0, n1] = nodes().await;
    let producer = n0.streams().produce::<Data1>();
    assert!(!producer.is_online() && !producer.when().is_online());
    assert!(is_ready(producer.when().offline()) && !is_ready(producer.when().online()));
    let online = producer.when().online();
    let consumer = n1.streams().consume::<Data1>();
    soon(consumer.when().online()).await;
    soon(online).await;
    assert!(producer.is_online());
    assert_eq!(producer.consumers().filter(|c| c.is_connected()).count(), 1);
    let offline = producer.when().offline();
    assert!(!is_ready(producer.when().offline()));
    drop(consumer);
    soon(offline).await;
    assert_eq!(producer.consumers().count(), 0, "an offline producer lists no consumers");
    assert!(!producer.is_online());
    assert!(is_ready(producer.when().unsubscribed()));
}

/// The `when()` futures agree with the list of consumers, however often a consumer joins and
/// leaves.
#[tokio::test(flavor = "multi_thread")]
async fn offline_agrees_with_the_list_of_consumers() {
    let [n0, n1] = nodes().await;
    let producer = n0.streams().produce::<Data1>();
    for _ in 0..30 {
        let consumer = n1.streams().consume::<Data1>();
        soon(producer.when().online()).await;
        assert!(producer.consumers().any(|c| c.is_connected()));
        assert!(producer.is_online());
        drop(consumer);
        soon(producer.when().offline()).await;
        assert_eq!(producer.consumers().count(), 0);
        assert!(!producer.is_online());
    }
}

#[tokio::test]
async fn conditions_count_matching_peers() -> anyhow::Result<()> {
    let [n0, n1, n2] = nodes().await;
    n1.discovery().add_tags(["a", "b"])?;
    n2.discovery().add_tags("b")?;
    let producer = n0.streams().produce::<Data1>();
    let two = producer.when().subscribed().minimum_of(2);
    let replaced = producer.when().subscribed().minimum_of(9).minimum_of(1);
    let tagged = producer.when().subscribed().with_tags("a");
    let both = producer.when().subscribed().with_tags(["a", "b"]).minimum_of(2);
    let repeated = producer.when().subscribed().with_tags("b").with_tags("a");
    let not_two = producer.when().subscribed().minimum_of(2).unmet().unmet();
    let (id1, id2) = (n1.local().id(), n2.local().id());
    let second = producer.when().subscribed().with_predicate(move |peer| peer.id() == id2);
    assert!(!two.is_condition_met() && not_two.is_condition_met());
    assert_eq!((two == false, false == two, not_two == true), (true, true, true));
    assert!(is_ready(not_two.clone()) && !is_ready(two.clone()));

    let _second = n2.streams().consume::<Data1>();
    soon(second.clone()).await;
    soon(replaced.clone()).await;
    assert!(!tagged.is_condition_met() && !repeated.is_condition_met());
    let _first = n1.streams().consume::<Data1>();
    soon(two.clone()).await;
    soon(tagged.clone()).await;
    soon(repeated).await;
    assert!(!both.is_condition_met(), "one of the two has only one of the tags");
    assert!(!not_two.is_condition_met());
    let _again = n1.streams().consume::<Data1>();
    soon(both).await;
    assert_eq!(producer.consumers().filter(|c| c.peer().id() == id1).count(), 2);
    assert!(format!("{two:?}").contains("true"));
    Ok(())
}

#[tokio::test]
async fn conditions_can_be_awaited_again() {
    let [n0, n1] = nodes().await;
    let producer = n0.streams().produce::<Data1>();
    let mut subscribed = producer.when().subscribed();
    let mut unsubscribed = producer.when().unsubscribed();
    soon(&mut unsubscribed).await;
    assert!(!is_ready(&mut unsubscribed), "the future does not resolve again without a change");
    for _ in 0..3 {
        let consumer = n1.streams().consume::<Data1>();
        soon(&mut subscribed).await;
        assert!(!is_ready(&mut subscribed) && !is_ready(&mut unsubscribed));
        assert!(is_ready(subscribed.clone()), "a clone starts afresh");
        drop(consumer);
        soon(&mut unsubscribed).await;
        assert!(!is_ready(&mut subscribed) && !is_ready(&mut unsubscribed));
    }
    soon(unsubscribed.clone()).await;
}

#[tokio::test]
async fn a_change_wakes_every_waiter() {
    let [n0, n1] = nodes().await;
    let producer = n0.streams().produce::<Data1>();
    let waiters: Vec<_> = (0..50)
        .map(|n| {
            let when = producer.when().clone();
            tokio::spawn(async move {
                if n % 2 == 0 { when.online().await } else { when.subscribed().await }
            })
        })
        .collect();
    tokio::task::yield_now().await;
    let _consumer = n1.streams().consume::<Data1>();
    for waiter in waiters {
        soon(waiter).await.expect("woken");
    }
}

#[tokio::test]
async fn online_when_defines_the_online_state() -> anyhow::Result<()> {
    let [n0, n1, n2] = nodes().await;
    n2.discovery().add_tags("vip")?;
    let producer = n0
        .streams()
        .producer::<Data1>()
        .online_when(|c| c.minimum_of(1).with_tags("vip"))
        .build()?;
    let consumer = n1.streams().consumer::<Data1>().online_when(|c| c.minimum_of(1)).build();
    soon(producer.when().subscribed()).await;
    soon(consumer.when().online()).await;
    assert!(!producer.is_online(), "no consumer has the required tag");
    assert!(producer.try_send(Data1(String::new())).is_err());
    let vip = n2.streams().consume::<Data1>();
    soon(producer.when().online()).await;
    n2.discovery().remove_tags("vip")?;
    soon(producer.when().offline()).await;
    n2.discovery().add_tags("vip")?;
    soon(producer.when().online()).await;
    drop((consumer, vip));
    soon(producer.when().offline()).await;
    Ok(())
}

#[test]
fn a_producer_admits_consumers_by_their_current_tags() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [n0, n1] = sim.connected();
    let producer = n0
        .streams()
        .producer::<Data1>()
        .require(|peer| peer.tags().contains(&"in".into()))
        .require(|peer| !peer.tags().contains(&"out".into()))
        .build()?;
    let mut consumer = n1.streams().consume::<Data1>();
    sim.assert_pending(Duration::from_secs(2), producer.when().subscribed());
    n1.discovery().add_tags("in")?;
    sim.wait(producer.when().subscribed());
    n1.discovery().add_tags("out")?;
    sim.wait(producer.when().unsubscribed());
    sim.wait_until(|| consumer.producers().all(|p| !p.is_connected()));
    n1.discovery().remove_tags("out")?;
    sim.wait(assert_delivers(&producer, &mut consumer, Data1("back".into())));
    n1.discovery().remove_tags("in")?;
    sim.wait(producer.when().offline());
    Ok(())
}

#[test]
fn a_consumer_selects_producers_by_their_current_tags() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [n0, n1, n2] = sim.connected();
    n0.discovery().add_tags("good")?;
    let (good, other) = (n0.streams().produce::<Data1>(), n1.streams().produce::<Data1>());
    let consumer = n2
        .streams()
        .consumer::<Data1>()
        .require(|peer| peer.tags().contains(&"good".into()))
        .build();
    sim.wait(good.when().subscribed());
    sim.assert_pending(Duration::from_secs(2), other.when().subscribed());
    assert_eq!(consumer.producers().count(), 1);
    n1.discovery().add_tags("good")?;
    sim.wait(other.when().subscribed());
    n0.discovery().remove_tags("good")?;
    sim.wait(good.when().unsubscribed());
    sim.wait_until(|| consumer.producers().count() == 1);
    assert_eq!(consumer.producers().next().map(|p| p.peer().id()), Some(n1.local().id()));
    Ok(())
}

/// Predicates see a round-trip time under the default configuration, also if they demand one.
#[tokio::test]
async fn predicates_see_round_trip_times() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let limit = Duration::from_secs(5);
    let plausible = move |peer: &discovery::PeerInfo| {
        peer.rtt().is_some_and(|rtt| rtt > Duration::from_nanos(1) && rtt < limit)
            && peer.rtt_below(limit)
            && !peer.rtt_below(Duration::from_nanos(1))
    };
    let producer = n0.streams().producer::<Data1>().require(plausible).build()?;
    let mut consumer = n1.streams().consumer::<Data1>().require(plausible).build();
    assert_delivers(&producer, &mut consumer, Data1("near".into())).await;
    Ok(())
}

#[test]
fn a_freed_consumer_slot_is_reused() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [n0, n1, n2] = sim.connected();
    let producer = n0.streams().producer::<Data1>().with_max_consumers(1).build()?;
    assert_eq!(producer.config().max_consumers, 1);
    let mut first = n1.streams().consume::<Data1>();
    sim.wait(producer.when().subscribed());
    let mut second = n2.streams().consume::<Data1>();
    sim.assert_pending(Duration::from_secs(2), producer.when().subscribed().minimum_of(2));
    assert!(second.producers().all(|p| !p.is_connected()));
    sim.wait(assert_delivers(&producer, &mut first, Data1("one".into())));
    let mut free = producer.when().unsubscribed();
    drop(first);
    sim.wait(&mut free);
    sim.wait(second.when().subscribed());
    assert_eq!(producer.consumers().next().map(|c| c.peer().id()), Some(n2.local().id()));
    sim.wait(assert_delivers(&producer, &mut second, Data1("two".into())));
    Ok(())
}

#[test]
fn a_panicking_predicate_denies() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [n0, n1, n2] = sim.connected();
    let calls = Arc::new(AtomicUsize::new(0));
    let producer = n0
        .streams()
        .producer::<Data1>()
        .require({
            let calls = Arc::clone(&calls);
            move |_| {
                calls.fetch_add(1, Relaxed);
                panic!("deliberate")
            }
        })
        .build()?;
    let consumer = n1.streams().consume::<Data1>();
    let picky = n2.streams().consumer::<Data1>().require(|_| panic!("deliberate")).build();
    sim.wait_until(|| calls.load(Relaxed) > 0);
    sim.assert_pending(Duration::from_secs(2), producer.when().subscribed());
    assert_eq!(picky.producers().count(), 0);
    drop((consumer, picky));

    // The nodes still serve other streams.
    let other = n0.streams().producer::<Data1>().with_stream_id("other").build()?;
    let mut readers =
        [&n1, &n2].map(|n| n.streams().consumer::<Data1>().with_stream_id("other").build());
    sim.wait(other.when().subscribed().minimum_of(2));
    sim.wait(other.send(Data1("alive".into())))?;
    for reader in &mut readers {
        assert_eq!(sim.wait(reader.next()), Some(Data1("alive".into())));
    }
    Ok(())
}
