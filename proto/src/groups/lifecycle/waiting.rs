//! What a member waits for before it starts a history (GRP-10, GRP-16).
//!
//! A bootstrap, a first write and a recovery ask the same three questions, in one table each: may
//! data exist elsewhere, is the search unfinished, and are too few members present?

use alloc::vec::Vec;
use core::cmp::Reverse;

use super::{Blocker, Decision, Delay, MemberState, Policy, Quorum, View};

/// Returns what keeps a member without a leader from starting an empty cluster.
pub(super) fn bootstrap(view: &View) -> Vec<Blocker> {
    let View { own, peers, waits, census, .. } = view;
    let is_free = view.is_forced && !own.holds;
    let knows_cluster = waits.knows_cluster || own.established || own.commands > 0;
    // Invariant 2, which not even an operator overrides.
    let has_commands = own.commands > 0 || peers.iter().any(MemberState::keeps_commands);
    let is_taken = own.holds || peers.iter().any(|peer| peer.holds || peer.has_leader());
    let mut blockers = rows([
        (Blocker::KnownCluster, own.is_durable && knows_cluster && !is_free),
        (Blocker::Commands, has_commands),
        (Blocker::Network, waits.network && !is_free),
        (Blocker::Stores, waits.stores && !is_free),
        (Blocker::Members, waits.members && !is_free),
        (Blocker::Minority, census.reachable < census.unreachable && !is_free),
        (Blocker::AnotherMember, is_taken || !own.can_vote),
    ]);
    blockers.extend(search(view));
    let has_waited = is_free || view.elapsed == Some(Delay::Bootstrap) || goes_first(view);
    if blockers.is_empty() && !has_waited {
        blockers.push(Blocker::Delay(Delay::Bootstrap));
    }
    // Last, so that the seeds are asked after every other wait.
    if blockers.is_empty() && waits.seed_confirmation && !view.is_forced {
        blockers.push(Blocker::SeedConfirmation);
    }
    blockers
}

/// Returns what keeps the leader of an empty log from accepting a command. Until then others may
/// replace its lineage, so a majority of them has to be ready to store that command.
pub(super) fn first_write(view: &View, policy: &Policy) -> Vec<Blocker> {
    let View { waits, census, .. } = view;
    let lacks_majority = census.ready * 2 <= census.reachable + census.unreachable + census.awaited;
    let mut blockers = rows([
        (Blocker::Network, waits.network && !view.is_forced),
        (Blocker::Stores, waits.stores),
        (Blocker::Members, waits.members && lacks_majority),
        (Blocker::Writers, lacks_majority || census.is_calling_roll),
    ]);
    if census.ready == 1 || policy.autopilot {
        blockers.extend(search(view));
    }
    blockers
}

/// Returns true if the quorum is proven lost, and no disk that might return is involved.
pub(super) fn may_recover(view: &View) -> bool {
    let Quorum::Lost { has_lost_disk, .. } = view.replica.quorum else { return false };
    let has_data = (view.own.can_vote || view.own.holds)
        && view.own.commands > 0
        && !view.replica.is_deleted_elsewhere;
    has_data && (!has_lost_disk || is_last_copy(view))
}

/// Returns what keeps a survivor from starting a cluster from its own log.
pub(super) fn recovery(view: &View) -> Vec<Blocker> {
    let View { own, peers, waits, census, .. } = view;
    let order = |member: &MemberState| (member.end, member.is_durable, Reverse(member.peer));
    let is_ahead = |peer: &MemberState| (peer.can_vote || peer.holds) && order(peer) > order(own);
    // A member of the parent may have been too late to join this fork.
    let is_inherited = |peer: &MemberState| {
        peer.lineage == own.parent && own.inherited.is_some_and(|it| it.end >= peer.end)
    };
    let is_taken = peers.iter().any(MemberState::has_leader) || view.fellows().any(is_ahead);
    let is_immediate = is_last_copy(view);
    let has_waited = view.elapsed == Some(Delay::Recovery) || resigns_with_only_copy(view);
    let mut blockers = rows([
        (Blocker::Commands, view.strangers().any(|it| it.keeps_commands() && !is_inherited(it))),
        // The dead may have handed their votes to any of these.
        (Blocker::Members, waits.possible_voters || waits.handshakes),
        (Blocker::Writers, census.lacks_founders),
        (Blocker::AnotherMember, is_taken),
        (Blocker::Delay(Delay::Recovery), !is_immediate && !has_waited),
    ]);
    blockers.extend(search(view));
    // Last, so that the search begins after every proof and every other wait.
    if blockers.is_empty() && waits.fresh_search && !resigns_with_only_copy(view) {
        blockers.push(Blocker::FreshSearch);
    }
    blockers
}

/// GRP-172: returns true if a member that is about to leave cuts its search short, because a writer
/// still lacks the data. All others that have it may be leaving too.
pub(in crate::groups) fn recovers_before_leaving(decision: &Decision, view: &View) -> bool {
    decision.waits_for(Blocker::FreshSearch)
        && !view.own.is_durable
        && view.peers.iter().any(|peer| peer.can_vote && peer.commands == 0)
}

/// Returns true if the sole voter of an empty log must not lead. Its own vote says nothing about the
/// others, of whom half may bootstrap, so it needs more than half.
pub(super) fn founder_steps_down(view: &View) -> bool {
    let View { own, replica, census, .. } = view;
    if own.commands > 0 || !replica.is_sole_voter {
        return false;
    }
    // Of two founders that have stepped down, one must lead again.
    let has_taken_over =
        |peer: &MemberState| peer.has_leader() || peer.holds && peer.rank() > own.rank();
    let in_minority = census.reachable <= census.unreachable;
    in_minority
        || view.waits.zone && !view.is_forced
        || replica.has_stepped_down && view.strangers().any(has_taken_over)
}

/// True if this voter is giving up its vote, and the writers that stay have no commands.
fn resigns_with_only_copy(view: &View) -> bool {
    let mut writers = view.peers.iter().filter(|peer| peer.can_vote).peekable();
    !view.own.can_vote && writers.peek().is_some() && writers.all(|peer| peer.commands == 0)
}

/// Returns the reasons why this node may yet find a cluster.
fn search(view: &View) -> Vec<Blocker> {
    if view.is_forced {
        return Vec::new();
    }
    let waits = &view.waits;
    rows([
        (Blocker::Seeds, waits.seeds),
        (Blocker::Search, waits.search),
        (Blocker::Zone, waits.zone),
    ])
}

/// True if no voter is left, and the data now exists only in the memory of learners.
fn is_last_copy(view: &View) -> bool {
    matches!(view.replica.quorum, Quorum::Lost { has_survivor: false, .. })
        && !view.own.is_durable
        && !view.own.holds
        && !view.fellows().any(|peer| peer.holds)
}

/// Of several writers, the least reluctant one with the smallest id bootstraps without delay, unless
/// any member knows a lineage, whose voter may be about to return.
fn goes_first(view: &View) -> bool {
    let rivals = view.peers.iter().filter(|peer| peer.can_vote);
    let order = |member: &MemberState| (member.reluctance, member.peer);
    rivals.map(order).min().is_some_and(|other| other > order(&view.own))
        && view.peers.iter().chain([&view.own]).all(|member| member.lineage.is_none())
}

fn rows<const N: usize>(table: [(Blocker, bool); N]) -> Vec<Blocker> {
    table.into_iter().filter_map(|(blocker, applies)| applies.then_some(blocker)).collect()
}
