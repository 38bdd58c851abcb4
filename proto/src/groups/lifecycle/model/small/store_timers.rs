//! GRP-91: an empty writer waits with the real timers, while a holder's claim changes and time passes.

use alloc::{vec, vec::Vec};
use core::time::Duration;

use super::{
    Mask, Model, Violation, require,
    world::{Action, Member, World, lineage},
};
use crate::{
    groups::lifecycle::{Claim, Decision, Stopwatch, StoreWait, Verdict, View},
    limits,
    time::Instant,
};

/// The timeout, in ticks of [`limits::MEETING`].
const TIMEOUT: u32 = 2;
/// The ticks after which every wait with a timeout is over.
const END: u32 = TIMEOUT * (limits::TICKET_WAITS + 1);
const TIMED: [Claim; 3] =
    [Claim::Unchecked, Claim::LateTicket { is_outnumbered: false }, Claim::Coarse];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct StoreTimers {
    ticks: u32,
    /// The ticks for which the present claim has stood.
    age: u32,
    changes_left: u8,
    claim: Claim,
    verdict: Verdict,
    wait: StoreWait,
    of_node: Stopwatch,
    /// True if the writer's lineage loses to the store's.
    is_marked: bool,
}

impl StoreTimers {
    fn now(&self) -> Instant {
        Instant::ZERO + limits::MEETING * self.ticks
    }

    fn update(&mut self) {
        let timeout: Duration = limits::MEETING * TIMEOUT;
        let now = self.now();
        self.verdict = self.wait.judge(self.claim, &mut self.of_node, timeout, now);
    }
}

impl Model for StoreTimers {
    const NEEDS: &[Mask] =
        &[|view| view.waits.stores = false, |view| view.replica.needs_new_id = false];

    fn initial() -> Vec<World<Self>> {
        let world = |claim| {
            let mut facts = Self {
                ticks: 0,
                age: 0,
                changes_left: 1,
                claim,
                verdict: Verdict::Void,
                wait: StoreWait::default(),
                of_node: Stopwatch::default(),
                is_marked: false,
            };
            facts.update();
            World::new(facts, [Member::empty(0), Member::distant_leader(1, lineage(1), 1)])
        };
        TIMED.into_iter().chain([Claim::Exact, Claim::Deleted]).map(world).collect()
    }

    fn observe(world: &World<Self>, _: usize, view: &mut View) {
        let Self { verdict, is_marked, .. } = world.facts;
        view.waits.stores = verdict == Verdict::Awaited;
        view.replica.needs_new_id = verdict == Verdict::Expired && !is_marked;
    }

    fn events(world: &World<Self>) -> Vec<World<Self>> {
        let facts = world.facts;
        let mut next = vec![];
        if facts.age < END {
            next.push(Self { ticks: facts.ticks + 1, age: facts.age + 1, ..facts });
        }
        if facts.changes_left > 0 {
            let withdrawn = Claim::Withdrawn(facts.now() + limits::STORED_GRACE);
            let claims = TIMED.into_iter().chain([Claim::Exact, withdrawn]);
            next.extend(claims.map(|claim| Self { claim, age: 0, changes_left: 0, ..facts }));
        }
        next.iter_mut().for_each(Self::update);
        next.into_iter().map(|facts| world.with(|it| it.facts = facts)).collect()
    }

    fn judge(world: &mut World<Self>, _: usize, action: Action) -> Result<(), Violation> {
        let Self { claim, ticks, verdict, is_marked, .. } = world.facts;
        if !matches!(action, Action::Start(_) | Action::FirstWrite) {
            return Ok(());
        }
        require(claim != Claim::Exact, "time gives up data that a peer has named")?;
        let is_claimed = TIMED.contains(&claim);
        require(!is_claimed || ticks >= TIMEOUT, "a claim is given up before its timeout")?;
        if action == Action::FirstWrite {
            return require(is_marked || !is_claimed, "a lineage could win against the store");
        }
        world.facts.is_marked = verdict == Verdict::Expired;
        Ok(())
    }

    fn judge_rest(world: &World<Self>, decisions: &[Decision]) -> Result<(), Violation> {
        let Self { claim, age, .. } = world.facts;
        let works = world.members[0].state.leads && decisions[0].allows_first_write();
        require(works || claim == Claim::Exact || age < END, "a doubtful claim blocks for ever")
    }
}
