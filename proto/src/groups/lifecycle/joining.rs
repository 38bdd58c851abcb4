//! Which cluster a member joins, and why it may discard its replica for that (GRP-13, GRP-15).

use alloc::vec;
use core::cmp::Reverse;

use super::{Blocker, Delay, Discard, MemberState, Quorum, Step, View};
use crate::{
    groups::{log_extent::LogExtent, precedence::is_automatic},
    limits,
    raft::Lineage,
    time::UnixMillis,
};

/// GRP-12: the rank of a lineage. The highest wins.
type Rank = (bool, bool, Reverse<(UnixMillis, Lineage)>);

impl MemberState {
    /// Returns the rank of the member's lineage. Two leaders must use the same order, or both could
    /// yield.
    pub(super) fn rank(&self) -> Option<Rank> {
        let lineage = self.lineage?;
        Some((self.established, self.commands > 0, Reverse((lineage.created(), lineage))))
    }
}

impl View {
    /// Returns the connected members of other lineages.
    pub(in crate::groups) fn strangers(&self) -> impl Iterator<Item = &MemberState> + Clone {
        self.peers.iter().filter(|peer| peer.lineage.is_some() && peer.lineage != self.own.lineage)
    }

    /// Returns the connected members of this member's lineage.
    pub(super) fn fellows(&self) -> impl Iterator<Item = &MemberState> {
        self.peers.iter().filter(|peer| peer.lineage.is_some() && peer.lineage == self.own.lineage)
    }
}

/// Returns the step that another cluster calls for, if there is one.
pub(super) fn join(view: &View, is_voter: bool) -> Option<Step> {
    let own = &view.own;
    if is_voter && own.leads {
        return meet_as_leader(view);
    }
    if own.follows {
        return None;
    }
    if view.replica.has_stale_leader {
        return Some(Step::Wait(vec![Blocker::OtherCluster(own.lineage?)]));
    }
    if is_voter && let Some(lineage) = replacement(view) {
        return Some(Step::Join(lineage, Discard::Uncommitted));
    }
    if view.fellows().any(|peer| peer.leads) {
        return None;
    }
    // STORE-96: a leader would yield for all members, but these voters may never elect one.
    if let Some(restored) = view.replica.replaced_by
        && view.replica.quorum != Quorum::Connected
    {
        return Some(Step::Join(restored, Discard::Yielded));
    }
    // While its own cluster may just be electing a leader, a member considers only forks of that.
    let may_elect = view.waits.handshakes || view.fellows().any(|peer| peer.holds);
    let is_over = view.replica.is_expendable && matches!(view.replica.quorum, Quorum::Lost { .. });
    let is_loyal = (is_voter || own.commands > 0 && may_elect) && !is_over;
    // The winner of a split brain may be about to connect.
    let eligible = view.strangers().filter(|peer| !(view.waits.handshakes && peer.is_stopped));
    let leaders = eligible.clone().filter(|it| it.leads && (!is_loyal || it.parent == own.lineage));
    if let Some(step) = follow_best(view, leaders.clone()) {
        return Some(step);
    }
    if own.lineage.is_none() {
        // An empty member joins a voter to help elect a leader.
        return follow_best(view, eligible.filter(|peer| peer.holds));
    }
    let running = best(leaders.filter(|peer| peer.commands > 0 && !peer.is_stopped))?.lineage?;
    (view.replica.quorum != Quorum::Connected)
        .then(|| Step::Wait(vec![Blocker::OtherCluster(running)]))
}

/// Invariant 1: returns the reason that allows this member to discard its replica for `target`'s.
fn reason_to_discard(view: &View, target: &MemberState) -> Option<Discard> {
    if view.own.commands == 0 {
        Some(Discard::Empty)
    } else if is_covered_by(view, target) {
        Some(Discard::Covered)
    } else if view.own.is_reader_copy {
        Some(Discard::ReaderCopy)
    } else if view.replica.is_expendable && (target.commands > 0 || target.established) {
        Some(Discard::Expendable)
    } else {
        None
    }
}

fn is_covered_by(view: &View, fork: &MemberState) -> bool {
    let own = &view.own;
    if fork.parent != own.lineage || fork.is_stopped {
        return false;
    }
    let extent = LogExtent { end: own.end, last_write: view.replica.last_write };
    match fork.inherited {
        // Any later entry shows that the parent has gone on, and so was not dead.
        Some(inherited) if fork.lineage.is_some_and(is_automatic) && !own.is_reader_copy => {
            inherited.end >= extent.end
        }
        Some(inherited) => inherited.covers(&extent),
        // A fork without `Inherited` announces only a count. One that includes a gap says nothing.
        None => (own.commands..own.commands + limits::RESTORE_GAP / 2).contains(&fork.commands),
    }
}

/// Joins the highest-ranked of these members' lineages for which the replica may be discarded.
fn follow_best<'a>(view: &View, targets: impl Iterator<Item = &'a MemberState>) -> Option<Step> {
    let target = best(targets.filter(|peer| reason_to_discard(view, peer).is_some()))?;
    Some(Step::Join(target.lineage?, reason_to_discard(view, target)?))
}

fn best<'a>(members: impl Iterator<Item = &'a MemberState>) -> Option<&'a MemberState> {
    members.max_by_key(|member| member.rank())
}

/// GRP-13, GRP-14: a provisional lineage yields to a higher rank. Established ones negotiate.
fn meet_as_leader(view: &View) -> Option<Step> {
    let own = &view.own;
    let mut leaders = view.strangers().filter(|peer| peer.leads);
    // A lineage that has stopped too would resume for a yield, as if an operator had chosen it.
    let winner = best(leaders.clone().filter(|peer| peer.established && !peer.is_stopped));
    if let Some(winner) = winner.filter(|_| own.is_stopped && view.replica.is_expendable) {
        return Some(Step::Yield(winner.lineage?));
    }
    if own.established {
        let rival = leaders.find(|peer| peer.established)?;
        return Some(Step::Conflict(rival.peer, rival.lineage?));
    }
    let is_above = |peer: &&MemberState| peer.rank() > own.rank();
    // Invariant 2: an empty lineage also yields to data that has no leader.
    let has_data = |peer: &&MemberState| {
        own.commands == 0 && (peer.holds && peer.established || peer.keeps_commands())
    };
    follow_best(view, leaders.filter(is_above))
        .or_else(|| follow_best(view, view.strangers().filter(has_data)))
}

/// GRP-13: returns the lineage that has replaced this one before its first commit.
fn replacement(view: &View) -> Option<Lineage> {
    let gone = &view.replica.abandoned_by;
    // The former voters count too: this member could elect itself (RAFT-09) before their leader
    // connects. An empty lineage is no reason to give up a command whose commit may just be unknown.
    let has_replaced = |peer: &&MemberState| {
        !gone.is_empty() && peer.commands > 0 && (peer.leads || gone.contains(&peer.peer))
    };
    let others = view.strangers().filter(|peer| peer.parent != view.own.lineage);
    others.filter(has_replaced).max_by_key(|peer| (peer.leads, peer.rank()))?.lineage
}

/// STORE-29: merges restores of the same backup before they accept writes.
pub(super) fn defer_restore(view: &View) -> Option<Step> {
    let own = &view.own;
    let parent = view.replica.unused_restore?;
    let replaces =
        |peer: &&MemberState| peer.commands > 0 && (peer.parent == Some(parent) || !own.can_vote);
    let mut others = view.strangers().filter(replaces);
    if let Some(leader) = others.clone().find(|peer| peer.leads) {
        return Some(Step::Join(leader.lineage?, Discard::UnusedRestore));
    }
    let is_later = |peer: &MemberState| {
        peer.holds && peer.can_vote && (peer.commands, peer.lineage) > (own.commands, own.lineage)
    };
    let has_waited = view.elapsed == Some(Delay::Restore);
    let blocker = if own.is_stopped {
        return None;
    } else if others.any(is_later) {
        Blocker::AnotherMember
    } else if has_waited {
        return None;
    } else if view.waits.search {
        Blocker::Search
    } else {
        Blocker::Delay(Delay::Restore)
    };
    Some(Step::Wait(vec![blocker]))
}
