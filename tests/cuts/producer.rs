//! The producer process of the network outage tests.

use std::{
    sync::mpsc::{Receiver, TryRecvError},
    time::Duration,
};

use mosaik::{streams::StreamEvent, *};
use mosaik_testkit::timeout;
use tokio::time::sleep;

use crate::{
    common::{gaps, no_auto_bootstrap, node},
    cuts::{Item, STREAM},
    support::child_role::say,
};

/// The number of items between pauses. The pauses stretch the transfer and limit CPU use.
const BURST: u64 = 128;
const BURST_PAUSE: Duration = Duration::from_millis(10);
/// The items that follow a pause. The producer accepts that many without hearing from its consumer.
const LAST_ITEMS: u64 = 10 * BURST;

/// Sends until the test says stop, then reports gaps.
pub(crate) async fn run(network: NetworkId, witness: bool, told: Receiver<String>) {
    let node = node(network, no_auto_bootstrap()).await;
    let builder = node.streams().producer::<Item>().with_stream_id(STREAM);
    let producer = builder.build().expect("there is exactly one producer");
    let (mut events, mut connections) = (producer.events(), producer.events());
    say("address", node.local().addr());
    let mut parties = 1;
    if witness {
        parties += 1;
        let address = node.local().addr();
        tokio::spawn(run_local_consumer(network, address));
    }
    producer.when().subscribed().minimum_of(parties).await;
    let mut sent = 0;
    let word = loop {
        match told.try_recv() {
            Err(TryRecvError::Empty) => send(&producer, &mut sent, BURST).await,
            word => break word,
        }
        sleep(BURST_PAUSE).await;
    };
    if word.is_ok_and(|word| word == "pause") {
        say("paused", sent);
        told.recv().expect("the test says when to continue");
        send(&producer, &mut sent, LAST_ITEMS).await;
    }
    say("sent", sent);
    while let Ok(word) = told.recv() {
        if word == "end" {
            node.shutdown_within(timeout()).await;
            say("ended", producer.missed());
        } else {
            let all = std::iter::from_fn(|| connections.try_recv().expect("no overflow"));
            let connected = all.filter(|it| matches!(it, StreamEvent::Connected { .. })).count();
            say("reconnects", connected - parties);
            say("gaps", gaps(&mut events));
        }
    }
}

async fn send(producer: &streams::Producer<Item>, sent: &mut u64, count: u64) {
    for _ in 0..count {
        producer.send(Item::new(*sent)).await.expect("sent");
        *sent += 1;
    }
}

/// Runs a second consumer in this process, which no outage affects.
async fn run_local_consumer(network: NetworkId, known: discovery::EndpointAddr) {
    let node = node(network, no_auto_bootstrap().with_bootstrap(known)).await;
    let mut consumer = node.streams().consumer::<Item>().with_stream_id(STREAM).build();
    let mut next = 0;
    while let Some(item) = consumer.next().await {
        assert_eq!(item.number, next, "the local consumer misses nothing");
        next += 1;
    }
}
