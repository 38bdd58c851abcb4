//! Requires that a program in a healthy cluster stops when it is asked to, and without an error.
//!
//! Its last work may need a quorum or any peer, so the health of its own host is not enough.

use std::time::Duration;

use mosaik_proto::time::Instant;

use super::{
    deployment::{Deployment, Flow},
    environment::Factor,
    ledger::{Rule, Violation},
};
use crate::net::HostId;

/// The time after its end for which a fault excuses a failed stop.
const RECOVERY: Duration = Duration::from_secs(30);

/// The check of one stop.
pub(super) struct CleanStop {
    host: HostId,
    /// The time from which faults count.
    since: Instant,
    was_healthy: bool,
}

impl CleanStop {
    /// Call this before the process is asked to stop.
    pub(super) fn expect(deployment: &Deployment, host: HostId) -> Self {
        let since = deployment.now().max(Instant::ZERO + RECOVERY) - RECOVERY;
        let was_healthy = deployment.world.is_running(host) && is_healthy(deployment, host, since);
        Self { host, since, was_healthy }
    }

    /// Call this once the process has ended.
    pub(super) fn check(self, deployment: &Deployment) -> Flow {
        let Self { host, since, was_healthy } = self;
        match deployment.hosts.unclean_exit(host) {
            Some(how) if was_healthy && is_healthy(deployment, host, since) => {
                let what = format!("the program was asked to stop in a healthy cluster, and {how}");
                deployment.raise(Violation::new(Rule::CleanStop, deployment.now(), what).on(host))
            }
            _ => Ok(()),
        }
    }
}

fn is_healthy(deployment: &Deployment, host: HostId, since: Instant) -> bool {
    let Deployment { world, hosts, faults, factors, .. } = deployment;
    // In these environments the nodes listen on TCP, so a firewall for UDP separates no hosts.
    let has_tcp = factors.iter().any(Factor::needs_tcp);
    !world.had_faults(since)
        && (has_tcp || !world.restricts_udp())
        && !faults.had_incidents(since)
        && hosts.in_service().all(|other| other == host || world.is_running(other))
}
