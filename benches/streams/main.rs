//! Streams compared with raw quinn, over loopback. Throughput is measured in one process, and round
//! trips also between two.
//!
//! `cargo bench --bench streams [-- [--runtime tokio1|tokio|smol1|smol] [--rounds N] [--seconds S] FILTER…]`
//!
//! Each round measures mosaik once and raw quinn twice, in a rotating order. The ratio of the two
//! raw measurements is printed as `control` and shows the noise. A row reports the round with the
//! median ratio, which a busy machine distorts less than separate medians. For round trips, a lower
//! ratio is better.
//!
//! The smol rows compare mosaik on smol with mosaik on tokio.

mod child;
mod flow;
mod nodes;
mod raw;
mod runtimes;
mod tls;

use std::{any::Any, time::Duration};

use child::Child;
use clap::{Parser, ValueEnum};
use flow::{Flow, Item, Large, Medium, Small};
use mosaik_bench_support::{
    options,
    report::{comparison, percentile},
    runtime::{Node, NodeRuntime, RuntimeKind},
};
use raw::Peer;

/// The values that one measurement produces, one per row.
type Measured = Vec<f64>;

#[derive(Debug, Parser)]
#[group(skip)]
struct Options {
    #[command(flatten)]
    common: options::Options,
    /// Run only one implementation, without a comparison, for example under a profiler
    #[arg(long)]
    only: Option<Implementation>,
    /// Make raw quinn encode and decode small items too
    #[arg(long)]
    codec: bool,
    /// Act as the echo process of the round-trip rows, on this runtime
    #[arg(long, hide = true)]
    echo: Option<RuntimeKind>,
}

/// The discriminant is the index of the implementation within a round.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum Implementation {
    Ours,
    Raw,
}

fn main() {
    let Some(options) = options::parse::<Options>() else { return };
    if let Some(runtime) = options.echo {
        child::exit_with_parent();
        return runtime.block_on(async {
            let (_node, addrs) = echoes(runtime).await;
            println!("{addrs}");
            std::future::pending().await
        });
    }
    let common = &options.common;
    println!("# same host, {} rounds of {:?} each", common.rounds, common.time);
    for runtime in [RuntimeKind::Tokio1, RuntimeKind::Tokio] {
        if !common.runs(runtime) {
            continue;
        }
        runtime.block_on(async {
            for fan_out in [1, 8] {
                flows::<Small>(&options, runtime, fan_out).await;
                flows::<Medium>(&options, runtime, fan_out).await;
                flows::<Large>(&options, runtime, fan_out).await;
            }
            round_trips(&options, runtime, false).await;
            round_trips(&options, runtime, true).await;
        });
    }
    for pair in [[RuntimeKind::Smol1, RuntimeKind::Tokio1], [RuntimeKind::Smol, RuntimeKind::Tokio]]
    {
        if common.runs(pair[0]) {
            RuntimeKind::Tokio1.block_on(runtimes::compare(common, pair));
        }
    }
}

async fn flows<D: Item>(options: &Options, runtime: RuntimeKind, fan_out: usize) {
    let name = format!("streams/{}/1:{fan_out}/{runtime}", D::NAME);
    if !options.common.wants(&name) {
        return;
    }
    let codec = options.codec || D::BYTES >= flow::PACK;
    let peer = if codec { Peer::Codec } else { Peer::Packed };
    let encoded = D::first().encode().expect("the item encodes").len();
    assert_eq!(encoded, D::BYTES, "the encoded size matches the row's name");
    let mut sides = [
        nodes::flow::<D>(&NodeRuntime::new(runtime), fan_out).await,
        raw::flow::<D>(peer, fan_out).await,
        raw::flow::<D>(peer, fan_out).await,
    ];
    let mut rounds = Vec::new();
    for round in 0..options.common.rounds {
        let mut measured = [Vec::new(), Vec::new(), Vec::new()];
        for which in order(options, round) {
            measured[which] = vec![sides[which].rate(options.common.time).await];
        }
        rounds.push(measured);
    }
    report(options, &[name.as_str()], peer.name(), "items/s", &rounds);
    let [cpu, raw, _] = sides.each_ref().map(Flow::cpu_per_item);
    println!("# cpu {name} ours={cpu:.1} theirs={raw:.1} ns/item, both ends, user and system");
    Flow::stop_all(sides).await;
}

/// Starts a mosaik echo server and two raw ones. Returns their addresses in one line.
async fn echoes(runtime: RuntimeKind) -> (Node, String) {
    let node = nodes::echo(&NodeRuntime::new(runtime)).await;
    let addrs = format!("{} {} {}", node.local().addr(), raw::echo(), raw::echo());
    (node, addrs)
}

/// Measures round trips within this process, or with the echo servers in a child process if `apart`.
async fn round_trips(options: &Options, runtime: RuntimeKind, apart: bool) {
    let row = if apart { "pingpong-processes" } else { "pingpong" };
    let names = ["p50", "p99"].map(|what| format!("{row}/{what}/{runtime}"));
    if !names.iter().any(|name| options.common.wants(name)) {
        return;
    }
    let (_far, addrs): (Box<dyn Any>, _) = if apart {
        let mut child =
            Child::start(&["--bench", "--echo", &runtime.to_string()]).expect("the process starts");
        let addrs = child.line().expect("the child prints its addresses");
        (Box::new(child), addrs)
    } else {
        let (node, addrs) = echoes(runtime).await;
        (Box::new(node), addrs)
    };
    let addrs: Vec<_> = addrs.split(' ').collect();
    let mut ours =
        nodes::PingPong::to(&NodeRuntime::new(runtime), addrs[0].parse().expect("a valid address"))
            .await;
    let raw = |at: usize| raw::PingPong::to(addrs[at].parse().expect("a valid address"));
    let mut raws = [raw(1).await, raw(2).await];
    let mut rounds = Vec::new();
    for round in 0..options.common.rounds {
        let mut measured = [Vec::new(), Vec::new(), Vec::new()];
        for which in order(options, round) {
            let _warm = trips(&mut ours, &mut raws, which, options.common.time / 3).await;
            let mut trips = trips(&mut ours, &mut raws, which, options.common.time).await;
            measured[which] = vec![percentile(&mut trips, 50), percentile(&mut trips, 99)];
        }
        rounds.push(measured);
    }
    report(options, &names.each_ref().map(String::as_str), "quinn-frame", "us", &rounds);
    ours.shutdown().await;
}

async fn trips(
    ours: &mut nodes::PingPong,
    raws: &mut [raw::PingPong; 2],
    which: usize,
    time: Duration,
) -> Vec<Duration> {
    match which {
        0 => ours.run(time).await,
        raw => raws[raw - 1].run(time).await,
    }
}

/// Returns the order of the three measurements in a round. Each one goes first in turn.
fn order(options: &Options, round: usize) -> Vec<usize> {
    match options.only {
        Some(side) => vec![side as usize],
        None => (0..3).map(|at| (at + round) % 3).collect(),
    }
}

/// Prints a row per name. Each round holds the values of mosaik, raw quinn, and raw quinn again.
fn report(options: &Options, names: &[&str], peer: &str, unit: &str, rounds: &[[Measured; 3]]) {
    for (at, name) in names.iter().enumerate() {
        if let Some(side) = options.only {
            let all: Vec<_> = rounds.iter().map(|round| round[side as usize][at]).collect();
            println!("# {name} {all:.2?} {unit}");
            continue;
        }
        let mut compared: Vec<_> = rounds
            .iter()
            .map(|[ours, theirs, again]| {
                let theirs_mean = (theirs[at] + again[at]) / 2.0;
                (ours[at] / theirs_mean, ours[at], theirs_mean)
            })
            .collect();
        compared.sort_by(|a, b| a.0.total_cmp(&b.0));
        let mut control: Vec<_> =
            rounds.iter().map(|[_, theirs, again]| again[at] / theirs[at]).collect();
        control.sort_by(f64::total_cmp);
        let (_, ours, theirs) = compared[compared.len() / 2];
        comparison(name, ours, peer, theirs, unit);
        println!(
            "# control {name} {:.3} [{:.3} {:.3}], ratios [{:.3} {:.3}]",
            control[control.len() / 2],
            control[0],
            control[control.len() - 1],
            compared[0].0,
            compared[compared.len() - 1].0,
        );
    }
}
