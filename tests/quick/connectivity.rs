//! The ways in which nodes find and reach each other.

use mosaik::{
    network::{RelayMode, Way},
    *,
};
use mosaik_testkit::{eventually, reserved_addr};

use crate::nodes::{assert_delivers, isolated, start};

fn way(from: &Network, to: &Network) -> Option<Way> {
    from.reachability().links.get(&to.local().id()).copied()
}

#[tokio::test]
async fn nodes_on_one_host_meet_without_configuration() {
    let id = NetworkId::random();
    let (a, b) = (start(Network::builder(id)).await, start(Network::builder(id)).await);
    assert_delivers(&a, &b).await;
}

#[tokio::test]
async fn nodes_without_addresses_meet_through_a_relay() {
    let id = NetworkId::random();
    let relay = start(isolated(id)).await;
    let hidden =
        || isolated(id).with_relay_mode(RelayMode::Only).with_bootstrap(relay.local().addr());
    let (a, b) = (start(hidden()).await, start(hidden()).await);
    assert_delivers(&a, &b).await;
    eventually(|| way(&a, &b) == Some(Way::Relayed { by: relay.local().id() })).await;
}

#[tokio::test]
async fn a_node_connects_over_tcp() {
    let (id, addr) = (NetworkId::random(), reserved_addr());
    let seed = start(isolated(id).with_tcp_address(addr)).await;
    let node = isolated(id).with_tcp_only(true).with_bootstrap(format!("tcp://{addr}"));
    let node = start(node).await;
    assert_delivers(&seed, &node).await;
    eventually(|| way(&node, &seed) == Some(Way::Tcp)).await;
}

#[cfg(feature = "dht")]
#[tokio::test]
async fn nodes_meet_through_a_dht() -> anyhow::Result<()> {
    let localhost = std::net::Ipv4Addr::LOCALHOST;
    let dht = driver::book::mainline::Testnet::builder(3).bind_address(localhost).build()?;
    let id = NetworkId::random();
    let node = || {
        isolated(id)
            .with_open_access()
            .with_addresses((localhost, 0))
            .with_dht(Dht::at(&dht.bootstrap))
    };
    let (a, b) = (start(node()).await, start(node()).await);
    assert_delivers(&a, &b).await;
    Ok(())
}
