//! Time to an acknowledged write after faults, compared with etcd. Both use default settings.
//!
//! ```text
//! cargo bench --bench availability
//! cargo bench --bench availability -- heal heal-all --partition 780
//! ```
//!
//! Every node is a process with a data directory, in its own network namespace. That needs
//! root, `ip` and `nft`; without namespaces the nodes use loopback and partitions are skipped.
//! `etcd` is taken from `PATH`. Linux only.

mod agent;
mod cluster;

use std::{
    process::Command,
    thread::{self, sleep},
    time::{Duration, Instant},
};

use anyhow::Result;
use clap::{Parser, ValueEnum};
use mosaik_bench_support::report;
use mosaik_sim::netns::Hosts;

use crate::cluster::{Cluster, System};

#[derive(Parser)]
struct Args {
    /// Rows to measure [default: all]
    rows: Vec<Row>,
    /// Runs of each short row; the median is reported
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    runs: u32,
    /// Seconds that the partition lasts in `heal` and `heal-all`
    #[arg(long, default_value_t = 240)]
    partition: u64,
    /// Megabytes that `load` writes, as values of 1,000 bytes
    #[arg(long, default_value_t = 500)]
    megabytes: u64,
    /// Seconds that `busy` lasts
    #[arg(long, default_value_t = 60)]
    busy: u64,
    /// Busy loops per core in `busy`
    #[arg(long, default_value_t = 4)]
    loops: usize,
    /// Passed by cargo
    #[arg(long, hide = true)]
    bench: bool,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Row {
    /// From SIGKILL of the leader to a write at a follower
    Killed,
    /// From SIGSTOP of the leader to a write at a follower
    Paused,
    /// From isolating the leader to a write at a follower
    Partitioned,
    /// From restarting all nodes after SIGKILL to a write
    Restarted,
    /// From the end of a partition to a write at the isolated former leader
    Heal,
    /// The same after all nodes were isolated, so that there was no quorum
    HealAll,
    /// From starting a new single node to its first write
    Lone,
    /// Run time of a program that starts two nodes and writes to a map
    FirstWrite,
    /// The same for one that calls a function
    FirstCall,
    /// Most bytes that one node writes to disk during a bulk load
    Load,
    /// Elections while all cores are busy and a client writes
    Busy,
}

fn main() -> Result<()> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    if let ["agent", role @ ..] = &words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        return agent::run(role);
    }
    let args = Args::parse();
    let etcd = Command::new("etcd").arg("--version").output();
    match &etcd {
        Ok(it) => {
            println!("# {}", String::from_utf8_lossy(&it.stdout).lines().next().unwrap_or(""))
        }
        Err(error) => println!("# SKIPPED etcd: cannot run it from PATH: {error}"),
    }
    let isolated = Hosts::new(1).inspect_err(|why| println!("# using loopback: {why}")).is_ok();
    for &row in if args.rows.is_empty() { Row::value_variants() } else { &args.rows } {
        let value = row.to_possible_value().expect("no row is hidden");
        let name = format!("availability/{}", value.get_name());
        let heals = matches!(row, Row::Heal | Row::HealAll);
        if !isolated && (heals || row == Row::Partitioned) {
            println!("# SKIPPED {name}: needs network namespaces");
            continue;
        }
        let (unit, digits, runs) = match row {
            Row::Load => ("MB", 0, 1),
            Row::Busy => ("elections", 0, 1),
            _ => ("s", 3, if heals { 1 } else { args.runs }),
        };
        let median = |system| -> Result<f64> {
            let runs = (0..runs).map(|_| measure(row, system, isolated, &args));
            let mut values = runs.collect::<Result<Vec<_>>>()?;
            values.sort_by(f64::total_cmp);
            println!("# {name} {system:?} {values:.digits$?}");
            Ok(values[values.len() / 2])
        };
        let compared = etcd.is_ok() && !matches!(row, Row::FirstWrite | Row::FirstCall);
        let theirs = || compared.then(|| median(System::Etcd)).transpose();
        let (ours, theirs) = thread::scope(|scope| {
            // Both systems are idle during a long partition, so they can run at the same time.
            let parallel = heals.then(|| scope.spawn(theirs));
            (
                median(System::Mosaik),
                parallel.map_or_else(theirs, |it| it.join().expect("no panic")),
            )
        });
        match theirs? {
            Some(theirs) => report::comparison(&name, ours?, "etcd", theirs, unit),
            None => report::result(&name, ours?, unit),
        }
    }
    Ok(())
}

/// Measures one run of a row on a new cluster.
fn measure(row: Row, system: System, isolated: bool, args: &Args) -> Result<f64> {
    let size = match row {
        Row::Lone | Row::FirstWrite | Row::FirstCall => 1,
        _ => 3,
    };
    let mut cluster = Cluster::new(system, size, isolated)?;
    let leader = if size > 1 { cluster.bootstrap()? } else { 0 };
    let follower = (leader + 1) % size;
    match row {
        Row::Killed => cluster.signal(leader, "KILL")?,
        Row::Paused => cluster.signal(leader, "STOP")?,
        Row::Partitioned => cluster.partition(&[leader])?,
        Row::Heal | Row::HealAll => {
            cluster.partition(&[leader])?;
            if row == Row::HealAll {
                cluster.partition(&[follower])?;
            }
            sleep(Duration::from_secs(args.partition));
            cluster.heal()?;
            return seconds(|| cluster.ask(leader, "write"));
        }
        Row::Restarted | Row::Lone => {
            cluster.kill_all();
            return seconds(|| cluster.start().and_then(|()| cluster.ask(0, "write")));
        }
        Row::FirstWrite => return seconds(|| cluster.run("map")),
        Row::FirstCall => return seconds(|| cluster.run("function")),
        Row::Load => return load(&mut cluster, leader, args.megabytes),
        Row::Busy => return busy(&mut cluster, follower, args),
    }
    seconds(|| cluster.ask(follower, "write"))
}

fn seconds<T>(work: impl FnOnce() -> Result<T>) -> Result<f64> {
    let begin = Instant::now();
    work().map(|_| begin.elapsed().as_secs_f64())
}

fn load(cluster: &mut Cluster, leader: usize, megabytes: u64) -> Result<f64> {
    for megabyte in 0..megabytes {
        cluster.ask(leader, &format!("load {megabyte}"))?;
    }
    cluster.ask_all("write")?;
    // Snapshots that are still being written count too.
    loop {
        let before: u64 = cluster.written()?.iter().sum();
        sleep(Duration::from_secs(3));
        let written = cluster.written()?;
        if written.iter().sum::<u64>() - before < 1_000_000 {
            return Ok(written.into_iter().max().unwrap_or(0) as f64 / 1e6);
        }
    }
}

fn busy(cluster: &mut Cluster, client: usize, args: &Args) -> Result<f64> {
    let before = cluster.ask(client, "term")?;
    let end = Instant::now() + Duration::from_secs(args.busy);
    thread::scope(|scope| {
        for _ in 0..args.loops * thread::available_parallelism()?.get() {
            scope.spawn(|| while Instant::now() < end {});
        }
        while Instant::now() < end {
            cluster.ask(client, "write")?;
            sleep(Duration::from_secs(1));
        }
        Ok((cluster.ask(client, "term")? - before) as f64)
    })
}
