//! GRP-13, GRP-18, STORE-96: a voter without a leader meets one that lacks its commands.

use alloc::{vec, vec::Vec};

use super::{
    Mask, Model, Violation, flags, require,
    world::{Action, Member, World, lineage},
};
use crate::groups::lifecycle::{Blocker, Decision, Discard, Quorum, View};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Stranded {
    /// True if the other voter has lost its replica before any command was committed.
    is_abandoned: bool,
    /// True if the commands add no content, and the other lineage is restored.
    is_replaced: bool,
    /// True while its own voters could elect a leader.
    has_quorum: bool,
}

impl Model for Stranded {
    const NEEDS: &[Mask] = &[
        |view| view.replica.abandoned_by.clear(),
        |view| view.replica.replaced_by = None,
        |view| view.replica.has_stale_leader = false,
    ];

    fn initial() -> Vec<World<Self>> {
        let world = |facts, other, commands| {
            World::new(
                facts,
                [Member::voter(0, lineage(1), 2), Member::distant_leader(1, other, commands)],
            )
        };
        let strangers = flags().map(|[is_abandoned, is_replaced, has_commands]| {
            let facts = Self { is_abandoned, is_replaced, has_quorum: false };
            world(facts, lineage(2), u8::from(has_commands || is_replaced))
        });
        // The last leader runs from an older copy of the voter's own lineage.
        strangers.chain([world(Self::default(), lineage(1), 1)]).collect()
    }

    fn observe(world: &World<Self>, _: usize, view: &mut View) {
        let Some(other) = view.peers.first().filter(|_| !view.own.has_leader()) else { return };
        let replica = &mut view.replica;
        replica.abandoned_by.extend(world.facts.is_abandoned.then_some(other.peer));
        replica.replaced_by = other.lineage.filter(|_| world.facts.is_replaced);
        replica.has_stale_leader = other.lineage == view.own.lineage;
        if world.facts.has_quorum {
            replica.quorum = Quorum::Connected;
        }
    }

    fn events(world: &World<Self>) -> Vec<World<Self>> {
        vec![
            world.with(|it| it.members[1].side = 0),
            world.with(|it| it.members[1].state.commands = 1),
            world.with(|it| it.facts.has_quorum ^= true),
        ]
    }

    fn judge(world: &mut World<Self>, _: usize, action: Action) -> Result<(), Violation> {
        let is_true = match action {
            Action::Join(_, Discard::Uncommitted) => is_superseded(world),
            // With a quorum, a leader yields for all members.
            Action::Join(_, Discard::Yielded) => world.facts.is_replaced && !world.facts.has_quorum,
            Action::Join(..) | Action::Start(_) => false,
            _ => true,
        };
        require(is_true, "invariant 1: a replica is discarded without a true reason")
    }

    fn judge_rest(world: &World<Self>, decisions: &[Decision]) -> Result<(), Violation> {
        if !world.is_connected() || world.is_one_cluster() {
            return Ok(());
        }
        let Self { is_replaced, has_quorum, .. } = world.facts;
        require(!is_superseded(world), "an uncommitted command keeps a member apart")?;
        require(has_quorum || !is_replaced, "housekeeping keeps a member from a restore")?;
        let has_stale_leader = world.members[1].state.lineage == Some(lineage(1));
        let is_reported = decisions[0].waits_for(Blocker::OtherCluster(lineage(1)));
        require(is_reported == has_stale_leader, "the status hides or invents a stale leader")
    }
}

fn is_superseded(world: &World<Stranded>) -> bool {
    world.facts.is_abandoned && world.members[1].state.commands > 0
}
