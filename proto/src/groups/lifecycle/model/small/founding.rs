//! GRP-10: empty writers that know each other found a group, while partitions come and go.

use alloc::{vec, vec::Vec};
use core::time::Duration;

use super::{
    Mask, Model, Violation, require,
    world::{Action, Member, World},
};
use crate::groups::lifecycle::{Decision, View};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Founding {
    partitions_left: u8,
    /// True while members still count those that a partition has just cut off.
    is_unnoticed: bool,
    /// The member that has bootstrapped in this partition, and so forgotten the other side.
    founder: Option<usize>,
}

impl Model for Founding {
    const NEEDS: &[Mask] = &[
        |view| view.census.unreachable = 0,
        |view| view.census.is_calling_roll = false,
        |view| view.replica.has_stepped_down = false,
        |view| view.peers.iter_mut().for_each(|peer| peer.reluctance = Duration::MAX),
    ];

    fn initial() -> Vec<World<Self>> {
        let world = |partitions_left, reluctances: &[u64]| {
            let facts = Self { partitions_left, ..Self::default() };
            let mut world = World::new(facts, (0..reluctances.len()).map(Member::empty));
            for (member, seconds) in world.members.iter_mut().zip(reluctances) {
                member.state.reluctance = Duration::from_secs(*seconds);
            }
            world
        };
        vec![world(2, &[0; 3]), world(1, &[0; 4]), world(0, &[2, 1, 1])]
    }

    fn observe(world: &World<Self>, at: usize, view: &mut View) {
        let census = &mut view.census;
        let absent = world.members.len() - census.reachable;
        if world.facts.is_unnoticed {
            census.reachable += absent;
            census.ready += absent;
            census.is_calling_roll = true;
        } else if world.facts.founder != Some(at) {
            census.unreachable = absent;
        }
    }

    fn events(world: &World<Self>) -> Vec<World<Self>> {
        let partition = |cut: usize| {
            world.with(|it| {
                it.facts.partitions_left -= u8::from(cut > 0);
                it.facts.is_unnoticed = cut > 0;
                it.facts.founder = None;
                it.members
                    .iter_mut()
                    .enumerate()
                    .for_each(|(at, member)| member.side = cut >> at & 1);
            })
        };
        if !world.is_connected() {
            return vec![partition(0), world.with(|it| it.facts.is_unnoticed = false)];
        }
        // Two equal halves that have never had a leader can both bootstrap.
        let size = world.members.len();
        let may_cut = world.facts.partitions_left > 0 && (size % 2 == 1 || world.is_one_cluster());
        (1..1 << (size - 1)).filter(|_| may_cut).map(partition).collect()
    }

    fn allows(&self, action: Action) -> bool {
        !(self.is_unnoticed && matches!(action, Action::Elapse(_)))
    }

    fn judge(world: &mut World<Self>, at: usize, action: Action) -> Result<(), Violation> {
        let own = world.members[at];
        match action {
            Action::Start(_) if own.has_waited() => {
                if !world.facts.is_unnoticed {
                    world.facts.founder = Some(at);
                }
                Ok(())
            }
            Action::Start(_) => {
                let is_first = world.peers(at).all(|peer| {
                    if peer.reluctance != own.state.reluctance {
                        peer.reluctance > own.state.reluctance
                    } else {
                        peer.peer > own.state.peer
                    }
                });
                require(is_first, "the wrong member skips the delay")
            }
            Action::Resume => require(
                !world.peers(at).any(|peer| peer.leads),
                "a founder leads again beside its successor",
            ),
            Action::FirstWrite => {
                // Of two halves, only the one without the old founder may write.
                let weight =
                    2 * world.cluster_size(at) + usize::from(world.facts.founder == Some(at));
                require(weight > world.members.len(), "a minority accepts the first write")
            }
            _ => Ok(()),
        }
    }

    fn judge_rest(world: &World<Self>, decisions: &[Decision]) -> Result<(), Violation> {
        require(
            world.facts.is_unnoticed || world.leaders() == 1,
            "not exactly one side has a leader",
        )?;
        let works = world.is_one_cluster() && decisions.iter().all(Decision::allows_first_write);
        require(works || !world.is_connected(), "connected writers form no cluster")
    }
}
