//! Measures discovery: a join through one seed, the idle network, one update and one crash.

use std::{fmt, time::Duration};

use mosaik_proto::{Digest, time::Instant};

use super::{generator, specs};
use crate::{
    failure::Failure,
    net::{self, HostId},
    world::{Fault, Options, World},
};

/// Tags per entry, so that an entry has about 500 bytes on the wire.
const TAGS: usize = 8;
/// The time within which all nodes start.
const SPREAD: Duration = Duration::from_millis(100);
/// The time after convergence that still counts towards the join.
const SETTLE: Duration = Duration::from_secs(15);
/// The time after an update that counts towards it.
const UPDATE: Duration = Duration::from_secs(3);
/// The timeout of each phase.
const LIMIT: Duration = Duration::from_secs(120);

/// Parameters of a run.
#[derive(Clone, Debug)]
pub struct Discovery {
    /// Nodes, the seed node included.
    pub nodes: usize,
    /// The seed of the world.
    pub seed: u64,
    /// Packets lost per million.
    pub loss_ppm: u32,
    /// How long the steady state is measured.
    pub measure: Duration,
    /// Latencies of a wide area network.
    pub wan: bool,
    /// Print the trace to stderr.
    pub trace: bool,
}

/// Times and bytes that a run measured. Bytes are those sent on the wire, including keep-alives.
#[derive(Clone, Debug, PartialEq)]
pub struct DiscoveryReport {
    /// The time at which every node had discovered all others.
    pub complete: Instant,
    /// Bytes until 15 s after that: mean per node, most by another node than the seed, by the seed.
    pub joining: (u64, u64, u64),
    /// Bytes per node and second in the steady state: mean and most, in tenths.
    pub steady: (u64, u64),
    /// The part of the mean that is keep-alives, in tenths.
    pub keep_alive: u64,
    /// Links in the steady state.
    pub links: usize,
    /// Links of the seed, and of the busiest other node.
    pub degrees: (usize, usize),
    /// The time until all nodes have an updated record, and its cost in bytes per node.
    pub update: (Duration, u64),
    /// The time until all nodes have removed a crashed node, and its cost in bytes per node.
    pub crash: (Duration, u64),
    /// The hash of the trace.
    pub trace: Digest,
    /// The number of lines in the trace.
    pub lines: u64,
}

impl Discovery {
    /// Runs the measurement.
    ///
    /// # Errors
    /// The first invariant violation, or the removal of a running node.
    pub fn run(&self) -> Result<DiscoveryReport, Failure> {
        let mut world = self.world();
        world.run_for(SPREAD)?;
        let complete = world.run_until_converged(LIMIT)?;
        world.run_for(SETTLE)?;
        let joined = sent(&world);
        let payload = |world: &World| world.hosts().map(|it| world.traffic(it).wire).sum::<u64>();
        let before = payload(&world);
        world.run_for(self.measure)?;
        let tenths = |bytes: u64| bytes * 10_000 / (self.measure.as_millis() as u64).max(1);
        let idle: Vec<_> = sent(&world).iter().zip(&joined).map(|(now, then)| now - then).collect();
        let (nodes, total) = (idle.len().max(1) as u64, idle.iter().sum::<u64>());
        let keep_alive = tenths(total - (payload(&world) - before)) / nodes;
        let links = world.links();
        let mut degrees = vec![0; self.nodes.max(1)];
        links.iter().flat_map(|(a, b)| [a, b]).for_each(|host| degrees[host.0] += 1);
        let last = HostId(self.nodes.saturating_sub(1));
        let update = update(&mut world, last, total / nodes, self.measure)?;
        if world.removals() > 0 {
            return Err(Failure::Liveness(format!("{} false removals", world.removals())));
        }
        Ok(DiscoveryReport {
            complete,
            joining: (joined.iter().sum::<u64>() / nodes, most(&joined[1..]), joined[0]),
            steady: (tenths(total) / nodes, tenths(most(&idle))),
            keep_alive,
            links: links.len(),
            degrees: (degrees[0], most(&degrees[1..])),
            update,
            crash: crash(&mut world, last)?,
            trace: world.trace_hash(),
            lines: world.trace_lines(),
        })
    }

    fn world(&self) -> World {
        let base = if self.wan { net::Options::wan() } else { net::Options::default() };
        let net = net::Options { loss_ppm: self.loss_ppm, ..base };
        let mut world = World::new(self.seed, Options { net, trace: self.trace });
        let mut rng = generator(self.seed);
        for spec in specs(HostId(0), &mut rng, self.nodes.max(1), SPREAD, TAGS) {
            world.add_node(spec);
        }
        world
    }
}

/// Changes a host's record. The cost excludes the `idle` bytes that a node sends per `period`.
fn update(
    world: &mut World,
    host: HostId,
    idle: u64,
    period: Duration,
) -> Result<(Duration, u64), Failure> {
    let (start, before) = (world.now(), mean(world));
    world.edit(host, |draft| _ = draft.tags().insert(Digest::hash(b"updated")));
    let done = world.run_until_converged(start.since(Instant::ZERO) + LIMIT)?;
    world.run_until(start + UPDATE)?;
    let idle =
        idle * world.now().since(start).as_millis() as u64 / (period.as_millis() as u64).max(1);
    Ok((done.since(start), (mean(world) - before).saturating_sub(idle)))
}

fn crash(world: &mut World, host: HostId) -> Result<(Duration, u64), Failure> {
    let (start, before) = (world.now(), mean(world));
    world.inject(Fault::Crash(host));
    let done = world.run_until_converged(start.since(Instant::ZERO) + LIMIT)?;
    Ok((done.since(start), mean(world) - before))
}

fn sent(world: &World) -> Vec<u64> {
    world.hosts().map(|host| world.wire_bytes(host)).collect()
}

fn mean(world: &World) -> u64 {
    sent(world).iter().sum::<u64>() / world.hosts().count() as u64
}

fn most<T: Copy + Default + Ord>(values: &[T]) -> T {
    values.iter().copied().max().unwrap_or_default()
}

impl fmt::Display for DiscoveryReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let tenths = |value: u64| format!("{}.{}", value / 10, value % 10);
        let seconds = |time: Duration| format!("{:.3}", time.as_secs_f64());
        let results = [
            ("converge", seconds(self.complete.since(Instant::ZERO)), "s"),
            ("seed-bytes", self.joining.2.to_string(), "B"),
            ("join-bytes", self.joining.0.to_string(), "B"),
            ("join-bytes-max", self.joining.1.to_string(), "B"),
            ("idle", tenths(self.steady.0), "B/s"),
            ("idle-max", tenths(self.steady.1), "B/s"),
            ("idle-keep-alive", tenths(self.keep_alive), "B/s"),
            ("links", self.links.to_string(), "links"),
            ("seed-links", self.degrees.0.to_string(), "links"),
            ("links-max", self.degrees.1.to_string(), "links"),
            ("update", seconds(self.update.0), "s"),
            ("update-bytes", self.update.1.to_string(), "B"),
            ("crash", seconds(self.crash.0), "s"),
            ("crash-bytes", self.crash.1.to_string(), "B"),
        ];
        for (name, value, unit) in results {
            writeln!(f, "RESULT name=discovery/{name} ours={value} unit={unit}")?;
        }
        write!(f, "trace {} ({} lines)", self.trace, self.lines)
    }
}
