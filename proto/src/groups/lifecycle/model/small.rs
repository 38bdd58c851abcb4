//! Small models, each of one situation, for the inputs that the large one leaves constant.
//!
//! A model keeps the facts of its situation, derives the members' views from them, and judges the
//! members' actions by them. All orders of actions and events are searched.

mod founding;
mod hidden_data;
mod merging;
mod restores;
mod seeds;
mod store_timers;
mod stranded;
mod survivors;
mod world;

use alloc::{collections::BTreeSet, format, string::String, vec, vec::Vec};
use core::fmt::Debug;

use self::world::{Action, World};
use super::{
    Violation,
    inputs::{Mask, Probe},
};
use crate::groups::lifecycle::{Decision, View};

/// The facts of a situation.
trait Model: Copy + Debug + Ord {
    /// The inputs without which an invariant of this model must fail.
    const NEEDS: &[Mask];

    fn initial() -> Vec<World<Self>>;

    /// Adds what a member knows of the facts to its view.
    fn observe(world: &World<Self>, at: usize, view: &mut View);

    /// Returns the states to which the environment can lead.
    fn events(world: &World<Self>) -> Vec<World<Self>>;

    /// Returns false while timing rules an action out.
    fn allows(&self, _action: Action) -> bool {
        true
    }

    /// Judges an action before it takes effect, and records it in the facts.
    fn judge(world: &mut World<Self>, at: usize, action: Action) -> Result<(), Violation>;

    /// Judges a state that only the environment can change.
    fn judge_rest(world: &World<Self>, decisions: &[Decision]) -> Result<(), Violation>;
}

type Search = fn(&mut Probe) -> Result<(), String>;

const MODELS: [(Search, &[Mask]); 8] = [
    model::<founding::Founding>(),
    model::<hidden_data::HiddenData>(),
    model::<merging::Merging>(),
    model::<restores::Restores>(),
    model::<seeds::Seeds>(),
    model::<store_timers::StoreTimers>(),
    model::<stranded::Stranded>(),
    model::<survivors::Survivors>(),
];

const fn model<M: Model>() -> (Search, &'static [Mask]) {
    (explore::<M>, M::NEEDS)
}

pub(super) fn explore_all(probe: &mut Probe) -> Result<(), String> {
    MODELS.iter().try_for_each(|(search, _)| search(probe))
}

/// Returns the first violation, with the steps that lead to it.
fn explore<M: Model>(probe: &mut Probe) -> Result<(), String> {
    let mut seen = BTreeSet::new();
    let mut stack: Vec<_> = M::initial().into_iter().map(|world| (vec![], world)).collect();
    while let Some((path, mut world)) = stack.pop() {
        world.replicate();
        if !seen.insert(world.clone()) {
            continue;
        }
        let explain = |violation| format!("{violation}: {path:?}\n{world:?}");
        let mut next = Vec::new();
        let decisions: Vec<_> = world.all().map(|at| world.decision(at, probe)).collect();
        for (at, decision) in decisions.iter().enumerate() {
            if let Some(action) = world.action(at, decision).filter(|it| world.facts.allows(*it)) {
                let after = world.after(at, action).map_err(explain)?;
                next.extend((after != world).then_some((Some((at, action)), after)));
            }
        }
        if next.is_empty() {
            M::judge_rest(&world, &decisions).map_err(explain)?;
        }
        next.extend(M::events(&world).into_iter().map(|after| (None, after)));
        for (step, after) in next {
            stack.push(([&path[..], &[(step, after.facts)]].concat(), after));
        }
    }
    Ok(())
}

const fn require(holds: bool, violation: Violation) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(violation) }
}

/// Returns every combination of `N` flags.
fn flags<const N: usize>() -> impl Iterator<Item = [bool; N]> {
    (0..1 << N).map(|bits| core::array::from_fn(|bit| bits >> bit & 1 == 1))
}

#[test]
fn each_small_model_holds_and_fails_without_any_one_of_its_inputs() {
    for (model, (search, needs)) in MODELS.iter().enumerate() {
        search(&mut Probe::default()).unwrap_or_else(|violation| panic!("{violation}"));
        for (input, mask) in needs.iter().enumerate() {
            let result = search(&mut Probe::masking(*mask));
            assert!(
                result.is_err_and(|it| !it.starts_with("livelock")),
                "model {model} holds without its input {input}"
            );
        }
    }
}
