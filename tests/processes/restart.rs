//! Tests a producer process that is repeatedly killed mid-stream and restarted with the same key.

#![cfg(unix)]

use std::time::Instant;

use mosaik::{discovery::EndpointAddr, streams::StreamEvent, *};
use mosaik_testkit::{soon, unique};
use serde::{Deserialize, Serialize};

use crate::{common::no_auto_bootstrap, support::child_role};

/// Name of the stream.
const STREAM: &str = "restart";
/// The number of times that the producer is killed.
const KILLS: u64 = 4;
/// The number of items received from each run before it is killed, with more in flight.
const ITEMS: u64 = 2_000;

/// An item, with the run of the producer that sent it.
#[derive(Debug, Serialize, Deserialize)]
struct Item {
    run: u64,
    number: u64,
    body: Bytes,
}

/// The entry point of this test's child processes.
#[test]
fn role() {
    child_role::run(|runtime, words, _told| {
        let [network, secret, run, known] = *words else { panic!("no such role: {words:?}") };
        let (run, known) = (run.parse().expect("a number"), known.parse().expect("an address"));
        runtime.block_on(produce(network.into(), secret, run, known));
    });
}

/// Sends items as fast as possible until the process is killed.
async fn produce(network: NetworkId, secret: &str, run: u64, known: EndpointAddr) {
    let node = Network::builder(network)
        .with_secret_key(Digest::from(secret))
        .with_discovery(no_auto_bootstrap().with_bootstrap(known))
        .build()
        .await
        .expect("a node");
    let builder = node.streams().producer::<Item>().with_stream_id(STREAM);
    let producer = builder.build().expect("there is exactly one producer");
    for number in 0..u64::MAX {
        let body = Bytes::from(vec![number as u8; 100]);
        producer.send(Item { run, number, body }).await.expect("sent");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_producer_is_reported_as_restarted() -> anyhow::Result<()> {
    let network = NetworkId::random();
    let secret = unique("restart");
    let node = Network::builder(network).with_discovery(no_auto_bootstrap()).build().await?;
    let mut consumer = node.streams().consumer::<Item>().with_stream_id(STREAM).build();
    let mut events = consumer.events();
    let start = |run: u64| {
        let known = node.local().addr();
        let words = format!("{network} {secret} {run} {known}");
        child_role::start(module_path!(), None, &words)
    };
    let (mut restarts, mut connections) = (0, 0);
    let mut producer = start(0);
    for run in 0..=KILLS {
        let (mut next, mut killed) = (0, None);
        loop {
            let item = soon(consumer.next()).await.expect("an item");
            while let Some(event) = events.try_recv()? {
                match event {
                    StreamEvent::Restarted { .. } => restarts += 1,
                    StreamEvent::Connected { .. } => connections += 1,
                    StreamEvent::Gap { first, last, .. } => panic!("a gap: {first}..={last}"),
                    _ => {}
                }
            }
            if item.run != run {
                // The next run has started, so no more items of the old one arrive.
                let killed: Instant = killed.expect("the run changes only after a kill");
                println!(
                    "run {}: after {:.1?}, behind {next} of {run}",
                    item.run,
                    killed.elapsed()
                );
                assert_eq!((item.run, item.number), (run + 1, 0), "the new run starts at item 0");
                assert_eq!(restarts, run + 1, "the restart is reported before the first new item");
                break;
            }
            // The first item of a later run was already read: it ended the loop before.
            let expected = if next == 0 && run > 0 { 1 } else { next };
            assert_eq!(item.number, expected, "without gap or duplicate in run {run}");
            assert_eq!(item.body[..], [item.number as u8; 100]);
            next = item.number + 1;
            if next == ITEMS && run < KILLS {
                producer.signal("KILL");
                killed = Some(Instant::now());
                producer = start(run + 1);
            }
            if next == ITEMS && run == KILLS {
                break;
            }
        }
    }
    assert_eq!((restarts, connections), (KILLS, KILLS + 1));
    assert_eq!((consumer.missed(), consumer.unknown_gaps()), (KILLS, KILLS));
    drop(producer);
    soon(node.shutdown()).await;
    Ok(())
}
