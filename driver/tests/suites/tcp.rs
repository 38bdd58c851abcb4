//! Tests of outgoing TCP connections. Only Linux has all of 127.0.0.0/8 without configuration.
#![cfg(target_os = "linux")]

use std::{
    future::poll_fn,
    io::ErrorKind,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
};

use mosaik_driver::{
    Config, Error, Launch, Network, NetworkBuilder, quic,
    runtime::{
        Runtime as _,
        tcp::{ConnectOptions, Tcp},
    },
};
use mosaik_testkit::reserved_addr;

use crate::on;

#[derive(Default)]
struct OnDefaultTransport;

impl Launch for OnDefaultTransport {
    fn launch(self, config: Config) -> Result<Network, Error> {
        quic::start(on::runtime(), on::quinn(), config)
    }
}

fn tcp() -> Arc<dyn Tcp> {
    on::runtime().tcp().expect("TCP sockets")
}

fn any_port(ip: [u8; 4]) -> SocketAddr {
    (ip, 0).into()
}

async fn tcp_32_a_node_connects_from_its_bound_address() {
    let mut seed = tcp().listen(any_port([127, 0, 0, 1])).expect("a listener");
    let builder = NetworkBuilder::new("a bound source")
        .with_runtime(OnDefaultTransport)
        .with_addresses(any_port([127, 0, 0, 22]))
        .with_bootstrap(format!("tcp://{}", seed.local_addr().expect("an address")));
    let node = builder.build().await.expect("a node");
    let (_, from) = poll_fn(|cx| seed.poll_accept(cx)).await.expect("a connection");
    assert_eq!(from.ip(), Ipv4Addr::new(127, 0, 0, 22));
    node.shutdown().await;
}

async fn the_segment_size_of_the_dialler_limits_both_ends() {
    let mut listener = tcp().listen(any_port([127, 0, 0, 1])).expect("a listener");
    let mut options = ConnectOptions::default();
    options.max_segment = Some(1_000);
    let connecting = tcp().connect(listener.local_addr().expect("an address"), options);
    let dialled = connecting.await.expect("a connection");
    let (accepted, _) = poll_fn(|cx| listener.poll_accept(cx)).await.expect("a connection");
    for end in [dialled, accepted] {
        let bytes = end.socket().expect("a socket").tcp_mss().expect("a size");
        assert!((900..=1_000).contains(&bytes), "{bytes}");
    }
}

async fn a_closed_port_refuses_a_connection() {
    let error =
        tcp().connect(reserved_addr(), ConnectOptions::default()).await.err().expect("no listener");
    assert_eq!(error.kind(), ErrorKind::ConnectionRefused);
}

tests! {
    both:
    tcp_32_a_node_connects_from_its_bound_address
    the_segment_size_of_the_dialler_limits_both_ends
    a_closed_port_refuses_a_connection
}
