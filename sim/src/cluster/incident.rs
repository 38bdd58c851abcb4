//! What goes wrong during a run: one kind of incident for each way in which a factor shows.

use std::{fmt, time::Duration};

use mosaik_proto::rng::Rng;

use super::environment::{Factor, Factors};
use crate::clock::millis;

/// A fault with a beginning and an end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Incident {
    pub(crate) kind: Kind,
    /// The position among the servers and then the clients, which survives a replacement.
    pub(super) member: usize,
    /// The time from its step in the plan to its beginning.
    pub(super) delay: Duration,
    pub(super) duration: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The member is cut off from all hosts.
    Isolate,
    /// The member is cut off from the servers. Clients still reach it.
    CutFromServers,
    /// The member is cut off from the next one.
    CutPair,
    /// The member receives packets, but its own are lost.
    Mute,
    /// The member sends packets, but receives none.
    Deafen,
    PacketLoss {
        percent: u32,
    },
    ResetConnections,
    Kill,
    PowerLoss,
    /// All members lose power at once.
    Blackout,
    Freeze,
    Stall,
    ClockJump {
        ms: i64,
    },
    DiskErrors,
    FillVolume,
    /// Each server is left with this much free space, until the operator enlarges the volumes.
    ShrinkVolumes {
        kib: u64,
    },
    IssuerDown,
    /// A file of a server is damaged. The number seeds the choice of the file and the damage.
    Corrupt {
        seed: u64,
    },
}

impl Incident {
    /// Draws an incident of one of the factors, or `None` if they cause none.
    pub(super) fn draw(rng: &mut Rng, factors: &Factors, members: usize) -> Option<Self> {
        let kinds: Vec<_> =
            factors.drawn.iter().filter_map(|factor| Kind::draw(rng, *factor)).collect();
        let kind = *kinds.get(rng.below(kinds.len().max(1) as u64) as usize)?;
        let duration = match kind {
            Kind::Kill
            | Kind::ResetConnections
            | Kind::ShrinkVolumes { .. }
            | Kind::Corrupt { .. } => Duration::ZERO,
            // The ticket has to expire.
            Kind::IssuerDown => millis(rng, 1_000, 70_000),
            _ if rng.chance(500_000) => millis(rng, 100, 4_000),
            _ => millis(rng, 4_000, 25_000),
        };
        let member = rng.below(members as u64) as usize;
        Some(Self { kind, member, delay: millis(rng, 0, 8_000), duration })
    }

    /// Returns false for small volumes, on which an operator would not start a cluster, and for
    /// corruption, which needs files.
    pub(super) const fn may_precede_start(&self) -> bool {
        !matches!(self.kind, Kind::ShrinkVolumes { .. } | Kind::Corrupt { .. })
    }
}

impl Kind {
    fn draw(rng: &mut Rng, factor: Factor) -> Option<Self> {
        const CUTS: [Kind; 5] =
            [Kind::Isolate, Kind::CutFromServers, Kind::CutPair, Kind::Mute, Kind::Deafen];
        Some(match factor {
            Factor::PacketLoss if rng.chance(300_000) => Self::ResetConnections,
            Factor::PacketLoss => Self::PacketLoss { percent: 1 + rng.below(20) as u32 },
            Factor::Partitions => CUTS[rng.below(CUTS.len() as u64) as usize],
            Factor::Kills => Self::Kill,
            Factor::PowerLoss if rng.chance(400_000) => Self::Blackout,
            Factor::PowerLoss => Self::PowerLoss,
            Factor::Freezes => Self::Freeze,
            Factor::Stalls => Self::Stall,
            Factor::ClockJumps => Self::ClockJump { ms: rng.below(20_000).cast_signed() - 10_000 },
            Factor::DiskErrors => Self::DiskErrors,
            Factor::FullVolumes => Self::FillVolume,
            Factor::SmallVolumes => Self::ShrinkVolumes { kib: 256 << rng.below(4) },
            Factor::Zone => Self::IssuerDown,
            Factor::Corruption => Self::Corrupt { seed: rng.below(u64::MAX) },
            _ => return None,
        })
    }

    /// Returns the factor that causes this kind.
    pub(super) const fn factor(self) -> Factor {
        match self {
            Self::Isolate | Self::CutFromServers | Self::CutPair | Self::Mute | Self::Deafen => {
                Factor::Partitions
            }
            Self::PacketLoss { .. } | Self::ResetConnections => Factor::PacketLoss,
            Self::Kill => Factor::Kills,
            Self::PowerLoss | Self::Blackout => Factor::PowerLoss,
            Self::Freeze => Factor::Freezes,
            Self::Stall => Factor::Stalls,
            Self::ClockJump { .. } => Factor::ClockJumps,
            Self::DiskErrors => Factor::DiskErrors,
            Self::FillVolume => Factor::FullVolumes,
            Self::ShrinkVolumes { .. } => Factor::SmallVolumes,
            Self::IssuerDown => Factor::Zone,
            Self::Corrupt { .. } => Factor::Corruption,
        }
    }

    /// Returns true if the kind affects all members alike.
    pub(super) const fn is_global(self) -> bool {
        matches!(self, Self::PacketLoss { .. } | Self::Blackout | Self::ShrinkVolumes { .. })
    }
}

impl fmt::Display for Incident {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.kind)?;
        if !self.kind.is_global() {
            write!(f, " of member {}", self.member)?;
        }
        write!(f, " in {:?}", self.delay)?;
        if !self.duration.is_zero() {
            write!(f, " for {:?}", self.duration)?;
        }
        Ok(())
    }
}
