//! Other established histories that are met: leaders tell each other the weights of theirs, and log
//! what follows (GRP-14). The decision, and why it cannot go wrong, is in
//! [`stance`](crate::groups::stance).

use alloc::{collections::BTreeMap, vec::Vec};

use super::{History, phase::Part};
use crate::{
    discovery::Abilities,
    groups::{
        bonds::{
            Bonds,
            frames::{Announcement, Frame},
        },
        changes::Changes,
        commands::control::Control,
        context::Cx,
        stance::{Stance, Weight, Word},
    },
    ids::PeerId,
    raft::{Lineage, Role},
};

/// Other histories as the leader of an established one knows them. A later leader begins anew.
#[derive(Debug)]
pub(super) struct Rivals {
    /// Weights of this history against each other one: fixed when their leaders first speak.
    weighs: BTreeMap<Lineage, Weight>,
    /// The last word that each of their leaders was told.
    told: BTreeMap<PeerId, Word>,
    /// The last word of each of their leaders.
    heard: BTreeMap<PeerId, Word>,
    /// True if Raft did not take a decision, which has to be tried again.
    again: bool,
    /// A member that cannot read decisions: nothing is decided while it is here.
    held_up: Option<PeerId>,
}

/// The leader of another established history, and that history.
pub(in crate::groups) type Met = (PeerId, Lineage);

/// The stance of this history towards others.
#[derive(Clone, Copy, Debug)]
pub(in crate::groups) struct Stances {
    /// The stance by the entries that are in force.
    pub(in crate::groups) applied: Stance,
    /// The stance by the whole log of its leader.
    pub(in crate::groups) logged: Stance,
}

impl Rivals {
    /// The rivals of a leader that met none.
    pub(super) const fn new() -> Self {
        Self {
            weighs: BTreeMap::new(),
            told: BTreeMap::new(),
            heard: BTreeMap::new(),
            again: false,
            held_up: None,
        }
    }

    /// Forgets what a leader was told, because it may not have heard it.
    pub(super) fn forget(&mut self, peer: &PeerId) {
        self.told.remove(peer);
    }

    /// Notes what the leader of another history says.
    pub(super) fn hear(&mut self, peer: PeerId, word: Word) {
        self.heard.insert(peer, word);
    }

    /// True if something that was not taken, or not read, may be now.
    pub(super) const fn may_go_on(&self) -> bool {
        self.again || self.held_up.is_some()
    }

    /// Notes that the histories `met` are there now, and no others.
    fn meet(&mut self, met: &[Met]) {
        self.again = false;
        self.weighs.retain(|lineage, _| met.iter().any(|(_, other)| other == lineage));
        self.heard.retain(|peer, word| met.contains(&(*peer, word.weight.lineage.0)));
    }
}

impl History {
    /// Forgets all rivals, because this member leads, or does not any more.
    pub(in crate::groups) fn reset_rivals(&mut self) {
        self.rivals = Rivals::new();
    }

    /// The member that keeps this one from deciding about other histories.
    pub(in crate::groups) const fn held_up(&self) -> Option<PeerId> {
        self.rivals.held_up
    }

    /// Notes that Raft did not take a decision about other histories.
    pub(in crate::groups) const fn decide_again(&mut self) {
        self.rivals.again = true;
    }

    /// The rivals with whom the leader of an established history is to speak now.
    pub(in crate::groups) fn meet_rivals(
        &mut self,
        bonds: &Bonds,
        cx: &Cx<'_>,
    ) -> (Vec<Met>, Changes) {
        let leads = |part: &&Part| part.raft().role() == Role::Leader && part.is_established();
        let Some(own) = self.part().filter(leads).map(Part::lineage) else {
            return (Vec::new(), Changes::NONE);
        };
        let rival = |(peer, said): (PeerId, &Announcement)| {
            let lineage = said.lineage.filter(|lineage| *lineage != own)?;
            (said.leads && said.established).then_some((peer, lineage))
        };
        let mut met: Vec<Met> = bonds.peers().filter_map(rival).collect();
        self.rivals.meet(&met);
        let held_up = met.first().and_then(|_| who_cannot_decide(bonds, cx));
        if held_up.is_some() {
            met.clear();
        }
        let before = core::mem::replace(&mut self.rivals.held_up, held_up);
        (met, Changes::STATUS.when(before != held_up))
    }

    /// Tells a rival the weight of this history, and whether it `yields` because an operator says
    /// so. Returns the entry to log then, if there is one.
    pub(in crate::groups) fn speak(
        &mut self,
        (peer, lineage): Met,
        stances: Stances,
        yields: bool,
        bonds: &mut Bonds,
        cx: &mut Cx<'_>,
    ) -> Option<Control> {
        let Stances { applied, logged } = stances;
        let weight = self.weight_against((peer, lineage), applied, bonds, cx);
        let weight = *self.rivals.weighs.entry(lineage).or_insert(weight);
        let weight = applied.claimed.map_or(weight, |claimed| claimed.max(weight));
        let theirs = self.rivals.heard.get(&peer).copied();
        let Stance { claimed, stopped } = applied;
        let takes_over = stopped.is_none() && theirs.is_some_and(|theirs| theirs.yields);
        let word = Word { weight, claimed, stopped, yields, takes_over };
        if self.rivals.told.insert(peer, word) != Some(word) {
            bonds.send(&peer, &Frame::Word(word), cx);
        }
        let theirs = theirs?;
        if yields && theirs.takes_over {
            Some(Control::Yield { to: lineage })
        } else if theirs.yields && logged.is_stopped() {
            Some(Control::Decided(logged.call_back(weight)))
        } else {
            logged.decide(weight, &theirs).map(Control::Decided)
        }
    }

    /// The weight of this lineage now.
    pub(in crate::groups) fn weight(&self, applied: Stance) -> Weight {
        let said = applied.claimed.map_or(0, |claimed| claimed.said);
        Weight::new(said, self.voters(), self.part().map(Part::lineage).unwrap_or_default())
    }

    fn voters(&self) -> usize {
        self.raft().map_or(0, |raft| raft.membership().voters.len())
    }

    /// The weight to tell one rival. Any value is safe, because both sides compare the same two.
    fn weight_against(
        &self,
        (peer, rival): Met,
        applied: Stance,
        bonds: &Bonds,
        cx: &Cx<'_>,
    ) -> Weight {
        let weight = self.weight(applied);
        // A released leader states its number of commands, which any standing exceeds. Give way unless this
        // side is clearly larger.
        let theirs = bonds.peers().filter(|(_, said)| said.holds && said.lineage == Some(rival));
        if !cx.has_ability(&peer, Abilities::LIFECYCLE) && self.voters() <= theirs.count().max(2) {
            return Weight { standing: 0, ..weight };
        }
        weight
    }
}

/// The first member whose version cannot read decisions: while one is there, none is logged.
pub(in crate::groups) fn who_cannot_decide(bonds: &Bonds, cx: &Cx<'_>) -> Option<PeerId> {
    bonds.peers().map(|(peer, _)| peer).find(|peer| !cx.reads_decisions(peer))
}
