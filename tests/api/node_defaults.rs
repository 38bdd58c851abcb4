//! Tests the builders of settings, the node-wide defaults and the catalog watch.

use std::time::Duration;

use mosaik::{
    collections::Map,
    groups::{ConsensusConfig, InvalidTiming},
    streams::Backoff,
    *,
};
use mosaik_testkit::{eventually, soon};

use crate::common::{counter::fast_elections, discover_all, is_ready, unconnected_nodes};

#[test]
#[expect(deprecated, reason = "the deprecated setters must keep working")]
fn the_consensus_builder_sets_each_field_and_checks_the_result() {
    let secs = Duration::from_secs;
    let built = ConsensusConfig::builder()
        .with_heartbeat_interval(secs(1))
        .with_heartbeat_jitter(secs(2))
        .with_max_missed_heartbeats(3)
        .with_election_timeout(secs(4))
        .with_election_timeout_jitter(secs(5))
        .with_bootstrap_delay(secs(6))
        .with_forward_timeout(secs(7))
        .with_query_timeout(secs(8))
        .with_command_timeout(secs(9))
        .with_dead_voter_timeout(secs(10))
        .with_leave_timeout(secs(11))
        .build();
    let expected = ConsensusConfig {
        heartbeat_interval: secs(1),
        heartbeat_jitter: secs(2),
        max_missed_heartbeats: 3,
        election_timeout: secs(4),
        election_timeout_jitter: secs(5),
        bootstrap_delay: secs(6),
        forward_timeout: secs(7),
        query_timeout: secs(8),
        command_timeout: secs(9),
        dead_voter_timeout: secs(10),
        leave_timeout: secs(11),
    };
    assert_eq!(built.as_ref(), Ok(&expected));
    let invalid = ConsensusConfig::builder().with_heartbeat_interval(Duration::ZERO).build();
    assert_eq!(invalid, Err(InvalidTiming::NoHeartbeat));

    let reluctant = expected.clone().deprioritize_leadership();
    assert_eq!((reluctant.election_timeout, reluctant.bootstrap_delay), (secs(12), secs(18)));
    assert_eq!(expected.clone().deprioritize_leadership_by(0), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_defaults_of_a_node_reach_its_groups_collections_and_consumers() -> anyhow::Result<()> {
    let backoff = Backoff { min: Duration::from_millis(7), max: Duration::from_millis(77) };
    let invalid = ConsensusConfig { forward_timeout: Duration::ZERO, ..fast_elections() };
    let timeout = Duration::from_secs(9);
    let groups = groups::Config::builder().with_consensus_config(invalid);
    let node = Network::builder(NetworkId::random())
        .with_streams(streams::Config::builder().with_backoff(backoff))
        .with_groups(groups.with_handshake_timeout(timeout))
        .with_link_limits(network::LinkLimits::default())
        .build()
        .await?;
    assert_eq!(node.streams().consume::<u8>().config().backoff, backoff);
    assert_eq!(node.admission().limits().handshake_timeout, timeout);

    let map = Map::<u8, u8>::new(&node, "map");
    let blocked = Some(groups::Blocked::Timing(InvalidTiming::NoForwardTimeout));
    eventually(|| map.admin().status().blocked == blocked).await;
    let own = node.groups().with_key(GroupKey::random()).with_consensus_config(fast_elections());
    soon(own.join().when().online()).await;
    Ok(())
}

#[test]
fn with_mdns_discovery_is_with_mdns() {
    let builder = || Network::builder("network");
    assert!(format!("{:?}", builder()).contains("mdns: true"));
    assert!(format!("{:?}", builder().with_mdns_discovery(false)).contains("mdns: false"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_catalog_watch_misses_no_change_and_ends_with_the_node() -> anyhow::Result<()> {
    let nodes = unconnected_nodes::<2>().await;
    let mut watch = nodes[0].discovery().catalog_watch();
    discover_all(&nodes).await;
    // The change happened while nothing was waiting for it.
    assert!(is_ready(watch.changed()));
    assert!(watch.borrow().get(&nodes[1].local().id()).is_some());

    nodes[1].discovery().add_tags("new")?;
    let tagged = |catalog: discovery::Catalog| catalog.peers().any(|it| !it.tags().is_empty());
    while !tagged(watch.borrow()) {
        soon(watch.changed()).await?;
    }
    soon(nodes[0].shutdown()).await;
    assert!(matches!(watch.changed().await, Err(discovery::Error::ShuttingDown)));
    Ok(())
}
