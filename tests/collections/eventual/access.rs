//! Tickets and zones decide who receives and changes the content.

use mosaik::{collections::eventual::Set, proto::why::Reason, tickets::Zone, *};
use mosaik_testkit::soon;

use super::diagnosed;
use crate::common::{Pass, known_entry, nodes};

#[tokio::test]
async fn only_peers_with_a_ticket_merge() -> anyhow::Result<()> {
    let [guarded, guest] = nodes().await;
    let pass = Pass::new("eventual");
    let config = CollectionConfig::default().require_ticket(pass);
    let inside = Set::<u8>::new_with_config(&guarded, "set", config);
    let outside = Set::<u8>::new(&guest, "set");
    let dots = [soon(inside.insert(1)).await?, soon(outside.insert(2)).await?];
    let refuses = |why: &proto::why::Why| {
        why.reasons().any(|it| matches!(it, Reason::NotAllowed | Reason::Refused(_)))
    };
    diagnosed(&guarded, "set", refuses).await;
    assert!(inside.iter().eq([1]) && outside.iter().eq([2]));

    pass.grant([&guest]);
    soon(inside.when().reaches(dots[1])).await;
    soon(outside.when().reaches(dots[0])).await;

    // Losing the ticket ends the exchange, and undoes no write.
    guest.discovery().remove_tickets_of(pass.class)?;
    diagnosed(&guarded, "set", refuses).await;
    assert!(inside.iter().eq([1, 2]));
    Ok(())
}

#[tokio::test]
async fn a_collection_in_a_zone_is_hidden_from_other_peers() -> anyhow::Result<()> {
    let [a, b, outsider] = nodes().await;
    let pass = Pass::new("eventual.zone");
    pass.grant([&a, &b]);
    let config = || CollectionConfig::default().in_zone(&Zone::new("lab", pass));
    let [first, second, third] =
        [&a, &b, &outsider].map(|node| Set::<u8>::new_with_config(node, "set", config()));
    let dot = soon(first.insert(1)).await?;
    soon(second.when().reaches(dot)).await;
    soon(outsider.discovery().sync_with(a.local().addr())).await?;
    assert!(third.is_empty() && !known_entry(&a, &outsider).is_in(first.group_id()));
    assert!(soon(a.inspect()).await.expect("a report").topics.is_empty());
    Ok(())
}
