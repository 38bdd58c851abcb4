//! Tests a node that opens thousands of streams.

use mosaik::*;
use mosaik_testkit::eventually;

use crate::common::{known_entry, nodes};

/// Signing costs more for a larger entry, so streams that are opened or closed in a row share a
/// signature.
#[tokio::test]
async fn streams_that_are_opened_in_a_row_are_signed_together() -> anyhow::Result<()> {
    let [a, b] = nodes().await;
    let names: Vec<_> = (0..500).map(|n| StreamId::from(format!("stream {n}"))).collect();
    let before = a.discovery().me().update_version();
    let open = |stream: &StreamId| a.streams().producer::<u64>().with_stream_id(*stream).build();
    let producers: Vec<_> = names.iter().map(open).collect::<Result<_, _>>()?;
    let me = a.discovery().me();
    assert!(names.iter().all(|stream| me.produces(stream)), "all are listed when they are open");
    assert_eq!(a.discovery().catalog().local(), &me);
    let versions = me.update_version().counter - before.counter;
    assert!(versions < 10, "{versions} signatures");
    let theirs = || known_entry(&a, &b);
    eventually(|| names.iter().all(|stream| theirs().produces(stream))).await;

    drop(producers);
    let me = a.discovery().me();
    assert!(me.streams().is_empty());
    let versions = me.update_version().counter - before.counter;
    assert!(versions < 20, "{versions} signatures");
    eventually(|| theirs().streams().is_empty()).await;
    Ok(())
}
