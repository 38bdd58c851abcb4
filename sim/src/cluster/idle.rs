//! What a cluster costs while nothing happens.

use std::time::Duration;

use mosaik_proto::{internal::sorted::SortedMap, limits};

use super::{
    action::Action,
    deployment::{Deployment, Flow},
    environment::Factor,
    journal::Event,
    ledger::{Excuse, Rule, Violation},
    stores,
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

/// The time after which a node that has just started samples a seed at the longest interval (DISC-64).
const SAMPLING_BACKOFF: Duration = Duration::from_secs(60);

/// The positions of four costs in [`METERS`].
const DIALS: usize = 0;
const TASKS: usize = 6;
const TRIALS: usize = 7;
const PROBES: usize = 8;
/// The costs that are compared. An unanswered dial also asks each peer for an introduction.
const METERS: [Meter; 9] = [
    Meter::new("dials", World::dials_of, STRICT_PERCENT).allow(40),
    Meter::new("bytes of frames", World::frame_bytes_of, STRICT_PERCENT).allow(1_000).per_dial(800),
    Meter::new("new channels", World::channels_of, STRICT_PERCENT).allow(4).per_dial(8),
    Meter::new("new bytes on disk", stored_bytes, STRICT_PERCENT).allow(4_096),
    Meter::new("bytes sent", sent_bytes, LOOSE_PERCENT).per_dial(20_000).per_probe(20_000),
    Meter::new("polls", World::polls_of, LOOSE_PERCENT).per_dial(100).per_probe(100),
    Meter { is_rate: false, ..Meter::new("tasks", tasks, STRICT_PERCENT).allow(4).per_dial(2) },
    Meter::new("frames of trials", World::trial_frames_of, STRICT_PERCENT),
    // A new cluster samples its seeds more often, so it is no measure for this cost.
    Meter::new("probes of seeds", World::probes_of, 0).per_probe(1),
];

/// The sum of each meter over all members, during one [`WINDOW`].
#[derive(Clone, Copy, Debug)]
pub(super) struct IdleCost([u64; METERS.len()]);

struct Meter {
    unit: &'static str,
    read: fn(&World, HostId) -> u64,
    /// True if the cost is the growth of the value.
    is_rate: bool,
    /// The limit is this share of a new cluster's cost, plus the allowances.
    percent: u64,
    allowance: u64,
    allowance_per_dial: u64,
    allowance_per_probe: u64,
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
            high.retain(|meter| METERS[*meter].percent != LOOSE_PERCENT);
            deployment.shared.lock().ledger.excuse(Excuse::Redial, 1);
        }
        let probe_budget = probe_budget(deployment);
        let mut cost = *self;
        for window in 0..2 * WINDOWS {
            if window == WINDOWS {
                let extra_tasks = self.excess(&cost, TASKS, probe_budget);
                if !outlast_cause(deployment, &high, extra_tasks)? {
                    break;
                }
            }
            cost = Self::measure(deployment)?;
            deployment.shared.lock().ledger.excuse(Excuse::Redial, cost.0[DIALS]);
            high.retain(|meter| self.excess(&cost, *meter, probe_budget) > 0);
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

    /// Returns the amount by which one meter of `cost` is above its limit. Only the probes within the
    /// budget earn an allowance.
    fn excess(&self, cost: &Self, meter: usize, probe_budget: u64) -> u64 {
        let probes = cost.0[PROBES].min(probe_budget);
        cost.0[meter].saturating_sub(METERS[meter].limit(self.0[meter], cost.0[DIALS], probes))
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
        Self {
            unit,
            read,
            is_rate: true,
            percent,
            allowance: 0,
            allowance_per_dial: 0,
            allowance_per_probe: 0,
        }
    }

    const fn allow(self, allowance: u64) -> Self {
        Self { allowance, ..self }
    }

    const fn per_dial(self, allowance_per_dial: u64) -> Self {
        Self { allowance_per_dial, ..self }
    }

    const fn per_probe(self, allowance_per_probe: u64) -> Self {
        Self { allowance_per_probe, ..self }
    }

    fn sum(&self, deployment: &Deployment) -> u64 {
        deployment.members.all().into_iter().map(|host| (self.read)(&deployment.world, host)).sum()
    }

    const fn limit(&self, baseline: u64, dials: u64, probes: u64) -> u64 {
        let earned = dials * self.allowance_per_dial + probes * self.allowance_per_probe;
        baseline * self.percent / 100 + self.allowance + earned
    }
}

/// DISC-64: returns the probes that the members may send in a window. Each samples a seed that is a
/// proxy with up to three probes in three windows, and probes no other seed that it is connected to.
fn probe_budget(deployment: &Deployment) -> u64 {
    let proxies = [Factor::Balancer, Factor::UdpBalancer, Factor::ForwardedPorts];
    if !proxies.into_iter().any(|factor| deployment.factors.has(factor)) {
        return 0;
    }
    let seeds = deployment.shared.lock().settings.seeds.len();
    (seeds * deployment.members.all().len()) as u64
}

/// Ends a documented cause of these high costs, or waits for it to subside. Returns false if there is
/// none.
fn outlast_cause(deployment: &mut Deployment, high: &[usize], extra_tasks: u64) -> Flow<bool> {
    let factors = &deployment.factors;
    let udp_fails = factors.has(Factor::CutUdp) || factors.has(Factor::ThrottledUdp);
    // Each store on a nearly full volume has one timer, until it finds room again.
    let timers: usize = stores::on_nearly_full_volumes(deployment).into_iter().sum();
    if high == [TASKS] && extra_tasks <= timers as u64 {
        deployment.faults.enlarge_volumes(&deployment.world);
        deployment.run_for(SETTLE)?;
    } else if high.contains(&DIALS) || udp_fails && high.contains(&TRIALS) {
        // The dials of lost replicas of eventual collections end, and the trials of UDP back off.
        deployment.run_for(limits::EVENTUAL_REDIAL)?;
    } else if high.contains(&PROBES) {
        deployment.run_for(SAMPLING_BACKOFF)?;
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
fn count_tasks(deployment: &Deployment) -> SortedMap<&'static str, usize> {
    let mut counts = SortedMap::new();
    for host in deployment.members.all() {
        for name in deployment.world.task_names(host) {
            *counts.entry(name).or_default() += 1;
        }
    }
    counts
}
