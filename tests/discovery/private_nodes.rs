//! LINK-30: the settings with which a node starts, and whom it then admits.

use std::{fs, net::SocketAddr};

use mosaik::{
    Network, NetworkBuilder, NetworkId, SecretKey, discovery::EndpointAddr, inspect::Inspection,
    network::Error,
};
use mosaik_testkit::{TempDir, alone::in_own_namespace, reserved_addr, soon};

use crate::common::{Pass, no_auto_bootstrap};

const SECRET: &str = "h4Kq0v9ZpX2mWc7tRb1LsE8d";
/// Gives the test's own namespace the addresses that nodes take for other hosts.
const SETUP: &str = "ip link set lo up && ip route add local 192.0.2.0/24 dev lo";

type Setting = fn(NetworkBuilder) -> NetworkBuilder;

fn builder(id: NetworkId) -> NetworkBuilder {
    Network::builder(id).with_discovery(no_auto_bootstrap())
}

async fn start(builder: NetworkBuilder) -> Network {
    soon(builder.build()).await.expect("a node")
}

async fn admits(node: &Network, peer: &Network) -> bool {
    soon(peer.discovery().sync_with(node.local().addr())).await.is_ok()
}

fn outside(port: u16) -> SocketAddr {
    ([192, 0, 2, 1], port).into()
}

/// Asserts that the start fails for this cause, and that the error has both ways out.
async fn assert_needs_credentials(builder: NetworkBuilder, cause: &str) {
    let error = soon(builder.build()).await.expect_err(cause);
    assert!(matches!(error, Error::NoCredentials(_)), "{cause}: {error}");
    for text in [cause, "mosaik secret generate", "MOSAIK_SECRET_FILE=", "MOSAIK_OPEN_ACCESS=on"] {
        assert!(error.to_string().contains(text), "{text}: {error}");
    }
}

#[tokio::test]
async fn a_setting_for_other_hosts_needs_credentials() {
    if !in_own_namespace(module_path!(), "a_setting_for_other_hosts_needs_credentials", SETUP) {
        return;
    }
    let settings: &[(&str, Setting)] = &[
        ("seed.invalid", |it| it.with_bootstrap("seed.invalid:4400")),
        ("192.0.2.1:4400", |it| it.with_bootstrap("192.0.2.1:4400")),
        ("192.0.2.1:4400", |it| it.with_bootstrap("tcp://192.0.2.1:4400")),
        ("192.0.2.1:4400", |it| {
            it.with_bootstrap(EndpointAddr::new(SecretKey::generate().public(), [outside(4400)]))
        }),
        ("0.0.0.0:0", |it| it.with_addresses(SocketAddr::from(([0, 0, 0, 0], 0)))),
        ("192.0.2.1:0", |it| it.with_addresses(outside(0))),
        ("192.0.2.1:0", |it| it.with_tcp_address(outside(0))),
        ("192.0.2.1:4400", |it| it.with_external_addr(outside(4400))),
        ("mDNS", |it| it.with_mdns(true)),
        ("port mapping", |it| it.with_port_mapping(true)),
        #[cfg(feature = "dht")]
        ("the DHT", |it| it.with_dht(mosaik::Dht::at(["192.0.2.1:6881"]))),
    ];
    let home = TempDir::new();
    for (cause, setting) in settings {
        let builder = builder(NetworkId::random()).with_data_dir(home.join("data"));
        assert_needs_credentials(setting(builder), cause).await;
        assert!(!home.join("data").exists(), "{cause}");
    }
}

#[tokio::test]
async fn a_saved_member_on_another_host_needs_credentials() {
    let test = "a_saved_member_on_another_host_needs_credentials";
    let lan = "ip link set lo up && ip link add eth0 type veth peer name eth1 \
               && ip addr add 198.51.100.1/24 dev eth0 && ip link set eth0 up && ip link set eth1 up";
    if !in_own_namespace(module_path!(), test, lan) {
        return;
    }
    let (dir, member) = (TempDir::new(), SecretKey::generate().public());
    let durable = || builder("shop".into()).with_data_dir(dir.path());
    let saved = format!("{member}@192.0.2.1:4400\n");
    dir.write("peers", &saved);
    assert_needs_credentials(durable(), saved.trim_end()).await;
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    assert_eq!(fs::read_to_string(dir.join("peers")).unwrap(), saved);
    soon(start(durable().with_secret(SECRET)).await.shutdown()).await;

    // A node that binds all interfaces lists loopback too.
    let with_loopback = |ip| format!("{member}@127.0.0.1:4400,{ip}:4400\n");
    dir.write("peers", with_loopback("198.51.100.2"));
    assert_needs_credentials(durable(), "@198.51.100.2:4400").await;

    // Neither a peer that was in no group nor a member of this host is lost on loopback, even if the
    // host was in another network then.
    for line in [format!("peer {saved}"), with_loopback("198.51.100.1"), with_loopback("192.0.2.1")]
    {
        let dir = TempDir::new();
        dir.write("peers", line);
        soon(start(builder("shop".into()).with_data_dir(dir.path())).await.shutdown()).await;
    }
}

#[tokio::test]
async fn credentials_or_open_access_let_a_node_leave_its_host() {
    let test = "credentials_or_open_access_let_a_node_leave_its_host";
    if !in_own_namespace(module_path!(), test, SETUP) {
        return;
    }
    let settings: [Setting; 4] = [
        |it| it.with_secret(SECRET),
        |it| it.require_ticket(Pass::new("pass")),
        |it| it.with_admission(|_| false),
        NetworkBuilder::with_open_access,
    ];
    for setting in settings {
        let node = start(setting(builder(NetworkId::random()).with_addresses(outside(0)))).await;
        assert!(node.local().addr().addrs.iter().any(|addr| addr.ip() == outside(0).ip()));
    }
}

#[tokio::test]
async fn local_settings_need_no_credentials() {
    if !in_own_namespace(module_path!(), "local_settings_need_no_credentials", SETUP) {
        return;
    }
    let settings: &[Setting] = &[
        |it| it.with_bootstrap(EndpointAddr::from(SecretKey::generate().public())),
        |it| it.with_bootstrap(reserved_addr().to_string()),
        |it| it.with_bootstrap(format!("localhost:{}", reserved_addr().port())),
        #[cfg(feature = "prometheus")]
        |it| it.with_prometheus_addr(outside(reserved_addr().port())),
    ];
    for setting in settings {
        assert!(start(setting(builder(NetworkId::random()))).await.admission().is_private());
    }
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_private_node_binds_only_loopback() {
    let node = start(builder(NetworkId::random())).await;
    let addrs = node.local().addr().addrs;
    assert!(addrs.iter().all(|addr| addr.ip().is_loopback()), "{addrs:?}");
    let port = addrs.iter().find(|addr| addr.is_ipv4()).expect("an address").port();
    std::net::UdpSocket::bind(("127.0.0.9", port)).expect("the port is free on other addresses");
}

#[tokio::test]
async fn a_private_node_refuses_an_open_one() {
    let id = NetworkId::random();
    let node = start(builder(id)).await;
    assert!(!admits(&node, &start(builder(id).with_open_access()).await).await);
    assert!(admits(&node, &start(builder(id)).await).await);
}

#[tokio::test]
async fn forgetting_the_tickets_opens_only_a_node_with_open_access() {
    let id = NetworkId::random();
    for (builder_of_node, opens) in [(builder(id), false), (builder(id).with_open_access(), true)] {
        let node = start(builder_of_node.require_ticket(Pass::new("pass"))).await;
        node.admission().forget_tickets();
        let stranger = start(builder(id).with_open_access()).await;
        assert_eq!(admits(&node, &stranger).await, opens);
    }
}

#[tokio::test]
async fn every_admission_predicate_must_hold() {
    let id = NetworkId::random();
    let open = || start(builder(id).with_open_access());
    let peers = [open().await, open().await, open().await];
    let [first, second, _] = peers.each_ref().map(|peer| peer.local().id());
    let node = builder(id).with_admission(move |peer| peer.id() != first);
    let node = start(node.with_admission(move |peer| peer.id() != second)).await;
    for (peer, is_admitted) in peers.iter().zip([false, false, true]) {
        assert_eq!(admits(&node, peer).await, is_admitted);
    }
}

#[tokio::test]
async fn a_setting_that_would_discard_a_restriction_fails_the_start() {
    let node = || builder(NetworkId::random());
    let guarded = node().with_inspection(Inspection::with_ticket(Pass::new("staff")));
    for (builder, method) in [
        (node().with_secret_file("a").with_secret_file("b"), "with_secret_file"),
        (guarded.with_inspection(Inspection::anybody()), "with_inspection"),
    ] {
        let error = builder.build().await.expect_err(method);
        assert!(matches!(error, Error::RepeatedRestriction(named) if named == method), "{error}");
    }
}
