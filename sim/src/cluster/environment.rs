//! Where a cluster runs, how it is configured, and what goes wrong there.

use mosaik_proto::{internal::sorted::SortedSet, rng::Rng};

use super::plan;

/// A set of [`Factor`]s. The default is a LAN without faults, with the settings of the runbook.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Environment {
    fixed: SortedSet<Factor>,
    /// The factors of which each seed draws a subset.
    drawn: SortedSet<Factor>,
    /// True if most seeds replace the settings that they have drawn with the fewest that are safe.
    prefers_defaults: bool,
}

/// A property of an [`Environment`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Factor {
    /// Round trips take 10 to 60 ms instead of 1 ms.
    Latency,
    /// Up to 20 % of the packets are lost for a while, and connections are reset.
    PacketLoss,
    /// A host is cut off from all others, from the servers or from one host, also in one direction.
    Partitions,
    /// Processes are killed, and their supervisor restarts them.
    Kills,
    /// One host or all hosts lose power, and with it the data that was not synced.
    PowerLoss,
    /// Processes are suspended.
    Freezes,
    /// A program starves its node, while its own tasks keep running.
    Stalls,
    /// Wall clocks jump by up to 10 s.
    ClockJumps,
    /// Writes to a disk fail for a while.
    DiskErrors,
    /// Another program fills a volume for a while.
    FullVolumes,
    /// The volumes of all servers have little room left. The operator enlarges them only when a
    /// procedure does not finish.
    SmallVolumes,
    /// Firewalls drop all UDP, and the nodes listen on TCP.
    BlockedUdp,
    /// The only seed is a DNS name that resolves to all servers.
    SeedByName,
    /// The only seed is one of the servers.
    OneSeed,
    /// The only seed is a TCP load balancer in front of the servers.
    Balancer,
    /// The nodes have no founders. Seeds that draw this also have a fixed list of several seeds.
    NoFounders,
    /// The network has a secret, which an outsider lacks.
    Secret,
    /// There is a zone, and an outsider without a ticket. Members get short-lived tickets from an
    /// issuer that is slow, and at times unreachable.
    Zone,
    /// A bit flips or a block is overwritten in a file of one server, which runs or is stopped. It
    /// happens between two procedures, and only while all groups can lose a voter.
    Corruption,
    /// The only seed is a UDP load balancer in front of the servers.
    UdpBalancer,
    /// The seeds are ports that other hosts forward to the servers: TCP ports where UDP is blocked,
    /// and otherwise UDP ports. Every second server has its port as an external address.
    ForwardedPorts,
    /// The nodes are set to use only TCP.
    TcpOnly,
    /// Firewalls limit UDP to 30 kB per second and host, and the nodes listen on TCP.
    ThrottledUdp,
    /// Firewalls cut each UDP flow after 30 packets, and the nodes listen on TCP.
    CutUdp,
    /// Firewalls drop all UDP for the first 30 s, and the nodes listen on TCP.
    LateUdp,
    /// The nodes have no seeds, and find each other on their LAN. No seed draws this, because a fault
    /// that separates such hosts can give a group a second cluster.
    NoSeeds,
}

impl Environment {
    /// Returns an environment in which each seed draws a subset of the factors.
    #[must_use]
    pub fn swarm() -> Self {
        Self { drawn: Factor::ALL.iter().copied().collect(), ..Self::default() }
    }

    /// Makes most seeds set only a directory, seeds and a secret, and some only a directory.
    pub(crate) const fn preferring_defaults(mut self) -> Self {
        self.prefers_defaults = true;
        self
    }

    /// Adds a factor to every seed.
    #[must_use]
    pub fn with(mut self, factor: Factor) -> Self {
        self.fixed.insert(factor);
        self
    }

    /// Removes a factor from every seed.
    #[must_use]
    pub fn without(mut self, factor: Factor) -> Self {
        self.fixed.remove(&factor);
        self.drawn.remove(&factor);
        self
    }

    /// Draws the factors of one seed.
    pub(super) fn draw(&self, rng: &mut Rng) -> Factors {
        let mut all = self.fixed.clone();
        let mut candidates: Vec<_> = Factor::ALL.to_vec();
        // Later additions are drawn last, so that seeds without them keep the plans that tests rely on.
        rng.shuffle(&mut candidates[..Factor::Corruption as usize]);
        for factor in candidates {
            // The other reasons for TCP each take the place of blocked UDP in some of its seeds.
            let replaces = factor.needs_tcp() && factor != Factor::BlockedUdp;
            let fits = if replaces {
                all.contains(&Factor::BlockedUdp) && !self.fixed.contains(&Factor::BlockedUdp)
            } else {
                all.iter().all(|other| factor.goes_with(*other))
            };
            if rng.chance(factor.ppm()) && fits && self.drawn.contains(&factor) {
                all.retain(|other| !replaces || *other != Factor::BlockedUdp);
                all.insert(factor);
            }
        }
        if self.prefers_defaults {
            reduce_settings(&mut all, rng);
        }
        let mut kept = all.clone();
        kept.retain(|factor| {
            self.fixed.contains(factor)
                || !factor.is_setting()
                || plan::includes(format_args!("environment {factor:?}"))
        });
        Factors { drawn: all, kept }
    }
}

fn reduce_settings(factors: &mut SortedSet<Factor>, rng: &mut Rng) {
    let setting = match rng.below(10) {
        0..6 => Factor::Secret,
        6 => Factor::NoSeeds,
        _ => return,
    };
    factors.retain(|it| (!it.is_setting() || *it == Factor::Latency) && it.goes_with(setting));
    factors.extend([Factor::NoFounders, setting]);
}

impl Factor {
    /// All factors.
    pub const ALL: &[Self] = &[
        Self::Latency,
        Self::PacketLoss,
        Self::Partitions,
        Self::Kills,
        Self::PowerLoss,
        Self::Freezes,
        Self::Stalls,
        Self::ClockJumps,
        Self::DiskErrors,
        Self::FullVolumes,
        Self::SmallVolumes,
        Self::BlockedUdp,
        Self::SeedByName,
        Self::OneSeed,
        Self::Balancer,
        Self::NoFounders,
        Self::Secret,
        Self::Zone,
        Self::Corruption,
        Self::UdpBalancer,
        Self::ForwardedPorts,
        Self::TcpOnly,
        Self::ThrottledUdp,
        Self::CutUdp,
        Self::LateUdp,
        Self::NoSeeds,
    ];

    /// Returns true if the factor configures the hosts. The others only cause incidents.
    pub(crate) const fn is_setting(self) -> bool {
        self.selects_seeds()
            || self.needs_tcp()
            || matches!(self, Self::Latency | Self::NoFounders | Self::Secret | Self::Zone)
    }

    /// Returns true if the nodes cannot rely on UDP.
    pub(super) const fn needs_tcp(self) -> bool {
        matches!(
            self,
            Self::BlockedUdp | Self::TcpOnly | Self::ThrottledUdp | Self::CutUdp | Self::LateUdp
        )
    }

    /// The share of the seeds that draw this factor, per million.
    const fn ppm(self) -> u32 {
        match self {
            Self::NoSeeds => 0,
            Self::Balancer => 100_000,
            Self::UdpBalancer | Self::ForwardedPorts | Self::TcpOnly | Self::ThrottledUdp => {
                200_000
            }
            Self::CutUdp => 250_000,
            Self::SmallVolumes
            | Self::BlockedUdp
            | Self::SeedByName
            | Self::OneSeed
            | Self::Corruption => 250_000,
            _ => 400_000,
        }
    }

    fn goes_with(self, other: Self) -> bool {
        let excludes = |a: Self, b: Self| {
            (a.selects_seeds() && b.selects_seeds())
                || (a == Self::NoSeeds && b.separates())
                || (a == Self::NoFounders && matches!(b, Self::OneSeed | Self::Balancer | Self::UdpBalancer))
                // A claim on a store in a zone expires.
                || (a == Self::NoFounders && b == Self::Zone)
                || ((a == Self::UdpBalancer || a.needs_tcp()) && b.needs_tcp() && a != b)
        };
        !excludes(self, other) && !excludes(other, self)
    }

    const fn selects_seeds(self) -> bool {
        matches!(
            self,
            Self::SeedByName
                | Self::OneSeed
                | Self::Balancer
                | Self::UdpBalancer
                | Self::ForwardedPorts
                | Self::NoSeeds
        )
    }

    const fn separates(self) -> bool {
        matches!(
            self,
            Self::PacketLoss
                | Self::Partitions
                | Self::Kills
                | Self::PowerLoss
                | Self::Freezes
                | Self::Stalls
        )
    }
}

/// The factors of one run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Factors {
    /// Incidents are drawn from these, so that shrinking does not renumber the plan.
    pub(super) drawn: SortedSet<Factor>,
    kept: SortedSet<Factor>,
}

impl Factors {
    pub(crate) fn has(&self, factor: Factor) -> bool {
        self.kept.contains(&factor)
    }

    /// Returns only the factors that configure the hosts.
    pub(super) fn settings(&self) -> Self {
        let kept = self.iter().filter(|factor| factor.is_setting()).collect();
        Self { drawn: SortedSet::new(), kept }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Factor> {
        self.kept.iter().copied()
    }
}
