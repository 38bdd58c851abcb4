//! Tests collections that require tickets: a reader is disconnected when its ticket expires, unless
//! it is renewed in time.

use std::time::{Duration, Instant};

use mosaik::{
    collections::{CollectionConfig, Map},
    *,
};
use mosaik_testkit::soon;

use crate::common::{Pass, nodes, when_online};

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_is_disconnected_when_its_ticket_expires() -> anyhow::Result<()> {
    let [writing, reading] = nodes().await;
    let (pass, id) = (Pass::new("collections.tickets"), StoreId::random());
    let config = || CollectionConfig::default().require_ticket(pass);
    writing.discovery().add_ticket(pass.ticket())?;
    let map = when_online!(Map::<String, u64>::new_with_config(&writing, id, config()));
    soon(map.insert("a".into(), 1)).await?;

    let (begun, life) = (Instant::now(), mosaik_testkit::scaled(Duration::from_secs(8)));
    let renewed = life + Duration::from_secs(2);
    reading.discovery().add_ticket(pass.valid_for(life))?;
    let reader = when_online!(Map::<String, u64>::reader_with_config(&reading, id, config()));
    assert_eq!(reader.get("a"), Some(1));
    reading.discovery().replace_ticket(pass.valid_for(renewed))?;
    soon(reader.when().offline()).await;
    let after = begun.elapsed();
    assert!(
        after >= renewed - Duration::from_millis(100),
        "disconnected after {after:?}, but the ticket is valid for {renewed:?}"
    );

    // Writes made in the meantime arrive once the reader has a new ticket.
    soon(map.insert("b".into(), 2)).await?;
    assert_eq!(reader.get("b"), None);
    reading.discovery().replace_ticket(pass.ticket())?;
    soon(reader.when().online()).await;
    soon(reader.when().reaches(map.version())).await;
    assert_eq!(reader.get("b"), Some(2));
    Ok(())
}
