//! Tests that `feed` and `insert` return immediately and follow the discovery core's rules.

use std::time::Duration;

use mosaik::{
    proto::{crypto::SecretKey, discovery::LocalEntry, time::UnixMillis},
    *,
};
use mosaik_testkit::soon;

use crate::{
    common::{discover_all, event, isolated_nodes, no_auto_bootstrap, node},
    discovery::departure::{departed, purging_pair},
};

#[tokio::test]
async fn feed_applies_the_configured_clock_drift_limit() {
    let id = NetworkId::random();
    let wall = UnixMillis(chrono::Utc::now().timestamp_millis() as u64 + 20_000);
    let ahead = LocalEntry::new(id, SecretKey::generate(), wall).signed().clone();
    let strict = node(id, no_auto_bootstrap().with_max_time_drift(Duration::from_secs(5))).await;
    let taken = strict.discovery().feed(ahead.clone());
    tokio::time::sleep(Duration::from_millis(200)).await;
    let shown = strict.discovery().catalog().get(&ahead.id()).is_some();
    assert_eq!((taken, shown), (false, false), "(taken, shown)");
}

#[tokio::test]
async fn feed_does_not_revive_departed_peers() {
    let [a, b] = isolated_nodes(NetworkId::random()).await;
    let mut events = a.discovery().events();
    discover_all([&a, &b]).await;
    let last = b.discovery().me();
    soon(b.shutdown()).await;
    event(&mut events, departed).await;
    let taken = a.discovery().feed(last.clone());
    tokio::time::sleep(Duration::from_millis(200)).await;
    let shown = a.discovery().catalog().get(&last.id()).is_some();
    assert_eq!((taken, shown), (false, false), "(taken, shown)");
}

#[tokio::test]
async fn a_purged_version_is_not_admitted_again_by_feed() {
    let (a, b, _) = purging_pair().await;
    let mut events = a.discovery().events();
    discover_all([&a, &b]).await;
    event(&mut events, departed).await;
    let taken = a.discovery().feed(b.discovery().me());
    let shown = a.discovery().catalog().get(&b.local().id()).is_some();
    assert_eq!((taken, shown), (false, false), "(taken, shown)");
}
