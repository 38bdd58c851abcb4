//! REACH-34: a node that is bound to loopback connects to no other host.

use std::{net::SocketAddr, time::Duration};

use futures::future::join;
use mosaik::{
    Network, NetworkBuilder, discovery::EndpointAddr, driver::book::Books, network::RelayMode,
};
use mosaik_sim::Cluster;
use mosaik_testkit::{
    alone::{in_own_namespace, in_own_process},
    eventually, soon,
};

use crate::common::{log, simulated_nodes::Nodes};

/// Makes addresses reachable that no interface has, so that nodes take them for other hosts.
const SETUP: &str = "ip link set lo up && ip route add local 192.0.2.0/24 dev lo";

fn outside(host: u8) -> SocketAddr {
    ([192, 0, 2, host], 0).into()
}

fn on_loopback() -> NetworkBuilder {
    Network::builder("loopback")
        .with_open_access()
        .with_books(Books::isolated())
        .with_addresses(([127, 0, 0, 1], 0))
}

/// Starts a node on loopback, whose local seed relays for a remote node that accepts TCP. Returns
/// whether the first can reach the remote one, and the reverse. `configure` gets the seed's TCP name.
async fn connects(
    mode: RelayMode,
    configure: fn(NetworkBuilder, &str) -> NetworkBuilder,
) -> (bool, bool) {
    let seed = on_loopback().with_tcp_address(outside(1)).build().await.expect("a node");
    let name = format!("tcp://{}", seed.reachability().tcp.first().expect("a listener"));
    let remote = on_loopback().with_tcp_only(true).with_tcp_address(outside(2));
    let remote = remote.with_relay_mode(mode).with_bootstrap(&*name).build().await.expect("a node");
    let local = on_loopback().with_bootstrap(seed.local().addr());
    let local = configure(local, &name).build().await.expect("a node");
    let reaches = async |from: &Network, to: &Network| {
        let peer = to.local().id();
        eventually(|| from.discovery().catalog().get(&peer).is_some()).await;
        from.discovery().sync_with(EndpointAddr::new(peer, [])).await.is_ok()
    };
    soon(join(reaches(&local, &remote), reaches(&remote, &local))).await
}

#[tokio::test]
async fn only_a_tcp_setting_beyond_loopback_leaves_the_host() {
    if !in_own_namespace(
        module_path!(),
        "only_a_tcp_setting_beyond_loopback_leaves_the_host",
        SETUP,
    ) {
        return;
    }
    let check = async |mode| {
        assert_eq!(connects(mode, |it, seed| it.with_bootstrap(seed)).await, (true, true));
        assert_eq!(connects(mode, |it, _| it.with_tcp_address(outside(3))).await, (true, true));
        assert_eq!(connects(mode, |it, _| it).await, (false, false), "{mode:?}");
    };
    join(check(RelayMode::Auto), check(RelayMode::Only)).await;
}

#[test]
fn each_skipped_seed_is_logged_once() {
    if !in_own_process(module_path!(), "each_skipped_seed_is_logged_once") {
        return;
    }
    log::record_info();
    let mut sim = Cluster::empty(1);
    let remote = sim.start_node(|builder| builder).addr();
    let seeds = [remote.to_string(), "192.0.2.1:4400".into(), "127.0.0.1:1".into()];
    sim.start_node(move |it| it.with_addresses(([127, 0, 0, 1], 0)).with_bootstrap(seeds.clone()));
    sim.pass(Duration::from_secs(30));
    assert_eq!(log::lines("this node is bound to loopback"), 2);
}
