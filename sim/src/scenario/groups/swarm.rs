//! Selects the kinds of group faults for a seed and injects them.

use std::{fmt, time::Duration};

use mosaik_proto::{ids::GroupId, rng::Rng, time::Instant};

use super::{
    config::habits, counts::FaultCounts, fault_tolerance::may_lose, pick, rollback::Copies,
};
use crate::{
    disk::{DiskError, Part},
    failure::Failure,
    net::HostId,
    slowdown::Slowdown,
    slowdown_plan::{hung_disks, slow_links},
    swarm::{both_ways, cut, millis, one_way, parts},
    world::{DiskFault, Fault, World},
};

macro_rules! kinds {
    ($($(#[$doc:meta])* $kind:ident),* $(,)?) => {
        /// The kinds of faults of one run. Half of them are off in each seed.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub struct GroupSwarm {
            $($(#[$doc])* pub $kind: bool),*
        }

        impl GroupSwarm {
            /// No faults.
            pub const NONE: Self = Self { $($kind: false),* };
            /// Every kind.
            pub const ALL: Self = Self { $($kind: true),* };

            /// Each kind with probability one half.
            #[must_use]
            pub fn draw(rng: &mut Rng) -> Self {
                Self { $($kind: rng.chance(500_000)),* }
            }

            fn names(self) -> Vec<&'static str> {
                let all = [$((self.$kind, stringify!($kind))),*];
                all.into_iter().filter_map(|(on, name)| on.then_some(name)).collect()
            }
        }
    };
}

kinds! {
    /// Packets are lost, 1 to 20 %.
    loss,
    /// The hosts are partitioned into two sides.
    partitions,
    /// One-way partitions: a host can send but not receive, or the reverse.
    one_way,
    /// Processes die and start again. Members in memory have lost everything.
    crashes,
    /// Processes die in the middle of a step, at a write to their store.
    writes,
    /// Processes shut down gracefully and restart.
    departures,
    /// Members leave the group and come back.
    members,
    /// Connections are reset.
    resets,
    /// Event loops are paused.
    freezes,
    /// Clocks drift by up to 200 ppm.
    drift,
    /// Stores are lost: they fail, are deleted, or a bit of them changes.
    stores,
    /// Disks are slow, stall, and report writes in any order.
    slow_disks,
    /// State machines are slow and sometimes pause.
    slow_machines,
    /// Leaders are asked to transfer leadership.
    transfers,
    /// The group has non-voting members.
    observers,
    /// The hosts start out partitioned.
    apart,
    /// Disks refuse to write, once or for a while, and work again: the disk of one host, or all at
    /// once.
    full_disks,
    /// Disks do not respond for up to 20 s.
    hung_disks,
    /// Hosts receive only a few kilobytes per second.
    slow_links,
    /// Hosts that start out partitioned bootstrap without their seeds, which causes split brains.
    solo,
}

/// Faults with their repairs, each after its delay.
type Chain = Vec<(Duration, Fault)>;

impl GroupSwarm {
    /// Injects faults from now until `calm`, then ends them all.
    pub(super) fn run(
        self,
        world: &mut World,
        rng: &mut Rng,
        mut copies: Option<Copies>,
        group: GroupId,
        calm: Instant,
    ) -> Result<FaultCounts, Failure> {
        let mut counts = FaultCounts::default();
        let hosts: Vec<_> = world.hosts().collect();
        if self.loss {
            world.inject(Fault::Loss(10_000 + rng.below(190_000) as u32));
            counts.count("loss");
        }
        if self.apart {
            let (a, b) = parts(rng, &hosts);
            for (delay, fault) in cut(both_ways(&a, &b), millis(rng, 100, 12_000)) {
                world.schedule(calm.min(world.now() + delay), fault);
            }
            counts.count("start apart");
        }
        if self.full_disks {
            fill_disks(world, &mut rng.fork("disks"), &hosts, calm, &mut counts);
        }
        self.slow_down(world, &mut rng.fork("slowdowns"), calm, &mut counts);
        let mut operator = rng.fork("operator");
        let mut solo = if self.apart && self.solo { hosts.clone() } else { Vec::new() };
        while world.now() < calm {
            for host in solo.extract_if(.., |host| world.is_running(*host)).collect::<Vec<_>>() {
                world.allow_solo_bootstrap(host);
            }
            if let Some(host) = pick(&mut operator, &hosts) {
                world.ask_redundant(host, group);
            }
            if let Some((kind, faults)) = self.one(world, rng, group, &hosts) {
                counts.count(kind);
                for (delay, fault) in faults {
                    let at = world.now() + delay;
                    if at < calm {
                        world.schedule(at, fault);
                    }
                }
            }
            if let Some(copies) = &mut copies {
                copies.act(world, group, calm, &mut counts);
            }
            let next = world.now() + millis(rng, 20, 1_500);
            world.run_until(next.min(calm))?;
        }
        world.inject(Fault::Calm);
        Ok(counts)
    }

    fn slow_down(self, world: &mut World, rng: &mut Rng, calm: Instant, counts: &mut FaultCounts) {
        let hosts: Vec<_> = world.hosts().collect();
        let mut plan = Vec::new();
        if self.hung_disks {
            plan.extend(hung_disks(rng, &hosts, calm));
        }
        if self.slow_links {
            plan.extend(slow_links(rng, &hosts, calm));
        }
        for (host, slowdown, period) in plan {
            counts.count(if slowdown == Slowdown::HungDisk { "hung disk" } else { "slow link" });
            world.slow_down(host, slowdown, period);
        }
    }

    fn one(
        self,
        world: &World,
        rng: &mut Rng,
        group: GroupId,
        hosts: &[HostId],
    ) -> Option<(&'static str, Chain)> {
        let now = Duration::ZERO;
        let host = pick(rng, hosts)?;
        let other = pick(rng, hosts)?;
        // Each restart raises a restored copy's boot number, which could hide the rollback.
        if world.has_older_copy(host, group) {
            return None;
        }
        let chain = match rng.below(13) {
            0 if self.partitions => {
                let (a, b) = parts(rng, hosts);
                ("partition", cut(both_ways(&a, &b), millis(rng, 100, 12_000)))
            }
            1 if self.one_way => {
                let rest: Vec<_> = hosts.iter().copied().filter(|h| *h != host).collect();
                let to_it = rng.chance(500_000);
                let paths = if to_it { one_way(&rest, &[host]) } else { one_way(&[host], &rest) };
                ("one-way cut", cut(paths, millis(rng, 100, 10_000)))
            }
            2 if self.crashes && (world.has_store(host, group) || may_lose(world, group, host)) => {
                let restart = millis(rng, 1, 8_000);
                ("crash", vec![(now, Fault::Crash(host)), (restart, Fault::Start(host))])
            }
            3 if self.writes && world.has_store(host, group) => {
                let write = Fault::CrashAtWrite(host, 1 + rng.below(6) as u32, rng.chance(500_000));
                (
                    "crash at a write",
                    vec![(now, write), (millis(rng, 500, 6_000), Fault::Start(host))],
                )
            }
            4 if self.departures
                && (world.has_store(host, group) || may_lose(world, group, host)) =>
            {
                let start = (millis(rng, 2_500, 9_000), Fault::Start(host));
                ("departure", vec![(now, Fault::Shutdown(host)), start])
            }
            5 if self.members && may_lose(world, group, host) => {
                let join = (millis(rng, 10, 8_000), Fault::Join(host));
                ("leave", vec![(now, Fault::Leave(host)), join])
            }
            6 if self.resets => ("reset", vec![(now, Fault::Reset(host, other))]),
            7 if self.freezes => {
                ("freeze", vec![(now, Fault::Freeze(host, millis(rng, 50, 1_500)))])
            }
            8 if self.stores && world.has_store(host, group) && may_lose(world, group, host) => {
                lose_store(rng, host)
            }
            9 if self.slow_machines => {
                let time = millis(rng, 50, 4_000);
                ("machine stops", vec![(now, Fault::SlowMachine(host, time))])
            }
            10 if self.transfers => ("transfer", vec![(now, Fault::Transfer(host))]),
            11 if self.slow_disks => {
                let habits = habits(rng);
                ("disk changes", vec![(now, Fault::Disk(host, DiskFault::Habits(habits)))])
            }
            12 => ("early timeout", vec![(now, Fault::EarlyTimeout(host))]),
            _ => return None,
        };
        Some(chain)
    }
}

/// Plans disks that refuse to write and recover; no store loses anything by it.
fn fill_disks(
    world: &mut World,
    rng: &mut Rng,
    hosts: &[HostId],
    calm: Instant,
    counts: &mut FaultCounts,
) {
    let mut at = world.now() + millis(rng, 0, 4_000);
    while at < calm {
        let all = rng.chance(400_000);
        let error = if rng.chance(500_000) { DiskError::Full } else { DiskError::Io };
        let time = match rng.below(5) {
            0 | 1 => millis(rng, 1, 20),
            2 | 3 => millis(rng, 20, 6_000),
            _ => millis(rng, 6_000, 20_000),
        };
        let one = pick(rng, hosts);
        for host in hosts.iter().filter(|host| all || one == Some(**host)) {
            // Disks that refuse together begin within a millisecond, not in the same moment.
            let begin = at + millis(rng, 0, 1).min(time);
            world.schedule(begin, Fault::Disk(*host, DiskFault::Fail(error)));
            world.schedule(begin + time, Fault::Disk(*host, DiskFault::Mend));
        }
        counts.count(if all { "all disks refuse" } else { "disk refuses" });
        at = at + time + millis(rng, 100, 6_000);
    }
}

/// Draws one way to lose a store: it fails, is deleted, or has changed at the next start.
fn lose_store(rng: &mut Rng, host: HostId) -> (&'static str, Chain) {
    let now = Duration::ZERO;
    let disk = |fault| (now, Fault::Disk(host, fault));
    let restart = [(now, Fault::Crash(host)), (millis(rng, 1, 5_000), Fault::Start(host))];
    match rng.below(4) {
        0 => {
            let error = if rng.chance(500_000) { DiskError::Full } else { DiskError::Io };
            let mend = (millis(rng, 10, 4_000), Fault::Disk(host, DiskFault::Mend));
            ("disk fails", vec![disk(DiskFault::Fail(error)), mend])
        }
        1 => ("flipped bit", [vec![disk(DiskFault::Flip(Part::Log))], restart.to_vec()].concat()),
        2 => (
            "flipped bit",
            [vec![disk(DiskFault::Flip(Part::Snapshot))], restart.to_vec()].concat(),
        ),
        _ => ("deleted store", [vec![disk(DiskFault::Delete)], restart.to_vec()].concat()),
    }
}

impl fmt::Display for GroupSwarm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.names().join(" "))
    }
}
