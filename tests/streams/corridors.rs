//! Tests that a corridor keeps the guarantees of a stream while its stages stop, crash and multiply.

use std::{collections::BTreeSet, iter, ops::Range, time::Duration};

use futures::{
    StreamExt as _,
    future::{abortable, join},
};
use mosaik::{
    driver::Network,
    proto::why::What,
    streams::{Consumer, Corridor, Producer},
    tickets::Zone,
};
use mosaik_sim::{Cluster, HostId, Role};
use mosaik_testkit::seeds;

use crate::common::{Pass, discover_all, simulated_nodes::Nodes};

const SECOND: Duration = Duration::from_secs(1);
const STREAMS: [&str; 3] = ["raw", "redacted", "trimmed"];
const STAGES: [&str; 2] = ["redacted", "trimmed"];
/// The time that a stage needs for an item.
const WORK: Duration = Duration::from_millis(10);

fn zone() -> Zone {
    Zone::new("clinic", Pass::new("clinic"))
}

fn records() -> Corridor {
    Corridor::named(&zone(), "records", STREAMS).expect("a valid list")
}

fn member(sim: &mut Cluster) -> (HostId, Network) {
    let host = sim.add_node(Role::Server, |builder| builder);
    (host, restart(sim, host))
}

fn restart(sim: &mut Cluster, host: HostId) -> Network {
    let network = sim.start(host);
    Pass::new("clinic").grant([&network]);
    network
}

async fn forward(network: Network, corridor: Corridor, stage: &'static str) {
    let (mut input, output) =
        network.streams().corridor_stage::<u32, u32>(&corridor, stage).expect("a stage");
    while let Some(item) = input.next().await {
        if !network.local().sleep(WORK).await || output.send(item).await.is_err() {
            return;
        }
    }
}

/// Returns the items that arrive until none has for a long time.
fn received(sim: &mut Cluster, sink: &mut Consumer<u32>) -> Vec<u32> {
    iter::from_fn(|| sim.within(20 * SECOND, sink.next()).flatten()).collect()
}

/// A corridor whose source and sink have their own hosts.
struct Pipeline {
    sim: Cluster,
    corridor: Corridor,
    source_host: HostId,
    source: Producer<u32>,
    sink_node: Network,
    sink: Consumer<u32>,
}

impl Pipeline {
    fn new(seed: u64, corridor: Corridor) -> Self {
        let mut sim = Cluster::empty(seed);
        let (_, sink_node) = member(&mut sim);
        let (source_host, node) = member(&mut sim);
        let source = node.streams().corridor_source(&corridor).build().expect("the first");
        let sink = sink_node.streams().corridor_sink(&corridor).build();
        Self { sim, corridor, source_host, source, sink_node, sink }
    }

    fn add_stage(&mut self, stage: &'static str) -> HostId {
        let host = self.sim.add_node(Role::Server, |builder| builder);
        self.start_stage(host, stage);
        self.sim.pass(2 * SECOND);
        host
    }

    fn start_stage(&mut self, host: HostId, stage: &'static str) {
        let network = restart(&mut self.sim, host);
        self.sim.world().host(host).spawn(forward(network, self.corridor.clone(), stage));
    }

    /// Sends items, and lets the stages work on them for a second.
    fn send(&mut self, items: Range<u32>) {
        for item in items {
            self.sim.wait(self.source.send(item)).expect("accepted");
        }
        self.sim.pass(SECOND);
    }

    fn received(&mut self) -> Vec<u32> {
        received(&mut self.sim, &mut self.sink)
    }

    #[track_caller]
    fn assert_received(&mut self, items: Range<u32>) {
        assert_eq!(self.received(), Vec::from_iter(items));
        assert_eq!(self.sink.missed(), 0);
    }
}

/// COR-03, COR-05: the successor has another key, and a second sink is further away.
#[test]
fn a_stopped_stage_loses_and_repeats_nothing() {
    for stopped in 0..2 {
        let mut pipeline = Pipeline::new(1, records());
        let (far, node) = member(&mut pipeline.sim);
        let mut second = node.streams().corridor_sink(&records()).build();
        let hosts = STAGES.map(|stage| pipeline.add_stage(stage));
        pipeline.send(0..400);
        pipeline.sim.stop(hosts[stopped]);
        // Longer than an ordinary consumer group is waited for.
        pipeline.sim.pass(70 * SECOND);
        let successor = pipeline.sim.add_node(Role::Server, |builder| builder);
        pipeline.sim.world().set_latency(successor, far, SECOND / 10);
        pipeline.start_stage(successor, STAGES[stopped]);
        pipeline.assert_received(0..400);
        assert_eq!(received(&mut pipeline.sim, &mut second), Vec::from_iter(0..400));
    }
}

#[test]
fn cor_03_a_cancelled_stage_returns_its_item_and_leaves_nothing_open() {
    let mut pipeline = Pipeline::new(1, records());
    let (host, node) = member(&mut pipeline.sim);
    let (stage, handle) = abortable(forward(node.clone(), records(), "redacted"));
    pipeline.sim.world().host(host).spawn(async move { assert!(stage.await.is_err()) });
    pipeline.add_stage("trimmed");
    pipeline.send(0..200);
    handle.abort();
    pipeline.sim.wait_until(|| node.discovery().me().hidden_streams().count() == 0);
    pipeline.add_stage("redacted");
    pipeline.assert_received(0..200);
}

#[test]
fn str_52_a_stage_that_stops_behind_a_full_sink_causes_no_gap() {
    let mut pipeline = Pipeline::new(1, records());
    let sink = pipeline.sink_node.streams().corridor_sink(&records());
    pipeline.sink = sink.with_window(4, 1_000).build();
    let hosts = STAGES.map(|stage| pipeline.add_stage(stage));
    pipeline.send(0..100);
    for (host, stage) in hosts.into_iter().zip(STAGES) {
        pipeline.sim.stop(host);
        pipeline.start_stage(host, stage);
    }
    pipeline.sim.assert_pending(10 * SECOND, pipeline.source.flush());
    assert_eq!(BTreeSet::from_iter(pipeline.received()), (0..100).collect());
    assert_eq!(pipeline.sink.missed(), 0);
    pipeline.sim.wait(pipeline.source.flush()).expect("delivered");
}

#[test]
fn cor_02_instances_share_the_items() {
    let mut pipeline = Pipeline::new(1, records());
    for stage in STAGES.repeat(2) {
        pipeline.add_stage(stage);
    }
    pipeline.send(0..200);
    let mut items = pipeline.received();
    items.sort_unstable();
    assert_eq!(items, Vec::from_iter(0..200));
    let shares = pipeline.source.consumers().chain(pipeline.sink.producers());
    assert_eq!(shares.filter(|share| share.stats().datums() >= 50).count(), 4);
}

#[test]
fn cor_02_random_stops_and_crashes_of_stages_lose_nothing() {
    for seed in seeds::sweep(0..2, 50) {
        let mut rng = seeds::rng(seed);
        let mut pipeline = Pipeline::new(seed, records());
        let stages = STAGES.iter().cycle().take(2 + rng.below(3) as usize);
        let stages: Vec<_> = stages.map(|stage| (pipeline.add_stage(stage), *stage)).collect();
        for round in 0..6 {
            pipeline.send(150 * round..150 * (round + 1));
            let victims: Vec<_> = stages.iter().filter(|_| rng.chance(500_000)).collect();
            for (host, _) in &victims {
                if rng.chance(500_000) {
                    pipeline.sim.crash(*host);
                } else {
                    pipeline.sim.stop(*host);
                }
            }
            pipeline.sim.pass(Duration::from_millis(1 << rng.below(15)));
            for (host, stage) in victims {
                pipeline.start_stage(*host, stage);
            }
        }
        pipeline.sim.wait(pipeline.source.flush()).expect("delivered");
        let items: BTreeSet<_> = iter::from_fn(|| pipeline.sink.try_recv().ok()).collect();
        assert_eq!(items, (0..900).collect(), "seed {seed}");
    }
}

#[test]
fn the_jobs_that_a_worker_has_collected_survive_its_crash() -> anyhow::Result<()> {
    let mut pipeline = Pipeline::new(1, records());
    let (host, node) = member(&mut pipeline.sim);
    let (input, output) = node.streams().corridor_worker::<u32, u32>(&records(), "redacted")?;
    pipeline.add_stage("trimmed");
    pipeline.send(0..10);
    let mut batches = input.chunks(5);
    let mut batch = pipeline.sim.wait(batches.next()).expect("five jobs");
    pipeline.sim.wait(output.send(*batch[0]))?;
    batch.remove(0).confirm();
    pipeline.sim.pass(SECOND);
    pipeline.sim.crash(host);
    pipeline.start_stage(host, "redacted");
    assert_eq!(pipeline.received(), Vec::from_iter(0..10));
    Ok(())
}

#[test]
fn cor_04_a_shutdown_drains_the_stages_of_its_node_in_order() -> anyhow::Result<()> {
    let mut pipeline = Pipeline::new(1, records());
    let (host, node) = member(&mut pipeline.sim);
    pipeline.source = node.streams().corridor_source(&records()).build()?;
    for stage in STAGES {
        pipeline.sim.world().host(host).spawn(forward(node.clone(), records(), stage));
    }
    pipeline.sim.pass(2 * SECOND);
    pipeline.send(0..200);
    pipeline.sim.within(3 * SECOND, node.shutdown()).expect("the stages need one more second");
    pipeline.assert_received(0..200);
    Ok(())
}

#[test]
fn cor_06_the_sink_learns_of_a_source_that_ends_while_its_stage_is_down() {
    for ending in ["crash", "stop", "drop"] {
        let mut pipeline = Pipeline::new(1, records());
        let [first, _] = STAGES.map(|stage| pipeline.add_stage(stage));
        pipeline.send(0..200);
        let Pipeline { mut sim, source_host, source, mut sink, .. } = pipeline;
        sim.stop(first);
        match ending {
            "crash" => sim.crash(source_host),
            "stop" => sim.stop(source_host),
            _ => drop(source),
        }
        assert!(received(&mut sim, &mut sink).len() < 200);
        assert_eq!(sink.unknown_gaps(), 1, "{ending}");
    }
}

#[test]
fn cor_06_the_sink_counts_what_a_stage_cannot_decode() -> anyhow::Result<()> {
    let mut pipeline = Pipeline::new(1, records());
    let other_type = pipeline.sink_node.streams().corridor_source::<u64>(&records()).build()?;
    for stage in STAGES {
        pipeline.add_stage(stage);
    }
    for item in [1, u64::MAX, u64::MAX, 2] {
        pipeline.sim.wait(other_type.send(item))?;
    }
    pipeline.sim.wait(other_type.flush())?;
    assert_eq!(pipeline.received(), [1, 2]);
    assert_eq!((pipeline.sink.missed(), pipeline.sink.unknown_gaps()), (2, 0));
    Ok(())
}

#[test]
fn cor_01_corridors_that_differ_in_name_or_list_share_nothing() -> anyhow::Result<()> {
    let mut pipeline = Pipeline::new(1, records());
    let others = [
        Corridor::named(&zone(), "statistics", STREAMS)?,
        Corridor::named(&zone(), "records", ["raw", "redacted", "published"])?,
        Corridor::named(&zone(), "records", ["raw", "redacted"])?,
    ];
    let streams = pipeline.sink_node.streams().clone();
    let others = others.map(|other| streams.corridor_stage::<u32, u32>(&other, "redacted"));
    for stage in STAGES {
        pipeline.add_stage(stage);
    }
    pipeline.send(0..10);
    pipeline.assert_received(0..10);
    for other in others {
        assert_eq!(other?.0.producers().count(), 0);
    }
    Ok(())
}

#[test]
fn why_finds_corridors_and_other_streams_in_zones() {
    let Pipeline { mut sim, sink_node: node, sink, .. } = Pipeline::new(1, records());
    let named = node.streams().consumer::<u8>().with_stream_id("scans").in_zone(&zone()).build();
    let typed = node.streams().consumer::<String>().in_zone(&zone()).build();
    sim.pass(SECOND);
    for (name, id) in [
        ("trimmed", sink.stream_id()),
        ("records", sink.stream_id()),
        ("scans", named.stream_id()),
        ("String", typed.stream_id()),
    ] {
        let topics = sim.wait(node.why(name)).topics;
        assert_eq!(
            Vec::from_iter(topics.iter().map(|it| it.what)),
            [What::Consumes(*id)],
            "{name}"
        );
    }
}

#[test]
fn str_32_a_source_that_is_dropped_with_a_full_buffer_reports_its_loss() -> anyhow::Result<()> {
    let mut pipeline = Pipeline::new(1, records());
    let source = pipeline.sink_node.streams().corridor_source(&records());
    pipeline.source = source.with_tail(8, 1_000).build()?;
    let stage = pipeline.add_stage("redacted");
    pipeline.send(0..400);
    pipeline.send(400..410);
    let Pipeline { mut sim, source, sink, .. } = pipeline;
    drop(source);
    sim.stop(stage);
    sim.pass(80 * SECOND);
    assert_eq!(sink.unknown_gaps(), 1);
    Ok(())
}

#[test]
fn str_53_the_next_sink_gets_what_no_sink_has_received() {
    let mut pipeline = Pipeline::new(1, records());
    let sink = pipeline.sink_node.streams().corridor_sink(&records());
    pipeline.sink = sink.with_window(4, 1_000).build();
    for stage in STAGES {
        pipeline.add_stage(stage);
    }
    pipeline.send(0..50);
    let Pipeline { mut sim, sink_node, sink, source: _source, .. } = pipeline;
    drop(sink);
    sim.pass(SECOND);
    let mut sink = sink_node.streams().corridor_sink(&records()).build();
    assert_eq!(received(&mut sim, &mut sink), Vec::from_iter(4..50));
}

#[test]
fn str_53_a_distant_sink_gets_the_first_results_of_a_new_stage() {
    let mut pipeline = Pipeline::new(1, records());
    let (far, node) = member(&mut pipeline.sim);
    let mut worker = node.streams().corridor_sink::<u32>(&records()).shared("archive").build();
    pipeline.add_stage("redacted");
    pipeline.send(0..50);
    let last = pipeline.sim.add_node(Role::Server, |builder| builder);
    pipeline.sim.world().set_latency(last, far, SECOND / 10);
    pipeline.start_stage(last, "trimmed");
    let jobs = iter::from_fn(|| pipeline.sim.within(10 * SECOND, worker.next()).flatten());
    assert_eq!(Vec::from_iter(jobs.map(|job| job.confirm())), Vec::from_iter(0..50));
}

#[test]
fn str_32_a_flush_fails_if_the_source_shuts_down_without_a_stage() -> anyhow::Result<()> {
    let mut pipeline = Pipeline::new(1, records());
    let source = pipeline.sink_node.streams().corridor_source(&records());
    pipeline.source = source.with_tail(8, 1_000).build()?;
    let stage = pipeline.add_stage("redacted");
    pipeline.send(0..400);
    let source = pipeline.source.clone();
    let flush = pipeline.sim.spawn(async move { source.flush().await.is_ok() });
    pipeline.sim.pass(SECOND);
    pipeline.send(400..410);
    pipeline.sim.stop(stage);
    pipeline.sim.pass(70 * SECOND);
    let node = pipeline.sink_node.clone();
    let (is_flushed, ()) = pipeline.sim.wait(join(flush, node.shutdown()));
    assert!(!is_flushed);
    Ok(())
}

#[test]
fn str_53_a_late_renewal_of_the_last_stage_loses_no_waiting_result() -> anyhow::Result<()> {
    let mut pipeline = Pipeline::new(1, records());
    let sink = pipeline.sink_node.streams().corridor_sink(&records());
    pipeline.sink = sink.with_window(4, 1_000).build();
    let (host, node) = member(&mut pipeline.sim);
    let pass = Pass::new("clinic");
    node.discovery().replace_ticket(pass.until(pipeline.sim.expiry_in(5 * SECOND)))?;
    pipeline.sim.world().host(host).spawn(forward(node.clone(), records(), "trimmed"));
    pipeline.add_stage("redacted");
    pipeline.send(0..50);
    pipeline.sim.pass(5 * SECOND);
    pass.grant([&node]);
    pipeline.assert_received(0..50);
    Ok(())
}

/// The stage sends to the crashed sink while the next one waits for its ticket.
#[test]
fn str_53_a_sink_with_a_late_ticket_gets_what_its_predecessor_did_not() {
    let mut pipeline = Pipeline::new(1, records());
    let (host, node) = member(&mut pipeline.sim);
    pipeline.sink = node.streams().corridor_sink(&records()).build();
    for stage in STAGES {
        pipeline.add_stage(stage);
    }
    let successor = pipeline.sim.add_node(Role::Server, |builder| builder);
    let successor = pipeline.sim.start(successor);
    pipeline.sim.wait(discover_all([&successor, &node]));
    pipeline.sim.pass(SECOND);
    pipeline.sim.crash(host);
    pipeline.send(0..20);
    Pass::new("clinic").grant([&successor]);
    pipeline.sink = successor.streams().corridor_sink(&records()).build();
    pipeline.assert_received(0..20);
}

#[test]
fn str_53_the_send_queue_of_a_source_survives_late_tickets_of_all_instances() -> anyhow::Result<()>
{
    let mut pipeline = Pipeline::new(1, records());
    let source = pipeline.sink_node.streams().corridor_source(&records());
    pipeline.source = source.with_tail(8, 10_000).build()?;
    let pass = Pass::new("clinic");
    let [first, _] = [5, 10].map(|seconds| {
        let (host, node) = member(&mut pipeline.sim);
        let ticket = pass.until(pipeline.sim.expiry_in(seconds * SECOND));
        node.discovery().replace_ticket(ticket).expect("the node runs");
        pipeline.sim.world().host(host).spawn(forward(node.clone(), records(), "redacted"));
        node
    });
    pipeline.sim.pass(7 * SECOND);
    pipeline.send(0..300);
    pipeline.send(300..310);
    pipeline.sim.pass(5 * SECOND);
    pass.grant([&first]);
    pipeline.add_stage("trimmed");
    assert_eq!(BTreeSet::from_iter(pipeline.received()), (0..310).collect());
    Ok(())
}

#[test]
fn cor_06_a_loss_without_a_sink_is_reported_to_the_next_one_only() -> anyhow::Result<()> {
    let mut pipeline = Pipeline::new(1, records());
    let other_type = pipeline.sink_node.streams().corridor_source::<u64>(&records()).build()?;
    for stage in STAGES {
        pipeline.add_stage(stage);
    }
    let Pipeline { mut sim, sink_node, sink, .. } = pipeline;
    drop(sink);
    sim.pass(SECOND);
    for item in [1, u64::MAX, 2] {
        sim.wait(other_type.send(item))?;
    }
    for (items, missed) in [(vec![1, 2], 1), (vec![], 0)] {
        sim.pass(SECOND);
        let mut sink = sink_node.streams().corridor_sink(&records()).build();
        assert_eq!((received(&mut sim, &mut sink), sink.missed()), (items, missed));
    }
    Ok(())
}

#[test]
fn an_item_beyond_the_window_passes_a_stage() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [first, middle, last] = [(); 3].map(|()| member(&mut sim).1);
    let corridor = Corridor::named(&zone(), "scans", ["raw", "checked"])?;
    let source = first.streams().corridor_source::<String>(&corridor).build()?;
    let (mut input, output) =
        middle.streams().corridor_stage::<String, String>(&corridor, "checked")?;
    let mut sink = last.streams().corridor_sink::<String>(&corridor).build();
    sim.wait(source.send("x".repeat(2_500_000)))?;
    let item = sim.wait(input.next()).expect("an item");
    sim.wait(output.send(item))?;
    assert!(input.try_recv().is_err());
    sim.wait(source.flush())?;
    assert_eq!(sink.try_recv()?.len(), 2_500_000);
    Ok(())
}

#[test]
fn str_53_a_flush_succeeds_if_the_shutdown_of_the_source_delivers_everything() {
    let mut pipeline = Pipeline::new(1, records());
    for stage in STAGES {
        pipeline.add_stage(stage);
    }
    pipeline.send(0..150);
    let node = pipeline.sim.network(pipeline.source_host).expect("running");
    let (flushed, ()) = pipeline.sim.wait(join(pipeline.source.flush(), node.shutdown()));
    flushed.expect("delivered");
}

#[test]
fn cor_03_a_closed_input_returns_its_unread_items() {
    let mut pipeline = Pipeline::new(1, records());
    let (_, node) = member(&mut pipeline.sim);
    let (mut input, output) =
        node.streams().corridor_stage::<u32, u32>(&records(), "redacted").expect("a stage");
    pipeline.add_stage("trimmed");
    pipeline.send(0..20);
    assert_eq!(pipeline.sim.wait(input.next()), Some(0));
    input.close();
    pipeline.sim.wait(output.send(0)).expect("accepted");
    assert_eq!(pipeline.sim.wait(input.next()), None);
    pipeline.sim.wait(input.when().unsubscribed());
    pipeline.add_stage("redacted");
    pipeline.assert_received(0..20);
}

/// Runs the last stage until it gets item 3, and returns its handles.
async fn forward_until_3(network: &Network, corridor: &Corridor) -> (Consumer<u32>, Producer<u32>) {
    let (mut input, output) =
        network.streams().corridor_stage(corridor, "trimmed").expect("a stage");
    while let Some(item) = input.next().await.filter(|item| *item != 3) {
        output.send(item).await.expect("accepted");
    }
    (input, output)
}

#[test]
fn cor_07_an_item_on_which_a_stage_always_fails_is_given_up_and_counted() {
    let corridor = records().with_max_deliveries(3);
    let mut pipeline = Pipeline::new(1, corridor.clone());
    pipeline.add_stage("redacted");
    let (_, node) = member(&mut pipeline.sim);
    // More than the window of the first stage.
    pipeline.send(0..300);
    for _ in 0..3 {
        pipeline.sim.wait(forward_until_3(&node, &corridor));
    }
    pipeline.add_stage("trimmed");
    let mut items = pipeline.received();
    items.sort_unstable();
    assert_eq!(items, Vec::from_iter((0..3).chain(4..300)));
    assert_eq!(pipeline.sink.missed(), 1);
    pipeline.sim.wait(pipeline.source.flush()).expect("nothing is left");
}

#[test]
fn cor_07_an_item_that_always_crashes_a_stage_is_given_up() {
    let corridor = records().with_max_deliveries(3);
    let mut pipeline = Pipeline::new(1, corridor.clone());
    pipeline.add_stage("redacted");
    pipeline.send(0..10);
    let (host, _) = member(&mut pipeline.sim);
    let survives = (0..10).any(|_| {
        let node = restart(&mut pipeline.sim, host);
        let stage = pipeline.sim.within(40 * SECOND, forward_until_3(&node, &corridor));
        pipeline.sim.crash(host);
        stage.is_none()
    });
    assert!(survives);
    assert_eq!(BTreeSet::from_iter(pipeline.received()), (0..3).chain(4..10).collect());
}

#[test]
fn cor_07_only_the_stage_that_hangs_misses_its_deadline() {
    let corridor = records().with_ack_timeout(SECOND).with_max_deliveries(2);
    let mut pipeline = Pipeline::new(1, corridor.clone());
    pipeline.add_stage("redacted");
    let (_, node) = member(&mut pipeline.sim);
    pipeline.send(0..10);
    let _hung = pipeline.sim.wait(forward_until_3(&node, &corridor));
    pipeline.sim.pass(10 * SECOND);
    pipeline.add_stage("trimmed");
    let mut items = pipeline.received();
    items.sort_unstable();
    assert_eq!(items, Vec::from_iter(0..10));
    assert_eq!(pipeline.sink.missed(), 0);
}
