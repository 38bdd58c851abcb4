//! Tests tickets, and streams that require them.

use std::{sync::Arc, time::Duration};

use mosaik::{
    discovery::PeerEntry,
    tickets::{Expiration, InvalidTicket, Ticket, TicketValidator},
    *,
};
use mosaik_sim::Cluster;

use crate::common::{
    Data1, Pass, is_ready,
    simulated_nodes::Nodes,
    streams::{assert_delivers, subscribed},
};

#[test]
fn a_ticket_is_its_class_and_its_data() {
    let class = id!("tickets.test");
    let ticket = Ticket::new(class, String::from("data").into());
    assert_eq!(ticket.id(), class.derive("data"));
    assert_eq!(ticket.data(), &Bytes::from_static(b"data"));
    assert_eq!(ticket.to_string(), format!("Ticket({class},36)"));
    assert_eq!(ticket, Ticket { class, data: "data".into() });
    assert_ne!(ticket.id(), Ticket::new(class, "other".into()).id());
    assert_ne!(ticket.id(), Ticket::new(id!("other"), "data".into()).id());
    const _: fn(UniqueId, Bytes) -> Ticket = Ticket::new;
}

#[test]
fn expirations_are_ordered_by_time() {
    let hour = chrono::Duration::hours(1);
    assert!(Expiration::already_expired().is_expired());
    assert!(!Expiration::Never.is_expired() && !Expiration::in_1h().is_expired());
    let order = [
        Expiration::already_expired(),
        Expiration::after(hour / 2),
        Expiration::in_1h(),
        Expiration::in_3h(),
        Expiration::in_6h(),
        Expiration::in_24h(),
        Expiration::in_n_hours(48),
        Expiration::never(),
    ];
    assert!(order.is_sorted_by(|a, b| a < b));
    assert_eq!(Expiration::Never.remaining(), None);
    assert_eq!(Expiration::already_expired().remaining(), None);
    let left = Expiration::after(hour).remaining().expect("an hour");
    assert!(left <= Duration::from_secs(3600) && left > Duration::from_secs(3500));
}

#[tokio::test]
async fn entries_validate_tickets() -> anyhow::Result<()> {
    let n = Network::new(NetworkId::random()).await?;
    let pass = Pass::new("judge");
    let me = || n.discovery().me();
    assert_eq!(me().validate_ticket(&pass), Err(InvalidTicket));
    n.discovery().add_ticket(Pass { secret: 7, ..pass }.ticket())?;
    assert_eq!(me().validate_ticket(&pass), Err(InvalidTicket), "the wrong secret");
    n.discovery().add_ticket(pass.until(Expiration::in_1h()))?;
    let hour = me().validate_ticket(&pass)?;
    assert!(hour < Expiration::in_3h());
    n.discovery().add_ticket(pass.until(Expiration::in_24h()))?;
    assert!(me().validate_ticket(&pass)? > hour, "the latest of a class");

    let boxed: Box<dyn TicketValidator> = Box::new(pass);
    assert!(me().validate_ticket(&boxed).is_ok());
    assert_eq!(boxed.signature(), pass.signature());
    let now = proto::time::UnixMillis(chrono::Utc::now().timestamp_millis() as u64);
    let other = Pass::new("judge.other");
    let both: [Arc<dyn TicketValidator>; 2] = [Arc::new(pass), Arc::new(other)];
    assert_eq!(me().validate_tickets(&both, now), Err(InvalidTicket), "all must pass");
    n.discovery().add_ticket(other.until(Expiration::in_3h()))?;
    let earliest = me().validate_tickets(&both, now)?;
    assert!(earliest < Expiration::in_6h(), "the earliest of several validators");
    Ok(())
}

#[test]
fn a_producer_requires_a_ticket() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [n0, n1] = sim.connected();
    let pass = Pass::new("of-consumer");
    let producer = n0.streams().producer::<Data1>().require_ticket(pass).build()?;
    let expired = sim.expiry_in(Duration::ZERO);
    let mut consumer = n1.streams().consume::<Data1>();
    sim.assert_pending(Duration::from_secs(2), producer.when().subscribed());
    for wrong in [
        Pass { secret: 1, ..pass }.ticket(),
        Pass::new("other-class").ticket(),
        pass.until(expired),
        Ticket::new(pass.class, Bytes::new()),
    ] {
        n1.discovery().add_ticket(wrong)?;
    }
    sim.assert_pending(Duration::from_secs(2), producer.when().subscribed());

    // One valid ticket of several is enough, and is accepted at once.
    n1.discovery().add_ticket(pass.ticket())?;
    sim.wait(assert_delivers(&producer, &mut consumer, Data1("in".into())));

    // Without its ticket the consumer loses the subscription at once.
    n1.discovery().remove_ticket(pass.ticket().id())?;
    sim.wait(producer.when().unsubscribed());
    assert!(!producer.is_online());
    Ok(())
}

#[test]
fn a_consumer_requires_a_ticket() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [n0, n1] = sim.connected();
    let pass = Pass::new("of-producer");
    let producer = n0.streams().produce::<Data1>();
    let mut consumer = n1.streams().consumer::<Data1>().require_ticket(pass).build();
    sim.assert_pending(Duration::from_secs(2), producer.when().subscribed());
    assert_eq!(consumer.producers().count(), 0);
    n0.discovery().add_ticket(pass.ticket())?;
    sim.wait(assert_delivers(&producer, &mut consumer, Data1("in".into())));
    n0.discovery().remove_tickets_of(pass.class)?;
    sim.wait(producer.when().unsubscribed());
    sim.wait_until(|| consumer.producers().count() == 0);
    Ok(())
}

#[test]
fn several_validators_must_all_pass() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [n0, n1] = sim.connected();
    let (first, second) = (Pass::new("first"), Pass::new("second"));
    let producer = n0
        .streams()
        .producer::<Data1>()
        .require_ticket(first)
        .require_ticket(Box::new(second) as Box<dyn TicketValidator>)
        .build()?;
    let _consumer = n1.streams().consume::<Data1>();
    n1.discovery().add_ticket(first.ticket())?;
    sim.assert_pending(Duration::from_secs(2), producer.when().subscribed());
    n1.discovery().add_ticket(second.ticket())?;
    sim.wait(producer.when().subscribed());
    n1.discovery().remove_tickets_of(first.class)?;
    sim.wait(producer.when().unsubscribed());
    Ok(())
}

const LIFETIME: Duration = Duration::from_secs(6);

#[test]
fn the_producer_disconnects_on_expiry() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [n0, n1] = sim.connected();
    let pass = Pass::new("expiry.producer");
    let start = sim.now();
    n1.discovery().add_ticket(pass.until(sim.expiry_in(LIFETIME)))?;
    let producer = n0.streams().producer::<Data1>().require_ticket(pass).build()?;
    let consumer = n1.streams().consume::<Data1>();
    sim.wait(producer.when().subscribed());
    sim.wait(producer.when().unsubscribed());
    let after = sim.now().since(start);
    assert!(after >= LIFETIME - Duration::from_millis(50), "{after:?}");
    sim.assert_pending(Duration::from_secs(2), producer.when().subscribed());
    assert!(consumer.producers().all(|p| !p.is_connected()));
    n1.discovery().replace_ticket(pass.ticket())?;
    sim.wait(producer.when().subscribed());
    Ok(())
}

#[test]
fn the_consumer_disconnects_on_expiry() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [n0, n1] = sim.connected();
    let pass = Pass::new("expiry.consumer");
    let start = sim.now();
    n0.discovery().add_ticket(pass.until(sim.expiry_in(LIFETIME)))?;
    let producer = n0.streams().produce::<Data1>();
    let consumer = n1.streams().consumer::<Data1>().require_ticket(pass).build();
    sim.wait(consumer.when().subscribed());
    sim.wait(consumer.when().unsubscribed());
    let after = sim.now().since(start);
    assert!(after >= LIFETIME - Duration::from_millis(50), "{after:?}");
    sim.wait(producer.when().offline());
    Ok(())
}

/// Renewing a ticket in time keeps the subscription open and loses no item.
#[test]
fn renewal_keeps_the_subscription_open() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [n0, n1] = sim.connected();
    let pass = Pass::new("renewal");
    for n in [&n0, &n1] {
        n.discovery().add_ticket(pass.until(sim.expiry_in(LIFETIME)))?;
    }
    let producer = n0.streams().producer::<Data1>().require_ticket(pass).build()?;
    let mut consumer = n1.streams().consumer::<Data1>().require_ticket(pass).build();
    sim.wait(subscribed(&producer, &consumer));
    let cut = [producer.when().unsubscribed(), consumer.when().unsubscribed()];
    let [of_producer, of_consumer] = cut.map(|cut| sim.spawn(cut));
    sim.pass(LIFETIME / 6);
    n0.discovery().replace_ticket(pass.ticket())?;
    n1.discovery().add_ticket(pass.until(sim.expiry_in(Duration::from_secs(3_600))))?;
    for n in 0..15 {
        sim.wait(assert_delivers(&producer, &mut consumer, Data1(n.to_string())));
        sim.pass(LIFETIME / 10);
    }
    assert!(!is_ready(of_producer) && !is_ready(of_consumer));
    Ok(())
}

/// A validator that panics.
struct Panics;

impl TicketValidator for Panics {
    fn class(&self) -> UniqueId {
        id!("panics")
    }

    fn signature(&self) -> UniqueId {
        id!("panics.v1")
    }

    fn validate(&self, _: &[u8], peer: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        panic!("injected panic for peer {}", peer.id())
    }
}

#[test]
fn a_panicking_validator_denies() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [n0, n1] = sim.connected();
    n1.discovery().add_ticket(Ticket::new(id!("panics"), Bytes::new()))?;
    let closed = n0.streams().producer::<Data1>().require_ticket(Panics).build()?;
    let _consumer = n1.streams().consume::<Data1>();
    sim.assert_pending(Duration::from_secs(2), closed.when().subscribed());
    let open = n0.streams().producer::<Data1>().with_stream_id("open").build()?;
    let mut reader = n1.streams().consumer::<Data1>().with_stream_id("open").build();
    sim.wait(assert_delivers(&open, &mut reader, Data1("alive".into())));
    Ok(())
}
