//! Seeds of the product that draw only what a known bug needs.
//!
//! Some bugs show in one of several hundred ordinary seeds, and every change of a protocol moves
//! that seed. With a focus, a short search finds a new one.

use mosaik_proto::mutant::Mutant;

use super::{KINDS, Product, draw_workloads};
use crate::{Action, Cluster, Environment, Factor, Failure, cluster::seeded};

/// More workloads of one kind would only make a seed slower.
const WORKLOADS: usize = 3;

/// Kinds of workloads, with the faults and actions that they have to meet. All checks still apply.
#[derive(Clone, Copy, Debug)]
pub struct Focus {
    kinds: &'static [&'static str],
    factors: &'static [Factor],
    actions: &'static [Action],
    prepare: fn(&mut Cluster),
}

impl Focus {
    /// Returns the focus of a bug that ordinary seeds seldom detect.
    #[must_use]
    pub fn of(mutant: Mutant) -> Option<Self> {
        use Action::{Delete, Deploy, Recreate, Replace};
        use Factor::{Freezes, Kills, Latency, PacketLoss, Partitions, PowerLoss, SmallVolumes};

        let focus =
            |kinds, factors, actions| Some(Self { kinds, factors, actions, prepare: |_| () });
        match mutant {
            Mutant::TombstoneNotSynced => {
                focus(&["map"], &[PowerLoss, Partitions], &[Delete, Recreate])
            }
            Mutant::HoldersNotAwaited => focus(&["lock"], &[Partitions], &[Delete, Recreate]),
            Mutant::StaleWriteRevives => {
                focus(&["map"], &[Latency, Partitions], &[Delete, Recreate])
            }
            Mutant::LostLockKept => focus(&["lock"], &[Partitions], &[]),
            Mutant::ExpiredClaimWrites => focus(&["scripts"], &[Partitions, Freezes], &[]),
            Mutant::DoubtCalledRefusal => focus(&["json"], &[PacketLoss, Kills], &[Deploy]),
            Mutant::SpacePollLeaks => focus(&["map"], &[SmallVolumes], &[]),
            Mutant::RefusedWithRoom => focus(&["names"], &[SmallVolumes], &[]),
            // A small volume is seldom still full at the end, with a name that exists.
            Mutant::LookupNeedsRoom => focus(&["names"], &[], &[])
                .map(|focus| Self { prepare: Cluster::end_with_full_volumes, ..focus }),
            Mutant::StaleBackupSilent | Mutant::StaleBackupSucceeds => {
                focus(&["map"], &[], &[Replace])
            }
            _ => None,
        }
    }

    /// Runs one seed with this focus.
    pub(crate) fn run(self, seed: u64) -> Result<(), Failure> {
        let rng = &mut seeded(seed, "workloads");
        let mut workloads = Vec::new();
        for name in self.kinds {
            let at = KINDS.iter().position(|kind| kind.name == *name).expect("a kind of workload");
            workloads.extend(draw_workloads(&KINDS[at..=at], rng).into_iter().take(WORKLOADS));
        }
        let factors = self.factors.iter().copied();
        let environment = factors.fold(Environment::default(), Environment::with);
        Product::new(seed)
            .run_cluster(&workloads, &environment, self.actions, self.prepare)
            .map(drop)
    }
}
