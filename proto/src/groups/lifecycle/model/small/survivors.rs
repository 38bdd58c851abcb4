//! GRP-16, GRP-130: two members outlive their quorum, and a third one connects later.

use alloc::{vec, vec::Vec};

use super::{
    Mask, Model, Violation, flags, require,
    world::{Action, Member, World, lineage},
};
use crate::groups::lifecycle::{Blocker, Decision, Origin, Quorum, View};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Survivors {
    is_proven: bool,
    /// True after a search that followed the proof. Before it, there is no sign of a successor.
    has_searched: bool,
    has_surviving_voter: bool,
    /// True if the dead have handed their votes to the third member.
    has_successor: bool,
    needs_three_founders: bool,
    is_deleted: bool,
    is_cache: bool,
}

impl Model for Survivors {
    const NEEDS: &[Mask] = &[
        |view| view.replica.is_deleted_elsewhere = false,
        |view| view.replica.accepts_loss = false,
        |view| view.replica.accepts_loss = true,
        |view| view.waits.fresh_search = false,
        |view| view.waits.handshakes = false,
        |view| view.census.lacks_founders = false,
    ];

    fn initial() -> Vec<World<Self>> {
        let world = |commands, flags: [bool; 4]| {
            let [has_surviving_voter, has_successor, needs_three_founders, is_cache] = flags;
            let mut first = Member::voter(0, lineage(1), commands);
            first.state.holds = false;
            let mut second = Member::voter(1, lineage(1), 2);
            second.state.holds = has_surviving_voter;
            let mut third = if has_successor {
                Member::distant_leader(2, lineage(1), 4)
            } else {
                Member::empty(2)
            };
            third.side = 1;
            let facts = Self {
                has_surviving_voter,
                has_successor,
                needs_three_founders,
                is_cache,
                ..Self::default()
            };
            World::new(facts, [first, second, third])
        };
        (1..=3).flat_map(|commands| flags().map(move |it| world(commands, it))).collect()
    }

    fn observe(world: &World<Self>, at: usize, view: &mut View) {
        let facts = world.facts;
        view.waits.search = world.members[at].side != 0;
        view.waits.fresh_search = !facts.has_searched;
        view.waits.handshakes = facts.has_successor && facts.has_searched && !world.is_connected();
        view.census.lacks_founders = facts.needs_three_founders && !world.is_connected();
        if view.own.lineage == Some(lineage(1)) && view.own.commands > 0 {
            view.replica.accepts_loss = facts.is_cache;
            view.replica.is_deleted_elsewhere = facts.is_deleted;
            if facts.is_proven {
                view.replica.quorum =
                    Quorum::Lost { has_survivor: facts.has_surviving_voter, has_lost_disk: false };
            }
        }
    }

    fn events(world: &World<Self>) -> Vec<World<Self>> {
        vec![
            world.with(|it| it.facts.is_proven = true),
            world.with(|it| it.facts.has_searched = it.facts.is_proven),
            world.with(|it| it.facts.is_deleted = true),
            world.with(|it| it.members[2].side = 0),
        ]
    }

    fn judge(world: &mut World<Self>, at: usize, action: Action) -> Result<(), Violation> {
        let facts = world.facts;
        let end = world.members[at].state.end;
        match action {
            Action::Start(Origin::OwnLog) => {
                require(
                    facts.is_proven && world.leaders() == 0,
                    "a recovery beside a living cluster",
                )?;
                require(
                    world.states().all(|it| it.end <= end),
                    "a recovery loses a survivor's writes",
                )?;
                require(facts.is_cache, "a recovery gives up the writes of the dead")?;
                require(!facts.is_deleted, "a deleted group returns")?;
                require(world.is_connected() || !facts.needs_three_founders, "founders are missing")
            }
            Action::Start(Origin::Empty) => Err("invariant 2: an empty start beside data"),
            Action::Join(lineage, _) => {
                let is_covered =
                    world.states().any(|it| it.lineage == Some(lineage) && it.end >= end);
                require(is_covered, "invariant 1: writes are discarded")
            }
            _ => Ok(()),
        }
    }

    fn judge_rest(world: &World<Self>, decisions: &[Decision]) -> Result<(), Violation> {
        let facts = world.facts;
        if facts.is_deleted {
            return require(
                world.starts > 0 || !decisions[1].may_lead,
                "a deleted group can get a leader",
            );
        }
        if !facts.is_cache && facts.is_proven && world.leaders() == 0 {
            let asks = decisions[..2].iter().all(|it| it.waits_for(Blocker::LostQuorum));
            return require(asks, "a survivor does not ask for an operator");
        }
        let is_due = facts.has_searched && world.is_connected();
        let works = world.members.iter().all(|it| it.is_passive || it.state.has_leader());
        require(works || !is_due, "invariant 5: the group does not resume")
    }
}
