//! Tests that no consumer reads an item as another value (STR-63 to STR-65).

use std::{fmt::Debug, time::Duration};

use mosaik::{
    Datum,
    driver::Network,
    proto::inspect::Cause,
    streams::{Consumer, Corridor, Producer},
    tickets::Zone,
};
use mosaik_sim::Cluster;
use mosaik_testkit::{eventually, soon};
use serde::{Deserialize, Serialize};

use crate::common::{Pass, log::warnings, nodes, simulated_nodes::Nodes};

const WAIT: Duration = Duration::from_secs(10);
const DIFFERENCE: &str = "`item` is `enum { Buy, Sell }` in this program but \
                          `enum { Buy, Cancel, Sell }` at the peer";

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Old {
    Buy(u64),
    Sell(u64),
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Inserted {
    Buy(u64),
    Cancel(u64),
    Sell(u64),
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Appended {
    #[serde(alias = "Buy")]
    Purchase(u32),
    Sell(u32),
    Cancel(u32),
}

fn producer<D: Datum>(node: &Network, name: &str) -> Producer<D> {
    node.streams().producer().with_stream_id(name).build().expect("the only producer")
}

fn consumer<D: Datum>(node: &Network, name: &str) -> Consumer<D> {
    node.streams().consumer().with_stream_id(name).with_own(true).build()
}

/// Returns the warnings about a stream's type.
fn warnings_of(name: &str) -> Vec<String> {
    let is_relevant = |line: &&str| {
        line.contains("incompatible type change") && line.contains(&format!("stream={name}"))
    };
    warnings().lines().filter(is_relevant).map(String::from).collect()
}

#[track_caller]
fn assert_refused<P: Datum + Debug, C: Datum + Debug>(
    sim: &mut Cluster,
    producer: &Producer<P>,
    consumer: &mut Consumer<C>,
    item: P,
) {
    sim.assert_pending(WAIT, producer.send(item));
    sim.assert_pending(WAIT, consumer.next());
}

#[tokio::test]
async fn str_65_both_ends_explain_the_difference_once() {
    let name = "explained-orders";
    let [a, b] = nodes().await;
    let (orders, _old) = (producer::<Inserted>(&a, name), consumer::<Old>(&b, name));
    eventually(|| warnings_of(name).len() == 2).await;
    let mut new = consumer::<Inserted>(&b, name);
    soon(orders.send(Inserted::Cancel(7))).await.expect("a consumer matches");
    assert_eq!(soon(new.next()).await, Some(Inserted::Cancel(7)));
    // The refused consumer retries at least once a second.
    tokio::time::sleep(Duration::from_millis(1_500)).await;

    let logged = warnings_of(name);
    assert_eq!(logged.len(), 2, "{logged:?}");
    assert!(logged[0].contains(&b.local().id().to_string()), "{logged:?}");
    assert!(logged[1].contains(&a.local().id().to_string()) && logged[1].contains(DIFFERENCE));
    assert!(b.why(name).await.to_string().contains(DIFFERENCE));
    for node in [&a, &b] {
        assert!(node.why(name).await.to_string().contains("Buy, Cancel, Sell"));
        let report = node.inspect().await.expect("the node runs");
        let mut problems = report.topics.iter().flat_map(|topic| &topic.obstacles);
        assert!(problems.any(|it| it.cause == Cause::OtherType && it.text.contains("Cancel")));
    }
}

#[test]
fn str_64_a_refused_consumer_subscribes_once_the_producer_is_replaced() {
    let mut sim = Cluster::empty(1);
    let [a, b] = sim.connected();
    let (inserted, mut old) = (producer(&a, "orders"), consumer::<Old>(&b, "orders"));
    assert_refused(&mut sim, &inserted, &mut old, Inserted::Cancel(7));
    drop(inserted);

    let appended = producer(&a, "orders");
    sim.wait(appended.send(Appended::Sell(8))).expect("renames and new variants are harmless");
    assert_eq!(sim.wait(old.next()), Some(Old::Sell(8)));
    for node in [&a, &b] {
        let why = sim.wait(node.why("orders"));
        assert!(why.is_connected() && !why.to_string().contains("incompatible"), "{why}");
    }
}

#[test]
fn str_63_a_refused_worker_gets_no_job() {
    let mut sim = Cluster::empty(1);
    let [a, b] = sim.connected();
    let jobs = producer::<u64>(&a, "jobs");
    let mut signed = b.streams().consumer::<i64>().with_stream_id("jobs").shared("all").build();
    let mut worker = b.streams().consumer::<u64>().with_stream_id("jobs").shared("all").build();
    sim.pass(WAIT);
    for job in 0..20 {
        sim.wait(jobs.send(job)).expect("a worker matches");
    }
    for job in 0..20 {
        assert_eq!(sim.wait(worker.next()).expect("a job").confirm(), job);
    }
    assert!(sim.within(WAIT, signed.next()).is_none());
}

#[test]
fn str_63_own_consumers_and_corridors_are_checked() {
    let mut sim = Cluster::empty(1);
    let [a, b] = sim.connected();
    let (own, mut signed) = (producer(&a, "own-numbers"), consumer::<i64>(&a, "own-numbers"));
    assert_refused(&mut sim, &own, &mut signed, 7_u64);
    assert!(sim.wait(a.why("own-numbers")).to_string().contains("`u64` in this program"));

    Pass::new("clinic").grant([&a, &b]);
    let zone = Zone::new("clinic", Pass::new("clinic"));
    let corridor = Corridor::named(&zone, "records", ["raw-records", "redacted"]).expect("valid");
    let source = a.streams().corridor_source(&corridor).build().expect("the only source");
    let stage = b.streams().corridor_stage::<Old, Old>(&corridor, "redacted");
    let (mut input, _output) = stage.expect("a stage");
    assert_refused(&mut sim, &source, &mut input, Inserted::Cancel(7));
    assert_eq!(warnings_of("raw-records").len(), 2);
}
