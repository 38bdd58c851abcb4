//! `mosaik get`, `mosaik http` and `mosaik serve --http`, compared with `etcdctl` and etcd's JSON gateway from `PATH`.
//!
//! `cargo bench --bench json_access [-- [--seconds N] [--rounds N] [--samples N]]`
//!
//! Both systems have three durable processes on loopback with default settings. `mosaik http` is a
//! fourth process. etcd's gateway is part of each member, and its clients use the leader. The rows
//! `serve/…` measure the same arrangement, with three more processes of `mosaik serve --http`. Each rate
//! is the median of the rounds, in which the systems take turns.
//! Last, each member in turn is killed under a reader, a writer and a loop of `get` commands.
//!
//! `cargo bench --bench json_access -- watches [--keys N] [--watches N]` runs [`watches`] instead.
//!
//! `MOSAIK_BIN` names the `mosaik` program. Without it, the benchmark builds the program with cargo.

mod member;
mod members;
mod outage;
mod system;
mod waiting;
mod watches;

use std::{
    cell::RefCell,
    env, fs,
    io::{BufRead, BufReader},
    net::SocketAddr,
    path::Path,
    process::{self, Command, Stdio},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use clap::{Parser, Subcommand};
use members::Members;
use mosaik_bench_support::{
    cluster::Cluster,
    connection,
    etcd_cluster::Etcd,
    program::program,
    report::{comparison, median, percentile, result},
};
use mosaik_testkit::ChildGuard;
use outage::Run;
use system::System;

#[derive(Parser)]
struct Options {
    /// Length of one round of writes
    #[arg(long, default_value_t = 3.0)]
    seconds: f64,
    /// Rounds of each rate, and kills of each member
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    rounds: u8,
    /// Runs of `get`. A watch receives ten times as many lines
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..))]
    samples: u64,
    /// Passed by `cargo bench`
    #[arg(long, hide = true, global = true)]
    bench: bool,
    #[command(subcommand)]
    scenario: Option<Scenario>,
}

#[derive(Subcommand)]
enum Scenario {
    /// Watches of single keys in a large map, during a rolling restart
    Watches(watches::Options),
}

fn main() -> Result<()> {
    let words: Vec<String> = env::args().skip(1).collect();
    if let ["member", dir, seeds @ ..] = &words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        return member::run(dir, seeds);
    }
    let options = Options::parse();
    if !options.bench {
        return Ok(());
    }
    let program = program()?;
    let dir = env::temp_dir().join(format!("mosaik-json-access-{}", process::id()));
    fs::create_dir(&dir)?;
    let outcome = match &options.scenario {
        Some(Scenario::Watches(options)) => watches::run(options, &program, &dir),
        None => compare(&options, &program, &dir),
    };
    fs::remove_dir_all(&dir)?;
    outcome
}

#[tokio::main(flavor = "current_thread")]
async fn compare(options: &Options, program: &Path, dir: &Path) -> Result<()> {
    let etcd = Etcd::start(&dir.join("etcd"), 3, &[])?;
    let mut cluster = Cluster::start(dir)?;
    cluster.settle()?;
    let seeds = [cluster.seed().to_owned()];
    let mosaik = |words: &[&str]| guest(program, dir, &seeds, words);
    let (_server, addr) = serve(mosaik(&["http", "--listen", "127.0.0.1:0"]), dir)?;
    fs::create_dir(dir.join("serve"))?;
    let mut members = Members::start(program, &dir.join("serve")).await?;
    let leader = members.http_addrs()[members.leader().await?];
    let mut systems = vec![System::Mosaik(addr), System::Serve(leader)];
    if let Some(etcd) = &etcd {
        systems.push(System::Etcd(etcd.leader().await?));
    }

    let mut gets = Vec::new();
    let mut lines = Vec::new();
    for &system in &systems {
        let get = |key: &str| match system {
            System::Mosaik(_) => mosaik(&["get", "map", key]),
            System::Serve(_) => members.client(&["get", "map", key]),
            System::Etcd(addr) => {
                let mut command = Command::new("etcdctl");
                command.arg(format!("--endpoints={addr}")).args(["get", key]);
                command
            }
        };
        gets.push(system.gets(options.samples, get).await?);
        lines.push(system.watch_lines(10 * options.samples).await?);
    }
    print_latency("get", &mut gets, [50, 90]);
    print_latency("watch", &mut lines, [50, 99]);
    puts(options, &systems, 1).await?;
    puts(options, &systems, 64).await?;
    drop(etcd);
    let get = |seeds: &[String]| guest(program, dir, seeds, &["get", "count"]);
    kills(options, &mut cluster, &mut members, addr, get, dir).await
}

/// Returns a command of the `mosaik` program that joins the members' network.
fn guest(program: &Path, dir: &Path, seeds: &[String], words: &[&str]) -> Command {
    let mut command = Command::new(program);
    command.args(words).args(["--network", member::NETWORK]);
    command.args(seeds.iter().flat_map(|seed| ["--bootstrap", seed]));
    command.env("MOSAIK_MDNS", "off").env("MOSAIK_RUNTIME_DIR", dir.join("guest.run"));
    // Processes with different runtime directories cannot connect as private nodes.
    command.env("MOSAIK_OPEN_ACCESS", "on");
    command
}

/// Prints the longest time without a result of all kills of a leader, and of all kills of a follower.
async fn kills(
    options: &Options,
    cluster: &mut Cluster,
    members: &mut Members,
    gateway: SocketAddr,
    get: impl Fn(&[String]) -> Command,
    dir: &Path,
) -> Result<()> {
    let count = |seeds: &[String]| -> Result<u64> {
        let output = get(seeds).output()?;
        serde_json::from_slice(&output.stdout).with_context(|| format!("{output:?}"))
    };
    for (role, victims) in [("leader", 0..1), ("follower", 1..3)] {
        let mut ours = Vec::new();
        let mut served = Vec::new();
        let mut theirs = Vec::new();
        for (number, victim) in (0..options.rounds).flat_map(|_| victims.clone()).enumerate() {
            cluster.settle()?;
            let seeds = cluster.seeds();
            let before = count(&seeds)?;
            let servers = [System::Mosaik(gateway)];
            let runs = outage::measure(&servers, || get(&seeds), || cluster.kill(victim)).await?;
            let added = count(&seeds)? - before;
            let Run { succeeded, failed, .. } = runs[1];
            let is_exact = (succeeded..=succeeded + failed).contains(&added);
            ensure!(is_exact, "{added} writes applied, {succeeded} confirmed, {failed} failed");
            ours.push(runs);
            served.push(kill_member(members, victim).await?);
            theirs.extend(kill_etcd(&dir.join(format!("etcd-{role}-{number}")), victim).await?);
        }
        for (client, name) in ["read", "write", "command"].into_iter().enumerate() {
            let longest = |all: &[[Run; 3]]| all.iter().map(|runs| runs[client].gap).max();
            let gaps = [longest(&ours), longest(&served), longest(&theirs)].into_iter().flatten();
            print(&format!("kill/{role}/{name}"), gaps.map(|gap| gap.as_secs_f64() * 1e3), "ms");
        }
    }
    Ok(())
}

/// Kills the process of `mosaik serve` that is `victim` places after the leader, and starts it again.
async fn kill_member(members: &mut Members, victim: usize) -> Result<[Run; 3]> {
    let victim = (members.leader().await? + victim) % members.len();
    // As with etcd, the HTTP clients start at the member that is killed.
    let mut servers: Vec<_> = members.http_addrs().into_iter().map(System::Serve).collect();
    servers.rotate_left(victim);
    let shared = RefCell::new(&mut *members);
    let get = || shared.borrow().client(&["get", "map", "settings"]);
    let runs = outage::measure(&servers, get, || shared.borrow_mut().kill(victim)).await?;
    members.revive(victim).await?;
    Ok(runs)
}

/// Starts etcd, and kills the member that is `victim` places after the leader.
async fn kill_etcd(dir: &Path, victim: usize) -> Result<Option<[Run; 3]>> {
    let Some(mut etcd) = Etcd::start(dir, 3, &[])? else { return Ok(None) };
    let leader = etcd.leader().await?;
    let first = etcd.clients.iter().position(|addr| *addr == leader).context("no leader")?;
    let victim = (first + victim) % 3;
    // The HTTP clients start at the member that is killed.
    let mut servers: Vec<_> = etcd.clients.iter().copied().map(System::Etcd).collect();
    servers.rotate_left(victim);
    let endpoints = Vec::from_iter(etcd.clients.iter().map(ToString::to_string)).join(",");
    let get = || {
        let mut command = Command::new("etcdctl");
        command.arg(format!("--endpoints={endpoints}")).args(["get", "count"]);
        command
    };
    outage::measure(&servers, get, || drop(etcd.processes.remove(victim))).await.map(Some)
}

/// Starts `mosaik http`, and returns its address.
fn serve(mut command: Command, dir: &Path) -> Result<(ChildGuard, SocketAddr)> {
    let token_file = dir.join("http.token");
    fs::write(&token_file, connection::TOKEN)?;
    command.arg("--token-file").arg(token_file).stdout(Stdio::piped());
    let mut server = ChildGuard::spawn(&mut command)?;
    let mut line = String::new();
    BufReader::new(server.stdout.as_mut().context("no stdout")?).read_line(&mut line)?;
    let addr = line.split_once("http://").context("`mosaik http` did not start")?.1;
    Ok((server, addr.trim().parse()?))
}

async fn puts(options: &Options, systems: &[System], connections: u64) -> Result<()> {
    let time = Duration::try_from_secs_f64(options.seconds)?;
    let mut rates = vec![Vec::new(); systems.len()];
    let mut latencies = vec![Vec::new(); systems.len()];
    for _ in 0..options.rounds {
        for (index, system) in systems.iter().enumerate() {
            let (rate, times) = system.puts(connections, time).await?;
            rates[index].push(rate);
            latencies[index].extend(times);
        }
    }
    let name = format!("put/{connections}");
    print(&format!("{name}/rate"), rates.into_iter().map(median), "1/s");
    print_latency(&name, &mut latencies, [50, 99]);
    Ok(())
}

fn print_latency(name: &str, times: &mut [Vec<Duration>], percents: [usize; 2]) {
    for percent in percents {
        let figures = times.iter_mut().map(|times| percentile(times, percent) / 1e3);
        print(&format!("{name}/p{percent}"), figures, "ms");
    }
}

/// Prints the figures of `mosaik http` and of `mosaik serve`, each beside etcd's if that follows.
fn print(name: &str, mut figures: impl Iterator<Item = f64>, unit: &str) {
    let ours = ["json_access", "json_access/serve"].map(|group| {
        (format!("{group}/{name}"), figures.next().expect("mosaik is always measured"))
    });
    let theirs = figures.next();
    for (name, ours) in ours {
        match theirs {
            Some(theirs) => comparison(&name, ours, "etcd", theirs, unit),
            None => result(&name, ours, unit),
        }
    }
}
