//! When a survivor continues without its lost quorum (GRP-16).
//!
//! Survivors have every acknowledged write if they meet every quorum of each voter set, that is, if at
//! most half of the set is gone. They are then a quorum themselves (RAFT-09), so Raft elects one of
//! them, and nothing is forked. Once more are gone, those could have elected a leader and committed
//! writes or other voters unseen, whatever the survivors' logs say. So every fork may lose writes.

use alloc::vec::Vec;
use core::cmp::Reverse;

use super::{
    Blocker, Delay, MemberState, Quorum, View,
    waiting::{rows, search},
};

/// Returns what keeps the survivor of a lost quorum from starting a cluster from its own log, or
/// `None` if this member is no such survivor.
pub(super) fn blockers(view: &View) -> Option<Vec<Blocker>> {
    let View { own, peers, replica, waits, census, .. } = view;
    let Quorum::Lost { has_lost_disk, .. } = replica.quorum else { return None };
    let is_led = peers.iter().any(MemberState::has_leader);
    if !own.keeps_commands() || replica.is_deleted_elsewhere {
        return None;
    }
    // A disk that returns would bring back the old cluster, and its lock holders.
    if !replica.accepts_loss || has_lost_disk && !is_last_copy(view) {
        // The search may still find voters to which the dead had handed over.
        let table = [(Blocker::LostQuorum, true), (Blocker::FreshSearch, waits.fresh_search)];
        return (!is_led).then(|| rows(table));
    }
    let order = |member: &MemberState| (member.end, member.is_durable, Reverse(member.peer));
    let is_ahead = |peer: &MemberState| (peer.can_vote || peer.holds) && order(peer) > order(own);
    // A member of the parent may have been too late to join this fork.
    let is_inherited = |peer: &MemberState| {
        peer.lineage == own.parent && own.inherited.is_some_and(|it| it.end >= peer.end)
    };
    let is_rival = |it: &MemberState| it.commands > 0 && !it.is_reader_copy && !is_inherited(it);
    let has_waited = view.elapsed == Some(Delay::Recovery) || is_last_copy(view);
    let mut blockers = rows([
        (Blocker::Commands, view.strangers().any(is_rival)),
        // The dead may have handed their votes to any of these.
        (Blocker::Members, waits.possible_voters || waits.handshakes),
        (Blocker::Writers, census.lacks_founders),
        (Blocker::AnotherMember, is_led || view.fellows().any(is_ahead)),
        (Blocker::Delay(Delay::Recovery), !has_waited),
    ]);
    blockers.extend(search(view));
    // Last, so that the search begins after every proof and every other wait.
    if blockers.is_empty() && waits.fresh_search {
        blockers.push(Blocker::FreshSearch);
    }
    Some(blockers)
}

/// True if no voter is left, and the data now exists only in the memory of learners.
fn is_last_copy(view: &View) -> bool {
    matches!(view.replica.quorum, Quorum::Lost { has_survivor: false, .. })
        && !view.own.is_durable
        && !view.own.holds
        && !view.fellows().any(|peer| peer.holds)
}
