//! Streams beside raw quinn, over loopback, in one process; round trips also between two.
//!
//! `cargo bench --bench streams [-- [--runtime tokio1|tokio|smol1|smol] [--rounds N] [--seconds S] filter…]`
//!
//! Both sides are built once per row and measured in turn, in rotated order, with the raw side
//! measured twice per round: its distance from itself is the control. A row shows the round with
//! the median ratio; ratios of single rounds are of the same minute, so they suffer less from a
//! busy machine than medians of each side. For round trips a lower ratio is better.
//!
//! The rows of smol compare our nodes there with our nodes on tokio.

#[path = "support/child.rs"]
mod child;
#[path = "support/home.rs"]
mod home;
#[path = "streams/homes.rs"]
mod homes;
#[path = "streams/ours.rs"]
mod ours;
#[path = "streams/raw.rs"]
mod raw;
#[path = "streams/side.rs"]
mod side;
#[path = "streams/tls.rs"]
mod tls;

use std::{any::Any, time::Duration};

use child::Child;
use mosaik::Network;
use raw::Peer;
use side::{Large, Load, Medium, Side, Small};

/// The argument that makes this program the other process of round trips.
const ECHO: &str = "--echo";

/// Results of one run of a row: a number per name.
type Measured = Vec<f64>;

#[derive(Clone, Debug)]
struct Options {
    runtimes: Vec<String>,
    filters: Vec<String>,
    rounds: usize,
    time: Duration,
    /// The only side to run, without comparison, for a profiler.
    only: Option<usize>,
    /// Set to compare small items with raw quinn that encodes them, too.
    codec: bool,
}

impl Options {
    fn parse() -> Option<Self> {
        let mut options = Self {
            runtimes: Vec::new(),
            filters: Vec::new(),
            rounds: 7,
            time: Duration::from_millis(400),
            only: None,
            codec: false,
        };
        let mut bench = false;
        let mut args = std::env::args().skip(1);
        while let Some(arg) = args.next() {
            let mut value = || args.next().unwrap_or_default();
            match arg.as_str() {
                "--bench" => bench = true,
                "--runtime" => options.runtimes.extend(value().split(',').map(String::from)),
                "--rounds" => options.rounds = value().parse().expect("a number of rounds"),
                "--seconds" => {
                    let seconds = value().parse().expect("seconds");
                    options.time = Duration::from_secs_f64(seconds);
                }
                "--only" => options.only = Some(usize::from(value() != "ours")),
                "--codec" => options.codec = true,
                flag if flag.starts_with("--") => return None,
                filter => options.filters.push(filter.into()),
            }
        }
        // `cargo test` starts this program without `--bench`: there is nothing to do.
        bench.then_some(options)
    }

    fn runs(&self, runtime: &str) -> bool {
        self.runtimes.is_empty() || self.runtimes.iter().any(|wanted| wanted == runtime)
    }

    fn wants(&self, names: &[String]) -> bool {
        self.filters.is_empty()
            || names.iter().any(|name| self.filters.iter().any(|filter| name.contains(filter)))
    }
}

fn executor(runtime: &str) -> tokio::runtime::Runtime {
    let mut builder = match runtime {
        "tokio1" => tokio::runtime::Builder::new_current_thread(),
        _ => tokio::runtime::Builder::new_multi_thread(),
    };
    builder.enable_all().build().expect("a runtime")
}

fn main() {
    if let Some(runtime) = std::env::args().skip_while(|arg| arg != ECHO).nth(1) {
        child::end_with_parent();
        return executor(&runtime).block_on(async {
            let (_node, addrs) = echoes().await;
            println!("{addrs}");
            std::future::pending().await
        });
    }
    let Some(options) = Options::parse() else { return };
    println!("# two sides on loopback, {} rounds of {:?} each", options.rounds, options.time);
    for runtime in ["tokio1", "tokio"] {
        if !options.runs(runtime) {
            continue;
        }
        let executor = executor(runtime);
        executor.block_on(async {
            for fan_out in [1, 8] {
                flows::<Small>(&options, runtime, fan_out).await;
                flows::<Medium>(&options, runtime, fan_out).await;
                flows::<Large>(&options, runtime, fan_out).await;
            }
            round_trips(&options, runtime, false).await;
            round_trips(&options, runtime, true).await;
        });
        executor.shutdown_timeout(Duration::from_secs(3));
    }
    for (runtime, one) in [("smol1", true), ("smol", false)] {
        if options.runs(runtime) {
            homes::compare(&options, one);
        }
    }
}

async fn flows<D: Load>(options: &Options, runtime: &str, fan_out: usize) {
    let name = format!("streams/{}/1:{fan_out}/{runtime}", D::NAME);
    if !options.wants(std::slice::from_ref(&name)) {
        return;
    }
    let codec = options.codec || D::BYTES >= side::PACK;
    let peer = if codec { Peer::Codec } else { Peer::Packed };
    let encoded = D::first().encode().expect("an encoding").len();
    assert_eq!(encoded, D::BYTES, "the size that the row is named after");
    let mut sides = [
        ours::flow::<D>(fan_out).await,
        raw::flow::<D>(peer, fan_out).await,
        raw::flow::<D>(peer, fan_out).await,
    ];
    let warm = options.time / 3;
    let mut rounds = Vec::new();
    for round in 0..options.rounds {
        let mut measured = [Vec::new(), Vec::new(), Vec::new()];
        for which in order(options, round) {
            measured[which] = vec![sides[which].rate(warm, options.time).await];
        }
        rounds.push(measured);
    }
    report(options, &[name.as_str()], peer.name(), "items/s", &rounds);
    let [cpu, raw, _] = sides.each_ref().map(Side::cpu_per_item);
    println!("# cpu {name} ours={cpu:.1} theirs={raw:.1} ns/item, both ends, user and system");
    for mut side in sides {
        side.tasks.shutdown().await;
        drop(side.keep);
    }
    // Time for the farewells of dropped nodes.
    tokio::time::sleep(Duration::from_millis(200)).await;
}

/// Starts the far ends of round trips: ours, and two raw ones. Returns their addresses in one line.
async fn echoes() -> (Network, String) {
    let node = ours::echo().await;
    let addrs = format!("{} {} {}", node.local().addr(), raw::echo(), raw::echo());
    (node, addrs)
}

/// Measures round trips within this process, or to another one if `apart`.
async fn round_trips(options: &Options, runtime: &str, apart: bool) {
    let row = if apart { "pingpong-processes" } else { "pingpong" };
    let names = ["p50", "p99"].map(|what| format!("{row}/{what}/{runtime}"));
    if !options.wants(&names) {
        return;
    }
    let (_far, addrs): (Box<dyn Any>, _) = if apart {
        let mut child = Child::start(&[ECHO, runtime]).expect("a process");
        let addrs = child.line().expect("its addresses");
        (Box::new(child), addrs)
    } else {
        let (node, addrs) = echoes().await;
        (Box::new(node), addrs)
    };
    let addrs: Vec<_> = addrs.split(' ').collect();
    let mut ours = ours::PingPong::to(addrs[0].parse().expect("an address")).await;
    let raw = |at: usize| raw::PingPong::to(addrs[at].parse().expect("an address"));
    let mut raws = [raw(1).await, raw(2).await];
    let mut rounds = Vec::new();
    for round in 0..options.rounds {
        let mut measured = [Vec::new(), Vec::new(), Vec::new()];
        for which in order(options, round) {
            let _warm = trips(&mut ours, &mut raws, which, options.time / 3).await;
            let mut trips = trips(&mut ours, &mut raws, which, options.time).await;
            trips.sort_unstable();
            let at = |percent: usize| trips[trips.len() * percent / 100].as_nanos() as f64 / 1e3;
            measured[which] = vec![at(50), at(99)];
        }
        rounds.push(measured);
    }
    report(options, &names.each_ref().map(String::as_str), "quinn-frame", "us", &rounds);
    ours.end().await;
}

async fn trips(
    ours: &mut ours::PingPong,
    raws: &mut [raw::PingPong; 2],
    which: usize,
    time: Duration,
) -> Vec<Duration> {
    match which {
        0 => ours.run(time).await,
        raw => raws[raw - 1].run(time).await,
    }
}

/// The order of the sides in a round: each comes first in turn.
fn order(options: &Options, round: usize) -> Vec<usize> {
    match options.only {
        Some(side) => vec![side],
        None => (0..3).map(|at| (at + round) % 3).collect(),
    }
}

/// Prints a row per name. `rounds` hold our side, the raw side, and the raw side again.
fn report(options: &Options, names: &[&str], peer: &str, unit: &str, rounds: &[[Measured; 3]]) {
    for (at, name) in names.iter().enumerate() {
        if let Some(side) = options.only {
            let all: Vec<_> = rounds.iter().map(|round| round[side][at]).collect();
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
        let (ratio, ours, theirs) = compared[compared.len() / 2];
        let digits = if unit == "us" { 2 } else { 0 };
        println!(
            "RESULT name={name} ours={ours:.digits$} peer={peer} theirs={theirs:.digits$} \
             ratio={ratio:.3} unit={unit}"
        );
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
