//! What a cluster costs while nothing happens.

use std::{collections::BTreeMap, time::Duration};

use mosaik_proto::limits;

use super::{
    action::Action,
    deployment::{Deployment, Flow},
    environment::Factor,
    journal::Event,
    ledger::{Excuse, Rule, Violation},
};
use crate::{executor::World, net::HostId};

/// The time in which the last operations end.
const SETTLE: Duration = Duration::from_secs(10);
const WINDOW: Duration = Duration::from_secs(10);
/// The number of windows within which each cost has to return.
const WINDOWS: usize = 4;

/// The share of a new cluster's cost that is tolerated where only the protocols determine it.
const STRICT_PERCENT: u64 = 125;
/// The same where timing matters: the heartbeats of a new cluster's groups share packets and polls,
/// and drift apart later.
const LOOSE_PERCENT: u64 = 300;

/// The positions of three costs in [`METERS`].
const DIALS: usize = 0;
const TASKS: usize = 6;
const TRIALS: usize = 7;
/// The costs that are compared. An unanswered dial also asks each peer for an introduction.
const METERS: [Meter; 8] = [
    Meter::new("dials", World::dials_of, STRICT_PERCENT).allow(40),
    Meter::new("bytes of frames", World::frame_bytes_of, STRICT_PERCENT).allow(1_000).per_dial(800),
    Meter::new("new channels", World::channels_of, STRICT_PERCENT).allow(4).per_dial(8),
    Meter::new("new bytes on disk", stored_bytes, STRICT_PERCENT).allow(4_096),
    Meter::new("bytes sent", sent_bytes, LOOSE_PERCENT).per_dial(20_000),
    Meter::new("polls", World::polls_of, LOOSE_PERCENT).per_dial(100),
    Meter { is_rate: false, ..Meter::new("tasks", tasks, STRICT_PERCENT).allow(4).per_dial(2) },
    Meter::new("frames of trials", World::trial_frames_of, STRICT_PERCENT),
];

/// The sum of each meter over all members, during one [`WINDOW`].
#[derive(Clone, Copy, Debug)]
pub(super) struct IdleCost([u64; METERS.len()]);

struct Meter {
    unit: &'static str,
    read: fn(&World, HostId) -> u64,
    /// True if the cost is the growth of the value.
    is_rate: bool,
    /// The limit is this share of a new cluster's cost, plus the two allowances.
    percent: u64,
    allowance: u64,
    allowance_per_dial: u64,
}

impl IdleCost {
    pub(super) fn of_new_cluster(deployment: &mut Deployment) -> Flow<Self> {
        deployment.run_for(SETTLE)?;
        Self::measure(deployment)
    }

    /// Requires that each cost of a cluster with a history returns to about this one.
    pub(super) fn require(&self, deployment: &mut Deployment) -> Flow {
        deployment.run_for(SETTLE)?;
        let mut high: Vec<_> = (0..METERS.len()).collect();
        // Nodes keep probing the addresses of lost seeds, which they do not count as dials.
        let has = |action| deployment.journal.has(&Event::Action(action));
        if has(Action::Replace) || has(Action::Recover) {
            high.retain(|meter| METERS[*meter].percent == STRICT_PERCENT);
            deployment.shared.lock().ledger.excuse(Excuse::Redial, 1);
        }
        let mut cost = *self;
        for window in 0..2 * WINDOWS {
            if window == WINDOWS && !outlast_cause(deployment, &high)? {
                break;
            }
            cost = Self::measure(deployment)?;
            let dials = cost.0[DIALS];
            deployment.shared.lock().ledger.excuse(Excuse::Redial, dials);
            high.retain(|meter| cost.0[*meter] > METERS[*meter].limit(self.0[*meter], dials));
            if high.is_empty() {
                return Ok(());
            }
        }
        for meter in high {
            let mut what = format!(
                "{} in {WINDOW:?}: {} with {} dials, but {} in a new cluster",
                METERS[meter].unit, cost.0[meter], cost.0[DIALS], self.0[meter]
            );
            if meter == TASKS {
                what = format!("{what}: {:?}", count_tasks(deployment));
            }
            deployment.raise(Violation::new(Rule::IdleCost, deployment.now(), what))?;
        }
        Ok(())
    }

    fn measure(deployment: &mut Deployment) -> Flow<Self> {
        let before = METERS.map(|meter| if meter.is_rate { meter.sum(deployment) } else { 0 });
        deployment.run_for(WINDOW)?;
        let cost = |meter: usize| METERS[meter].sum(deployment).saturating_sub(before[meter]);
        Ok(Self(std::array::from_fn(cost)))
    }
}

impl Meter {
    const fn new(unit: &'static str, read: fn(&World, HostId) -> u64, percent: u64) -> Self {
        Self { unit, read, is_rate: true, percent, allowance: 0, allowance_per_dial: 0 }
    }

    const fn allow(self, allowance: u64) -> Self {
        Self { allowance, ..self }
    }

    const fn per_dial(self, allowance_per_dial: u64) -> Self {
        Self { allowance_per_dial, ..self }
    }

    fn sum(&self, deployment: &Deployment) -> u64 {
        deployment.members.all().into_iter().map(|host| (self.read)(&deployment.world, host)).sum()
    }

    const fn limit(&self, baseline: u64, dials: u64) -> u64 {
        baseline * self.percent / 100 + self.allowance + dials * self.allowance_per_dial
    }
}

/// Ends a documented cause of these high costs, or waits for it to subside. Returns false if there is
/// none.
fn outlast_cause(deployment: &mut Deployment, high: &[usize]) -> Flow<bool> {
    let factors = &deployment.factors;
    let udp_fails = factors.has(Factor::CutUdp) || factors.has(Factor::ThrottledUdp);
    if high == [TASKS] && deployment.faults.enlarge_volumes(&deployment.world) {
        // Each store on a nearly full volume has a timer, until it finds room again.
        deployment.run_for(SETTLE)?;
    } else if high.contains(&DIALS) || udp_fails && high.contains(&TRIALS) {
        // The dials of lost replicas of eventual collections end, and the trials of UDP back off.
        deployment.run_for(limits::EVENTUAL_REDIAL)?;
    } else {
        return Ok(false);
    }
    Ok(true)
}

fn stored_bytes(world: &World, host: HostId) -> u64 {
    world.volume(host).used()
}

fn sent_bytes(world: &World, host: HostId) -> u64 {
    world.wire_bytes(host) + world.tcp_bytes_of(host)
}

fn tasks(world: &World, host: HostId) -> u64 {
    world.tasks(host) as u64
}

/// Counts the members' tasks by name.
fn count_tasks(deployment: &Deployment) -> BTreeMap<&'static str, usize> {
    let mut counts = BTreeMap::new();
    for host in deployment.members.all() {
        for name in deployment.world.task_names(host) {
            *counts.entry(name).or_default() += 1;
        }
    }
    counts
}
