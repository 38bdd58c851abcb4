//! Durable queues and logs in a `Store`, compared with JetStream (`nats-server` from `PATH`).
//!
//! `cargo bench --bench queues [-- [--jobs N] [--backlog N] [--rounds N] [rates|workers|latency|backlog]...]`
//!
//! Both systems have three processes on loopback with default settings, and jobs of 256 bytes.
//! mosaik's callers run in the leader, unless a row says `follower`. JetStream's are a client of the
//! stream's leader. Each rate is the median of the rounds, in which the systems take turns.
//! In `workers`, both systems have a client in this process, which works off a backlog.

mod member;
mod nats;
mod remote;

use std::{
    fs,
    path::Path,
    process,
    time::{Duration, Instant},
};

use anyhow::Result;
use clap::{Parser, ValueEnum};
use member::{Request, Work};
use mosaik_bench_support::{
    cluster::Cluster,
    report::{comparison, median, percentile, result},
};
use nats::Nats;
use remote::Remote;

/// The work, the number of callers, and the member in which they run.
const RATES: [(Work, u64, usize); 8] = [
    (Work::Insert, 1, Cluster::LEADER),
    (Work::Push, 1, Cluster::LEADER),
    (Work::Insert, 64, Cluster::LEADER),
    (Work::Push, 64, Cluster::LEADER),
    (Work::Jobs, 1, Cluster::LEADER),
    (Work::Jobs, 64, Cluster::LEADER),
    (Work::Jobs, 64, Cluster::FOLLOWER),
    (Work::Append, 64, Cluster::LEADER),
];
/// One caller gets this many times fewer jobs than 64 callers.
const FEWER: u64 = 40;
/// The slots of a worker without a replica.
const SLOTS: u64 = 64;

#[derive(Parser)]
struct Options {
    /// The parts to run; all by default
    parts: Vec<Part>,
    /// Jobs in one round with 64 callers
    #[arg(long, default_value_t = 40_000, value_parser = clap::value_parser!(u64).range(FEWER..))]
    jobs: u64,
    /// Jobs in the large backlog. The small one has a tenth
    #[arg(long, default_value_t = 500_000, value_parser = clap::value_parser!(u64).range(10..))]
    backlog: u64,
    /// Rounds of each rate
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    rounds: u8,
    /// Passed by `cargo bench`
    #[arg(long, hide = true)]
    bench: bool,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Part {
    Rates,
    Workers,
    Latency,
    Backlog,
}

fn main() -> Result<()> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    if let ["member", dir, seeds @ ..] = &words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        return member::run(dir, seeds);
    }
    let options = Options::parse();
    if !options.bench {
        return Ok(());
    }
    let dir = std::env::temp_dir().join(format!("mosaik-queues-{}", process::id()));
    for part in Part::value_variants() {
        if options.parts.is_empty() || options.parts.contains(part) {
            fs::create_dir(&dir)?;
            let outcome = match part {
                Part::Rates => rates(&options, &dir),
                Part::Workers => workers(&options, &dir),
                Part::Latency => latency(&options, &dir),
                Part::Backlog => backlog(&options, &dir),
            };
            fs::remove_dir_all(&dir)?;
            outcome?;
        }
    }
    Ok(())
}

fn rates(options: &Options, dir: &Path) -> Result<()> {
    let mut nats = Nats::start(dir)?;
    let mut cluster = Cluster::start(dir)?;
    for (work, callers, member) in RATES {
        let count = if callers == 1 { options.jobs / FEWER } else { options.jobs };
        let mut ours = Vec::new();
        let mut theirs = Vec::new();
        for _ in 0..options.rounds {
            cluster.settle()?;
            let request = Request::Rate { work, callers, count };
            ours.push(rate(count, duration(&mut cluster, member, request)?));
            if let Some(nats) = &mut nats
                && work != Work::Insert
                && member == Cluster::LEADER
            {
                theirs.push(rate(count, nats.measure(work, callers, count)?));
            }
        }
        let place = if member == Cluster::LEADER { "" } else { "/follower" };
        let name = format!("queues/{work:?}/{callers}{place}").to_lowercase();
        println!("# {name} rounds: ours {ours:.0?}, jetstream {theirs:.0?}");
        if theirs.is_empty() {
            result(&name, median(ours), "1/s");
        } else {
            comparison(&name, median(ours), "jetstream", median(theirs), "1/s");
        }
    }
    let time = duration(&mut cluster, Cluster::LEADER, Request::Replay(options.jobs))?;
    result("queues/replay", rate(options.jobs, time), "1/s");
    Ok(())
}

/// Compares a worker without a replica with a pull consumer.
fn workers(options: &Options, dir: &Path) -> Result<()> {
    let mut nats = Nats::start(dir)?;
    let mut cluster = Cluster::start(dir)?;
    cluster.settle()?;
    cluster.ask(Cluster::LEADER, Request::Expose)?;
    let remote = Remote::connect(&cluster.seeds())?;
    let count = options.jobs;
    let mut ours = Vec::new();
    let mut theirs = Vec::new();
    for _ in 0..options.rounds {
        cluster.ask(Cluster::LEADER, Request::FillExposed(count))?;
        ours.push(rate(count, remote.confirm(SLOTS, count)?));
        if let Some(nats) = &mut nats {
            theirs.push(rate(count, nats.measure_pulls(SLOTS, count)?));
        }
    }
    let name = format!("queues/remote-worker/{SLOTS}");
    println!("# {name} rounds: ours {ours:.0?}, jetstream {theirs:.0?}");
    if theirs.is_empty() {
        result(&name, median(ours), "1/s");
    } else {
        comparison(&name, median(ours), "jetstream", median(theirs), "1/s");
    }
    Ok(())
}

fn latency(options: &Options, dir: &Path) -> Result<()> {
    let mut cluster = Cluster::start(dir)?;
    cluster.settle()?;
    for (name, member) in [("leader", Cluster::LEADER), ("follower", Cluster::FOLLOWER)] {
        let mut times = cluster.ask(member, Request::Starts(options.jobs / FEWER))?.times;
        for percent in [50, 99] {
            let name = format!("queues/push-to-start/{name}/p{percent}");
            result(&name, percentile(&mut times, percent), "us");
        }
    }
    for (name, member) in [("follower", Cluster::FOLLOWER), ("leader", Cluster::LEADER)] {
        cluster.settle()?;
        cluster.ask(member, Request::Hold)?;
        let killed = Instant::now();
        cluster.kill(member);
        if member == Cluster::LEADER {
            cluster.ask(0, Request::Rate { work: Work::Push, callers: 1, count: 1 })?;
            result("queues/push-after-leader-kill", killed.elapsed().as_secs_f64(), "s");
        }
        cluster.ask(0, Request::Take)?;
        result(&format!("queues/redelivery/{name}"), killed.elapsed().as_secs_f64(), "s");
    }
    Ok(())
}

/// Replaces every job of a constant backlog once, so that the time includes a share of snapshots.
fn backlog(options: &Options, dir: &Path) -> Result<()> {
    let mut costs = Vec::new();
    for count in [options.backlog / 10, options.backlog] {
        let name = format!("queues/backlog/{count}");
        let dir = dir.join(count.to_string());
        let mut cluster = Cluster::start(&dir)?;
        cluster.settle()?;
        let bytes = cluster.ask(Cluster::LEADER, Request::Fill(count))?.count;
        let cost =
            1e6 / rate(count, duration(&mut cluster, Cluster::LEADER, Request::Cycle(count))?);
        result(&format!("{name}/per-job"), cost, "us");
        result(&format!("{name}/bytes"), bytes as f64 / 1e6, "MB");
        result(&format!("{name}/peak-memory"), cluster.peak_memory()? as f64 / 1e6, "MB");
        costs.push(cost);

        drop(cluster);
        let killed = Instant::now();
        let mut cluster = Cluster::start(&dir)?;
        cluster.ask(0, Request::Fill(1))?;
        result(&format!("{name}/restart"), killed.elapsed().as_secs_f64(), "s");
    }
    result("queues/backlog/ratio", costs[1] / costs[0], "x");
    Ok(())
}

fn duration(cluster: &mut Cluster, member: usize, request: Request) -> Result<Duration> {
    Ok(cluster.ask(member, request)?.times[0])
}

fn rate(count: u64, time: Duration) -> f64 {
    count as f64 / time.as_secs_f64()
}
