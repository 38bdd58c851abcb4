//! The choice of voters, as a pure function (RAFT-19, RAFT-40, RAFT-41, RAFT-43, RAFT-44).
//!
//! The eligible members are ranked, and the voters are a prefix of that order.

use alloc::vec::Vec;
use core::cmp::Reverse;

use super::{FailureDomain, Intake, Profile, ReplicaId, Voters, voters::agreed};

/// The voter count at or below which an absent voter is only replaced, never just removed.
pub(crate) const MIN_VOTERS_KEPT: usize = 3;

/// A voter, or a learner that has caught up and may vote.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate {
    pub(crate) replica: ReplicaId,
    pub(crate) standing: Standing,
    pub(crate) health: Health,
    /// True if the member has resigned, was evicted or is proven dead.
    pub(crate) must_go: bool,
    /// True if the replica can never vote again (RAFT-09).
    pub(crate) is_superseded: bool,
    /// True if the member is one of the named founders.
    pub(crate) is_founder: bool,
    pub(crate) profile: Profile,
}

/// A candidate's claim to a vote, from the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Standing {
    Leader,
    Voter,
    /// A learner that has been healthy for [`STABLE_AFTER`](crate::limits::STABLE_AFTER).
    Stable,
    New,
}

/// How a candidate responds to the leader, from the best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Health {
    Responsive,
    /// Disconnected, or late for a roll call.
    Unreachable,
    /// Not heard for an election timeout.
    Silent,
    /// Disconnected for `dead_voter_timeout`.
    Expired,
}

/// The settings and circumstances of a choice.
#[derive(Clone, Copy, Debug)]
pub(crate) struct VoterPolicy {
    pub(crate) max_voters: usize,
    pub(crate) founders: usize,
    /// True if healthy and leaving voters may lose their votes to keep the set odd (RAFT-44).
    pub(crate) autopilot: bool,
    pub(crate) occasion: Occasion,
}

/// The moment at which a leader considers a change of voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Occasion {
    /// The log has just got its first command, and this many other writers are present.
    FirstCommand {
        writers: usize,
    },
    Later,
}

/// The order of equally responsive candidates, before their domains count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Class {
    Durable,
    Diskless,
    /// The last three fill vacancies, and displace no healthy voter that stays.
    DurableReserve,
    Leaving,
    DisklessReserve,
}

impl Candidate {
    fn is_voter(&self) -> bool {
        self.standing <= Standing::Voter
    }

    fn responds(&self) -> bool {
        self.health == Health::Responsive
    }

    /// RAFT-41: true while this member must not add to the size of the quorum.
    fn is_on_probation(&self, policy: &VoterPolicy) -> bool {
        policy.occasion == Occasion::Later
            && self.profile.is_diskless
            && self.standing == Standing::New
    }

    fn class(&self, policy: &VoterPolicy) -> Class {
        let competes =
            self.is_voter() || self.standing == Standing::Stable && policy.max_voters > 1;
        match (self.profile.is_diskless, competes) {
            _ if self.profile.is_leaving => Class::Leaving,
            (false, true) => Class::Durable,
            (true, true) => Class::Diskless,
            (false, false) => Class::DurableReserve,
            (true, false) => Class::DisklessReserve,
        }
    }
}

/// Returns the voters to change to, or `None` if the present ones stay.
pub(crate) fn select_voters(candidates: &[Candidate], policy: &VoterPolicy) -> Option<Voters> {
    let voters: Vec<&Candidate> = candidates.iter().filter(|it| it.is_voter()).collect();
    // Such a change would commit only when a voter returns, and could then put a newcomer that has
    // crashed in its place. This is why a pair waits.
    let responds = |at: usize| u64::from(voters[at].responds());
    if agreed(voters.len(), responds, |at| voters[at].is_superseded) == 0 {
        return None;
    }
    let mut pool = eligible(candidates, policy);
    pair_on_host(&mut pool);
    let size = capacity(&pool, voters.len(), policy);
    let mut wanted = rank(pool, size, policy);
    if policy.occasion == Occasion::Later {
        shrink(&mut wanted, voters.len(), policy);
    }
    if is_fragile_pair(&wanted, voters.len(), policy) {
        wanted.truncate(1);
    }
    let wanted = Voters::new(wanted.iter().map(|it| it.replica));
    let current = Voters::new(voters.iter().map(|it| it.replica));
    (!wanted.is_empty() && wanted != current).then_some(wanted)
}

/// RAFT-43: returns the voters after one of them has given its vote to a learner that the group
/// prefers. The set stays as good by RAFT-40, so no leader of any version undoes that. The sum of the
/// preferences rises, so the exchanges come to an end.
pub(super) fn spread_votes(
    candidates: &[Candidate],
    is_proven: &dyn Fn(&ReplicaId) -> bool,
) -> Option<Voters> {
    let voters: Vec<&Candidate> = candidates.iter().filter(|it| it.is_voter()).collect();
    let is_sound = |it: &Candidate| it.responds() && !it.must_go && !it.profile.is_leaving;
    if voters.len() < MIN_VOTERS_KEPT || !voters.iter().all(|it| is_sound(it)) {
        return None;
    }
    let merit = |it: &Candidate| (it.is_founder, it.profile.preference);
    let votes_in = |domain| voters.iter().filter(|it| it.profile.domain == Some(domain)).count();
    let may_replace = |new: &Candidate, old: &Candidate| {
        // A leader keeps its vote, because its removal would interrupt writes. GRP-141 moves it.
        old.standing == Standing::Voter
            && merit(new) > merit(old)
            && new.profile.is_diskless == old.profile.is_diskless
            && match (new.profile.domain, old.profile.domain) {
                (Some(to), Some(from)) if to != from => votes_in(to) < votes_in(from),
                (to, from) => to == from,
            }
    };
    let learners = candidates
        .iter()
        .filter(|it| it.standing == Standing::Stable && !it.profile.is_weaker && is_sound(it));
    let exchanges = learners.filter_map(|new| {
        let old = voters.iter().filter(|old| may_replace(new, old)).min_by_key(|it| merit(it))?;
        is_proven(&new.replica).then_some((new, old.replica))
    });
    let (new, old) = exchanges.max_by_key(|(new, _)| merit(new))?;
    Some(Voters::new(
        voters.iter().map(|it| if it.replica == old { new.replica } else { it.replica }),
    ))
}

/// Returns the candidates that may be in the next set.
fn eligible(candidates: &[Candidate], policy: &VoterPolicy) -> Vec<Candidate> {
    let stays = |it: &&Candidate| it.is_voter() && !it.must_go;
    let mut pool: Vec<Candidate> = candidates.iter().filter(stays).copied().collect();
    // A proof of death can arrive while its replica is still connected and caught up.
    let may_join = |it: &&Candidate| !it.is_voter() && !it.must_go && !it.profile.is_leaving;
    for learner in candidates.iter().filter(may_join) {
        match pool.iter_mut().find(|it| it.replica.peer == learner.replica.peer) {
            // A peer that lost its storage returns with a new replica id, which replaces the old one.
            Some(old) => *old = Candidate { standing: old.standing, ..*learner },
            None => pool.push(*learner),
        }
    }
    let durable = pool.iter().filter(|it| it.responds() && !it.profile.is_diskless).count();
    let diskless = candidates.iter().filter(|it| it.profile.is_diskless && it.is_voter()).count();
    // One durable process must not take the votes of several diskless ones.
    let needed = match policy.occasion {
        Occasion::FirstCommand { .. } => policy.founders,
        Occasion::Later => diskless.clamp(1, MIN_VOTERS_KEPT),
    };
    if durable >= needed {
        pool.retain(|it| {
            !it.profile.is_diskless || it.is_founder && policy.occasion != Occasion::Later
        });
    }
    pool
}

/// RAFT-41: ends the probation of one newcomer on the host of a sole voter. Each of the two can prove
/// the other's death, and only a voter is known to have every write, and may continue alone (GRP-16).
fn pair_on_host(pool: &mut [Candidate]) {
    let mut proven = pool.iter().filter(|it| it.standing != Standing::New);
    let is_alone = proven.next().is_some_and(|it| it.is_voter() && it.profile.is_on_host)
        && proven.next().is_none();
    let is_neighbour = |it: &&mut Candidate| it.standing == Standing::New && it.profile.is_on_host;
    if is_alone && let Some(second) = pool.iter_mut().find(is_neighbour) {
        second.standing = Standing::Stable;
    }
}

/// Returns the most voters that the next set may have. It grows only by members that stay and
/// respond, so a newcomer first takes the place of a voter that does not.
fn capacity(pool: &[Candidate], current: usize, policy: &VoterPolicy) -> usize {
    let counts =
        |it: &&Candidate| it.responds() && !it.profile.is_leaving && !it.is_on_probation(policy);
    let grown = pool.iter().filter(counts).count().max(current).min(policy.max_voters);
    grown.max(pool.iter().filter(|it| it.is_voter()).count())
}

/// RAFT-40: returns the best `size` candidates in order.
fn rank(mut pool: Vec<Candidate>, size: usize, policy: &VoterPolicy) -> Vec<Candidate> {
    let is_reserve =
        |it: &Candidate| matches!(it.class(policy), Class::DurableReserve | Class::Leaving);
    let has_durable_reserve = pool.iter().any(is_reserve);
    let mut chosen: Vec<Candidate> = Vec::with_capacity(size);
    while chosen.len() < size {
        let key = |it: &Candidate| {
            let is_optional =
                policy.occasion == Occasion::Later || !it.is_founder && !it.is_voter();
            let class = match it.class(policy) {
                Class::Diskless if has_durable_reserve && !it.is_voter() => Class::DisklessReserve,
                class => class,
            };
            let neighbours =
                chosen.iter().filter(|other| other.profile.domain == it.profile.domain);
            let tie = Reverse((it.is_founder, it.profile.preference, it.replica));
            let is_halted = it.profile.intake == Intake::Halted;
            (it.health, is_optional, class, is_halted, neighbours.count(), it.standing, tie)
        };
        let Some(best) = (0..pool.len()).min_by_key(|at| key(&pool[*at])) else { break };
        chosen.push(pool.swap_remove(best));
    }
    chosen
}

/// Drops the last of the ranked voters where a smaller set is more available.
fn shrink(wanted: &mut Vec<Candidate>, current: usize, policy: &VoterPolicy) {
    let is_gone =
        |it: &Candidate| it.health == Health::Expired || policy.autopilot && it.profile.is_leaving;
    let remaining = wanted.iter().filter(|it| !is_gone(it)).count();
    wanted.truncate(remaining.max(MIN_VOTERS_KEPT));
    // An even set needs one vote less without its last voter.
    let ends_silent = wanted.last().is_some_and(|it| it.health >= Health::Silent);
    let is_even = wanted.len() > MIN_VOTERS_KEPT && wanted.len().is_multiple_of(2);
    if is_even && (policy.autopilot || ends_silent) {
        wanted.pop();
    }
    let responsive = wanted.iter().filter(|it| it.responds());
    let domains: Vec<_> = responsive.map(|it| it.profile.domain).collect();
    if domains.len() == wanted.len() && FailureDomain::are_enough(domains.iter().copied()) {
        let is_spread = |size: &usize| FailureDomain::any_may_fail(&domains[..*size], *size);
        let step = if policy.autopilot { 2 } else { 1 };
        if let Some(size) = (MIN_VOTERS_KEPT..=wanted.len()).rev().step_by(step).find(is_spread) {
            wanted.truncate(size);
        }
    }
    // A change to a set without a responsive quorum could never commit.
    if wanted.len() < current {
        wanted.truncate((2 * domains.len()).saturating_sub(1));
    }
}

/// GRP-62: true if a diskless newcomer would be the second of two voters, and so could stop the
/// group, although it is on probation or the first has a disk.
fn is_fragile_pair(wanted: &[Candidate], current: usize, policy: &VoterPolicy) -> bool {
    let [first, second] = wanted else { return false };
    // Two other writers could start a cluster of their own, unless one stores the first command.
    let is_needed = policy.founders > 1
        || second.is_founder
        || matches!(policy.occasion, Occasion::FirstCommand { writers: 2.. });
    let is_sole_disk = current == 1 && first.is_voter() && !first.profile.is_diskless;
    second.is_on_probation(policy) || is_sole_disk && second.profile.is_diskless && !is_needed
}

#[cfg(test)]
mod tests;
