//! What the product promises about an incident, given the working cluster just before it.
//!
//! The voters that it chooses afterwards excuse nothing.

use crate::{
    cluster::{
        deployment::Flow,
        ledger::Rule,
        unattended::{
            fleet::Fleet,
            ledger::Demand,
            setup::{ZONES, secs},
        },
    },
    net::HostId,
};

/// The voters, as the leader lists them.
pub(super) struct Voters {
    pub(super) running: Vec<HostId>,
    listed: usize,
}

impl Voters {
    pub(super) fn of(fleet: &Fleet) -> Self {
        let listed = fleet.leader().map_or(&[][..], |host| &fleet.processes[&host].status.voters);
        let running =
            listed.iter().filter_map(|voter| fleet.ledger.members.host_of(&voter.replica));
        Self { running: running.collect(), listed: listed.len() }
    }

    pub(super) fn have_quorum_without(&self, hosts: &[HostId]) -> bool {
        2 * self.count_without(hosts) > self.listed
    }

    /// Returns true if all voters run, and have disks.
    pub(super) fn are_servers(&self, fleet: &Fleet) -> bool {
        let servers = self.running.iter().filter(|host| fleet.spec(**host).is_durable);
        self.listed > 0 && servers.count() == self.listed
    }

    fn count_without(&self, hosts: &[HostId]) -> usize {
        self.running.iter().filter(|host| !hosts.contains(host)).count()
    }
}

/// Returns the promise for any number of exits on one host.
pub(super) fn for_crashes(fleet: &Fleet, host: HostId) -> Option<Demand> {
    let voters = Voters::of(fleet);
    let is_extra = voters.count_without(&[host]) >= 2 && voters.have_quorum_without(&[host]);
    is_extra.then_some(Demand::EXTRA_PROCESS)
}

/// Returns the promise for writers that shut down together, while at least one stays.
pub(super) fn for_shutdown(fleet: &Fleet, leavers: &[HostId]) -> Option<Demand> {
    let voters = Voters::of(fleet);
    let (leaving, staying): (Vec<_>, Vec<_>) =
        fleet.durable_writers().into_iter().partition(|host| leavers.contains(host));
    let votes = leaving.iter().filter(|host| voters.running.contains(host)).count();
    let successors = staying.iter().filter(|host| !voters.running.contains(host)).count();
    // GRP-24: without a durable successor a durable voter stays listed, unless it is one of a pair.
    let is_pair = voters.listed == 2 && successors < staying.len();
    let shrinks = fleet.setup.has_autopilot && staying.len() >= 3;
    let hands_over =
        voters.running.len() == voters.listed && (votes <= successors || is_pair || shrinks);
    let must_succeed = fleet.setup.has_autopilot && !fleet.has_slow_disks();
    let promise = if must_succeed { Demand::AUTOPILOT } else { Demand::HANDOVER };
    (hands_over || voters.have_quorum_without(leavers)).then_some(promise)
}

/// Returns the promise for the loss of a zone, after `redundant()` has resolved.
pub(super) fn for_zone_loss(fleet: &Fleet) -> Option<Demand> {
    let spans_zones = !zone_sizes(fleet, &candidates(fleet)).contains(&0);
    (fleet.setup.has_domains && spans_zones).then_some(Demand::ZONE)
}

/// Returns true once `redundant()` resolves. It must if the running writers allow it.
pub(super) fn await_redundancy(fleet: &mut Fleet) -> Flow<bool> {
    let Some(leader) = fleet.leader().filter(|_| candidates(fleet).len() >= 3) else {
        return Ok(false);
    };
    let is_due = can_be_redundant(fleet) && !fleet.has_slow_disks();
    let voters = Voters::of(fleet);
    // Spreading takes about 15 s, but a dead voter stays listed for a minute.
    let time = secs(if is_due && voters.running.len() < voters.listed { 100 } else { 30 });
    let redundant = fleet.processes[&leader].admin.redundant();
    let is_redundant = fleet.within(time, redundant)?.is_some();
    fleet.note(format_args!("redundant: {is_redundant}"));
    if is_due && !is_redundant {
        let rule = if fleet.setup.has_domains { Rule::FailureDomains } else { Rule::Progress };
        fleet.fail(
            rule,
            format_args!("enough writers run, but it is not redundant after {time:?}"),
        )?;
    }
    Ok(is_redundant)
}

fn can_be_redundant(fleet: &Fleet) -> bool {
    let setup = fleet.setup;
    if !setup.has_domains || zone_sizes(fleet, &fleet.writers).contains(&0) {
        return true;
    }
    let candidates = candidates(fleet);
    let replicas = match candidates.len() {
        4 if setup.has_autopilot => 3,
        count => count.min(5),
    };
    let most_per_zone = (replicas - 1) / 2;
    zone_sizes(fleet, &candidates).iter().map(|size| most_per_zone.min(*size)).sum::<usize>()
        >= replicas
}

/// Returns the writers that can gain a vote.
fn candidates(fleet: &Fleet) -> Vec<HostId> {
    let durable = fleet.durable_writers();
    let voters = Voters::of(fleet);
    // A voter that is down may be a durable one.
    let may_have_disks = fleet.setup.has_mixed_storage() && voters.running.len() < voters.listed;
    let needs_disk = may_have_disks || !durable.is_empty();
    if needs_disk { durable } else { fleet.writers.clone() }
}

fn zone_sizes(fleet: &Fleet, hosts: &[HostId]) -> [usize; ZONES] {
    std::array::from_fn(|zone| hosts.iter().filter(|host| fleet.spec(**host).zone == zone).count())
}
