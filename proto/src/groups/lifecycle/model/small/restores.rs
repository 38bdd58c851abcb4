//! STORE-29: three hosts start at any time, each empty or from its own restore of one backup.

use alloc::vec::Vec;

use super::{
    Mask, Model, Violation, flags, require,
    world::{Action, Member, World, lineage},
};
use crate::groups::lifecycle::{Blocker, Decision, MemberState, View};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Restores {
    /// The hosts whose restores have had a write.
    is_used: [bool; 3],
}

impl Model for Restores {
    const NEEDS: &[Mask] =
        &[|view| view.replica.unused_restore = None, |view| view.waits.search = false];

    fn initial() -> Vec<World<Self>> {
        let worlds = flags().map(|[is_last_empty, is_first_longer]| {
            let members = (0..3).map(|at| {
                let commands = 1 + u8::from(at == 0 && is_first_longer);
                let mut member = Member::voter(at, lineage(10 + at as u8), commands);
                member.is_sole_voter = true;
                member.state.parent = Some(lineage(1));
                if at == 2 && is_last_empty {
                    member = Member::empty(at);
                }
                member.state.is_durable = true;
                member.side = at;
                member
            });
            World::new(Self::default(), members)
        });
        worlds.collect()
    }

    fn observe(world: &World<Self>, at: usize, view: &mut View) {
        view.waits.search = world.members[at].side != 0;
        let is_unused = view.own.holds && !view.own.leads && !world.facts.is_used[at];
        view.replica.unused_restore = view.own.parent.filter(|_| is_unused);
    }

    fn events(world: &World<Self>) -> Vec<World<Self>> {
        let events = world.all().flat_map(|at| {
            [
                world.with(|it| it.members[at].side = 0),
                world.with(|it| it.facts.is_used[at] |= it.members[at].state.leads),
                // A restart, which only a restore without a write may lose to another.
                world.with(|it| it.members[at].state.leads &= it.facts.is_used[at]),
            ]
        });
        events.collect()
    }

    fn judge(world: &mut World<Self>, at: usize, action: Action) -> Result<(), Violation> {
        match action {
            Action::Lead => require(world.leaders() == 0, "two restores accept writes"),
            Action::Start(_) => Err("a new history beside a restore"),
            Action::Join(..) => {
                require(!world.facts.is_used[at], "invariant 1: writes are discarded")
            }
            _ => Ok(()),
        }
    }

    fn judge_rest(world: &World<Self>, decisions: &[Decision]) -> Result<(), Violation> {
        // A learner cannot know that its restore was never used. If that has given way, it asks for `yield`.
        let asks = |at: usize| matches!(decisions[at].blockers(), [Blocker::OtherCluster(_)]);
        let is_served = |(at, it): (usize, MemberState)| it.has_leader() || !it.holds && asks(at);
        let have_merged = world.leaders() == 1 && world.states().enumerate().all(is_served);
        require(have_merged || !world.is_connected(), "the restores do not merge")
    }
}
