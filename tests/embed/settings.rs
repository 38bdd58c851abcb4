//! Settings that a driver cannot provide.

use mosaik::{
    Wait,
    driver::book::Books,
    embed::{Driver, Network, NetworkBuilder, Threads},
    network::Error,
};
use mosaik_testkit::TempDir;

use super::own_loop::OwnLoop;

#[track_caller]
fn assert_refused(builder: NetworkBuilder, text: &str) {
    let error = builder.build().wait().expect_err("the setting is refused");
    assert!(matches!(error, Error::Unsupported(_)), "{error}");
    assert!(error.to_string().contains(text), "{error}");
}

#[test]
fn features_that_need_threads_are_refused_without_them() {
    let own = OwnLoop::new(Threads::None);
    let dir = TempDir::new();
    assert_refused(own.builder().with_open_access().with_mdns(true), "mDNS needs a thread");
    assert_refused(
        own.builder().with_open_access().with_port_mapping(true),
        "port mapping needs a thread",
    );
    assert_refused(own.builder().with_books(Books::with_host_dir(dir.path())), "address book");
    #[cfg(feature = "prometheus")]
    assert_refused(own.builder().with_prometheus_addr(own.addr()), "Prometheus");
    own.builder().build().wait().expect("a refusal leaves the driver usable");
}

#[test]
fn a_driver_has_one_node_and_one_socket() {
    let own = OwnLoop::new(Threads::None);
    assert_refused(Network::builder("embed"), "Driver::builder");
    assert_refused(own.builder().with_addresses(([127, 0, 0, 1], 0)), "with_addresses");
    let unbound = Driver::new(([127, 0, 0, 1], 0).into(), Threads::None);
    assert_refused(unbound.builder("embed"), "local_addr");
    let tcp = own.builder().with_tcp_address(([127, 0, 0, 1], 0).into()).build().wait();
    assert!(tcp.unwrap_err().to_string().contains("TCP needs"));

    let _network = own.builder().with_addresses(own.addr()).build().wait().unwrap();
    assert_refused(own.builder(), "already started a node");
}
