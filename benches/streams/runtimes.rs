//! mosaik on smol compared with mosaik on tokio, with the same code in one process.
//!
//! Each row compares the rate, and the CPU time of both ends per MiB or per round trip.

use std::{future::pending, thread};

use mosaik_bench_support::{
    options::Options,
    report::comparison,
    runtime::{NodeRuntime, RuntimeKind},
};

use crate::{
    flow::{Flow, Item, Large, Medium, Small},
    nodes,
};

/// Compares a smol runtime with the tokio runtime that has as many threads.
pub(crate) async fn compare(options: &Options, [smol, tokio]: [RuntimeKind; 2]) {
    // Neither runtime shares a thread with the task that measures.
    let background = tokio.tokio();
    let runtimes = [NodeRuntime::new(smol), NodeRuntime::tokio(background.handle().clone())];
    thread::spawn(move || background.block_on(pending::<()>()));
    let pair = format!("{smol}-vs-{tokio}");
    throughput::<Small>(options, &runtimes, &pair).await;
    throughput::<Medium>(options, &runtimes, &pair).await;
    throughput::<Large>(options, &runtimes, &pair).await;
    let name = format!("pingpong/{pair}");
    if options.wants(&name) {
        let flows =
            [nodes::round_trips(&runtimes[0]).await, nodes::round_trips(&runtimes[1]).await];
        measure(options, &name, flows, "trips/s", ("cpu-per-round-trip", 1)).await;
    }
}

async fn throughput<D: Item>(options: &Options, [smol, tokio]: &[NodeRuntime; 2], pair: &str) {
    let name = format!("streams/{}/1:1/{pair}", D::NAME);
    if options.wants(&name) {
        let flows = [nodes::flow::<D>(smol, 1).await, nodes::flow::<D>(tokio, 1).await];
        measure(options, &name, flows, "items/s", ("cpu-per-MiB", (1 << 20) / D::BYTES)).await;
    }
}

/// Prints the rates of the round with the median ratio, and the CPU time per `items` items.
async fn measure(
    options: &Options,
    name: &str,
    mut flows: [Flow; 2],
    unit: &str,
    (cost, items): (&str, usize),
) {
    let mut rounds = Vec::new();
    for round in 0..options.rounds {
        let mut rates = [0.0; 2];
        for which in [round % 2, (round + 1) % 2] {
            rates[which] = flows[which].rate(options.time).await;
        }
        rounds.push((rates[0] / rates[1], rates));
    }
    rounds.sort_by(|a, b| a.0.total_cmp(&b.0));
    let (_, [smol, tokio]) = rounds[rounds.len() / 2];
    comparison(name, smol, "tokio", tokio, unit);
    println!("# {name} ratios [{:.3} {:.3}]", rounds[0].0, rounds[rounds.len() - 1].0);
    let [smol, tokio] = flows.each_ref().map(|flow| flow.cpu_per_item() * items as f64 / 1e3);
    comparison(&format!("{name}/{cost}"), smol, "tokio", tokio, "us");
    Flow::stop_all(flows).await;
}
