//! Convergence, idle traffic and crash detection of real processes, compared with Serf. Both use
//! default settings.
//!
//! `cargo bench --bench discovery [-- [--nodes N] [--seconds S] [--runs R] [--no-serf]]`
//!
//! All processes join through the first one, in a network namespace whose kernel counts their IP
//! traffic. That needs root and `ip`. `serf` is taken from `PATH`. Linux only.

use std::{
    collections::BTreeSet,
    env, fs,
    io::{BufRead, BufReader},
    net::SocketAddr,
    process::{Command, Stdio},
    sync::mpsc::{Receiver, Sender, channel},
    thread::{self, sleep},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, ensure};
use clap::Parser;
use mosaik::{Network, discovery::Event};
use mosaik_bench_support::report;
use mosaik_sim::netns::Hosts;
use mosaik_testkit::ChildGuard;

/// The time after convergence that still counts towards the join.
const SETTLE: Duration = Duration::from_secs(15);
const TIMEOUT: Duration = Duration::from_secs(120);
/// The port of the first node. The namespace is empty, so all ports are free.
const FIRST_PORT: u16 = 10_000;

#[derive(Parser)]
struct Args {
    /// Number of processes
    #[arg(long, default_value_t = 32, value_parser = clap::value_parser!(u16).range(2..=2_000))]
    nodes: u16,
    /// Length of the idle measurement
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
    /// Number of runs; the median is reported
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    runs: u32,
    /// Measure only mosaik
    #[arg(long)]
    no_serf: bool,
    /// Set for the process that runs inside the network namespace
    #[arg(long, hide = true)]
    inside: bool,
    /// Set for the process of a node, to its number
    #[arg(long, hide = true)]
    node: Option<u16>,
    /// Passed by cargo
    #[arg(long, hide = true)]
    bench: bool,
}

#[derive(Clone, Copy)]
enum System {
    Mosaik,
    Serf,
}

/// The names and units of the figures that [`measure`] returns.
const FIGURES: [(&str, &str); 5] =
    [("converge", "s"), ("join-bytes", "B"), ("idle", "B/s"), ("memory", "B"), ("crash", "s")];

fn main() -> Result<()> {
    let args = Args::parse();
    if let Some(number) = args.node {
        return node(number);
    }
    if !args.inside {
        let hosts = Hosts::new(1).map_err(|reason| anyhow!("no network namespace: {reason}"))?;
        let mut inside = hosts.command(0, env::current_exe()?);
        ensure!(inside.args(env::args().skip(1)).arg("--inside").status()?.success(), "run failed");
        return Ok(());
    }
    ensure!(Command::new("ip").args(["link", "set", "lo", "mtu", "1500"]).status()?.success());
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for _ in 0..args.runs {
        ours.push(measure(System::Mosaik, &args)?);
        if !args.no_serf {
            theirs.push(measure(System::Serf, &args).context("Serf (skip it with --no-serf)")?);
        }
    }
    println!("# {} processes; bytes are per node", args.nodes);
    for (at, (name, unit)) in FIGURES.into_iter().enumerate() {
        let median = |runs: &[[f64; 5]]| report::median(runs.iter().map(|run| run[at]).collect());
        let name = format!("discovery/{name}");
        if args.no_serf {
            report::result(&name, median(&ours), unit);
        } else {
            report::comparison(&name, median(&ours), "serf", median(&theirs), unit);
        }
    }
    Ok(())
}

fn measure(system: System, args: &Args) -> Result<[f64; 5]> {
    let (count, before) = (usize::from(args.nodes), sent()?);
    let (sender, events) = channel();
    let mut cluster =
        Cluster { processes: Vec::new(), events, views: vec![BTreeSet::new(); count] };
    cluster.processes.push(start(system, 0, sender.clone())?);
    // Serf gives up if its first join fails, so the seed has to listen first.
    cluster.wait(|views| !views[0].is_empty())?;
    let started = Instant::now();
    for number in 1..args.nodes {
        cluster.processes.push(start(system, number, sender.clone())?);
    }
    let converge = cluster.wait(|views| views.iter().all(|view| view.len() == count))? - started;
    sleep(SETTLE);
    let joined = sent()?;
    sleep(Duration::from_secs(args.seconds));
    let idle = (sent()? - joined) / args.seconds as f64;
    let memory =
        report::median(cluster.processes.iter().map(private_memory).collect::<Result<_>>()?);
    ensure!(cluster.events.try_iter().all(|event| event.joined), "a running node was removed");
    let killed = Instant::now();
    drop(cluster.processes.pop());
    let crash =
        cluster.wait(|views| views[..count - 1].iter().all(|it| it.len() < count))? - killed;
    let nodes = count as f64;
    Ok([
        converge.as_secs_f64(),
        (joined - before) / nodes,
        idle / nodes,
        memory,
        crash.as_secs_f64(),
    ])
}

/// A change in the membership that one node reports.
struct Change {
    at: Instant,
    observer: usize,
    member: String,
    joined: bool,
}

struct Cluster {
    processes: Vec<ChildGuard>,
    events: Receiver<Change>,
    /// The members that each node knows, including itself.
    views: Vec<BTreeSet<String>>,
}

impl Cluster {
    /// Returns the time of the change that makes `done` true.
    fn wait(&mut self, done: impl Fn(&[BTreeSet<String>]) -> bool) -> Result<Instant> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let left = deadline.checked_duration_since(Instant::now());
            let change = left
                .and_then(|left| self.events.recv_timeout(left).ok())
                .context("the views did not converge")?;
            let view = &mut self.views[change.observer];
            if change.joined {
                view.insert(change.member);
            } else {
                view.remove(&change.member);
            }
            if done(&self.views) {
                return Ok(change.at);
            }
        }
    }
}

fn start(system: System, number: u16, events: Sender<Change>) -> Result<ChildGuard> {
    let mut command = Command::new(match system {
        System::Mosaik => env::current_exe()?,
        System::Serf => "serf".into(),
    });
    match system {
        System::Mosaik => command.args(["--node", &number.to_string()]),
        System::Serf => command
            .args(["agent", &format!("-node={number}"), &format!("-bind={}", addr(number))])
            .arg(format!("-rpc-addr={}", addr(number + 10_000)))
            .args((number > 0).then(|| format!("-join={}", addr(0)))),
    };
    let mut child = ChildGuard::spawn(command.stdin(Stdio::null()).stdout(Stdio::piped()))?;
    let output = BufReader::new(child.stdout.take().context("no output")?);
    thread::spawn(move || {
        for line in output.lines().map_while(Result::ok) {
            let Some((kind, rest)) =
                line.split_once("EventMember").and_then(|it| it.1.split_once(": "))
            else {
                continue;
            };
            let member = rest.split(' ').next().unwrap_or_default().to_owned();
            let (at, observer) = (Instant::now(), usize::from(number));
            let _ = events.send(Change { at, observer, member, joined: kind == "Join" });
        }
    });
    Ok(child)
}

/// Runs one mosaik node, which prints membership changes as Serf's log does.
#[tokio::main(flavor = "current_thread")]
async fn node(number: u16) -> Result<()> {
    let builder =
        Network::builder("discovery bench").with_open_access().with_addresses(addr(number));
    let builder = if number == 0 { builder } else { builder.with_bootstrap(addr(0).to_string()) };
    let network = builder.build().await?;
    let mut events = network.discovery().events();
    println!("EventMemberJoin: {}", network.local().id());
    loop {
        network
            .discovery()
            .catalog()
            .peers()
            .for_each(|it| println!("EventMemberJoin: {}", it.id()));
        // An error means that events were missed, so the catalog is printed again.
        while let Ok(event) = events.recv().await {
            match event {
                Event::PeerDiscovered(peer) => println!("EventMemberJoin: {}", peer.id()),
                Event::PeerDeparted(peer) => println!("EventMemberFailed: {peer}"),
                Event::PeerUpdated(_) => {}
            }
        }
    }
}

fn addr(number: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], FIRST_PORT + number))
}

/// Returns the bytes of all IPv4 packets that were sent in this network namespace.
fn sent() -> Result<f64> {
    let table = fs::read_to_string("/proc/net/netstat")?;
    let mut rows = table.lines().filter(|row| row.starts_with("IpExt:")).map(str::split_whitespace);
    let (names, values) = rows.next().zip(rows.next()).context("no IP counters")?;
    let (_, value) =
        names.zip(values).find(|(name, _)| *name == "OutOctets").context("no counter")?;
    Ok(value.parse()?)
}

/// Returns the resident memory of a process, without the shared pages of its program.
fn private_memory(process: &ChildGuard) -> Result<f64> {
    let status = fs::read_to_string(format!("/proc/{}/status", process.id()))?;
    let value =
        status.lines().find_map(|line| line.strip_prefix("RssAnon:")).context("no RssAnon")?;
    Ok(value.trim().trim_end_matches(" kB").parse::<f64>()? * 1024.0)
}
