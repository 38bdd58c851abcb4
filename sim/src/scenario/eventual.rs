//! Simulates an eventual map under faults, then checks that it converges and falls silent.

use std::{fmt, time::Duration};

use mosaik_proto::{
    Digest,
    collections::Blob,
    eventual::{Config, Content, Vector, Write},
    groups::GroupKey,
    rng::Rng,
    time::Instant,
};

use super::{generator, network};
use crate::{
    clock::Clock,
    failure::Failure,
    host::NodeSpec,
    net::{self, HostId},
    slowdown_plan::slow_links,
    swarm::{Swarm, both_ways, millis, parts},
    world::{Fault, Image, Options, World},
};

/// The time after the faults within which all replicas must be equal.
const CONVERGENCE: Duration = Duration::from_secs(90);
/// How long a collection may still send after discovery and the replicas have converged: 5 s, after
/// the 6 s for which replaced neighbours are kept (EVT-16).
const SETTLING: Duration = Duration::from_secs(11);
/// The time for which no replica may send anything.
const SILENCE: Duration = Duration::from_secs(20);

/// The time that a replica has to hand over when there are no faults.
const HAND_OVER: Duration = Duration::from_secs(30);

/// Parameters of a run.
#[derive(Clone, Debug)]
pub struct Eventual {
    /// The seed of the world, of the faults and of the writes.
    pub seed: u64,
    /// The number of replicas, at least two; drawn from the seed if not given.
    pub replicas: Option<usize>,
    /// The duration of the faults and the writes.
    pub faults: Duration,
    /// Print the trace to stderr.
    pub trace: bool,
}

/// The results of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventualReport {
    /// The number of replicas.
    pub replicas: usize,
    /// The number of writes.
    pub writes: u64,
    /// The number of restarts from an older, foreign or empty disk.
    pub restores: u64,
    /// The highest number of neighbours of a replica at the end.
    pub neighbours: usize,
    /// The time from the end of the faults until all replicas were equal.
    pub converged: Duration,
    /// The hash of the trace.
    pub trace: Digest,
}

impl Eventual {
    /// The defaults for a seed: 2 to 12 replicas, and faults for 15 s.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        Self { seed, replicas: None, faults: Duration::from_secs(15), trace: false }
    }

    /// The kinds of faults of this run, besides replaced disks and wrong clocks, which all have.
    #[must_use]
    pub fn swarm(&self) -> Swarm {
        let drawn = Swarm::draw(&mut generator(self.seed).fork("swarm"));
        Swarm { partitions: true, crashes: true, slow: false, hostile: false, ..drawn }
    }

    /// Runs the world.
    ///
    /// # Errors
    /// The first replica that disagrees with the history, or that the replicas did not converge or
    /// fall silent.
    pub fn run(&self) -> Result<EventualReport, Failure> {
        let rng = generator(self.seed);
        let (mut world, durable) = self.build(&mut rng.fork("world"));
        let (calm, hosts) = (Instant::ZERO + self.faults, Vec::from_iter(world.hosts()));
        if rng.fork("slow").chance(500_000) {
            for (host, slowdown, period) in slow_links(&mut rng.fork("links"), &hosts, calm) {
                world.slow_down(host, slowdown, period);
            }
        }
        self.swarm().schedule(
            &mut world,
            &mut rng.fork("faults"),
            Instant::from_millis(1_000),
            calm,
        );
        let restores = disturb(&mut world, &mut rng.fork("writes"), calm)?;
        world.run_until(calm)?;
        let written: Vector = contents(&world).flat_map(|(_, it)| it.seen().iter()).collect();
        let converged = world.run_until_holds(calm + CONVERGENCE, equal)?;
        world.track_persisted(HostId(0), 2);
        let servers = durable.iter().filter(|host| host.0 != 0).count().min(2);
        let steady = |world: &World| {
            world.converged().and_then(|()| equal(world)).and_then(|()| persisted(world, servers))
        };
        world.run_until_holds(calm + CONVERGENCE, steady)?;
        world.run_for(SETTLING)?;
        let sent = bytes_sent(&world);
        world.run_for(SILENCE)?;
        if bytes_sent(&world) != sent {
            return Err(Failure::Liveness("the replicas do not fall silent".into()));
        }
        equal(&world).map_err(Failure::Liveness)?;
        let statuses = world.hosts().filter_map(|host| Some(world.replica(host)?.status()));
        let neighbours = statuses.map(|status| status.neighbours.len()).max().unwrap_or(0);
        world.expect_calm_replicas();
        scale_up(&mut world, &mut rng.fork("scale up"), durable.contains(&HostId(0)))?;
        replace_members(&mut world, &mut rng.fork("replace"))?;
        check(&world, HostId(0))?;
        if !contents(&world).all(|(_, it)| it.seen().covers(&written)) {
            return Err(Failure::safety("a write that a replica had after the faults is lost"));
        }
        Ok(EventualReport {
            replicas: world.hosts().count(),
            writes: world.history().writes(),
            restores,
            neighbours,
            converged: converged.since(calm),
            trace: world.trace_hash(),
        })
    }

    /// Returns the world, and the hosts whose replicas have storage.
    fn build(&self, rng: &mut Rng) -> (World, Vec<HostId>) {
        let net = net::Options::random(rng, 300_000).with_random_capacity(rng);
        let mut world = World::new(self.seed, Options { net, trace: self.trace });
        // A full mesh holds 8.
        let fewest = if rng.chance(120_000) { 9 } else { 2 };
        let replicas = self.replicas.unwrap_or_else(|| fewest + rng.below(4) as usize).max(2);
        let with_storage = [300_000, 850_000, 850_000][rng.below(3) as usize];
        let has_few_seeds = rng.chance(250_000);
        let mut durable = Vec::new();
        for node in 0..replicas {
            let mut spec = NodeSpec::new(network());
            spec.start = millis(rng, 0, 1_000);
            // Half of the wall clocks are wrong, by up to a day.
            let error = [0, 0, 10_000, 86_400_000][rng.below(4) as usize];
            spec.clock =
                Clock::new(rng.below(400) as i32 - 200, rng.below(2 * error) as i64 - error as i64);
            spec.bootstrap = (0..2).map(HostId).filter(|host| host.0 != node).collect();
            let mut config = Config::new(GroupKey::from_secret("eventual"));
            config.durable = rng.chance(with_storage);
            config.snapshot_after = 1 << rng.below(20);
            if has_few_seeds && rng.chance(500_000) {
                spec.bootstrap.truncate(1);
            }
            let host = world.add_node(spec);
            durable.extend(config.durable.then_some(host));
            world.add_replica(host, config);
        }
        (world, durable)
    }
}

/// Writes, partitions and replaces disks until `end`. Returns the number of replaced disks.
fn disturb(world: &mut World, rng: &mut Rng, end: Instant) -> Result<u64, Failure> {
    let hosts: Vec<_> = world.hosts().collect();
    let (mut images, mut restores) = (vec![Image::default()], 0);
    let large = rng.chance(300_000);
    while world.now() + Duration::from_millis(100) < end {
        world.run_for(millis(rng, 0, 100))?;
        let host = hosts[rng.below(hosts.len() as u64) as usize];
        let later = (world.now() + millis(rng, 1, 3_000)).min(end);
        match rng.below(100) {
            0..6 => images.push(world.image(host)),
            6..9 => {
                // An old copy of this disk, a clone of another, or an empty one.
                world.restore(host, images[rng.below(images.len() as u64) as usize].clone());
                world.inject(Fault::Crash(host));
                world.schedule(later, Fault::Start(host));
                restores += 1;
            }
            9 if later < end => {
                let (a, b) = parts(rng, &hosts);
                world.inject(Fault::Cut(both_ways(&a, &b)));
                world.schedule(later, Fault::Mend(both_ways(&a, &b)));
            }
            10..25 => check(world, host)?,
            25..28 => {
                // A short-lived member writes and leaves, sometimes together with another.
                world.write_replica(host, random_write(rng, large));
                for host in hosts.iter().filter(|it| **it == host || rng.chance(150_000)) {
                    world.inject(Fault::Shutdown(*host));
                    world.schedule(later, Fault::Start(*host));
                }
            }
            28 => {
                // The links of a host flap.
                let period = millis(rng, 200, 1_500);
                for at in (1..8)
                    .map(|n| world.now() + period * n)
                    .filter(|at| *at < end)
                    .collect::<Vec<_>>()
                {
                    hosts.iter().for_each(|other| world.schedule(at, Fault::Reset(host, *other)));
                }
            }
            29..31 => world.track_persisted(host, 1),
            _ => world.write_replica(host, random_write(rng, large)),
        }
    }
    Ok(restores)
}

/// Restarts all replicas empty at about the same time, except the first. That one is a seed, and has
/// to load its content again if it is `durable`.
fn scale_up(world: &mut World, rng: &mut Rng, durable: bool) -> Result<(), Failure> {
    if durable {
        world.inject(Fault::Crash(HostId(0)));
    }
    for host in world.hosts().skip(1) {
        world.restore(host, Image::default());
        world.inject(Fault::Crash(host));
        world.schedule(world.now() + millis(rng, 0, 300), Fault::Start(host));
    }
    world.inject(Fault::Start(HostId(0)));
    let steady = |world: &World| world.converged().and_then(|()| equal(world));
    world.run_until_holds(world.now() + CONVERGENCE, steady).map(drop)
}

/// Replaces some members by empty ones. Each leaves as soon as it has seen the previous one return.
fn replace_members(world: &mut World, rng: &mut Rng) -> Result<(), Failure> {
    let hosts: Vec<_> = world.hosts().collect();
    for (at, &host) in hosts.iter().enumerate().take(4) {
        let next = hosts[(at + 1) % hosts.len()];
        let has = |so: bool| so.then_some(()).ok_or_else(|| format!("{host} is not replaced"));
        world.restore(host, Image::default());
        world.shut_down_replica(host, HAND_OVER);
        world.run_until_holds(world.now() + CONVERGENCE, |it| has(!it.is_running(host)))?;
        world.inject(Fault::Start(host));
        let is_seen = |it: &World| it.view(next).get(&it.peer(host)).copied() == it.version(host);
        world.run_until_holds(world.now() + CONVERGENCE, |it| has(is_seen(it)))?;
        world.run_for(millis(rng, 0, 50))?;
    }
    world.run_until_holds(world.now() + CONVERGENCE, equal).map(drop)
}

/// Checks that the first replica knows of this many members that have synced all of its content.
fn persisted(world: &World, members: usize) -> Result<(), String> {
    let replica = world.replica(HostId(0)).ok_or("the first replica is closed")?;
    let (seen, neighbours) = (replica.content().seen(), replica.status().neighbours);
    let count = neighbours.iter().filter(|it| it.durable && it.persisted.covers(seen)).count();
    (count >= members)
        .then_some(())
        .ok_or_else(|| format!("{count} of {members} members have synced"))
}

fn random_write(rng: &mut Rng, large: bool) -> Write {
    let key = |rng: &mut Rng| Blob::from(vec![rng.below(16) as u8]);
    let entry = |rng: &mut Rng| {
        // Large values make deltas of several parts.
        let padding = vec![0; if large && rng.chance(300_000) { 50_000 } else { 0 }];
        (key(rng), Blob::from([&rng.bytes()[..4], &padding].concat()))
    };
    match rng.below(100) {
        0 => Write::Clear,
        1..25 => Write::Remove(key(rng)),
        25..40 => Write::Extend((0..rng.below(8)).map(|_| entry(rng)).collect()),
        _ => {
            let (key, value) = entry(rng);
            Write::Insert(key, value)
        }
    }
}

/// Checks a replica against the history, and that it has no complaint about a member.
fn check(world: &World, host: HostId) -> Result<(), Failure> {
    let Some(replica) = world.replica(host) else { return Ok(()) };
    let checked =
        replica.status().problem.map_or_else(|| world.history().check(replica.content()), Err);
    checked.map_err(|what| Failure::safety(format_args!("at {:?}: {host}: {what}", world.now())))
}

/// Returns the contents of the replicas that stay: those of processes that are not shutting down.
fn contents(world: &World) -> impl Iterator<Item = (HostId, &Content)> {
    let hosts = world.hosts().filter(|host| !world.is_ending(*host));
    hosts.filter_map(|host| Some((host, world.replica(host)?.content())))
}

fn equal(world: &World) -> Result<(), String> {
    world.complete()?;
    let first = contents(world).next().map(|(_, content)| content);
    let behind = world.hosts().find(|host| {
        !world.replica(*host).is_some_and(|it| Some(it.content()) == first && it.status().synced)
    });
    behind.map_or(Ok(()), |host| {
        Err(format!("{host} differs from the first replica, or is not synced"))
    })
}

fn bytes_sent(world: &World) -> u64 {
    world.hosts().filter_map(|host| Some(world.replica(host)?.status().counters.bytes_sent)).sum()
}

impl fmt::Display for EventualReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { replicas, writes, restores, neighbours, converged, .. } = self;
        write!(
            f,
            "{replicas} replicas with at most {neighbours} neighbours, {writes} writes, {restores} \
             disks replaced, equal {converged:?} after faults ended"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_seeds_converge_and_repeat_exactly() {
        let run = |seed| Eventual { replicas: Some(3), ..Eventual::new(seed) }.run().unwrap();
        assert!((1..=3).map(run).all(|report| report.writes > 20));
        assert_eq!(run(4), run(4));
    }

    #[test]
    fn signals_are_true_while_members_with_wrong_clocks_are_replaced() {
        for seed in [710_000_153, 710_000_633, 710_002_448, 710_001_833, 710_003_443, 710_000_907] {
            Eventual::new(seed).run().unwrap();
        }
    }
}
