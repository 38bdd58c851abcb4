//! Tests zones: streams, groups and collections that only ticket holders can discover.

use std::time::Duration;

use mosaik::{
    collections::{CollectionConfig, Map},
    streams::{Corridor, CorridorError},
    tickets::{Refusal, Zone},
    *,
};
use mosaik_sim::Cluster;
use mosaik_testkit::soon;

use crate::common::{
    Data1, Data2, Pass, known_entry, nodes, simulated_nodes::Nodes, streams::assert_delivers,
};

fn zone(pass: Pass) -> Zone {
    Zone::new("research", pass)
}

/// TKT-10: zone members find a stream immediately. Other nodes learn nothing from the producer or
/// from members, and get the same response as for a stream that does not exist.
#[test]
fn only_members_learn_of_a_stream() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [producing, member, outside] = sim.connected();
    let pass = Pass::new("zone.stream");
    pass.grant([&producing, &member]);
    let producer = producing.streams().producer::<Data1>().in_zone(&zone(pass)).build()?;
    let stream = *producer.stream_id();
    let mut inside = member.streams().consumer::<Data1>().in_zone(&zone(pass)).build();
    sim.wait(assert_delivers(&producer, &mut inside, Data1("for members".into())));
    assert!(known_entry(&producing, &member).produces(&stream));

    // Without a ticket, knowing the name, the zone and the id is not enough.
    let zoned = outside.streams().consumer::<Data1>().in_zone(&zone(pass)).build();
    let by_id = outside.streams().consumer::<Data1>().with_stream_id(stream).build();
    let plain = outside.streams().consume::<Data1>();
    sim.wait(outside.discovery().sync_with(member.local().addr()))?;
    sim.assert_pending(Duration::from_secs(2), async {
        tokio::select! {
            () = zoned.when().subscribed() => {}
            () = by_id.when().subscribed() => {}
            () = plain.when().subscribed() => {}
        }
    });
    let seen = known_entry(&producing, &outside);
    assert!(!seen.produces(&stream) && seen.streams().is_empty());
    assert_eq!(producer.consumers().count(), 1);

    // Adding a ticket subscribes the consumer, and removing it unsubscribes both ends.
    outside.discovery().add_ticket(pass.ticket())?;
    sim.wait(zoned.when().subscribed());
    outside.discovery().remove_tickets_of(pass.class)?;
    sim.wait(zoned.when().unsubscribed());
    sim.wait_until(|| producer.consumers().count() == 1);
    // Members also learn when the producer is dropped.
    drop(producer);
    sim.wait_until(|| !known_entry(&producing, &member).produces(&stream));
    Ok(())
}

/// TKT-10: a group and a collection in a zone are shared by members only.
#[test]
fn only_members_share_a_collection() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [a, b, outside] = sim.connected();
    let pass = Pass::new("zone.map");
    pass.grant([&a, &b]);
    let id = StoreId::from("map");
    let config = || CollectionConfig::default().in_zone(&zone(pass));
    let map = Map::<String, u64>::new_with_config(&a, id, config());
    sim.wait(map.when().online());
    sim.wait(map.insert("alice".into(), 100))?;
    let reader = Map::<String, u64>::reader_with_config(&b, id, config());
    sim.wait(reader.when().online());
    assert_eq!(reader.get("alice"), Some(100));
    assert!(
        known_entry(&a, &outside).groups().is_empty(),
        "nothing in the zone is advertised to outsiders"
    );

    let other = Map::<String, u64>::reader_with_config(&outside, id, config());
    sim.assert_pending(Duration::from_secs(2), other.when().online());
    outside.discovery().add_ticket(pass.ticket())?;
    sim.wait(other.when().online());
    assert_eq!(other.get("alice"), Some(100));
    Ok(())
}

/// TKT-11: a corridor forwards items across three nodes of a zone. A node outside the zone is
/// refused with a reason, and so is a corridor whose output would leave the zone.
#[tokio::test]
async fn a_corridor_never_leaves_its_zone() -> anyhow::Result<()> {
    let [source, hop, sink] = nodes().await;
    let pass = Pass::new("corridor");
    let zone = zone(pass);
    let corridor = |zone| Corridor::named(zone, "lengths", ["texts", "lengths"]).expect("valid");
    let stage = |zone| hop.streams().corridor_stage::<Data1, Data2>(&corridor(zone), "lengths");
    let refused = stage(&zone).expect_err("no ticket");
    assert!(matches!(&refused, CorridorError::Outside { refusal: Refusal::Missing, .. }));
    assert!(refused.to_string().contains("`research`"), "{refused}");
    pass.grant([&source, &hop, &sink]);
    let (mut texts, lengths) = stage(&zone)?;
    let first = source.streams().corridor_source::<Data1>(&corridor(&zone)).build()?;
    let mut last = sink.streams().corridor_sink::<Data2>(&corridor(&zone)).build();
    soon(first.send(Data1("seven".into()))).await?;
    let Data1(text) = soon(texts.next()).await.expect("an item");
    soon(lengths.send(Data2(text.len() as u64))).await?;
    assert_eq!(soon(last.next()).await, Some(Data2(5)));

    // The same name with a weaker definition would let items out.
    let weaker = Zone::new("research", Pass::new("anybody"));
    hop.discovery().add_ticket(Pass::new("anybody").ticket())?;
    let refused = stage(&weaker).expect_err("the output would leave the zone");
    assert!(matches!(refused, CorridorError::Leaves { .. }), "{refused}");
    Ok(())
}
