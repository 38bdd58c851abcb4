//! The rules by which a member chooses its lineage: bootstrap, join, fork or report a split brain.
//!
//! These are pure functions from the announced state of this member and the connected ones to a
//! [`Verdict`]. A member *holds* a lineage if its own log lists it as a voter. Any other member's
//! log is only a *copy*.

use alloc::vec::Vec;
use core::cmp::Reverse;

use crate::{
    ids::PeerId,
    raft::{Lineage, SeatId},
    time::UnixMillis,
};

/// The announced state of one member, as input to the rules that choose a lineage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) struct MemberState {
    pub(in crate::groups) peer: PeerId,
    pub(in crate::groups) seat: SeatId,
    pub(in crate::groups) can_vote: bool,
    /// The lineage whose log the member has.
    pub(in crate::groups) lineage: Option<Lineage>,
    /// True if the member's own log lists it as a voter.
    pub(in crate::groups) holds: bool,
    /// True if the member is the leader of its lineage.
    pub(in crate::groups) leads: bool,
    /// True if the member follows a leader.
    pub(in crate::groups) follows: bool,
    /// True if the member's lineage is never discarded automatically.
    pub(in crate::groups) established: bool,
    /// The number of commands in the log.
    pub(in crate::groups) commands: u64,
    /// The lineage that the member's lineage was forked from.
    pub(in crate::groups) parent: Option<Lineage>,
    /// True if the member ranks lineages by their number of commands, as older versions do.
    pub(in crate::groups) legacy: bool,
}

/// GRP-12: the rank of a lineage. The highest wins.
pub(super) type Rank = (bool, u64, Reverse<(UnixMillis, Lineage)>);

impl MemberState {
    /// Returns the rank of the member's lineage. Two leaders must use the same order, or both could
    /// yield.
    fn rank(&self, legacy: bool) -> Option<Rank> {
        let lineage = self.lineage?;
        let (commands, created) = if legacy {
            (self.commands, UnixMillis(0))
        } else {
            (self.commands.min(1), lineage.created())
        };
        Some((self.established, commands, Reverse((created, lineage))))
    }

    /// Returns `true` if the member's lineage became read-only after a split brain (GRP-14).
    const fn is_stopped(&self) -> bool {
        self.holds && self.established && self.commands == 0
    }

    /// The lineage that the member leads.
    fn led(&self) -> Option<Lineage> {
        self.lineage.filter(|_| self.leads)
    }
}

/// This member's inputs to the rules, including local state that it does not announce.
#[derive(Clone, Copy, Debug)]
pub(in crate::groups) struct LocalState {
    /// The state that this member announces.
    pub(super) claim: MemberState,
    /// True if every voter in this learner's log is connected but has lost its replica (GRP-16).
    pub(super) orphaned: bool,
    /// True if the member has persistent storage. Only an operator can declare a durable lineage
    /// lost.
    pub(in crate::groups) durable: bool,
    /// True if the member knows that the cluster exists, and so must not bootstrap on its own
    /// (GRP-55).
    pub(super) bound: bool,
    /// True while the node searches, or waits for seeds or known members (GRP-56, GRP-60).
    pub(in crate::groups) looking: bool,
    /// True if the bootstrap delay has passed without finding an existing lineage.
    pub(in crate::groups) waited: bool,
    /// True while a peer in the catalog advertises the group but has not completed the handshake.
    pub(super) connecting: bool,
    /// The lineage that has replaced this one before its first commit (GRP-65).
    pub(super) replacement: Option<Lineage>,
}

/// The decision on which lineage this member should belong to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) enum Verdict {
    /// Change nothing.
    Stay,
    /// Change nothing yet, but run the bootstrap timer.
    Wait,
    /// Bootstrap a new lineage.
    Found,
    /// Start a new lineage from the local copy of the log.
    Fork,
    /// Discard the local replica, which is empty and has no voters left.
    Drop,
    /// Join this lineage as an empty member.
    Follow(Lineage),
    /// Split brain: this peer leads another established lineage.
    Conflict(PeerId, Lineage),
}

/// Decides by the rules GRP-10 to 16 in `docs/spec/groups.md`.
pub(in crate::groups) fn decide(own: &LocalState, peers: &[MemberState]) -> Verdict {
    if !own.claim.holds {
        return copy(own, peers);
    }
    own.replacement.map_or_else(|| holder(&own.claim, peers), Verdict::Follow)
}

/// Returns the highest-ranked lineage among `claims`.
pub(super) fn best<'a>(claims: impl Iterator<Item = &'a MemberState>) -> Option<Lineage> {
    claims.max_by_key(|claim| claim.rank(false)).and_then(|claim| claim.lineage)
}

/// Decides for a voter. It stays, unless its lineage is provisional and outranked, or was replaced
/// by a recovery.
fn holder(own: &MemberState, peers: &[MemberState]) -> Verdict {
    let others =
        || peers.iter().filter(|peer| peer.led().is_some_and(|led| own.lineage != Some(led)));
    if !own.leads {
        // GRP-17: the member that forced a recovery has declared this lineage dead.
        let heir = others().filter(|peer| peer.parent == own.lineage);
        let lives = own.follows || peers.iter().any(|peer| peer.led() == own.lineage);
        return match best(heir) {
            Some(heir) if !lives => Verdict::Follow(heir),
            _ => Verdict::Stay,
        };
    }
    if !own.established {
        let above = |peer: &&MemberState| peer.rank(peer.legacy) > own.rank(peer.legacy);
        let mut above: Vec<&MemberState> = others().filter(above).collect();
        if own.commands == 0 && above.is_empty() {
            // A lineage without commands loses nothing by yielding to voters that are waiting for
            // their quorum.
            let voters = peers.iter().filter(|peer| peer.holds && peer.established);
            above.extend(voters.filter(|peer| peer.lineage != own.lineage));
        }
        return best(above.into_iter()).map_or(Verdict::Stay, Verdict::Follow);
    }
    let rival = others().find(|peer| peer.established);
    rival.map_or(Verdict::Stay, |peer| {
        Verdict::Conflict(peer.peer, peer.lineage.expect("a leader has a lineage"))
    })
}

/// Decides for a member that is not a voter: it follows a leader or bootstraps a lineage.
fn copy(own: &LocalState, peers: &[MemberState]) -> Verdict {
    let mine = own.claim.lineage;
    if mine.is_some() && peers.iter().any(|peer| peer.led() == mine) {
        return Verdict::Stay;
    }
    // A replica does not leave for an unrelated cluster while its own may just be electing a leader.
    let held = || peers.iter().any(|peer| peer.holds && peer.lineage == mine);
    let loyal = own.claim.commands > 0 && (own.connecting || held());
    let eligible = |peer: &&MemberState| !(own.connecting && peer.is_stopped());
    let leaders = peers.iter().filter(|peer| peer.leads && (!loyal || peer.parent == mine));
    if let Some(led) = best(leaders.filter(eligible)) {
        return Verdict::Follow(led);
    }
    let holders = || peers.iter().filter(|peer| peer.holds).filter(eligible);
    if let Some(held) = best(holders()) {
        // A learner waits for the next leader. An empty member joins to help elect one.
        return if mine.is_none() { Verdict::Follow(held) } else { Verdict::Stay };
    }
    if !own.claim.can_vote || peers.iter().any(|peer| peer.follows) {
        return Verdict::Stay;
    }
    match own.claim.commands {
        0 if own.orphaned => return Verdict::Drop,
        1.. if own.orphaned && !own.durable => return fork(&own.claim, peers),
        _ => {}
    }
    if own.bound || own.looking {
        return Verdict::Stay;
    }
    if own.waited || may_bootstrap_at_once(&own.claim, peers) {
        Verdict::Found
    } else {
        Verdict::Wait
    }
}

/// GRP-16: the member with the longest copy of a lost lineage's log forks a new lineage from it.
fn fork(own: &MemberState, peers: &[MemberState]) -> Verdict {
    let key = |claim: &MemberState| (claim.commands, Reverse(claim.peer));
    let better = peers
        .iter()
        .any(|peer| peer.can_vote && peer.lineage == own.lineage && key(peer) > key(own));
    if better { Verdict::Stay } else { Verdict::Fork }
}

/// GRP-11: the eligible member with the smallest id bootstraps without delay, unless any member
/// knows a lineage, whose voter may be about to return.
fn may_bootstrap_at_once(own: &MemberState, peers: &[MemberState]) -> bool {
    let blank = |claim: &MemberState| claim.lineage.is_none();
    let mut others = peers.iter().filter(|peer| peer.can_vote).peekable();
    others.peek().is_some()
        && blank(own)
        && peers.iter().all(blank)
        && others.all(|peer| peer.peer > own.peer)
}

#[cfg(test)]
mod tests {
    use super::*;

    const L: Lineage = Lineage([1; 16]);
    const M: Lineage = Lineage([2; 16]);
    const N: Lineage = Lineage([3; 16]);

    fn empty(peer: u8) -> MemberState {
        MemberState {
            peer: PeerId::from_bytes([peer; 32]),
            seat: SeatId([peer; 16]),
            can_vote: true,
            lineage: None,
            holds: false,
            leads: false,
            follows: false,
            established: false,
            commands: 0,
            parent: None,
            legacy: false,
        }
    }

    fn copy_of(peer: u8, lineage: Lineage, commands: u64) -> MemberState {
        MemberState { lineage: Some(lineage), commands, ..empty(peer) }
    }

    fn voter(peer: u8, lineage: Lineage, commands: u64) -> MemberState {
        MemberState { holds: true, established: commands > 0, ..copy_of(peer, lineage, commands) }
    }

    fn leader(peer: u8, lineage: Lineage, commands: u64) -> MemberState {
        MemberState { leads: true, ..voter(peer, lineage, commands) }
    }

    fn own(claim: MemberState) -> LocalState {
        LocalState {
            claim,
            orphaned: false,
            durable: false,
            bound: false,
            looking: false,
            waited: false,
            connecting: false,
            replacement: None,
        }
    }

    fn waited(claim: MemberState) -> LocalState {
        LocalState { waited: true, ..own(claim) }
    }

    #[test]
    fn grp_10_a_lone_member_bootstraps_after_the_delay() {
        assert_eq!(decide(&own(empty(1)), &[]), Verdict::Wait);
        assert_eq!(decide(&waited(empty(1)), &[]), Verdict::Found);
        let observer = MemberState { can_vote: false, ..empty(1) };
        assert_eq!(decide(&waited(observer), &[]), Verdict::Stay, "an observer never bootstraps");
        assert_eq!(decide(&waited(voter(1, L, 0)), &[]), Verdict::Stay, "a voter never bootstraps");
        assert_eq!(
            decide(&waited(copy_of(1, L, 7)), &[]),
            Verdict::Found,
            "a learner's copy does not count as a voter"
        );
    }

    #[test]
    fn grp_11_the_smallest_id_bootstraps_at_once() {
        assert_eq!(decide(&own(empty(1)), &[empty(2), empty(3)]), Verdict::Found);
        assert_eq!(decide(&own(empty(2)), &[empty(1), empty(3)]), Verdict::Wait);
        let observer = |peer| MemberState { can_vote: false, ..empty(peer) };
        assert_eq!(decide(&own(empty(2)), &[observer(1), empty(3)]), Verdict::Found);
        assert_eq!(
            decide(&own(empty(2)), &[observer(3)]),
            Verdict::Wait,
            "there is no member to bootstrap with"
        );
        assert_eq!(
            decide(&own(empty(1)), &[empty(2), copy_of(3, L, 0)]),
            Verdict::Wait,
            "a copy says that a voter may be about to come back"
        );
        assert_eq!(decide(&own(copy_of(1, L, 0)), &[empty(2)]), Verdict::Wait);
    }

    #[test]
    fn grp_10_no_bootstrap_while_a_voter_is_connected() {
        assert_eq!(decide(&waited(empty(1)), &[voter(2, L, 3)]), Verdict::Follow(L));
        assert_eq!(decide(&waited(copy_of(1, M, 3)), &[voter(2, L, 3)]), Verdict::Stay);
        let follower = MemberState { follows: true, ..copy_of(2, L, 3) };
        assert_eq!(decide(&waited(empty(1)), &[follower]), Verdict::Stay);
    }

    #[test]
    fn grp_55_no_bootstrap_if_the_cluster_is_known_to_exist() {
        let bound = |claim| LocalState { bound: true, ..waited(claim) };
        assert_eq!(decide(&bound(empty(1)), &[]), Verdict::Stay);
        assert_eq!(decide(&bound(empty(1)), &[empty(2), empty(3)]), Verdict::Stay);
        assert_eq!(decide(&bound(copy_of(1, L, 3)), &[]), Verdict::Stay, "it keeps what it copied");
        assert_eq!(decide(&bound(empty(1)), &[leader(2, L, 3)]), Verdict::Follow(L), "it refills");
    }

    #[test]
    fn grp_56_no_bootstrap_during_the_peer_search() {
        let looking = |claim| LocalState { looking: true, ..waited(claim) };
        assert_eq!(decide(&looking(empty(1)), &[]), Verdict::Stay);
        assert_eq!(decide(&looking(empty(1)), &[empty(2), empty(3)]), Verdict::Stay);
        assert_eq!(decide(&looking(empty(1)), &[leader(2, L, 3)]), Verdict::Follow(L));
    }

    #[test]
    fn grp_13_provisional_lineages_yield_to_a_higher_rank() {
        let meets = |mine: MemberState, other: MemberState| decide(&own(mine), &[other]);
        assert_eq!(meets(leader(1, M, 0), leader(2, L, 0)), Verdict::Follow(L), "the smaller id");
        assert_eq!(meets(leader(1, L, 0), leader(2, M, 0)), Verdict::Stay);
        let open =
            |peer, lineage, n| MemberState { established: false, ..leader(peer, lineage, n) };
        let [old, new] = [(9, 1), (1, 2)].map(|(id, at)| Lineage::new([id; 16], UnixMillis(at)));
        assert_eq!(meets(open(1, new, 9), open(2, old, 1)), Verdict::Follow(old), "the older");
        assert_eq!(meets(open(1, old, 1), open(2, new, 9)), Verdict::Stay);
        assert_eq!(meets(open(1, old, 0), open(2, new, 1)), Verdict::Follow(new), "no data");
        let legacy = MemberState { legacy: true, ..open(2, new, 3) };
        assert_eq!(
            meets(open(1, old, 2), legacy),
            Verdict::Follow(new),
            "its order: more commands"
        );
        assert_eq!(meets(open(1, L, 9), leader(2, M, 3)), Verdict::Follow(M), "established");
        assert_eq!(meets(leader(1, L, 3), open(2, M, 9)), Verdict::Stay);
        assert_eq!(meets(open(1, M, 1), voter(2, L, 3)), Verdict::Stay, "leaders only speak");
        assert_eq!(meets(leader(1, M, 0), voter(2, L, 3)), Verdict::Follow(L), "nothing is lost");
    }

    #[test]
    fn grp_14_established_lineages_never_yield() {
        let (a, b) = (leader(1, L, 3), leader(2, M, 9));
        assert_eq!(decide(&own(a), &[b]), Verdict::Conflict(b.peer, M));
        assert_eq!(decide(&own(b), &[a]), Verdict::Conflict(a.peer, L));
    }

    #[test]
    fn grp_15_copies_follow_the_first_leader() {
        let mine = copy_of(1, L, 5);
        assert_eq!(decide(&own(mine), &[leader(2, L, 5), leader(3, M, 9)]), Verdict::Stay);
        assert_eq!(decide(&own(mine), &[leader(3, M, 0)]), Verdict::Follow(M));
        assert_eq!(decide(&own(mine), &[voter(2, L, 5), leader(3, M, 9)]), Verdict::Stay);
        assert_eq!(decide(&own(empty(1)), &[leader(3, M, 0), leader(2, L, 1)]), Verdict::Follow(L));
        assert_eq!(decide(&own(empty(1)), &[voter(2, L, 9), leader(3, M, 0)]), Verdict::Follow(M));
    }

    #[test]
    fn grp_16_the_longest_copy_of_a_lost_lineage_is_forked() {
        let orphan = |claim| LocalState { orphaned: true, ..own(claim) };
        let stored = LocalState { durable: true, ..orphan(copy_of(3, L, 5)) };
        assert_eq!(decide(&stored, &[empty(1), empty(2)]), Verdict::Wait, "the operator may");
        assert_eq!(decide(&orphan(copy_of(3, L, 0)), &[empty(1)]), Verdict::Drop, "nothing in it");
        assert_eq!(decide(&orphan(copy_of(3, L, 5)), &[empty(1), empty(2)]), Verdict::Fork);
        assert_eq!(decide(&orphan(copy_of(3, L, 5)), &[empty(1), copy_of(2, L, 6)]), Verdict::Stay);
        assert_eq!(decide(&orphan(copy_of(3, L, 5)), &[empty(1), copy_of(2, L, 5)]), Verdict::Stay);
        assert_eq!(decide(&orphan(copy_of(2, L, 5)), &[empty(1), copy_of(3, L, 5)]), Verdict::Fork);
        assert_eq!(decide(&orphan(copy_of(2, L, 5)), &[voter(1, M, 1)]), Verdict::Stay);
    }

    #[test]
    fn grp_17_voters_follow_the_fork_of_a_lineage_without_a_quorum() {
        let heir = MemberState { parent: Some(L), ..leader(2, N, 5) };
        assert_eq!(decide(&own(voter(1, L, 5)), &[heir]), Verdict::Follow(N));
        let served = MemberState { follows: true, ..voter(1, L, 5) };
        assert_eq!(decide(&own(served), &[heir]), Verdict::Stay, "it continues");
        let stranger = leader(2, N, 5);
        assert_eq!(decide(&own(voter(1, L, 5)), &[stranger]), Verdict::Stay);
    }
}
