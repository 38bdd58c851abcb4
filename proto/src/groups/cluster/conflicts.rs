//! Split-brain negotiation: the leaders of established lineages exchange their weights and log the
//! result (GRP-14). The decision rule and its safety argument are in
//! [`split_brain`](crate::groups::split_brain).

use alloc::vec::Vec;

use super::{ClusterState, replica::Replica};
use crate::{
    groups::{
        Index,
        bonds::{
            Bonds,
            frames::{Announcement, Frame},
        },
        commands::control::Control,
        context::Cx,
        precedence::{Side, is_automatic, wins_by_age},
        split_brain::{Negotiation, SplitBrainState, Weight},
    },
    ids::PeerId,
    limits,
    raft::{Lineage, Role},
    support::sorted::SortedMap,
};

/// A leader's negotiation state with conflicting lineages. It is reset on every leader change.
#[derive(Debug, Default)]
pub(in crate::groups) struct Conflicts {
    /// This lineage's weight against each other lineage, set when their leaders first exchange
    /// messages. It never decreases.
    weighs: SortedMap<Lineage, Weight>,
    /// The last message sent to each conflicting leader.
    sent: SortedMap<PeerId, Negotiation>,
    /// The last message received from each conflicting leader.
    received: SortedMap<PeerId, Negotiation>,
    /// The lineages that were discarded in favour of this one, each with the index at which this
    /// one continued (GRP-95).
    skipped: SortedMap<Lineage, Index>,
    /// True if Raft refused a decision, which has to be retried.
    pub(in crate::groups) again: bool,
}

/// The leader and id of a conflicting established lineage.
pub(in crate::groups) type OtherLeader = (PeerId, Lineage);

/// The split-brain state of this lineage at two points in the log.
#[derive(Clone, Copy, Debug)]
pub(in crate::groups) struct SplitBrainStates {
    /// The state according to the applied entries.
    pub(in crate::groups) applied: SplitBrainState,
    /// The state according to the leader's whole log.
    pub(in crate::groups) logged: SplitBrainState,
    /// The index of the last applied command.
    pub(in crate::groups) index: Index,
}

impl Conflicts {
    /// Forgets the last message sent to a leader, which may have been lost, so that it is sent
    /// again.
    pub(in crate::groups) fn forget(&mut self, peer: &PeerId) {
        self.sent.remove(peer);
    }

    /// Stores a message from the leader of another lineage.
    pub(in crate::groups) fn hear(&mut self, peer: PeerId, word: Negotiation) {
        self.received.insert(peer, word);
    }

    /// Returns the index after the last gap that this leader appended for a discarded lineage.
    pub(in crate::groups) fn last_gap(&self) -> u64 {
        self.skipped.values().max().map_or(0, |index| index.0)
    }

    /// Drops the state of all conflicting lineages except those in `met`.
    fn meet(&mut self, met: &[OtherLeader]) {
        self.again = false;
        self.weighs.retain(|lineage, _| met.iter().any(|(_, other)| other == lineage));
        self.received.retain(|peer, word| met.contains(&(*peer, word.weight.lineage.0)));
    }
}

impl ClusterState {
    /// Resets the split-brain negotiation after a leader change.
    pub(in crate::groups) fn reset_conflicts(&mut self) {
        self.conflicts = Conflicts::default();
    }

    /// GRP-95: returns the lineages whose indexes this leader has to skip, each with its last known
    /// index.
    pub(in crate::groups) fn discarded_rivals(&self, bonds: &Bonds) -> SortedMap<Lineage, u64> {
        let discarded = |(peer, word): (&PeerId, &Negotiation)| {
            let (rival, announced) = (word.weight.lineage.0, bonds.get(peer)?);
            let stays = announced.lineage == Some(rival);
            let last = if stays { announced.commands } else { 0 };
            // A stopped leader can yield before its message arrives. The tokens of an automatic
            // fork are higher than this lineage's, and no operator knows of them.
            let goes = word.yields || word.stopped.is_some() && (!stays || is_automatic(rival));
            let skipped = self.conflicts.skipped.get(&rival);
            let done = skipped.is_some_and(|end| end.0 > last);
            (goes && !done && self.leads()).then_some((rival, last))
        };
        self.conflicts.received.iter().filter_map(discarded).collect()
    }

    /// Records the index at which this lineage continues after `rival` was discarded.
    pub(in crate::groups) fn on_skipped(&mut self, rival: Lineage, end: Index) {
        if self.conflicts.skipped.len() >= limits::BONDS {
            self.conflicts.skipped.pop_first();
        }
        self.conflicts.skipped.insert(rival, end);
    }

    /// Returns the conflicting leaders to negotiate with, if this member leads an established
    /// lineage.
    pub(in crate::groups) fn negotiate_conflicts(&mut self, bonds: &Bonds) -> Vec<OtherLeader> {
        let leads =
            |replica: &&Replica| replica.raft().role() == Role::Leader && replica.is_established();
        let Some(own) = self.replica().filter(leads).map(Replica::lineage) else {
            return Vec::new();
        };
        let rival = |(peer, announced): (PeerId, &Announcement)| {
            let lineage = announced.lineage.filter(|lineage| *lineage != own)?;
            (announced.leads && announced.established).then_some((peer, lineage))
        };
        let met: Vec<OtherLeader> = bonds.peers().filter_map(rival).collect();
        self.conflicts.meet(&met);
        met
    }

    /// Sends a conflicting leader this lineage's weight, and whether it `yields` at an operator's
    /// request. Returns the entry to append as a result, if any.
    pub(in crate::groups) fn negotiate(
        &mut self,
        (peer, lineage): OtherLeader,
        states: SplitBrainStates,
        yields: bool,
        bonds: &mut Bonds,
        cx: &mut Cx<'_>,
    ) -> Option<Control> {
        let SplitBrainStates { applied, logged, index } = states;
        let weight = self.weight_against((peer, lineage), applied, bonds);
        let opening = applied.opening_weight(weight, self.voters());
        let theirs = self.conflicts.received.get(&peer).copied();
        let senior = match self.sides(&peer, bonds) {
            Some([own, rival]) if own.wins_by_disks(&rival) => true,
            // Two leaders must not keep outbidding each other.
            Some([own, rival]) if rival.wins_by_disks(&own) => false,
            _ => self
                .raft()
                .is_some_and(|raft| wins_by_age(raft.lineage(), raft.log().commands(), lineage)),
        };
        let weight = self.conflicts.weighs.entry(lineage).or_insert(opening);
        // A fork may apply its inherited claim only now. A weight in the parent's name is ignored.
        if applied.claimed.is_some_and(|it| it > *weight && it.lineage != opening.lineage) {
            *weight = opening;
        }
        // GRP-92: the other leader may not know that it has to give way, or is bound by a claim.
        if let Some(theirs) = theirs.filter(|_| senior) {
            *weight = weight.outbid(theirs.weight);
        }
        let weight = applied.claimed.map_or(*weight, |claimed| claimed.max(*weight));
        let SplitBrainState { claimed, stopped } = applied;
        let skipped = self.conflicts.skipped.get(&lineage).is_some_and(|end| *end <= index);
        let takes_over = stopped.is_none() && skipped && theirs.is_some_and(|theirs| theirs.yields);
        let word = Negotiation { weight, claimed, stopped, yields, takes_over };
        if self.conflicts.sent.insert(peer, word) != Some(word) {
            bonds.send(&peer, &Frame::Negotiation(word), cx);
        }
        let theirs = theirs?;
        if yields && theirs.takes_over {
            Some(Control::Yield { to: lineage })
        } else if theirs.yields && logged.is_stopped() {
            Some(Control::Decided(logged.override_stop(weight)))
        } else {
            logged.decide(weight, &theirs).map(Control::Decided)
        }
    }

    /// Returns this lineage's current priority in a split brain.
    pub(in crate::groups) fn weight(&self, applied: SplitBrainState) -> Weight {
        let announced = applied.claimed.map_or(0, |claimed| claimed.said);
        Weight::new(
            announced,
            self.voters(),
            self.replica().map(Replica::lineage).unwrap_or_default(),
        )
    }

    fn voters(&self) -> usize {
        self.raft().map_or(0, |raft| raft.membership().voters.len())
    }

    /// GRP-170: describes this lineage, and that of a conflicting leader.
    fn sides(&self, leader: &PeerId, bonds: &Bonds) -> Option<[Side; 2]> {
        let side = |leader: &Announcement| {
            let is_voter = |it: &Announcement| it.holds && it.lineage == leader.lineage;
            Some(Side {
                lineage: leader.lineage?,
                parent: leader.parent,
                has_commands: leader.commands > 0,
                has_disk: leader.is_durable()
                    || bonds.peers().any(|(_, it)| is_voter(it) && it.is_durable()),
            })
        };
        let raft = self.raft()?;
        let mut own = side(bonds.mine()?)?;
        own.has_commands = raft.log().commands() > 0;
        own.has_disk |= raft.membership().voters.iter().any(|it| self.roster.had_disk(&it.peer));
        Some([own, side(bonds.get(leader)?)?])
    }

    /// Returns the weight to send to one conflicting leader. Any value is safe, because both sides
    /// compare the same two.
    fn weight_against(
        &self,
        (peer, rival): OtherLeader,
        applied: SplitBrainState,
        bonds: &Bonds,
    ) -> Weight {
        let weight = self.weight(applied);
        if wins_by_age(rival, 0, weight.lineage.0)
            || self.sides(&peer, bonds).is_some_and(|[own, rival]| rival.wins_by_disks(&own))
        {
            return Weight { several: false, standing: 0, ..weight };
        }
        weight
    }
}
