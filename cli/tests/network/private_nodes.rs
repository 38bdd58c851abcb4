//! LINK-30: commands without credentials stay on their host.

use mosaik::{Network, SecretKey};
use mosaik_testkit::{alone::in_own_namespace, soon};

use crate::host::Host;

/// Gives the test's own namespace the addresses that nodes take for other hosts.
const SETUP: &str = "ip link set lo up && ip route add local 192.0.2.0/24 dev lo";

#[tokio::test]
async fn an_option_for_other_hosts_needs_credentials() {
    if !in_own_namespace(module_path!(), "an_option_for_other_hosts_needs_credentials", SETUP) {
        return;
    }
    let (host, denied) = (Host::new(), SecretKey::generate().public());
    for (words, cause) in [
        // A deny list is no credential.
        (&*format!("serve data --deny {denied} --listen 0.0.0.0:0"), "0.0.0.0:0"),
        ("serve data --http 0.0.0.0:0 --token-file http.token", "--http"),
        ("serve data --metrics 0.0.0.0:9400", "--metrics"),
        ("node -n shop --data-dir data --metrics 0.0.0.0:9400", "--metrics"),
        ("get stock -n shop -b 192.0.2.1:4400", "192.0.2.1:4400"),
        ("top --once -n shop -b 192.0.2.1:4400", "192.0.2.1:4400"),
    ] {
        soon(host.run(words)).await.fails(2, &[cause, "mosaik secret generate"]);
        assert!(!host.0.join("data").exists(), "{words}");
    }
}

#[test]
fn the_default_address_and_a_bare_metrics_port_are_on_loopback() {
    let test = "the_default_address_and_a_bare_metrics_port_are_on_loopback";
    if !in_own_namespace(module_path!(), test, SETUP) {
        return;
    }
    let host = Host::new();
    let node = host.start("node -n shop --json --metrics 9400");
    node.wait_for_line("started");
    // The namespace has no other process, so a socket on all interfaces is all that could conflict.
    assert!(std::net::UdpSocket::bind("127.0.0.1:4400").is_err());
    assert!(std::net::TcpStream::connect("127.0.0.1:9400").is_ok());
    assert!(std::net::UdpSocket::bind("192.0.2.1:4400").is_ok());
    assert!(std::net::TcpStream::connect("192.0.2.1:9400").is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_guest_without_settings_reaches_the_private_and_the_open_nodes_of_its_user() {
    for is_open in [false, true] {
        let host = Host::new();
        let builder = host.builder("till");
        let builder = if is_open { builder.with_open_access() } else { builder };
        let _till: Network = builder.build().await.unwrap();
        host.expect_output("top --once", 0, &["till"]).await;
    }
}
