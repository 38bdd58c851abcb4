//! Links over real TCP connections.

use std::{
    io::{ErrorKind, Read as _, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream},
};

use mosaik::{
    network::{LinkLimits, Way},
    *,
};
use mosaik_testkit::{eventually, reserved_addr, soon, timeout};

use crate::common::no_auto_bootstrap;

const ANY_PORT: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

fn tcp_addr(seed: &driver::Network) -> SocketAddr {
    *seed.reachability().tcp.first().expect("the node listens on TCP")
}

/// Returns true if the node closes the connection. The timeout only detects a hang.
fn is_closed(mut stream: &TcpStream) -> bool {
    stream.set_read_timeout(Some(timeout())).expect("a timeout");
    match stream.read(&mut [0; 1]) {
        Ok(count) => count == 0,
        Err(error) => error.kind() == ErrorKind::ConnectionReset,
    }
}

/// Streams and calls between a seed and a node that knows only the seed's TCP address. The seed's
/// UDP socket has another port, so the first link uses TCP.
async fn exchange(seed: &driver::Network, node: &driver::Network) {
    let producer = seed.streams().produce::<(u32, Bytes)>();
    let mut consumer = node.streams().consume::<(u32, Bytes)>();
    let handler = node.functions().handler().with_function_id("double");
    let _handler = handler.serve(|n: u64, _| async move { Ok::<_, ()>(2 * n) }).expect("served");
    let double = seed.functions().caller::<u64, u64, ()>().with_function_id("double").build();
    assert_eq!(soon(double.call(21)).await.expect("a response"), 42);
    eventually(|| node.reachability().links.get(&seed.local().id()) == Some(&Way::Tcp)).await;
    assert!(node.reachability().to_string().ends_with("1 over TCP"));
    eventually(|| seed.reachability().links.get(&node.local().id()) == Some(&Way::Tcp)).await;
    assert!(seed.why("double").await.to_string().contains("connected (over TCP)"));
    soon(producer.when().subscribed()).await;
    for number in 0..100 {
        let item = (number, Bytes::from(vec![number as u8; 50_000]));
        soon(producer.send(item.clone())).await.expect("the node runs");
        assert!(soon(consumer.recv()).await == Some(item));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_on_tokio_and_smol_connect_over_tcp_in_both_directions() {
    // The host's address book would give away the seed's UDP address.
    let on_tokio = |id| Network::builder(id).with_books(driver::book::Books::isolated());
    let on_smol =
        |id| mosaik_driver_smol::Network::builder(id).with_books(driver::book::Books::isolated());
    let id = NetworkId::random();
    let seed = on_tokio(id).with_tcp_address(ANY_PORT).build().await.expect("a node");
    let node = on_smol(id).with_bootstrap(format!("tcp://{}", tcp_addr(&seed))).build().await;
    exchange(&seed, &node.expect("a node")).await;
    let id = NetworkId::random();
    let seed = on_smol(id).with_tcp_address(ANY_PORT).build().await.expect("a node");
    let node = on_tokio(id).with_bootstrap(format!("tcp://{}", tcp_addr(&seed))).build().await;
    exchange(&seed, &node.expect("a node")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tcp_26_nodes_for_tcp_only_are_found_on_their_own_host() {
    let (id, books) = (NetworkId::random(), driver::book::Books::isolated());
    let builder = || Network::builder(id).with_books(books.clone());
    let server = builder().with_tcp_only(true).build().await.expect("a node");
    let handler = server.functions().handler().with_function_id("double");
    let _handler = handler.serve(|n: u64, _| async move { Ok::<_, ()>(2 * n) }).expect("served");
    for is_tcp_only in [true, false] {
        let node = builder().with_tcp_only(is_tcp_only).build().await.expect("a node");
        let double = node.functions().caller::<u64, u64, ()>().with_function_id("double").build();
        assert_eq!(soon(double.call(21)).await.expect("a response"), 42);
    }
    assert!(server.local().addr().addrs.is_empty(), "other hosts learn no UDP address");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tcp_06_strangers_are_limited_in_number_and_time() {
    let limits = LinkLimits { handshakes_per_ip: 2, ..LinkLimits::default() };
    let builder = Network::builder(NetworkId::random()).with_discovery(no_auto_bootstrap());
    let seed = builder.with_link_limits(limits).with_tcp_address(ANY_PORT).build().await;
    let seed = seed.expect("a node");
    let connect = || TcpStream::connect(tcp_addr(&seed)).expect("the node listens");

    let mut http = connect();
    http.write_all(b"GET / HTTP/1.1\r\n\r\n").expect("it is open");
    assert!(is_closed(&http));

    let (silent, mut talking, third) = (connect(), connect(), connect());
    assert!(is_closed(&third));
    // Valid frames that never become a link do not keep a connection open.
    eventually(|| talking.write_all(&[0, 1, 0]).is_err()).await;
    assert!(is_closed(&silent));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tcp_38_a_part_of_a_token_holds_the_slot_of_a_stranger_until_it_expires() {
    let limits = LinkLimits { handshakes_per_ip: 1, ..LinkLimits::default() };
    let builder = Network::builder(NetworkId::random()).with_discovery(no_auto_bootstrap());
    let seed = builder.with_link_limits(limits).with_tcp_address(ANY_PORT).build().await;
    let seed = seed.expect("a node");
    let connect = || TcpStream::connect(tcp_addr(&seed)).expect("the node listens");

    let mut partial = connect();
    partial.write_all(&[0xff; 15]).expect("it is open");
    assert!(is_closed(&connect()));
    partial.set_nonblocking(true).expect("a socket");
    assert_eq!(partial.peek(&mut [0]).map_err(|it| it.kind()), Err(ErrorKind::WouldBlock));
    partial.set_nonblocking(false).expect("a socket");
    assert!(is_closed(&partial));
}

#[tokio::test]
async fn a_tcp_port_in_use_is_named_and_is_free_after_a_shutdown() {
    let taken = TcpListener::bind(ANY_PORT).expect("a free port");
    let addr = taken.local_addr().expect("it is bound");
    let builder = || Network::builder(NetworkId::random()).with_discovery(no_auto_bootstrap());
    let error = builder().with_tcp_address(addr).build().await.expect_err("the port is in use");
    assert!(error.to_string().contains(&format!("TCP {addr}")), "{error}");

    // Another test could get an ephemeral port as soon as it is free.
    let node = builder().with_tcp_address(reserved_addr()).build().await.expect("a node");
    let addr = tcp_addr(&node);
    soon(node.shutdown()).await;
    eventually(|| TcpStream::connect(addr).is_err()).await;
}
