//! Faults that have to meet an operation, which the incidents of a swarm seldom do.

use std::time::Duration;

use mosaik_proto::rng::Rng;

use super::{
    deployment::{Deployment, Flow},
    environment::Factor,
    incident::{Incident, Kind},
    operator::Operator,
    plan, runbook,
};
use crate::clock::millis;

/// The share of the seeds with a factor that also get its targeted fault, per million.
const SHARE_PPM: u32 = 500_000;
const RESETS: usize = 24;

/// Draws the targeted faults of the cluster's factors, and carries them out or schedules them.
pub(super) fn inject(deployment: &mut Deployment, mut rng: Rng) -> Flow {
    let mut draws = |factor| rng.chance(SHARE_PPM) && deployment.factors.drawn.contains(&factor);
    let has_absence = draws(Factor::Partitions);
    let has_resets = draws(Factor::PacketLoss);
    let choices = Rng::new(rng.bytes());
    if has_absence && plan::includes("action Recreate while a member is cut off") {
        runbook::recreate_during_absence(&mut Operator::new(deployment, choices))?;
    }
    if has_resets && plan::includes(format_args!("{RESETS} incidents ResetConnections of a client"))
    {
        schedule_resets(deployment, &mut rng);
    }
    Ok(())
}

/// Resets the connections of the last member so often that some requests lose only their response.
fn schedule_resets(deployment: &mut Deployment, rng: &mut Rng) {
    let member = deployment.members.all().len() - 1;
    let kind = Kind::ResetConnections;
    let mut delay = Duration::ZERO;
    for _ in 0..RESETS {
        delay += millis(rng, 200, 1_000);
        deployment.schedule(Incident { kind, member, delay, duration: Duration::ZERO });
    }
}
