//! `pub`, `tail` and `call`.

use std::sync::{
    Arc,
    atomic::{AtomicU32, Ordering},
};

use futures::StreamExt;
use mosaik::json::ServeError;
use mosaik_sim::{Cluster, HostId, level2::World};

use crate::support::{SECOND, next, parse, run, script, simulate, start};

#[test]
fn pub_reaches_the_consumers_and_fails_without_one() {
    simulate(|[service, tool]| async move {
        let streams = service.network.streams().clone();
        let api = service
            .api()
            .with("numbers", streams.produce::<u8>())
            .with_tail("numbers", move || streams.consumer::<u8>().with_own(true).build());
        service.serve(api);
        let client = tool.client();
        script(&client, r#"numbers pub {"value":1} => Unavailable"#).await;
        assert!(tool.now() < 5 * SECOND, "{:?}", tool.now());
        assert_eq!(client.list().await.unwrap()[0].operations, ["tail", "pub"]);
        let mut tail = client.request("numbers", "tail", "").await.unwrap();
        let steps = r#"
            numbers pub {"values":[9,256]} => Invalid values[1]
            numbers pub {"values":[2,3]} => {}"#;
        script(&client, steps).await;
        assert_eq!(next(&mut tail, 2).await, r#"{"value":2} {"value":3}"#);
        drop(tail);
        tool.host.sleep(SECOND).await;
        script(&client, r#"numbers pub {"value":4} => Unavailable"#).await;
    });
}

#[test]
fn json_10_a_stopped_tail_never_blocks_the_producer_and_counts_what_it_missed() {
    const ITEMS: u64 = 4_000;
    simulate(|[service, sensor, tool]| async move {
        let streams = service.network.streams().clone();
        let consumer = move || streams.consumer::<(u64, String)>().with_window(64, 1 << 20).build();
        service.serve(service.api().with_tail("readings", consumer));
        let producer = sensor.network.streams().produce::<(u64, String)>();
        let mut tail = tool.client().request("readings", "tail", "").await.unwrap();
        producer.when().online().await;
        let start = sensor.now();
        for number in 0..ITEMS {
            producer.send((number, "x".repeat(1_000))).await.unwrap();
        }
        producer.flush().await.unwrap();
        assert!(
            sensor.now() - start < SECOND && producer.missed() == 0,
            "{:?}",
            sensor.now() - start
        );

        let mut expected = 0;
        let mut missed = 0;
        while expected < ITEMS {
            let line = parse(&tail.next().await.unwrap().unwrap());
            if let Some(count) = line["missed"].as_u64() {
                missed += count;
                expected += count;
            } else {
                assert_eq!(line["value"][0], expected);
                expected += 1;
            }
        }
        assert!(missed > ITEMS / 2, "{missed}");
    });
}

#[test]
fn json_12_a_call_returns_its_result_and_runs_once_for_a_key_through_any_client() {
    simulate(|[handler, first, second, tool]| async move {
        let runs = Arc::new(AtomicU32::new(0));
        let counted = Arc::clone(&runs);
        let function = handler.network.functions().handler().with_function_id("numbers").serve(
            move |number: Option<u8>, _| {
                counted.fetch_add(1, Ordering::Relaxed);
                async move { number.ok_or_else(|| vec!["no number".to_owned()]) }
            },
        );
        for node in [&first, &second] {
            let caller = node
                .network
                .functions()
                .caller::<Option<u8>, u8, Vec<String>>()
                .with_function_id("numbers")
                .build();
            node.serve(node.api().with("echo", caller));
        }
        let steps = r#"
            echo call {"value":7} => {"value":7}
            echo call {"value":7,"once":""} => Invalid once
            echo call => Application ["no number"]
            echo call {"value":"7"} => Invalid value"#;
        script(&tool.client(), steps).await;
        tool.host.sleep(2 * SECOND).await;
        // Each of these nodes is nearest to itself.
        for node in [&tool, &first, &second] {
            script(&node.client(), r#"echo call {"value":1,"once":"k"} => {"value":1}"#).await;
        }
        assert_eq!(runs.load(Ordering::Relaxed), 3);
        drop(function);
        tool.host.sleep(SECOND).await;
        script(&tool.client().with_timeout(3 * SECOND), "echo call => Unavailable").await;
    });
}

#[test]
fn two_names_for_the_stream_of_one_type_are_refused() {
    simulate(|[service]| async move {
        let streams = service.network.streams();
        let with_both = |producer: &dyn Fn(&str) -> _| {
            service.api().with("heat", producer("heat")).with("load", producer("load")).serve()
        };
        let refused = with_both(&|_| streams.produce::<f64>());
        assert!(matches!(refused, Err(ServeError::SameStream(..))));
        let named = with_both(&|name| streams.producer().with_stream_id(name).build().unwrap());
        assert!(named.is_ok());
        let apart =
            ["one", "same"].map(|name| service.api().with(name, streams.produce::<f64>()).serve());
        assert!(apart.iter().all(Result::is_ok));
    });
}

#[test]
fn a_call_has_the_timeout_of_its_client_unless_the_service_has_set_one() {
    simulate(|[service, tool]| async move {
        let host = service.host.clone();
        let _function = service.network.functions().handler().with_function_id("sleep").serve(
            move |(): (), _| {
                let done = host.sleep(45 * SECOND);
                async move {
                    done.await;
                    Ok::<_, ()>(())
                }
            },
        );
        let caller = || {
            service
                .network
                .functions()
                .caller::<(), (), ()>()
                .with_function_id("sleep")
                .with_own(true)
        };
        let limited = caller().with_call_timeout(30 * SECOND).build();
        service.serve(service.api().with("slow", caller().build()).with("limited", limited));
        let steps = r#"
            slow call => {"value":null}
            limited call => UnknownOutcome"#;
        script(&tool.client().with_timeout(60 * SECOND), steps).await;
    });
}

#[test]
fn json_16_a_tail_reports_a_lost_producer_without_a_further_item() {
    let mut cluster = Cluster::with_world(World::new(1));
    let [service, sensor, tool] = start(&mut cluster);
    let (mut tail, _producer) = run(&mut cluster, async move {
        let streams = service.network.streams().clone();
        service.serve(service.api().with_tail("numbers", move || streams.consume::<u8>()));
        let mut tail = tool.client().request("numbers", "tail", "").await.unwrap();
        let producer = sensor.network.streams().produce::<u8>();
        producer.when().online().await;
        producer.send(1).await.unwrap();
        assert_eq!(next(&mut tail, 1).await, r#"{"value":1}"#);
        (tail, producer)
    });
    cluster.crash(HostId(1));
    assert_eq!(run(&mut cluster, async move { next(&mut tail, 1).await }), r#"{"missed":null}"#);
}
