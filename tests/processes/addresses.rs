//! Tests the addresses that nodes advertise and dial, each test in its own network namespace.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    net::{Ipv6Addr, SocketAddr, SocketAddrV6, UdpSocket},
    pin::pin,
    process::Command,
};

use futures::FutureExt;
use mosaik::*;
use mosaik_testkit::{
    alone::{in_own_namespace, in_own_process},
    eventually, reserved_addr, soon,
};

use crate::common::no_auto_bootstrap;

const VETH: &str = "ip link set lo up && ip link add a0 type veth peer name b0 && \
                    ip link set a0 up && ip link set b0 up";

/// Runs a test of this file in its own network namespace; see [`in_own_namespace`].
fn in_namespace(test: &str, setup: &str) -> bool {
    in_own_namespace(module_path!(), test, setup)
}

fn ip(args: &str) {
    assert!(
        Command::new("ip").args(args.split(' ')).status().expect("`ip` is installed").success()
    );
}

#[tokio::test]
async fn announced_addresses_follow_the_interfaces() {
    if !in_namespace("announced_addresses_follow_the_interfaces", VETH) {
        return;
    }
    let outside: SocketAddr = "192.0.2.7:4433".parse().expect("an address");
    let node = Network::builder("lease").with_open_access().with_announced_addresses(outside);
    let node = node.build().await.expect("a node");
    let told = |ip: &str| node.local().addr().addrs.iter().any(|addr| addr.ip().to_string() == ip);
    assert!(told("127.0.0.1") && !told("10.77.0.1"));
    ip("addr add 10.77.0.1/24 dev a0");
    eventually(|| told("10.77.0.1")).await;
    ip("addr del 10.77.0.1/24 dev a0");
    ip("addr add 10.78.0.1/24 dev a0");
    eventually(|| told("10.78.0.1") && !told("10.77.0.1")).await;
    assert!(node.local().addr().addrs.contains(&outside));
}

/// Returns the link-local address of `a0`, once duplicate address detection has finished.
async fn link_local(port: u16) -> SocketAddr {
    let mut found = None;
    eventually(|| {
        let table = fs::read_to_string("/proc/net/if_inet6").unwrap_or_default();
        let line = table.lines().find(|line| line.ends_with("a0")).unwrap_or_default();
        let fields: Vec<_> = line.split_whitespace().collect();
        if let [ip, scope, ..] = fields[..] {
            let ip = Ipv6Addr::from(u128::from_str_radix(ip, 16).expect("digits"));
            let scope = u32::from_str_radix(scope, 16).expect("digits");
            let addr = SocketAddrV6::new(ip, port, 0, scope);
            let bound = UdpSocket::bind(SocketAddrV6::new(ip, 0, 0, scope));
            found = bound.is_ok().then_some(SocketAddr::V6(addr));
        }
        found.is_some()
    })
    .await;
    found.expect("the value was present a moment ago")
}

#[tokio::test]
async fn an_address_with_a_scope_is_dialled() {
    let setup = format!("test -e /proc/net/if_inet6 && {VETH}");
    if !in_namespace("an_address_with_a_scope_is_dialled", &setup) {
        return;
    }
    let at = link_local(9_000).await;
    let any = BTreeSet::from([SocketAddr::from((Ipv6Addr::UNSPECIFIED, 9_000))]);
    let listener = Network::builder("scope")
        .with_open_access()
        .with_addresses(any)
        .with_discovery(no_auto_bootstrap());
    let listener = listener.build().await.expect("a node");
    // One dialler uses every interface; the other's socket is itself bound to an address with a
    // scope.
    let mut own = at;
    own.set_port(0);
    for from in [BTreeSet::new(), BTreeSet::from([own])] {
        let dialler = Network::builder("scope")
            .with_open_access()
            .with_addresses(from)
            .with_discovery(no_auto_bootstrap());
        let dialler = dialler.build().await.expect("a node");
        let met = soon(dialler.discovery().sync_with((listener.local().id(), at))).await;
        assert_eq!(met, Ok(()), "dialled {at}");
        assert!(
            !dialler.local().addr().to_string().contains('%'),
            "addresses with a scope are not advertised"
        );
    }
}

/// A process that is out of file descriptors can still dial with its existing sockets.
#[tokio::test]
async fn a_node_without_free_file_descriptors_still_dials() {
    if !in_namespace(
        "a_node_without_free_file_descriptors_still_dials",
        "ip link set lo up && ulimit -n 256",
    ) {
        return;
    }
    let [a, b] =
        [0; 2].map(|_| Network::builder("files").with_discovery(no_auto_bootstrap()).build());
    let (a, b) = (a.await.expect("a node"), b.await.expect("a node"));
    let mut files = Vec::new();
    while let Ok(file) = File::open("/dev/null") {
        files.push(file);
        assert!(files.len() < 100_000, "there is a limit");
    }
    assert_eq!(soon(a.discovery().sync_with(b.local().addr())).await, Ok(()));
}

#[tokio::test]
async fn a_port_is_free_when_its_node_has_shut_down() {
    // A process that another test is starting would hold a copy of the socket.
    if !in_own_process(module_path!(), "a_port_is_free_when_its_node_has_shut_down") {
        return;
    }
    let id = NetworkId::random();
    let other =
        Network::builder(id).with_discovery(no_auto_bootstrap()).build().await.expect("a node");
    let build = |at: SocketAddr| {
        Network::builder(id).with_addresses([at]).with_discovery(no_auto_bootstrap())
    };
    let at = reserved_addr();
    for _ in 0..30 {
        let node = build(at).build().await.expect("the port is free");
        assert!(node.local().addr().addrs.contains(&at));
        soon(node.discovery().sync_with(other.local().addr())).await.expect("the nodes connect");
        soon(node.shutdown()).await;
    }
}

#[tokio::test]
async fn a_node_waits_for_a_port_that_is_being_released() {
    // A process that another test is starting would hold a copy of the socket.
    if !in_own_process(module_path!(), "a_node_waits_for_a_port_that_is_being_released") {
        return;
    }
    let at = reserved_addr();
    let held = UdpSocket::bind(at).expect("a socket");
    let build = Network::builder("given-back")
        .with_addresses([at])
        .with_discovery(no_auto_bootstrap())
        .build();
    let mut build = pin!(build);
    assert!((&mut build).now_or_never().is_none(), "the port is still in use");
    drop(held);
    let node = soon(build).await.expect("the port is free");
    assert!(node.local().addr().addrs.contains(&at));
}

#[tokio::test]
async fn port_0_is_refused_in_a_bootstrap_address() {
    let peer = discovery::EndpointAddr::from((
        SecretKey::generate().public(),
        SocketAddr::from(([127, 0, 0, 1], 0)),
    ));
    assert!(peer.to_string().parse::<discovery::EndpointAddr>().is_err());
    let config = discovery::Config::builder().with_bootstrap(&peer);
    let refused = Network::builder("zero").with_discovery(config).build().await;
    let Err(network::Error::Bootstrap(named)) = refused else { panic!("{refused:?}") };
    assert_eq!(named, peer);
}
