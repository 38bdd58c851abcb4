//! The ledger of a group's life cycle. It reads plain data, and checks it against what really happened.

mod demands;
mod discards;
mod lineages;
mod members;
mod rivals;
mod starts;
#[cfg(test)]
mod tests;
mod writes;

use std::collections::BTreeSet;

use mosaik_proto::{raft::Lineage, time::Instant};

pub(super) use self::{
    demands::{Demand, RESUME_TIMEOUT, Verdict},
    members::{Report, View},
};
use self::{
    discards::Discard,
    lineages::Lineages,
    members::{Member, Members},
    starts::Start,
    writes::Writes,
};
use crate::{
    cluster::ledger::{Rule, Violation},
    net::HostId,
};

pub(super) struct Ledger {
    pub(super) now: Instant,
    pub(super) members: Members,
    pub(super) writes: Writes,
    lineages: Lineages,
    /// The commands since the group last worked, without those that were refused.
    pub(super) orders: Vec<Order>,
    /// The lineage in which the group last worked.
    home: Option<Lineage>,
    /// True if a failed handover was reported since then.
    has_failed_handover: bool,
    /// The reason why no second cluster may get a write until the group next works.
    pub(super) forbids_rivals: Option<&'static str>,
    /// True while most seeds have the claim of a disk, or are connected to a writer with data.
    pub(super) are_seeds_informed: bool,
    /// The hosts that have been able to reach a writer with data for some seconds.
    pub(super) beside_holder: Vec<HostId>,
    /// True once the operator has declared that the network exists, for all later processes.
    pub(super) network_exists: bool,
    /// The lineages that began empty while most seeds were informed, or a holder could be reached.
    unexcused: Vec<Lineage>,
    discards: Vec<Discard>,
    starts: Vec<Start>,
}

/// A command of the operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    Recover(HostId),
    /// A leader yields for its whole lineage, and any other member `only` for itself.
    Yield {
        from: Lineage,
        only: Option<HostId>,
    },
}

impl Ledger {
    pub(super) fn new(is_cache: bool) -> Self {
        Self {
            now: Instant::ZERO,
            members: Members::default(),
            writes: Writes::default(),
            lineages: Lineages::new(is_cache),
            orders: Vec::new(),
            home: None,
            has_failed_handover: false,
            forbids_rivals: None,
            are_seeds_informed: false,
            beside_holder: Vec::new(),
            network_exists: false,
            unexcused: Vec::new(),
            discards: Vec::new(),
            starts: Vec::new(),
        }
    }

    /// Records what a running process shows now.
    pub(super) fn observe(&mut self, host: HostId, view: View) {
        let Self { members, lineages, orders, now, .. } = self;
        // Both are checked against the state before the change.
        if view.is_in_charge() && view.lineage.is_some_and(|lineage| !lineages.was_led(lineage)) {
            // A diskless member may have handed its fork to a durable one since the last observation.
            let has_forked = |founder: &Member| {
                let is_in_fork = founder.view.lineage == view.lineage;
                let is_its_fork = match view.parent {
                    Some(_) => is_in_fork || founder.view.lineage == view.parent,
                    // A member that has joined the fork need not know its parent.
                    None => is_in_fork && founder.view.parent.is_some(),
                };
                orders.contains(&Order::Recover(founder.host)) && !founder.is_durable && is_its_fork
            };
            let is_ordered = orders.contains(&Order::Recover(host))
                || members.on(host).is_durable && members.running().any(has_forked);
            let is_empty = view.parent.is_none() && view.keys.is_empty();
            let is_known = self.are_seeds_informed || self.beside_holder.contains(&host);
            if is_known && self.home.is_some() && is_empty && !is_ordered {
                self.unexcused.extend(view.lineage);
            }
            self.starts.extend(Start::of(host, &view, is_ordered, members, lineages, *now));
        }
        if let Some(replica) = members.take_replaced(host, &view) {
            let yielded = |only| orders.contains(&Order::Yield { from: replica.lineage, only });
            if !yielded(None) && !yielded(Some(host)) {
                self.discards.push(Discard::new(host, replica, members, lineages, *now));
            }
        }
        lineages.observe(&view);
        let content = view.lineage.map(|lineage| lineages.content(lineage));
        members.observe(host, view, content, *now);
    }

    pub(super) fn report(&mut self, host: HostId, report: Report) {
        self.has_failed_handover |= report == Report::HandoverFailed;
        self.members.report(host, report);
    }

    /// Records that a process has ended, and whether its farewell has reached its connected peers.
    pub(super) fn end(&mut self, host: HostId, is_heard: bool) {
        self.discards.retain(|discard| discard.host != host);
        self.starts.retain(|start| start.host != host);
        self.members.end(host, is_heard, self.now);
        self.lineages.note_lost_majorities(&self.members);
    }

    /// Judges the new lineages and the resets whose results are known by now.
    pub(super) fn check(&mut self) -> Result<(), Violation> {
        for start in std::mem::take(&mut self.starts) {
            self.starts.extend(start.judge(&self.members, self.now)?);
        }
        for discard in std::mem::take(&mut self.discards) {
            self.discards.extend(discard.judge(&self.members, &self.lineages, self.now)?);
        }
        self.check_rivals()
    }

    /// Returns true while a new lineage or a reset has yet to be checked.
    pub(super) const fn is_judging(&self) -> bool {
        !self.starts.is_empty() || !self.discards.is_empty()
    }

    /// Returns why the group must resume by itself, or `None` if it may need an operator. The
    /// network must be whole.
    pub(super) fn demand(&self, promise: Option<Demand>) -> Option<Demand> {
        let demand =
            self.binding(promise).or_else(|| Demand::of_the_living(&self.members, &self.lineages));
        // GRP-91, GRP-165: only an operator gives up a disk, or starts again in such a network.
        let awaits_data = self.network_exists || self.members.has_had_data_on_disk();
        demand.filter(|demand| !(awaits_data && *demand == Demand::NEW))
    }

    /// Checks the content of a group that works again, in `lineage`, and begins a new period.
    pub(super) fn settle(
        &mut self,
        lineage: Lineage,
        keys: &BTreeSet<u64>,
        promise: Option<Demand>,
    ) -> Result<(), Violation> {
        let promise = self.binding(promise);
        let mut forfeited = self.lineages.at_risk();
        forfeited.extend(self.orders.iter().filter_map(|order| match order {
            Order::Yield { from, .. } => Some(*from),
            Order::Recover(_) => None,
        }));
        forfeited.retain(|it| *it != lineage && (promise.is_none() || Some(*it) != self.home));
        let may_be_lost = |key, written_in, is_recent: bool| {
            // An ancestor's fate excuses nothing that a later lineage has been trusted with.
            let had = |it: &Lineage| is_recent && self.lineages.content(*it).contains(&key);
            forfeited.contains(&written_in) || forfeited.iter().any(had)
        };
        if let Err(what) = self.writes.settle(lineage, keys, may_be_lost) {
            let rule = promise.map(|it| it.rule).filter(|rule| *rule == Rule::Handover);
            return Err(Violation::new(rule.unwrap_or(Rule::Durability), self.now, what));
        }
        self.home = Some(lineage);
        self.has_failed_handover = false;
        self.forbids_rivals = None;
        // A stopped member may still apply its leader's `Yield` when it returns.
        self.orders
            .retain(|it| matches!(it, Order::Yield { from, only: None } if *from != lineage));
        self.lineages.begin_period(&self.members);
        Ok(())
    }

    fn binding(&self, promise: Option<Demand>) -> Option<Demand> {
        promise.filter(|promise| !(*promise == Demand::HANDOVER && self.has_failed_handover))
    }
}
