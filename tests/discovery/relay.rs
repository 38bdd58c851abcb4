//! Tests nodes that advertise no address, and therefore connect through a relay even on one host.

use mosaik::{
    network::{RelayMode, Way},
    *,
};
use mosaik_testkit::{eventually, soon};

use crate::common::{no_auto_bootstrap, nodes};

async fn relay_only_node(relays: &[Network]) -> Network {
    let builder = Network::builder(*relays[0].network_id()).with_discovery(no_auto_bootstrap());
    let seeds: Vec<_> = relays.iter().map(|relay| relay.local().addr()).collect();
    builder.with_relay_mode(RelayMode::Only).with_bootstrap(seeds).build().await.expect("a node")
}

fn connection_path(from: &Network, to: &Network) -> Option<Way> {
    from.reachability().links.get(&to.local().id()).copied()
}

/// REACH-13, REACH-16: a saturated stream applies backpressure and loses nothing while it fails
/// over to another relay.
#[tokio::test(flavor = "multi_thread")]
async fn a_saturated_stream_fails_over_to_another_relay() {
    let relays = nodes::<2>().await;
    let (a, b) = (relay_only_node(&relays).await, relay_only_node(&relays).await);
    assert!(a.local().addr().addrs.is_empty());
    let producer = a.streams().produce::<(u32, Bytes)>();
    let mut consumer = b.streams().consume::<(u32, Bytes)>();
    tokio::spawn(async move {
        for number in 0.. {
            let Ok(()) = producer.send((number, Bytes::from_static(&[7; 1_000]))).await else {
                return;
            };
        }
    });
    let carrier = || {
        relays
            .iter()
            .find(|it| connection_path(&b, &a) == Some(Way::Relayed { by: it.local().id() }))
    };
    eventually(|| {
        carrier().is_some() && [&a, &b].iter().all(|it| it.reachability().via.len() == 2)
    })
    .await;
    let first = carrier().expect("the value was present a moment ago");
    for number in 0..30_000 {
        assert_eq!(soon(consumer.recv()).await.map(|item| item.0), Some(number));
        if number == 2_000 {
            drop(first.shutdown());
        }
    }
    eventually(|| carrier().is_some_and(|second| second.local().id() != first.local().id())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn collections_and_calls_work_through_a_relay() {
    let relays = nodes::<1>().await;
    let (a, b) = (relay_only_node(&relays).await, relay_only_node(&relays).await);
    let handler = a.functions().handler().with_function_id("double");
    let _handler = handler.serve(|n: u64, _| async move { Ok::<_, ()>(2 * n) }).expect("served");
    let double = b.functions().caller::<u64, u64, ()>().with_function_id("double").build();
    assert_eq!(soon(double.call(21)).await.expect("an answer"), 42);
    let map = collections::Map::<u64, u64>::new(&a, "relayed");
    let reader = collections::Map::<u64, u64>::reader(&b, "relayed");
    soon(map.when().online()).await;
    soon(map.insert(1, 2)).await.expect("the command commits");
    eventually(|| reader.try_get(&1) == Ok(Some(2))).await;
    assert!(connection_path(&a, &b).is_some_and(|way| !way.is_direct()));
    // REACH-12: the relay drops the tunnel when one of its ends shuts down.
    soon(b.shutdown()).await;
    eventually(|| relays[0].reachability().relaying == 0 && connection_path(&a, &b).is_none())
        .await;
}

#[tokio::test]
async fn settings_that_cannot_work_are_refused() {
    assert_eq!("\u{feff}Client\r\n".parse(), Ok(RelayMode::Client));
    assert!(
        "on".parse::<RelayMode>().is_err_and(|error| error.to_string().contains("auto, client"))
    );
    for addr in ["0.0.0.0:4400", "192.0.2.1:0"] {
        let built = Network::builder("nowhere")
            .with_open_access()
            .with_external_addr(addr.parse().expect("an address"))
            .build()
            .await;
        assert!(matches!(built, Err(network::Error::ExternalAddr(_))), "{built:?}");
    }
}
