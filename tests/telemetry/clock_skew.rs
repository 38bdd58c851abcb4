//! Hosts with wrong wall clocks work together, and the log says by how much they differ.

use std::sync::atomic::Ordering::Relaxed;

use mosaik::{
    driver::{NetworkBuilder, NetworkOn},
    *,
};
use mosaik_fixtures::skewed_clock::ClockOffset;
use mosaik_testkit::{alone::in_own_process, eventually, soon};

use crate::common::log;

const HOUR: i64 = 3_600;

/// Starts a node whose clock is `ahead` seconds ahead, and that knows the nodes in `known`.
async fn node(
    id: NetworkId,
    ahead: i64,
    known: &[&NetworkOn<ClockOffset>],
) -> (NetworkOn<ClockOffset>, ClockOffset) {
    let clock = ClockOffset::new(ahead);
    let known = known.iter().map(|node| node.local().addr()).collect::<Vec<_>>();
    let config = discovery::Config::builder().no_auto_bootstrap().with_bootstrap(known);
    let builder = NetworkBuilder::new(id).with_runtime(clock.clone()).with_discovery(config);
    (soon(builder.build()).await.expect("a node"), clock)
}

/// DISC-45, DISC-47: a node with a skewed clock is discovered immediately, logs the skew, and stays
/// connected when the clock is corrected.
#[tokio::test]
async fn clock_skew_is_logged_and_does_not_prevent_connections() {
    if !in_own_process(module_path!(), "clock_skew_is_logged_and_does_not_prevent_connections") {
        return;
    }
    log::record_info();
    for (ahead, words) in [
        (-90, "the local clock is 90 s behind"),
        (HOUR, "the local clock is 60 min ahead of"),
        (-2 * HOUR, "the local clock is 2 h behind"),
        (3 * 365 * 24 * HOUR, "the local clock is 3 years ahead of"),
    ] {
        let id = NetworkId::random();
        let (seed, _) = node(id, 0, &[]).await;
        let (right, _) = node(id, 0, &[&seed]).await;
        let (wrong, clock) = node(id, ahead, &[&seed]).await;
        let all = [&seed, &right, &wrong];
        let meet = || all.iter().all(|node| node.discovery().catalog().peers_count() == 2);
        eventually(meet).await;
        eventually(|| log::lines(words) > 0).await;
        clock.0.store(0, Relaxed);
        for (number, node) in all.iter().enumerate() {
            node.discovery().add_tags(Tag::from_usize(number)).expect("room");
        }
        let tagged = |node: &NetworkOn<ClockOffset>| {
            let catalog = node.discovery().catalog();
            catalog.signed_peers().filter(|entry| !entry.tags().is_empty()).count() == 2
        };
        eventually(|| all.iter().all(|node| tagged(node))).await;
        assert!(meet());
        for node in all {
            soon(node.shutdown()).await;
        }
    }
}
