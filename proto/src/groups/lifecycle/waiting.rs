//! What a member waits for before it starts a history (GRP-10, GRP-16).
//!
//! A bootstrap, a first write and a recovery ask the same three questions, in one table each: may
//! data exist elsewhere, is the search unfinished, and are too few members present?

use alloc::vec::Vec;

use super::{Blocker, Delay, MemberState, View};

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
    let has_waited = is_free
        || view.elapsed == Some(Delay::Bootstrap)
        || goes_first(view) && !waits.unstated_founders;
    if blockers.is_empty() && !has_waited {
        blockers.push(Blocker::Delay(Delay::Bootstrap));
    }
    // After the delay, in which another member may found the group, because this fails the writes.
    if blockers.is_empty() && waits.unstated_founders && !is_free {
        blockers.push(Blocker::UnstatedFounders);
    }
    // Last, so that the seeds are asked after every other wait.
    if blockers.is_empty() && waits.seed_confirmation && !view.is_forced {
        blockers.push(Blocker::SeedConfirmation);
    }
    blockers
}

/// Returns what keeps the leader of an empty log from accepting a command. Until then others may
/// replace its lineage, so a majority of them has to be ready to store that command.
pub(super) fn first_write(view: &View) -> Vec<Blocker> {
    let View { waits, census, .. } = view;
    let lacks_majority = census.ready * 2 <= census.reachable + census.unreachable + census.awaited;
    let mut blockers = rows([
        (Blocker::Network, waits.network && !view.is_forced),
        (Blocker::Stores, waits.stores),
        (Blocker::Members, waits.members && lacks_majority),
        (Blocker::UnstatedFounders, waits.unstated_founders && !view.is_forced),
        (Blocker::Writers, lacks_majority || census.is_calling_roll),
    ]);
    blockers.extend(search(view));
    blockers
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

/// Returns the reasons why this node may yet find a cluster.
pub(super) fn search(view: &View) -> Vec<Blocker> {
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

/// Of several writers, the least reluctant one with the smallest id bootstraps without delay, unless
/// any member knows a lineage, whose voter may be about to return.
fn goes_first(view: &View) -> bool {
    let rivals = view.peers.iter().filter(|peer| peer.can_vote);
    let order = |member: &MemberState| (member.reluctance, member.peer);
    rivals.map(order).min().is_some_and(|other| other > order(&view.own))
        && view.peers.iter().chain([&view.own]).all(|member| member.lineage.is_none())
}

pub(super) fn rows<const N: usize>(table: [(Blocker, bool); N]) -> Vec<Blocker> {
    table.into_iter().filter_map(|(blocker, applies)| applies.then_some(blocker)).collect()
}
