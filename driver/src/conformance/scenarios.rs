//! The conformance scenarios. Each is an `async fn` that takes a [`Bench`] and is named after the
//! rule of the specification that it checks.

mod cancel;
mod derived_ids;
mod diagnostics;
mod discovery;
mod groups;
mod links;
mod many_streams;
mod shutdown;
mod streams;
mod workers;

use std::{ops::Range, time::Duration};

use mosaik_proto::ids::StreamId;

pub use self::{
    cancel::{dropped_sleeps_leave_nothing, str_04_given_up_anywhere},
    derived_ids::str_22_one_struct_in_two_programs,
    diagnostics::{str_23_why_a_group_has_nobody, str_23_why_a_stream_has_nobody},
    discovery::{disc_12_sync, disc_31_a_lost_peer_comes_back, disc_35_departure},
    groups::{
        grp_24_shutdown_with_calls_in_flight, grp_30_commands_of_all_members,
        grp_58_a_heartbeat_of_zero, raft_04_a_leader_is_cut_off,
    },
    links::{link_01_another_network, link_02_connect, link_04_simultaneous_dial, link_14_refuse},
    many_streams::link_10_more_than_a_thousand_streams,
    shutdown::{
        link_12_dropped_networks, node_02_shutdown_with_work_in_flight, str_13_a_thousand_handles,
        str_27_what_was_accepted_arrives, str_61_a_shutdown_lets_a_consumer_finish,
        str_62_a_closed_consumer_keeps_its_items,
    },
    streams::{
        str_05_back_pressure, str_09_reconnect_and_resume, str_10_predicates, str_11_clock_jump,
        str_13_accepted_items_outlive_the_producer,
    },
    workers::{
        str_29_each_item_goes_to_one_worker, str_31_a_lost_link_costs_no_work,
        str_35_a_hung_worker_loses_its_jobs,
    },
};
use super::{Bench, Harness};
use crate::{
    Network,
    streams::{
        StreamDef,
        consumer::Consumer,
        producer::{Error, Producer},
    },
};

/// The stream of numbers that most scenarios use.
pub(super) fn numbers() -> StreamDef<u64> {
    StreamDef::with_stream_id(StreamId::hash(b"numbers"))
}

/// Creates a producer of [`numbers`] with the default settings.
fn produce(node: &Network) -> Producer<u64> {
    node.streams().producer_of(numbers()).build().expect("the stream has no producer yet")
}

/// Starts the nodes "a" and "b", and connects the first to the second.
async fn pair<H: Harness>(bench: &Bench<H>) -> (Network, Network) {
    let (a, b) = (bench.node("a"), bench.node("b"));
    connect(bench, &a, &b).await;
    (a, b)
}

/// Connects `a` to `b` and synchronizes their catalogs.
pub(super) async fn connect<H: Harness>(bench: &Bench<H>, a: &Network, b: &Network) {
    let met = bench.soon(a.discovery().sync_with(b.local().addr())).await;
    assert_eq!(met, Ok(()), "catalog sync failed");
}

/// Returns true if the catalog of `a` contains a signed entry for `b`.
pub(super) fn knows(a: &Network, b: &Network) -> bool {
    a.discovery().catalog().get_signed(&b.local().id()).is_some()
}

/// Waits until the producer and the consumer both have a subscription.
pub(super) async fn subscribed<H: Harness>(
    bench: &Bench<H>,
    producer: &Producer<u64>,
    consumer: &Consumer<u64>,
) {
    bench.soon(producer.when().subscribed()).await;
    bench.soon(consumer.when().subscribed()).await;
}

/// Sends the items in order, and waits until the producer has accepted each.
async fn send_all<H: Harness>(bench: &Bench<H>, producer: &Producer<u64>, items: Range<u64>) {
    for item in items {
        bench.soon(producer.send(item)).await.expect("the producer accepts the item");
    }
}

/// Receives `items` items from the consumer.
pub(super) async fn take<H: Harness>(
    bench: &Bench<H>,
    consumer: &mut Consumer<u64>,
    items: u64,
) -> Vec<u64> {
    let mut taken = Vec::new();
    for _ in 0..items {
        taken.extend(bench.soon(consumer.recv()).await);
    }
    taken
}

/// Sends until the producer's buffer has stayed full for one second. Returns the number sent.
async fn fill<H: Harness>(bench: &Bench<H>, producer: &Producer<u64>) -> u64 {
    let (mut sent, mut full) = (0, 0);
    while full < 100 {
        match producer.try_send(sent) {
            Ok(()) => (sent, full) = (sent + 1, 0),
            Err(Error::Full(_)) => {
                full += 1;
                bench.sleep(Duration::from_millis(10)).await;
            }
            Err(error) => panic!("expected backpressure, got an error: {error}"),
        }
        assert!(sent < 200_000, "no backpressure after {sent} items");
    }
    sent
}
