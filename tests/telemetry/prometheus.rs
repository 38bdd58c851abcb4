//! The metrics endpoint. Needs the feature: `cargo test --features prometheus --test all telemetry`.
#![cfg(feature = "prometheus")]

use std::{
    io::{Read as _, Write as _},
    net::{SocketAddr, TcpStream},
};

use mosaik::*;
use mosaik_testkit::{alone::in_own_process, eventually, reserved_addr, soon};

pub(crate) fn scrape(addr: SocketAddr, path: &str) -> String {
    let (status, body) = request(addr, "GET", path);
    assert_eq!(status, 200, "{body}");
    body
}

/// Returns the status and the body of the response.
pub(crate) fn request(addr: SocketAddr, method: &str, path: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(addr).expect("the endpoint listens");
    write!(stream, "{method} {path} HTTP/1.0\r\nhost: test\r\n\r\n").expect("the request is sent");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("the endpoint responds");
    let (head, body) = answer.split_once("\r\n\r\n").expect("HTTP");
    assert!(head.starts_with("HTTP/1."), "{answer}");
    (head.split(' ').nth(1).and_then(|it| it.parse().ok()).expect("a status"), body.to_owned())
}

#[tokio::test]
async fn a_failed_start_leaves_no_exporter_running() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let addr = reserved_addr();
    let builder = Network::builder(NetworkId::random()).with_prometheus_addr(addr);
    let failed = builder.with_tcp_address(taken.local_addr().expect("bound")).build().await;
    assert!(matches!(failed, Err(network::Error::Bind(_))), "{failed:?}");
    assert!(TcpStream::connect(addr).is_err(), "the exporter listens");
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_are_served() {
    if !in_own_process(module_path!(), "metrics_are_served") {
        return;
    }
    let (addr, network) = (reserved_addr(), NetworkId::random());
    let n0 = Network::builder(network).with_prometheus_addr(addr).build().await.expect("starts");
    let n1 = Network::new(network).await.expect("starts");
    let second = Network::builder("another").with_prometheus_addr(addr).build().await;
    let second = second.expect("the nodes of a process share one metrics endpoint");

    n1.discovery().sync_with(n0.local().addr()).await.expect("reachable");
    let producer = n0.streams().produce::<u64>();
    let mut consumer = n1.streams().consume::<u64>();
    soon(producer.when().subscribed()).await;
    for n in 0..10 {
        producer.send(n).await.expect("accepted");
        assert_eq!(soon(consumer.next()).await, Some(n));
    }

    let double = n0.functions().handler().with_function_id("double");
    let _double = double.serve(|n: u64, _| async move { Ok::<_, ()>(2 * n) }).expect("served");
    let caller = n1.functions().caller::<u64, u64, ()>().with_function_id("double").build();
    assert_eq!(caller.call(2).await.ok(), Some(4));

    assert_eq!(scrape(addr, "/health"), "OK");
    let names = [
        "mosaik_network_connections_opened_total",
        "mosaik_network_egress_bytes_total",
        "mosaik_network_ingress_bytes_total",
        "mosaik_discovery_catalog_size",
        "mosaik_discovery_peers_discovered_total",
        "mosaik_discovery_catalog_syncs_total",
        "mosaik_discovery_gossip_neighbors",
        "mosaik_streams_producers_active",
        "mosaik_streams_producer_consumers",
        "mosaik_streams_producer_consumers_accepted_total",
        "mosaik_streams_producer_items_sent_total",
        "mosaik_streams_producer_bytes_sent_total",
        "mosaik_streams_connections_accepted_total",
        "mosaik_streams_consumers_active",
        "mosaik_streams_consumer_producers",
        "mosaik_streams_consumer_items_received_total",
        "mosaik_streams_consumer_bytes_received_total",
        "mosaik_streams_datums_total",
        "mosaik_streams_bytes_total",
        "mosaik_functions_calls_total",
        "mosaik_functions_calls_active",
        "mosaik_functions_call_seconds",
        "mosaik_functions_handler_served_total",
    ];
    // Bytes are counted when the transport reports them, a moment later than items.
    let body = eventually(|| {
        let body = scrape(addr, "/metrics");
        let missing: Vec<_> = names.iter().filter(|name| !body.contains(**name)).collect();
        if missing.is_empty() { Ok(body) } else { Err(format!("missing: {missing:?}")) }
    })
    .await;
    let label = format!("network=\"{}\"", primitives::Short(network));
    assert!(body.contains(&label), "{body}");
    for name in ["double\"", "u64#"] {
        assert!(body.contains(&format!("name=\"{name}")), "{name} in {body}");
    }
    metrics_of_closed_topics_are_removed(&second, addr).await;
}

/// Checks that a scrape does not grow with thousands of short-lived topics, some of them used.
async fn metrics_of_closed_topics_are_removed(node: &Network, addr: SocketAddr) {
    let lines = || scrape(addr, "/metrics").lines().count();
    let before = lines();
    let reply = |n: usize| format!("reply/{n}");
    let open = |n| node.streams().consumer::<u32>().with_stream_id(&*reply(n)).build();
    let consumers: Vec<_> = (0..500).map(open).collect();
    let producer = node.streams().producer::<u32>().with_stream_id("requests").build();
    assert!(lines() > before + 500, "open topics have metrics");
    drop((consumers, producer));
    // The event loop forgets the topics a moment later.
    eventually(|| lines() <= before).await;
}
