//! What a cluster costs while nothing happens.

use std::time::Duration;

use super::{
    deployment::{Deployment, Flow},
    ledger::{Rule, Violation},
};
use crate::{level2::World, net::HostId};

/// The time in which the last operations end.
const SETTLE: Duration = Duration::from_secs(10);
const WINDOW: Duration = Duration::from_secs(10);

/// The costs that are compared.
const METERS: [Meter; 6] = [
    Meter::of_protocols("bytes of frames", World::frame_bytes_of, 1_000),
    Meter::of_protocols("new channels", World::channels_of, 4),
    Meter::of_protocols("new bytes on disk", |world, host| world.volume(host).used(), 4_096),
    Meter::of_schedule("bytes sent", |world, host| {
        world.wire_bytes(host) + world.tcp_bytes_of(host)
    }),
    Meter::of_schedule("polls", World::polls_of),
    Meter { is_rate: false, ..Meter::of_schedule("tasks", |world, host| world.tasks(host) as u64) },
];

/// The sum of each meter over all members, during one [`WINDOW`].
#[derive(Clone, Copy, Debug)]
pub(super) struct IdleCost([u64; METERS.len()]);

struct Meter {
    unit: &'static str,
    read: fn(&World, HostId) -> u64,
    /// True if the cost is the growth of the value.
    is_rate: bool,
    /// The limit is this share of a new cluster's cost, plus the `allowance`.
    limit_percent: u64,
    allowance: u64,
    /// The number of windows within which the cost has to return.
    windows: usize,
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
        let mut windows = 0;
        while !high.is_empty() {
            let cost = Self::measure(deployment)?;
            windows += 1;
            high.retain(|meter| cost.0[*meter] > METERS[*meter].limit(self.0[*meter]));
            for meter in high.extract_if(.., |meter| windows >= METERS[*meter].windows) {
                let what = format!(
                    "{} in {WINDOW:?}: {}, but {} in a new cluster",
                    METERS[meter].unit, cost.0[meter], self.0[meter]
                );
                deployment.raise(Violation::new(Rule::IdleCost, deployment.now(), what))?;
            }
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
    /// A cost that only the protocols determine.
    const fn of_protocols(
        unit: &'static str,
        read: fn(&World, HostId) -> u64,
        allowance: u64,
    ) -> Self {
        Self { unit, read, is_rate: true, limit_percent: 125, allowance, windows: 4 }
    }

    /// A cost that also depends on timing. The heartbeats of a new cluster's groups share packets and
    /// polls, and drift apart later. Dials to lost peers take minutes to back off.
    const fn of_schedule(unit: &'static str, read: fn(&World, HostId) -> u64) -> Self {
        Self { unit, read, is_rate: true, limit_percent: 300, allowance: 0, windows: 30 }
    }

    fn sum(&self, deployment: &Deployment) -> u64 {
        deployment.members.all().into_iter().map(|host| (self.read)(&deployment.world, host)).sum()
    }

    const fn limit(&self, baseline: u64) -> u64 {
        baseline * self.limit_percent / 100 + self.allowance
    }
}
