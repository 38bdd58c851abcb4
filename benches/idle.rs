//! The traffic, CPU time and memory that idle nodes use.
//!
//! `cargo bench --bench idle [-- [--seconds S] [--nodes N] [--more M]]`
//!
//! The nodes run in one process and are fully connected. Traffic is the UDP payload that all nodes
//! send together, which the kernel counts in a dedicated network namespace. Without the privilege
//! to create one, the traffic of the whole host is counted. CPU time is that of all threads. Memory
//! is the growth of resident memory per added node, including the additional connections.

use std::{
    fs,
    process::Stdio,
    time::{Duration, Instant},
};

use clap::Parser;
use futures::future::join_all;
use mosaik::{Network, NetworkId, discovery::Config};
use mosaik_bench_support::{options, runtime::RuntimeKind};
use mosaik_sim::netns::Hosts;
use mosaik_testkit::memory::{Counting, Memory};

#[global_allocator]
static HEAP: Counting = Counting;

/// The pause before a measurement, in which leftover dials and first round trips finish.
const SETTLE: Duration = Duration::from_secs(8);
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(60);

/// The target for UDP payload, in bytes per second.
const UDP: f64 = 4_000.0;
/// The target for CPU time, in milliseconds per second.
const CPU: f64 = 10.0;
/// The target for memory, in bytes per node.
const MEMORY: f64 = 2_000_000.0;

#[derive(Clone, Copy, Debug, Parser)]
struct Options {
    /// Length of the measurement
    #[arg(long, default_value_t = 30)]
    seconds: u64,
    /// Number of nodes whose traffic and CPU time are measured
    #[arg(long, default_value_t = 8)]
    nodes: usize,
    /// Number of nodes that are added to measure memory
    #[arg(long, default_value_t = 16)]
    more: usize,
    /// Set for the process that runs inside the network namespace
    #[arg(long, hide = true)]
    inside: bool,
}

fn main() {
    let Some(options) = options::parse::<Options>() else { return };
    if !options.inside {
        match Hosts::new(1) {
            Ok(host) => return inside(&host),
            Err(reason) => println!("# counting the traffic of the whole host: {reason}"),
        }
    }
    RuntimeKind::Tokio.block_on(measure(options));
}

/// Runs this program again in an empty network namespace.
fn inside(host: &Hosts) {
    let program = std::env::current_exe().expect("the path of this program is known");
    let mut command = host.command(0, program);
    command.args(std::env::args().skip(1)).arg("--inside").stdin(Stdio::null());
    let status = command.status().expect("the process starts");
    assert!(status.success(), "{status}");
}

/// Adds `count` nodes, and waits until all nodes know each other and are idle.
async fn join(network: NetworkId, all: &mut Vec<Network>, count: usize) {
    let seed = all.first().map(|node| node.local().addr());
    let nodes = (0..count).map(|_| {
        let discovery = Config::builder().no_auto_bootstrap();
        let discovery = match &seed {
            Some(seed) => discovery.with_bootstrap(seed.clone()),
            None => discovery,
        };
        Network::builder(network).with_open_access().with_discovery(discovery).build()
    });
    all.extend(join_all(nodes).await.into_iter().map(|node| node.expect("the node starts")));
    let start = Instant::now();
    let others = all.len() - 1;
    while !all.iter().all(|node| node.discovery().catalog().peers_count() == others) {
        assert!(start.elapsed() < DISCOVERY_TIMEOUT, "the nodes did not discover each other");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    tokio::time::sleep(SETTLE).await;
}

async fn measure(options: Options) {
    let network = NetworkId::random();
    let mut all = Vec::new();
    join(network, &mut all, 1).await;
    join(network, &mut all, options.nodes - 1).await;
    let Options { seconds, nodes, more, .. } = options;
    let time = Duration::from_secs(seconds);
    println!("# {nodes} idle nodes in one process, {time:?}, then {more} more to measure memory");
    let (cpu, sent, start) = (precise_cpu_time(), Sent::now(), Instant::now());
    tokio::time::sleep(time).await;
    let (cpu, now) = (precise_cpu_time() - cpu, Sent::now());
    let seconds = start.elapsed().as_secs_f64();
    let packets = (now.packets - sent.packets) as f64 / seconds;
    let links = nodes * (nodes - 1) / 2;
    println!("# {links} links, {packets:.1} packets/s");
    result("idle/udp", (now.payload - sent.payload) as f64 / seconds, UDP, "B/s");
    result("idle/cpu", cpu.as_secs_f64() * 1e3 / seconds, CPU, "ms/s");

    let before = Memory::now();
    join(network, &mut all, more).await;
    let after = Memory::now();
    println!("# {nodes} nodes: {before}");
    println!("# {} nodes: {after}", all.len());
    let per_node = |before: usize, after: usize| after.saturating_sub(before) as f64 / more as f64;
    println!("# allocated: {:.0} bytes/node", per_node(before.heap, after.heap));
    result("idle/memory", per_node(before.resident, after.resident), MEMORY, "bytes/node");
    join_all(all.iter().map(|node| node.shutdown())).await;
}

fn result(name: &str, ours: f64, bar: f64, unit: &str) {
    let verdict = if ours < bar { "ok" } else { "MISSED" };
    println!("RESULT name={name} ours={ours:.2} bar={bar} unit={unit} {verdict}");
}

/// The UDP packets and payload bytes sent in this network namespace.
#[derive(Clone, Copy, Debug)]
struct Sent {
    packets: u64,
    payload: u64,
}

impl Sent {
    fn now() -> Self {
        let snmp = fs::read_to_string("/proc/net/snmp").unwrap_or_default();
        let netstat = fs::read_to_string("/proc/net/netstat").unwrap_or_default();
        let snmp6 = fs::read_to_string("/proc/net/snmp6").unwrap_or_default();
        let six = |name: &str| {
            let line = snmp6.lines().find_map(|line| line.strip_prefix(name));
            line.and_then(|rest| rest.trim().parse::<u64>().ok()).unwrap_or(0)
        };
        let (v4, v6) = (field(&snmp, "Udp:", "OutDatagrams"), six("Udp6OutDatagrams"));
        let bytes = field(&netstat, "IpExt:", "OutOctets") + six("Ip6OutOctets");
        // The IP and UDP headers take 28 bytes with IPv4 and 48 with IPv6.
        Self { packets: v4 + v6, payload: bytes.saturating_sub(v4 * 28 + v6 * 48) }
    }
}

/// Reads a counter from a `/proc/net` table, which has a line of names and a line of values that
/// both start with `row`.
fn field(table: &str, row: &str, name: &str) -> u64 {
    let mut lines = table.lines().filter(|line| line.starts_with(row));
    let (Some(names), Some(values)) = (lines.next(), lines.next()) else { return 0 };
    let at = names.split_whitespace().position(|word| word == name);
    at.and_then(|at| values.split_whitespace().nth(at)?.parse().ok()).unwrap_or(0)
}

/// Returns the CPU time of all running threads, with nanosecond resolution.
fn precise_cpu_time() -> Duration {
    let tasks = fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    let times = tasks.filter_map(|task| {
        let text = fs::read_to_string(task.path().join("schedstat")).ok()?;
        text.split(' ').next()?.parse::<u64>().ok()
    });
    Duration::from_nanos(times.sum())
}
