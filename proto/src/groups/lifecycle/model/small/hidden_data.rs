//! GRP-56, GRP-91: an empty writer gets signs of a cluster, before or after its own bootstrap.

use alloc::vec::Vec;

use super::{
    Mask, Model, Violation, flags, require,
    world::{Action, Member, World, lineage},
};
use crate::groups::lifecycle::{Decision, View};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct HiddenData {
    sign: Option<Sign>,
    is_forced: bool,
    /// True once the wait for a store has expired.
    has_given_up: bool,
    /// True if the writer's lineage began after that, and so loses to the store's.
    is_marked: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Sign {
    ExistingNetwork,
    Seeds,
    Search,
    Zone,
    Store,
    Handshake,
    UnstatedFounders,
}

impl Model for HiddenData {
    const NEEDS: &[Mask] = &[
        |view| view.waits.network = false,
        |view| view.waits.seeds = false,
        |view| view.waits.search = false,
        |view| view.waits.zone = false,
        |view| view.waits.unstated_founders = false,
        |view| view.waits.stores = false,
        |view| view.waits.members = false,
        |view| view.census.awaited = 0,
        |view| view.replica.needs_new_id = false,
        |view| view.is_forced = false,
    ];

    fn initial() -> Vec<World<Self>> {
        let worlds = flags().map(|[is_durable]| {
            let facts = Self { sign: Some(Sign::ExistingNetwork), ..Self::default() };
            let mut world =
                World::new(facts, [Member::empty(0), Member::distant_leader(1, lineage(1), 1)]);
            world.members[0].state.is_durable = is_durable;
            world
        });
        worlds.collect()
    }

    fn observe(world: &World<Self>, _: usize, view: &mut View) {
        let Self { sign, is_forced, has_given_up, is_marked } = world.facts;
        view.is_forced = is_forced;
        view.replica.needs_new_id = has_given_up && !is_marked && !view.own.established;
        match sign {
            Some(Sign::ExistingNetwork) => view.waits.network = true,
            Some(Sign::Seeds) => view.waits.seeds = true,
            Some(Sign::Search) => view.waits.search = true,
            Some(Sign::UnstatedFounders) => view.waits.unstated_founders = true,
            Some(Sign::Zone) => view.waits.zone = true,
            Some(Sign::Store) => view.waits.stores = true,
            Some(Sign::Handshake) => {
                view.waits.members = true;
                view.waits.handshakes = true;
                view.census.awaited = 1;
            }
            None => {}
        }
    }

    fn events(world: &World<Self>) -> Vec<World<Self>> {
        let signs = [
            Sign::ExistingNetwork,
            Sign::Seeds,
            Sign::Search,
            Sign::Zone,
            Sign::Store,
            Sign::Handshake,
            Sign::UnstatedFounders,
        ];
        let mut events = signs.map(|sign| world.with(|it| it.facts.sign = Some(sign))).to_vec();
        events.extend([
            world.with(|it| it.facts.has_given_up |= it.facts.sign.take() == Some(Sign::Store)),
            world.with(|it| it.facts.is_forced = it.members[0].state.lineage.is_none()),
            world.with(|it| it.members[1].side = 0),
        ]);
        events
    }

    fn judge(world: &mut World<Self>, at: usize, action: Action) -> Result<(), Violation> {
        let Self { sign, is_forced, has_given_up, is_marked } = world.facts;
        match action {
            Action::Start(_) => {
                world.facts = Self { is_forced: false, is_marked: has_given_up, ..world.facts };
                world.facts.sign.take_if(|_| is_forced);
                let is_renaming = world.members[at].state.leads;
                require(!world.is_connected(), "invariant 2: an empty start beside data")?;
                require(
                    sign.is_none() || is_forced || is_renaming,
                    "a bootstrap despite a sign of data",
                )
            }
            Action::FirstWrite => {
                require(
                    sign.is_none() && !world.is_connected(),
                    "a first write despite a sign of data",
                )?;
                require(is_marked || !has_given_up, "a lineage could win against the store")
            }
            _ => Ok(()),
        }
    }

    fn judge_rest(world: &World<Self>, decisions: &[Decision]) -> Result<(), Violation> {
        if world.is_connected() {
            return require(world.is_one_cluster(), "the writer does not join the data");
        }
        require(!world.facts.is_forced, "`recover` does not end a wait")?;
        let works = world.members[0].state.leads && decisions[0].allows_first_write();
        require(works || world.facts.sign.is_some(), "a wait outlasts its reason")
    }
}
