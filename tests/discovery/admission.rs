//! Tests admission control: links are allowed by key and peer entry, and the rules can change at
//! run time.

use std::time::Duration;

use mosaik::{
    network::{Error, LimitsError, LinkLimits},
    *,
};
use mosaik_testkit::{eventually, soon};

use crate::common::{
    Data2, Pass, isolated_nodes, no_auto_bootstrap, node, streams::assert_delivers,
};

fn linked(a: &Network, b: &Network) -> bool {
    a.discovery().catalog().rtt(&b.local().id()).is_some()
}

/// Returns true if `from` synchronizes its catalog with `to` within this many seconds.
async fn syncs_within(seconds: u64, from: &Network, to: &Network) -> bool {
    let sync = from.discovery().sync_with(to.local().addr());
    matches!(tokio::time::timeout(Duration::from_secs(seconds), sync).await, Ok(Ok(())))
}

/// LINK-14: a denied peer is disconnected immediately and refused whichever side dials. It
/// reconnects once it is allowed again.
#[tokio::test]
async fn a_denied_peer_is_refused_until_it_is_allowed() -> Result<(), discovery::Error> {
    let [a, b] = isolated_nodes(NetworkId::random()).await;
    soon(a.discovery().sync_with(b.local().addr())).await?;
    let producer = a.streams().produce::<Data2>();
    let mut consumer = b.streams().consume::<Data2>();
    soon(producer.when().subscribed()).await;

    a.admission().deny(b.local().id());
    soon(producer.when().unsubscribed()).await;
    eventually(|| !linked(&a, &b) && !linked(&b, &a)).await;
    assert!(!syncs_within(2, &b, &a).await, "a denied peer is refused");
    assert!(!linked(&a, &b) && producer.consumers().next().is_none());

    a.admission().forgive(b.local().id());
    soon(producer.when().subscribed()).await;
    assert_delivers(&producer, &mut consumer, Data2(7)).await;
    Ok(())
}

/// An admission predicate is evaluated at the handshake, and again when the peer's entry changes.
#[tokio::test]
async fn the_admission_predicate_is_rechecked_when_an_entry_changes() -> Result<(), discovery::Error>
{
    let id = NetworkId::random();
    let badge = |peer: &discovery::PeerEntry| peer.tags().contains(&"badge".into());
    let builder = Network::builder(id).with_discovery(no_auto_bootstrap()).with_admission(badge);
    let (guarded, visitor) =
        (builder.build().await.expect("starts"), node(id, no_auto_bootstrap()).await);
    guarded.discovery().dial(visitor.local().addr()).await;
    assert!(!syncs_within(1, &visitor, &guarded).await);
    assert!(!linked(&guarded, &visitor));

    visitor.discovery().add_tags("badge")?;
    soon(visitor.discovery().sync_with(guarded.local().addr())).await?;
    assert!(linked(&guarded, &visitor));

    visitor.discovery().remove_tags("badge")?;
    eventually(|| !linked(&guarded, &visitor)).await;
    // A predicate that panics refuses the peer without stopping the node.
    guarded.admission().require(|_| panic!("deliberate"));
    visitor.discovery().add_tags("badge")?;
    let other = node(id, no_auto_bootstrap()).await;
    assert!(!syncs_within(1, &other, &guarded).await);
    guarded.admission().require(|_| true);
    soon(other.discovery().sync_with(guarded.local().addr())).await?;
    Ok(())
}

/// LINK-15: lowering the link limit keeps existing links, and refuses new ones until it is raised.
#[tokio::test]
async fn a_lower_link_limit_refuses_only_new_peers() -> anyhow::Result<()> {
    let id = NetworkId::random();
    let few = LinkLimits { links: 2, ..LinkLimits::default() };
    let nonsense = LinkLimits { links: 0, ..few };
    let refused = Network::builder(id).with_link_limits(nonsense).build().await;
    assert!(matches!(refused, Err(Error::LinkLimits(LimitsError::TooLow { limit: "links", .. }))));

    let a = Network::builder(id)
        .with_discovery(no_auto_bootstrap())
        .with_link_limits(few)
        .build()
        .await?;
    assert_eq!(a.admission().limits(), few);
    let [b, c, d] = isolated_nodes(id).await;
    for visitor in [&b, &c] {
        soon(visitor.discovery().sync_with(a.local().addr())).await?;
    }
    assert!(a.admission().set_limits(nonsense).is_err());
    assert_eq!(a.admission().limits(), few, "nothing changed");
    a.admission().set_limits(LinkLimits { links: 1, ..few })?;
    assert!(!syncs_within(1, &d, &a).await, "the link limit is reached");
    assert!(!linked(&a, &d) && linked(&a, &b) && linked(&a, &c), "existing links are kept");
    a.admission().set_limits(LinkLimits::default())?;
    soon(d.discovery().sync_with(a.local().addr())).await?;
    assert!(linked(&a, &d));
    Ok(())
}

/// TKT-06: if tickets are required, a link lasts while its peer has a valid or renewed one. A peer
/// without a ticket learns nothing.
#[tokio::test]
async fn links_close_when_their_tickets_expire() -> anyhow::Result<()> {
    let (id, pass) = (NetworkId::random(), Pass::new("admission"));
    let guarded = Network::builder(id)
        .with_discovery(no_auto_bootstrap())
        .require_ticket(pass)
        .build()
        .await?;
    let inside = node(id, no_auto_bootstrap()).await;
    soon(guarded.discovery().sync_with(inside.local().addr())).await.expect_err("no ticket yet");
    assert!(inside.discovery().catalog().get(&guarded.local().id()).is_none());

    let life = mosaik_testkit::scaled(Duration::from_secs(8));
    let renewed = life + Duration::from_secs(2);
    inside.discovery().add_ticket(pass.valid_for(life))?;
    soon(inside.discovery().sync_with(guarded.local().addr())).await?;
    assert!(linked(&guarded, &inside));
    let before = std::time::Instant::now();
    inside.discovery().replace_ticket(pass.valid_for(renewed))?;
    eventually(|| !linked(&guarded, &inside)).await;
    let after = before.elapsed();
    assert!(
        after >= renewed - Duration::from_millis(100),
        "disconnected after {after:?}, but the ticket is valid for {renewed:?}"
    );

    inside.discovery().replace_ticket(pass.ticket())?;
    soon(inside.discovery().sync_with(guarded.local().addr())).await?;
    guarded.admission().forget_tickets();
    inside.discovery().remove_tickets_of(pass.class)?;
    let other = node(id, no_auto_bootstrap()).await;
    soon(other.discovery().sync_with(guarded.local().addr())).await?;
    assert!(linked(&guarded, &inside));
    Ok(())
}
