//! GRP-174: three seeds open a new group, just after one of them was cut off.

use alloc::{vec, vec::Vec};

use super::{
    Mask, Model, Violation, require,
    world::{Action, Member, World},
};
use crate::groups::lifecycle::{Decision, View};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Seeds {
    /// True once the connections across the partition have timed out.
    is_noticed: bool,
}

impl Model for Seeds {
    const NEEDS: &[Mask] = &[|view| view.waits.seed_confirmation = false];

    fn initial() -> Vec<World<Self>> {
        let mut world = World::new(Self::default(), (0..3).map(Member::empty));
        world.members[0].side = 1;
        vec![world]
    }

    fn observe(world: &World<Self>, at: usize, view: &mut View) {
        let is_cut_off = world.members[at].side != 0;
        view.waits.seeds = is_cut_off && world.facts.is_noticed;
        view.waits.seed_confirmation = is_cut_off;
    }

    fn events(world: &World<Self>) -> Vec<World<Self>> {
        vec![world.with(|it| it.facts.is_noticed = true), world.with(|it| it.members[0].side = 0)]
    }

    fn judge(world: &mut World<Self>, at: usize, action: Action) -> Result<(), Violation> {
        let is_cut_off = world.members[at].side != 0;
        require(action != Action::FirstWrite || !is_cut_off, "a minority accepts the first write")
    }

    fn judge_rest(world: &World<Self>, _: &[Decision]) -> Result<(), Violation> {
        require(world.leaders() == 1, "not exactly one member leads")
    }
}
