//! When a survivor continues without its lost quorum (GRP-16).

use alloc::vec::Vec;
use core::cmp::Reverse;

use super::{
    Blocker, Decision, Delay, MemberState, Quorum, View,
    waiting::{rows, search},
};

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

/// True if this voter is giving up its vote, and the writers that stay have no commands.
fn resigns_with_only_copy(view: &View) -> bool {
    let mut writers = view.peers.iter().filter(|peer| peer.can_vote).peekable();
    !view.own.can_vote && writers.peek().is_some() && writers.all(|peer| peer.commands == 0)
}

/// True if no voter is left, and the data now exists only in the memory of learners.
fn is_last_copy(view: &View) -> bool {
    matches!(view.replica.quorum, Quorum::Lost { has_survivor: false, .. })
        && !view.own.is_durable
        && !view.own.holds
        && !view.fellows().any(|peer| peer.holds)
}
