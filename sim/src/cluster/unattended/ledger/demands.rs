//! Decides whether a group must resume by itself, or may ask for an operator.

use std::{collections::BTreeSet, time::Duration};

use mosaik_proto::raft::ReplicaId;

use super::{
    lineages::Lineages,
    members::{Member, Members},
};
use crate::cluster::ledger::Rule;

/// The time to resume: `dead_voter_timeout`, and as long again to reconnect and elect a leader.
pub(crate) const RESUME_TIMEOUT: Duration = Duration::from_secs(120);
/// The same with an operator, whom a status may ask only after such a wait.
const OPERATOR_TIMEOUT: Duration = Duration::from_secs(240);

/// A reason for which a group must work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Demand {
    pub(crate) rule: Rule,
    pub(crate) why: &'static str,
}

/// What to do about a group that does not work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Wait,
    CallOperator,
    Fail(Demand),
}

impl Demand {
    pub(crate) const EXTRA_PROCESS: Self =
        Self::new(Rule::ExtraProcess, "only one process beside two healthy voters has failed");
    pub(crate) const HANDOVER: Self =
        Self::new(Rule::Handover, "the leavers had successors, and reported no failure");
    pub(crate) const AUTOPILOT: Self =
        Self::new(Rule::Handover, "the leavers stopped gracefully, with autopilot");
    pub(crate) const ZONE: Self =
        Self::new(Rule::FailureDomains, "it was redundant, and has lost one zone of three");
    pub(crate) const REDUNDANT: Self =
        Self::new(Rule::Progress, "it was redundant, and has lost one host");
    pub(crate) const UNHARMED: Self = Self::new(Rule::Progress, "no process has failed");
    pub(crate) const WORKERS: Self = Self::new(Rule::Progress, "only workers have failed");
    const QUORUM: Self = Self::new(Rule::Progress, "a quorum runs");
    pub(super) const NEW: Self = Self::new(Rule::Progress, "no running writer knows of any data");
    const HALF: Self =
        Self::new(Rule::SelfRecovery, "half of the voters run, and the others are proven dead");
    const PROVEN: Self =
        Self::new(Rule::SelfRecovery, "every writer of the cache runs or is proven dead");
    const GUIDED: Self = Self::new(Rule::Guidance, "the operator has followed every status");

    const fn new(rule: Rule, why: &'static str) -> Self {
        Self { rule, why }
    }

    /// Derives a demand from the running processes, among which are the seeds and the founders.
    pub(super) fn of_the_living(members: &Members, lineages: &Lineages) -> Option<Self> {
        let writers = || members.running().filter(|member| member.is_writer);
        let mut held: BTreeSet<_> = writers()
            .filter(|member| member.view.has_commands)
            .filter_map(|member| member.view.lineage)
            .collect();
        if held.len() > 1 {
            // The clusters of a cache merge through their leaders.
            let is_led =
                |it| writers().any(|member| member.view.leads && member.view.lineage == Some(it));
            return (lineages.is_cache && held.into_iter().all(is_led)).then_some(Self::QUORUM);
        }
        let Some(lineage) = held.pop_first() else {
            // GRP-10: a durable member waits for a cluster of which it has only heard.
            let is_blank = |it: &Member| !it.is_durable && it.view.voters.len() <= 1;
            return writers().all(is_blank).then_some(Self::NEW);
        };
        // Only an operator can revive the loser of a split brain.
        if writers().any(|member| member.view.stopped_by.is_some()) {
            return None;
        }
        let sets = lineages.voter_sets(lineage);
        let demands: Vec<_> = sets
            .map(|set| Self::of_voters(set, members, lineages.is_cache))
            .collect::<Option<_>>()?;
        [Self::PROVEN, Self::HALF, Self::QUORUM].into_iter().find(|it| demands.contains(it))
    }

    fn of_voters(voters: &BTreeSet<ReplicaId>, members: &Members, is_cache: bool) -> Option<Self> {
        let living = members.count_living(voters);
        if 2 * living > voters.len() {
            Some(Self::QUORUM)
        } else if !voters.iter().all(|id| members.is_accounted_for(id)) {
            None
        } else if 2 * living == voters.len() {
            Some(Self::HALF)
        } else {
            (is_cache && members.are_writers_accounted_for()).then_some(Self::PROVEN)
        }
    }
}

impl Verdict {
    pub(crate) fn after(waited: Duration, demand: Option<Demand>) -> Self {
        match demand {
            Some(demand) if waited >= RESUME_TIMEOUT => Self::Fail(demand),
            Some(_) => Self::Wait,
            None if waited >= OPERATOR_TIMEOUT => Self::Fail(Demand::GUIDED),
            None => Self::CallOperator,
        }
    }
}
