//! Tests collections that require tickets: a reader is disconnected when its ticket expires, unless
//! it is renewed in time.

use std::time::Duration;

use mosaik::{
    collections::{CollectionConfig, Map},
    *,
};
use mosaik_sim::Cluster;

use crate::common::{Pass, simulated_nodes::Nodes};

#[test]
fn a_reader_is_disconnected_when_its_ticket_expires() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [writing, reading] = sim.connected();
    let (pass, id) = (Pass::new("collections.tickets"), StoreId::from("map"));
    let config = || CollectionConfig::default().require_ticket(pass);
    writing.discovery().add_ticket(pass.ticket())?;
    let map = Map::<String, u64>::new_with_config(&writing, id, config());
    sim.wait(map.when().online());
    sim.wait(map.insert("a".into(), 1))?;

    let (begun, life) = (sim.now(), Duration::from_secs(8));
    let renewed = life + Duration::from_secs(2);
    reading.discovery().add_ticket(pass.until(sim.expiry_in(life)))?;
    let reader = Map::<String, u64>::reader_with_config(&reading, id, config());
    sim.wait(reader.when().online());
    assert_eq!(reader.get("a"), Some(1));
    reading.discovery().replace_ticket(pass.until(sim.expiry_in(renewed)))?;
    sim.wait(reader.when().offline());
    let after = sim.now().since(begun);
    assert!(
        after >= renewed - Duration::from_millis(100),
        "disconnected after {after:?}, but the ticket is valid for {renewed:?}"
    );

    // Writes made in the meantime arrive once the reader has a new ticket.
    sim.wait(map.insert("b".into(), 2))?;
    assert_eq!(reader.get("b"), None);
    reading.discovery().replace_ticket(pass.ticket())?;
    sim.wait(reader.when().online());
    sim.wait(reader.when().reaches(map.version()));
    assert_eq!(reader.get("b"), Some(2));
    Ok(())
}
