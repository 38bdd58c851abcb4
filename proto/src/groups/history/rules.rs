//! Rules by which a member chooses its history: founding, joining, rivals, copies.
//!
//! Decisions only: what this member and those that it is bonded with say of themselves goes in, one
//! [`Verdict`] comes out. A member *holds* a lineage if it is a voter by its own log; any other log
//! is only a copy.

use alloc::vec::Vec;
use core::cmp::Reverse;

use crate::{
    ids::PeerId,
    raft::{Lineage, SeatId},
    time::UnixMillis,
};

/// The claim of a member, by which histories are chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) struct Claim {
    pub(in crate::groups) peer: PeerId,
    pub(in crate::groups) seat: SeatId,
    pub(in crate::groups) can_vote: bool,
    /// The lineage whose log the member has.
    pub(in crate::groups) lineage: Option<Lineage>,
    /// True if the member is a voter by that log.
    pub(in crate::groups) holds: bool,
    /// True if the member leads that lineage.
    pub(in crate::groups) leads: bool,
    /// True if the member follows a leader.
    pub(in crate::groups) follows: bool,
    /// True if that lineage never yields.
    pub(in crate::groups) established: bool,
    /// The number of commands in the log.
    pub(in crate::groups) commands: u64,
    /// The lineage that this one was made from, because it could not go on.
    pub(in crate::groups) parent: Option<Lineage>,
    /// True if the member ranks lineages by their commands, as released versions do.
    pub(in crate::groups) legacy: bool,
}

/// GRP-12: the rank of a lineage. The highest wins.
pub(super) type Rank = (bool, u64, Reverse<(UnixMillis, Lineage)>);

impl Claim {
    /// The rank of the claimed lineage. Two leaders must use the same order, or both could yield.
    fn rank(&self, legacy: bool) -> Option<Rank> {
        let lineage = self.lineage?;
        let (commands, created) = if legacy {
            (self.commands, UnixMillis(0))
        } else {
            (self.commands.min(1), lineage.created())
        };
        Some((self.established, commands, Reverse((created, lineage))))
    }

    /// True if the claimed lineage stopped after a split brain (GRP-14).
    const fn is_stopped(&self) -> bool {
        self.holds && self.established && self.commands == 0
    }

    /// The lineage that the member leads.
    fn led(&self) -> Option<Lineage> {
        self.lineage.filter(|_| self.leads)
    }
}

/// Facts that this member knows of itself, besides its claim.
#[derive(Clone, Copy, Debug)]
pub(in crate::groups) struct Own {
    /// The claim of this member.
    pub(super) claim: Claim,
    /// True if every voter that the copy lists is linked and holds that lineage no more (GRP-16).
    pub(super) orphaned: bool,
    /// True if there is a store: what was in it counts as lost only if an operator says so.
    pub(in crate::groups) durable: bool,
    /// True if the member had a history that others may have, or met one (GRP-55): it begins none
    /// by itself.
    pub(super) bound: bool,
    /// True while the node searches, or waits for seeds or known members (GRP-56, GRP-60).
    pub(in crate::groups) looking: bool,
    /// True if the member met nobody that knows a history for as long as a founder waits.
    pub(in crate::groups) waited: bool,
    /// True while a peer in the catalog advertises the group and has no bond yet.
    pub(super) connecting: bool,
    /// True if the other voters replaced this lineage before its first commit (GRP-65).
    pub(super) abandoned: bool,
}

/// The decision about this member's part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) enum Verdict {
    /// Change nothing.
    Stay,
    /// Change nothing yet; the time until a founding counts.
    Wait,
    /// Found a lineage.
    Found,
    /// Found a lineage that begins with the copy that is here.
    Fork,
    /// Begin anew: the copy is of no use to anybody.
    Drop,
    /// Begin as an empty member of this lineage.
    Follow(Lineage),
    /// Another lineage that never yields is led by this peer.
    Conflict(PeerId, Lineage),
}

/// Decides by the rules GRP-10 to 16 in `docs/spec/groups.md`.
pub(in crate::groups) fn decide(own: &Own, peers: &[Claim]) -> Verdict {
    let replacement =
        || best(peers.iter().filter(|peer| peer.leads && peer.lineage != own.claim.lineage));
    if own.claim.holds
        && own.abandoned
        && let Some(lineage) = replacement()
    {
        return Verdict::Follow(lineage);
    }
    if own.claim.holds { holder(&own.claim, peers) } else { copy(own, peers) }
}

/// The best of the lineages that these claims name.
fn best<'a>(claims: impl Iterator<Item = &'a Claim>) -> Option<Lineage> {
    claims.max_by_key(|claim| claim.rank(false)).and_then(|claim| claim.lineage)
}

/// Decides for a voter: it stays, but for a provisional lineage that meets a better one and for one
/// that was declared dead.
fn holder(own: &Claim, peers: &[Claim]) -> Verdict {
    let others =
        || peers.iter().filter(|peer| peer.led().is_some_and(|led| own.lineage != Some(led)));
    if !own.leads {
        // GRP-17: the member that recovered said that this lineage cannot go on.
        let heir = others().filter(|peer| peer.parent == own.lineage);
        let lives = own.follows || peers.iter().any(|peer| peer.led() == own.lineage);
        return match best(heir) {
            Some(heir) if !lives => Verdict::Follow(heir),
            _ => Verdict::Stay,
        };
    }
    if !own.established {
        let above = |peer: &&Claim| peer.rank(peer.legacy) > own.rank(peer.legacy);
        let mut above: Vec<&Claim> = others().filter(above).collect();
        if own.commands == 0 && above.is_empty() {
            // A lineage without commands loses nothing by making room for voters that wait for
            // their others.
            let voters = peers.iter().filter(|peer| peer.holds && peer.established);
            above.extend(voters.filter(|peer| peer.lineage != own.lineage));
        }
        return best(above.into_iter()).map_or(Verdict::Stay, Verdict::Follow);
    }
    let rival = others().find(|peer| peer.established);
    rival.map_or(Verdict::Stay, |peer| {
        Verdict::Conflict(peer.peer, peer.lineage.expect("it leads one"))
    })
}

/// Decides for a member that is no voter: it follows a leader, or founds a history.
fn copy(own: &Own, peers: &[Claim]) -> Verdict {
    let mine = own.claim.lineage;
    if mine.is_some() && peers.iter().any(|peer| peer.led() == mine) {
        return Verdict::Stay;
    }
    // A replica does not leave for an unrelated cluster while its own may just be electing a leader.
    let held = || peers.iter().any(|peer| peer.holds && peer.lineage == mine);
    let loyal = own.claim.commands > 0 && (own.connecting || held());
    let eligible = |peer: &&Claim| !(own.connecting && peer.is_stopped());
    let leaders = peers.iter().filter(|peer| peer.leads && (!loyal || peer.parent == mine));
    if let Some(led) = best(leaders.filter(eligible)) {
        return Verdict::Follow(led);
    }
    let holders = || peers.iter().filter(|peer| peer.holds).filter(eligible);
    if let Some(held) = best(holders()) {
        // A copy waits for the next leader, whoever that is; an empty member helps to elect it.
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
    if own.waited || may_found_at_once(&own.claim, peers) { Verdict::Found } else { Verdict::Wait }
}

/// GRP-16: of those that have a copy of a lost lineage the most advanced one makes it the beginning
/// of a new one.
fn fork(own: &Claim, peers: &[Claim]) -> Verdict {
    let key = |claim: &Claim| (claim.commands, Reverse(claim.peer));
    let better = peers
        .iter()
        .any(|peer| peer.can_vote && peer.lineage == own.lineage && key(peer) > key(own));
    if better { Verdict::Stay } else { Verdict::Fork }
}

/// GRP-11: the smallest of those that could found does not wait, where nobody knows of a history: the
/// voter of one may be about to come back.
fn may_found_at_once(own: &Claim, peers: &[Claim]) -> bool {
    let blank = |claim: &Claim| claim.lineage.is_none();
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

    fn empty(peer: u8) -> Claim {
        Claim {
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

    fn copy_of(peer: u8, lineage: Lineage, commands: u64) -> Claim {
        Claim { lineage: Some(lineage), commands, ..empty(peer) }
    }

    fn voter(peer: u8, lineage: Lineage, commands: u64) -> Claim {
        Claim { holds: true, established: commands > 0, ..copy_of(peer, lineage, commands) }
    }

    fn leader(peer: u8, lineage: Lineage, commands: u64) -> Claim {
        Claim { leads: true, ..voter(peer, lineage, commands) }
    }

    fn own(claim: Claim) -> Own {
        Own {
            claim,
            orphaned: false,
            durable: false,
            bound: false,
            looking: false,
            waited: false,
            connecting: false,
            abandoned: false,
        }
    }

    fn waited(claim: Claim) -> Own {
        Own { waited: true, ..own(claim) }
    }

    #[test]
    fn grp_10_who_meets_nobody_founds_after_a_while() {
        assert_eq!(decide(&own(empty(1)), &[]), Verdict::Wait);
        assert_eq!(decide(&waited(empty(1)), &[]), Verdict::Found);
        let observer = Claim { can_vote: false, ..empty(1) };
        assert_eq!(decide(&waited(observer), &[]), Verdict::Stay, "an observer never founds");
        assert_eq!(decide(&waited(voter(1, L, 0)), &[]), Verdict::Stay, "a holder never founds");
        assert_eq!(decide(&waited(copy_of(1, L, 7)), &[]), Verdict::Found, "a copy is only a copy");
    }

    #[test]
    fn grp_11_the_smallest_founds_at_once() {
        assert_eq!(decide(&own(empty(1)), &[empty(2), empty(3)]), Verdict::Found);
        assert_eq!(decide(&own(empty(2)), &[empty(1), empty(3)]), Verdict::Wait);
        let observer = |peer| Claim { can_vote: false, ..empty(peer) };
        assert_eq!(decide(&own(empty(2)), &[observer(1), empty(3)]), Verdict::Found);
        assert_eq!(decide(&own(empty(2)), &[observer(3)]), Verdict::Wait, "nobody to found with");
        assert_eq!(
            decide(&own(empty(1)), &[empty(2), copy_of(3, L, 0)]),
            Verdict::Wait,
            "a copy says that a voter may be about to come back"
        );
        assert_eq!(decide(&own(copy_of(1, L, 0)), &[empty(2)]), Verdict::Wait);
    }

    #[test]
    fn grp_10_nobody_founds_beside_a_holder() {
        assert_eq!(decide(&waited(empty(1)), &[voter(2, L, 3)]), Verdict::Follow(L));
        assert_eq!(decide(&waited(copy_of(1, M, 3)), &[voter(2, L, 3)]), Verdict::Stay);
        let follower = Claim { follows: true, ..copy_of(2, L, 3) };
        assert_eq!(decide(&waited(empty(1)), &[follower]), Verdict::Stay);
    }

    #[test]
    fn grp_55_who_had_a_history_founds_none() {
        let bound = |claim| Own { bound: true, ..waited(claim) };
        assert_eq!(decide(&bound(empty(1)), &[]), Verdict::Stay);
        assert_eq!(decide(&bound(empty(1)), &[empty(2), empty(3)]), Verdict::Stay);
        assert_eq!(decide(&bound(copy_of(1, L, 3)), &[]), Verdict::Stay, "it keeps what it copied");
        assert_eq!(decide(&bound(empty(1)), &[leader(2, L, 3)]), Verdict::Follow(L), "it refills");
    }

    #[test]
    fn grp_56_nobody_founds_before_the_first_look_is_over() {
        let looking = |claim| Own { looking: true, ..waited(claim) };
        assert_eq!(decide(&looking(empty(1)), &[]), Verdict::Stay);
        assert_eq!(decide(&looking(empty(1)), &[empty(2), empty(3)]), Verdict::Stay);
        assert_eq!(decide(&looking(empty(1)), &[leader(2, L, 3)]), Verdict::Follow(L));
    }

    #[test]
    fn grp_13_provisional_lineages_yield_to_a_higher_rank() {
        let meets = |mine: Claim, other: Claim| decide(&own(mine), &[other]);
        assert_eq!(meets(leader(1, M, 0), leader(2, L, 0)), Verdict::Follow(L), "the smaller id");
        assert_eq!(meets(leader(1, L, 0), leader(2, M, 0)), Verdict::Stay);
        let open = |peer, lineage, n| Claim { established: false, ..leader(peer, lineage, n) };
        let [old, new] = [(9, 1), (1, 2)].map(|(id, at)| Lineage::new([id; 16], UnixMillis(at)));
        assert_eq!(meets(open(1, new, 9), open(2, old, 1)), Verdict::Follow(old), "the older");
        assert_eq!(meets(open(1, old, 1), open(2, new, 9)), Verdict::Stay);
        assert_eq!(meets(open(1, old, 0), open(2, new, 1)), Verdict::Follow(new), "no data");
        let legacy = Claim { legacy: true, ..open(2, new, 3) };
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
    fn grp_16_the_most_advanced_copy_of_a_lost_lineage_goes_on() {
        let orphan = |claim| Own { orphaned: true, ..own(claim) };
        let stored = Own { durable: true, ..orphan(copy_of(3, L, 5)) };
        assert_eq!(decide(&stored, &[empty(1), empty(2)]), Verdict::Wait, "the operator may");
        assert_eq!(decide(&orphan(copy_of(3, L, 0)), &[empty(1)]), Verdict::Drop, "nothing in it");
        assert_eq!(decide(&orphan(copy_of(3, L, 5)), &[empty(1), empty(2)]), Verdict::Fork);
        assert_eq!(decide(&orphan(copy_of(3, L, 5)), &[empty(1), copy_of(2, L, 6)]), Verdict::Stay);
        assert_eq!(decide(&orphan(copy_of(3, L, 5)), &[empty(1), copy_of(2, L, 5)]), Verdict::Stay);
        assert_eq!(decide(&orphan(copy_of(2, L, 5)), &[empty(1), copy_of(3, L, 5)]), Verdict::Fork);
        assert_eq!(decide(&orphan(copy_of(2, L, 5)), &[voter(1, M, 1)]), Verdict::Stay);
    }

    #[test]
    fn grp_17_voters_follow_the_fork_of_a_lineage_that_cannot_go_on() {
        let heir = Claim { parent: Some(L), ..leader(2, N, 5) };
        assert_eq!(decide(&own(voter(1, L, 5)), &[heir]), Verdict::Follow(N));
        let served = Claim { follows: true, ..voter(1, L, 5) };
        assert_eq!(decide(&own(served), &[heir]), Verdict::Stay, "it does go on");
        let stranger = leader(2, N, 5);
        assert_eq!(decide(&own(voter(1, L, 5)), &[stranger]), Verdict::Stay);
    }
}
