//! What a cluster costs while nothing happens.

use std::time::Duration;

use super::{
    deployment::{Deployment, Flow},
    ledger::{Rule, Violation},
};

/// The time in which transfers end, and backoffs grow.
const SETTLE: Duration = Duration::from_secs(20);
const WINDOW: Duration = Duration::from_secs(20);
/// The share by which a cost may exceed that of a new cluster, whose leaders are elsewhere.
const TOLERANCE_PERCENT: u64 = 30;

/// The sums over all members, during [`WINDOW`].
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct IdleCost {
    bytes_sent: u64,
    polls: u64,
    /// The tasks of the nodes, at the end.
    tasks: u64,
    /// The growth of the volumes.
    bytes_stored: u64,
}

impl IdleCost {
    pub(super) fn measure(deployment: &mut Deployment) -> Flow<Self> {
        deployment.run_for(SETTLE)?;
        let before = Self::totals(deployment);
        deployment.run_for(WINDOW)?;
        let after = Self::totals(deployment);
        Ok(Self {
            bytes_sent: after.bytes_sent - before.bytes_sent,
            polls: after.polls - before.polls,
            tasks: after.tasks,
            bytes_stored: after.bytes_stored.saturating_sub(before.bytes_stored),
        })
    }

    pub(super) fn compare(&self, baseline: &Self, deployment: &mut Deployment) -> Flow {
        // The last number is an allowance for what a history leaves, such as a dial to a lost seed.
        for (unit, cost, baseline, allowance) in [
            ("bytes sent", self.bytes_sent, baseline.bytes_sent, 10_000),
            ("polls", self.polls, baseline.polls, 500),
            ("tasks", self.tasks, baseline.tasks, 8),
            ("bytes stored", self.bytes_stored, baseline.bytes_stored, 4_096),
        ] {
            if cost > baseline + baseline * TOLERANCE_PERCENT / 100 + allowance {
                let what = format!("{unit} in {WINDOW:?}: {cost}, but {baseline} in a new cluster");
                deployment.raise(Violation::new(Rule::IdleCost, deployment.now(), what))?;
            }
        }
        Ok(())
    }

    fn totals(deployment: &Deployment) -> Self {
        let world = &deployment.world;
        let mut sum = Self::default();
        for host in deployment.members.all() {
            sum.bytes_sent += world.wire_bytes(host) + world.tcp_bytes_of(host);
            sum.polls += world.polls_of(host);
            sum.tasks += world.tasks(host) as u64;
            sum.bytes_stored += world.volume(host).used();
        }
        sum
    }
}
