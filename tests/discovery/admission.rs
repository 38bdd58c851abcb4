//! Tests admission control: links are allowed by key and peer entry, and the rules can change at
//! run time.

use std::time::Duration;

use mosaik::{
    driver::Network,
    network::{Error, LimitsError, LinkLimits},
    *,
};
use mosaik_sim::Cluster;

use crate::common::{
    Data2, Pass, no_auto_bootstrap, simulated_nodes::Nodes, streams::assert_delivers,
};

fn linked(a: &Network, b: &Network) -> bool {
    a.discovery().catalog().rtt(&b.local().id()).is_some()
}

/// Returns true if `from` synchronizes its catalog with `to` within two seconds.
fn syncs(sim: &mut Cluster, from: &Network, to: &Network) -> bool {
    let sync = from.discovery().sync_with(to.local().addr());
    sim.within(Duration::from_secs(2), sync) == Some(Ok(()))
}

/// LINK-14: a denied peer is disconnected immediately and refused whichever side dials. It
/// reconnects once it is allowed again.
#[test]
fn a_denied_peer_is_refused_until_it_is_allowed() -> Result<(), discovery::Error> {
    let mut sim = Cluster::empty(1);
    let [a, b] = sim.isolated();
    sim.wait(a.discovery().sync_with(b.local().addr()))?;
    let producer = a.streams().produce::<Data2>();
    let mut consumer = b.streams().consume::<Data2>();
    sim.wait(producer.when().subscribed());

    a.admission().deny(b.local().id());
    sim.wait(producer.when().unsubscribed());
    sim.wait_until(|| !linked(&a, &b) && !linked(&b, &a));
    assert!(!syncs(&mut sim, &b, &a), "a denied peer is refused");
    assert!(!linked(&a, &b) && producer.consumers().next().is_none());

    a.admission().forgive(b.local().id());
    sim.wait(producer.when().subscribed());
    sim.wait(assert_delivers(&producer, &mut consumer, Data2(7)));
    Ok(())
}

/// An admission predicate is evaluated at the handshake, and again when the peer's entry changes.
#[test]
fn the_admission_predicate_is_rechecked_when_an_entry_changes() -> Result<(), discovery::Error> {
    let mut sim = Cluster::empty(1);
    let badge = |peer: &discovery::PeerEntry| peer.tags().contains(&"badge".into());
    let guarded = sim
        .start_node(move |builder| {
            builder.with_discovery(no_auto_bootstrap()).with_admission(badge)
        })
        .network;
    let visitor = sim.node(no_auto_bootstrap());
    sim.wait(guarded.discovery().dial(visitor.local().addr()));
    assert!(!syncs(&mut sim, &visitor, &guarded));
    assert!(!linked(&guarded, &visitor));

    visitor.discovery().add_tags("badge")?;
    sim.wait(visitor.discovery().sync_with(guarded.local().addr()))?;
    assert!(linked(&guarded, &visitor));

    visitor.discovery().remove_tags("badge")?;
    sim.wait_until(|| !linked(&guarded, &visitor));
    // A predicate that panics refuses the peer without stopping the node.
    guarded.admission().require(|_| panic!("deliberate"));
    visitor.discovery().add_tags("badge")?;
    let other = sim.node(no_auto_bootstrap());
    assert!(!syncs(&mut sim, &other, &guarded));
    guarded.admission().require(|_| true);
    sim.wait(other.discovery().sync_with(guarded.local().addr()))?;
    Ok(())
}

#[tokio::test]
async fn a_node_does_not_start_with_invalid_link_limits() {
    let limits = LinkLimits { links: 0, ..LinkLimits::default() };
    let refused = NetworkBuilder::new(NetworkId::random()).with_link_limits(limits).build().await;
    assert!(matches!(refused, Err(Error::LinkLimits(LimitsError::TooLow { limit: "links", .. }))));
}

/// LINK-15: lowering the link limit keeps existing links, and refuses new ones until it is raised.
#[test]
fn a_lower_link_limit_refuses_only_new_peers() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let few = LinkLimits { links: 2, ..LinkLimits::default() };
    let nonsense = LinkLimits { links: 0, ..few };

    let a = sim
        .start_node(move |builder| {
            builder.with_discovery(no_auto_bootstrap()).with_link_limits(few)
        })
        .network;
    assert_eq!(a.admission().limits(), few);
    let [b, c, d] = sim.isolated();
    for visitor in [&b, &c] {
        sim.wait(visitor.discovery().sync_with(a.local().addr()))?;
    }
    assert!(a.admission().set_limits(nonsense).is_err());
    assert_eq!(a.admission().limits(), few, "nothing changed");
    a.admission().set_limits(LinkLimits { links: 1, ..few })?;
    assert!(!syncs(&mut sim, &d, &a), "the link limit is reached");
    assert!(!linked(&a, &d) && linked(&a, &b) && linked(&a, &c), "existing links are kept");
    a.admission().set_limits(LinkLimits::default())?;
    sim.wait(d.discovery().sync_with(a.local().addr()))?;
    assert!(linked(&a, &d));
    Ok(())
}

/// TKT-06: if tickets are required, a link lasts while its peer has a valid or renewed one. A peer
/// without a ticket learns nothing.
#[test]
fn links_close_when_their_tickets_expire() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let pass = Pass::new("admission");
    let guarded = sim
        .start_node(move |builder| builder.with_discovery(no_auto_bootstrap()).require_ticket(pass))
        .network;
    let inside = sim.node(no_auto_bootstrap());
    sim.wait(guarded.discovery().sync_with(inside.local().addr())).expect_err("no ticket yet");
    assert!(inside.discovery().catalog().get(&guarded.local().id()).is_none());

    let life = Duration::from_secs(8);
    let renewed = life + Duration::from_secs(2);
    inside.discovery().add_ticket(pass.until(sim.expiry_in(life)))?;
    sim.wait(inside.discovery().sync_with(guarded.local().addr()))?;
    assert!(linked(&guarded, &inside));
    let before = sim.now();
    inside.discovery().replace_ticket(pass.until(sim.expiry_in(renewed)))?;
    sim.wait_until(|| !linked(&guarded, &inside));
    let after = sim.now().since(before);
    assert!(
        after >= renewed - Duration::from_millis(100),
        "disconnected after {after:?}, but the ticket is valid for {renewed:?}"
    );

    inside.discovery().replace_ticket(pass.ticket())?;
    sim.wait(inside.discovery().sync_with(guarded.local().addr()))?;
    guarded.admission().forget_tickets();
    inside.discovery().remove_tickets_of(pass.class)?;
    let other = sim.node(no_auto_bootstrap());
    sim.wait(other.discovery().sync_with(guarded.local().addr()))?;
    assert!(linked(&guarded, &inside));
    Ok(())
}
