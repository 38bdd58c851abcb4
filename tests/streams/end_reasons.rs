//! STR-21: both ends learn the reason why a subscription ended.

use std::time::Duration;

use mosaik::{
    discovery::Events,
    streams::{ChannelInfo, EndReason, StreamEvent},
    *,
};
use mosaik_sim::Cluster;
use mosaik_testkit::soon;

use crate::common::{
    Data2, Pass, gaps, nodes,
    simulated_nodes::Nodes,
    streams::{read_gaps, send_range, stream_pair, subscription},
};

/// Waits for the next disconnection or refusal, and returns its reason.
async fn end(events: &mut Events<StreamEvent>) -> EndReason {
    loop {
        match soon(events.recv()).await.expect("events") {
            StreamEvent::Disconnected { reason, .. } | StreamEvent::Refused { reason, .. } => {
                return reason;
            }
            _ => {}
        }
    }
}

async fn assert_both_report(pair: [ChannelInfo; 2], reason: EndReason) {
    for end in pair {
        soon(end.disconnected()).await;
        assert_eq!(end.ended(), Some(reason));
    }
}

#[test]
fn a_stalled_consumer_ends_as_too_slow() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [n0, n1] = sim.connected();
    let lag = Duration::from_millis(300);
    let builder = n0.streams().producer::<Data2>().with_lag_timeout(lag).with_tail(16, 1 << 20);
    let producer = builder.online_when(|c| c.minimum_of(0)).build()?;
    let mut consumer = n1.streams().consumer::<Data2>().with_window(4, 1_000).build();
    let ends = sim.wait(subscription(&producer, &consumer));
    let (mut told, mut seen) = (producer.events(), consumer.events());
    sim.wait(send_range(&producer, 0..8));
    sim.wait(assert_both_report(ends, EndReason::TooSlow));
    assert_eq!(sim.wait(end(&mut told)), EndReason::TooSlow);
    assert_eq!(sim.wait(end(&mut seen)), EndReason::TooSlow);
    // The producer is no longer blocked, and its replay buffer moves past the consumer's position.
    sim.wait(send_range(&producer, 8..100));
    // The items must leave the send queue before the consumer reconnects.
    sim.wait(producer.flush())?;
    let missed = sim.wait(read_gaps(&mut consumer, 100));
    assert!(!missed.is_empty());
    assert_eq!((gaps(&mut seen), gaps(&mut told)), (missed.clone(), missed));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn closed_and_cancelled() {
    let ([_n0, n1], producer, consumer) = stream_pair::<Data2>().await;
    let ends = subscription(&producer, &consumer).await;
    drop(consumer);
    assert_both_report(ends, EndReason::Cancelled).await;

    let consumer = n1.streams().consume::<Data2>();
    let ends = subscription(&producer, &consumer).await;
    let mut seen = consumer.events();
    drop(producer);
    assert_both_report(ends, EndReason::Closed).await;
    assert_eq!(end(&mut seen).await, EndReason::Closed);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_requirement_ends_the_subscription() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let pass = Pass::new("pass");
    for guarded_by_producer in [true, false] {
        let name = if guarded_by_producer { "producer" } else { "consumer" };
        let (mut producer, mut consumer) =
            (n0.streams().producer::<Data2>(), n1.streams().consumer::<Data2>());
        let guest = if guarded_by_producer {
            producer = producer.require_ticket(pass);
            &n1
        } else {
            consumer = consumer.require_ticket(pass);
            &n0
        };
        guest.discovery().add_ticket(pass.ticket())?;
        let producer = producer.with_stream_id(name).build()?;
        let consumer = consumer.with_stream_id(name).build();
        let ends = subscription(&producer, &consumer).await;
        guest.discovery().remove_tickets_of(pass.class)?;
        assert_both_report(ends, EndReason::NotAllowed).await;
    }
    // Predicates end subscriptions too, at either end.
    n1.discovery().add_tags("member")?;
    let member = |peer: &discovery::PeerInfo| peer.tags().contains(&"member".into());
    let producer =
        n0.streams().producer::<Data2>().with_stream_id("tag").require(member).build()?;
    let consumer = n1.streams().consumer::<Data2>().with_stream_id("tag").build();
    let ends = subscription(&producer, &consumer).await;
    n1.discovery().remove_tags("member")?;
    assert_both_report(ends, EndReason::NotAllowed).await;
    Ok(())
}

/// A refused consumer learns the reason, once.
#[tokio::test(flavor = "multi_thread")]
async fn refused() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let full = n0.streams().producer::<Data2>().with_stream_id("full").with_max_consumers(0);
    let full = full.build()?;
    let closed = n0.streams().producer::<Data2>().with_stream_id("closed").require(|_| false);
    let closed = closed.build()?;
    for (stream, reason) in [("full", EndReason::NoCapacity), ("closed", EndReason::NotAllowed)] {
        let consumer = n1.streams().consumer::<Data2>().with_stream_id(stream).build();
        let mut events = consumer.events().with_history();
        let event = soon(events.recv()).await?;
        assert_eq!(event, StreamEvent::Refused { peer: n0.local().id(), reason });
        assert_eq!(consumer.producers().count(), 0);
    }
    drop((full, closed));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_other_node_shuts_down() {
    let ([n0, _n1], producer, consumer) = stream_pair::<Data2>().await;
    let [here, there] = subscription(&producer, &consumer).await;
    soon(n0.shutdown()).await;
    soon(there.disconnected()).await;
    assert_eq!(there.ended(), Some(EndReason::Closed), "the subscription closes gracefully");
    soon(here.disconnected()).await;
    assert_eq!(here.ended(), Some(EndReason::Closed));
}

/// A peer that is denied learns so, and the node that denies it sees the same reason.
#[tokio::test(flavor = "multi_thread")]
async fn a_denied_peer_learns_the_reason() {
    let ([n0, n1], producer, consumer) = stream_pair::<Data2>().await;
    let ends = subscription(&producer, &consumer).await;
    n0.admission().deny(n1.local().id());
    assert_both_report(ends, EndReason::NotAllowed).await;
}

/// The consumer's node dies without a leave message.
#[tokio::test(flavor = "multi_thread")]
async fn the_other_node_crashes() -> anyhow::Result<()> {
    let id = NetworkId::random();
    let n0 = soon(Network::new(id)).await?;
    let producer = n0.streams().produce::<Data2>();
    let addr = n0.local().addr();
    let (tell, told) = tokio::sync::oneshot::channel();
    let doomed = std::thread::spawn(move || {
        let one_thread = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = one_thread.expect("a runtime");
        let all = runtime.block_on(async {
            let n1 = soon(Network::new(id)).await.expect("a node");
            let consumer = n1.streams().consume::<Data2>();
            n1.discovery().dial(addr).await;
            soon(consumer.when().subscribed()).await;
            (n1, consumer)
        });
        // The runtime stops and nothing is dropped, so the node sends no leave message.
        told.blocking_recv().expect("the test sends a signal");
        std::mem::forget((runtime, all));
    });
    soon(producer.when().subscribed()).await;
    let here = producer.consumers().next().expect("a consumer");
    tell.send(()).expect("the thread is waiting");
    soon(here.disconnected()).await;
    assert_eq!(here.ended(), Some(EndReason::LinkLost));
    doomed.join().expect("no panic");
    Ok(())
}
