//! GRP-12, GRP-13: two provisional leaders meet.

use alloc::vec::Vec;

use super::{
    Mask, Model, Probe, Violation, require,
    world::{Action, Member, World, lineage},
};
use crate::groups::lifecycle::{Decision, Step, View};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Merging;

impl Model for Merging {
    const NEEDS: &[Mask] = &[|view| view.own.commands = 0];

    fn initial() -> Vec<World<Self>> {
        let world = |commands: [u8; 2]| {
            let leaders = [0, 1].map(|at| {
                let mut member = Member::voter(at, lineage(at as u8 + 1), commands[at]);
                member.is_sole_voter = true;
                member.state.leads = true;
                member.state.established = false;
                member
            });
            World::new(Self, leaders)
        };
        (0..9).map(|pair| world([pair / 3, pair % 3])).collect()
    }

    fn observe(_: &World<Self>, _: usize, _: &mut View) {}

    fn events(_: &World<Self>) -> Vec<World<Self>> {
        Vec::new()
    }

    fn judge(world: &mut World<Self>, at: usize, action: Action) -> Result<(), Violation> {
        let Action::Join(..) = action else { return Ok(()) };
        // The other leader decides before it hears of this.
        let theirs = world.decision(1 - at, &mut Probe::default());
        require(!matches!(theirs.step, Step::Join(..)), "both leaders yield")?;
        let has_writes = |at: usize| world.members[at].state.commands > 0;
        require(has_writes(1 - at) || !has_writes(at), "writes give way to an empty log")
    }

    fn judge_rest(world: &World<Self>, _: &[Decision]) -> Result<(), Violation> {
        require(world.is_one_cluster(), "neither leader yields")
    }
}
