//! Tests corridors whose streams have names (TKT-13).

use std::time::Duration;

use futures::future::RemoteHandle;
use mosaik::{
    driver::Network,
    streams::{Consumer, Corridor, CorridorError},
    tickets::Zone,
};
use mosaik_sim::Cluster;

use crate::common::{Pass, simulated_nodes::Nodes};

/// Starts `N` members of a zone.
fn members<const N: usize>() -> (Cluster, Zone, [Network; N]) {
    let mut sim = Cluster::empty(1);
    let nodes = sim.connected();
    let pass = Pass::new("clinic");
    pass.grant(&nodes);
    (sim, Zone::new("clinic", pass), nodes)
}

/// Runs a stage that appends its name to each item.
fn stage(
    sim: &mut Cluster,
    node: &Network,
    corridor: &Corridor,
    name: &'static str,
) -> RemoteHandle<()> {
    let (mut input, output) =
        node.streams().corridor_stage::<String, String>(corridor, name).expect("a stage");
    sim.spawn(async move {
        while let Some(text) = input.next().await {
            output.send(format!("{text} {name}")).await.expect("accepted");
        }
    })
}

/// Returns all that arrives within a few seconds.
fn received(sim: &mut Cluster, sink: &mut Consumer<String>) -> Vec<String> {
    sim.pass(Duration::from_secs(5));
    std::iter::from_fn(|| sink.try_recv().ok()).collect()
}

#[test]
fn the_sink_receives_only_what_passed_every_stage() -> anyhow::Result<()> {
    let (mut sim, zone, [first, second, third, last, other]) = members();
    let records = Corridor::named(&zone, "records", ["raw", "checked", "redacted", "trimmed"])?;
    let source = first.streams().corridor_source::<String>(&records).build()?;
    let mut sink = last.streams().corridor_sink::<String>(&records).build();
    let _checks = stage(&mut sim, &second, &records, "checked");
    let _trims = stage(&mut sim, &third, &records, "trimmed");

    // Other members skip a stage, run the stages backwards, and produce under the last name.
    let short = Corridor::named(&zone, "records", ["raw", "checked", "trimmed"])?;
    let reversed = Corridor::named(&zone, "records", ["raw", "trimmed", "checked"])?;
    let cycle = Corridor::named(&zone, "records", ["trimmed", "raw"])?;
    let _others =
        [(&short, "trimmed"), (&reversed, "trimmed"), (&reversed, "checked"), (&cycle, "raw")]
            .map(|(corridor, name)| stage(&mut sim, &other, corridor, name));
    let namesake = other.streams().corridor_source::<String>(&cycle).build()?;
    // A corridor shares no stream with another, so the shorter one needs its own source and stage.
    let short_source = other.streams().corridor_source::<String>(&short).build()?;
    let _short_checks = stage(&mut sim, &second, &short, "checked");
    let mut short_sink = last.streams().corridor_sink::<String>(&short).build();
    sim.pass(Duration::from_secs(2));
    sim.wait(namesake.send("stray".into()))?;
    sim.wait(source.send("one".into()))?;
    sim.wait(short_source.send("short".into()))?;
    assert_eq!(received(&mut sim, &mut short_sink), ["short checked trimmed"]);
    assert!(received(&mut sim, &mut sink).is_empty(), "no node redacts");

    // Two stages share a node. The item that had no stage has waited for this one.
    let _redacts = stage(&mut sim, &third, &records, "redacted");
    sim.pass(Duration::from_secs(2));
    sim.wait(source.send("two".into()))?;
    assert_eq!(
        received(&mut sim, &mut sink),
        ["one checked redacted trimmed", "two checked redacted trimmed"]
    );
    Ok(())
}

#[test]
fn a_stage_that_would_feed_itself_is_refused() {
    let zone = Zone::new("clinic", Pass::new("clinic"));
    for names in [&["a", "a"][..], &["a", "b", "c", "a"], &["in", "a", "b", "a", "out"]] {
        let refused =
            Corridor::named(&zone, "records", names.iter().copied()).expect_err("a cycle");
        assert!(matches!(&refused, CorridorError::FeedsItself { stream, .. } if stream == "a"));
    }
    assert_eq!(Corridor::named(&zone, "records", ["a"]).err(), Some(CorridorError::TooShort));
}

#[test]
fn a_stage_needs_its_place_and_a_ticket() -> anyhow::Result<()> {
    let (mut sim, zone, [member]) = members();
    let corridor = Corridor::named(&zone, "records", ["raw", "clean"])?;
    for output in ["raw", "claen"] {
        let refused =
            member.streams().corridor_stage::<u8, u8>(&corridor, output).expect_err("none");
        assert!(refused.to_string().ends_with("its stages produce [\"clean\"]"), "{refused}");
    }
    let [outsider] = sim.unconnected();
    let refused = outsider.streams().corridor_stage::<u8, u8>(&corridor, "clean");
    assert!(matches!(refused, Err(CorridorError::Outside { .. })));
    Ok(())
}
