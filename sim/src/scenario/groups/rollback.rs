//! Copies the store of a stopped member and restores it later. This uses a separate random
//! generator, so enabling it does not change a seed's other choices.

use mosaik_proto::{ids::GroupId, rng::Rng, time::Instant};

use super::{counts::FaultCounts, fault_tolerance::may_roll_back, pick};
use crate::{
    failure::Failure,
    swarm::millis,
    world::{DiskFault, Fault, World},
};

/// An operator who copies and restores stores.
#[derive(Debug)]
pub(super) struct Copies {
    rng: Rng,
}

impl Copies {
    pub(super) const fn new(rng: Rng) -> Self {
        Self { rng }
    }

    /// May crash a host and copy or restore its store. The restart is scheduled only before `calm`.
    pub(super) fn act(
        &mut self,
        world: &mut World,
        group: GroupId,
        calm: Instant,
        counts: &mut FaultCounts,
    ) {
        let hosts: Vec<_> = world.hosts().filter(|host| world.has_store(*host, group)).collect();
        let Some(host) = pick(&mut self.rng, &hosts) else { return };
        let start = world.now() + millis(&mut self.rng, 1, 4_000);
        let restores = may_roll_back(world, group, host);
        let fault = match self.rng.below(6) {
            _ if !world.is_running(host) || world.has_older_copy(host, group) => return,
            0 => {
                counts.count("store copied");
                Some(DiskFault::Copy)
            }
            1 => None,
            2..5 if restores => {
                counts.count("older copy restored");
                Some(DiskFault::Restore)
            }
            _ => return,
        };
        world.inject(Fault::Crash(host));
        fault.into_iter().for_each(|fault| world.inject(Fault::Disk(host, fault)));
        if start < calm {
            world.schedule(start, Fault::Start(host));
        }
    }

    /// Checks that every rolled-back store was detected and is no longer in use (GRP-18).
    pub(super) fn check(world: &World, group: GroupId) -> Result<(), Failure> {
        for host in world.hosts() {
            let replica = world.group_status(host, group).and_then(|status| status.replica);
            if replica.is_some_and(|replica| world.is_rolled_back(host, group, replica.id)) {
                return Err(Failure::safety(format_args!("{host} still uses a rolled-back store")));
            }
        }
        Ok(())
    }
}
