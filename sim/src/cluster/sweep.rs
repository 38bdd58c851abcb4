//! Runs a test for many seeds.

use std::{env, thread};

use super::plan::Plan;
use crate::failure::Failure;

/// Runs `test` for each seed.
///
/// | variable | effect |
/// |---|---|
/// | `MOSAIK_SIM_SEED=7` | runs only this seed |
/// | `MOSAIK_SIM_KEEP=2,5` | leaves out the other entries of its [`Plan`] |
/// | `MOSAIK_SIM_TRACE=1` | prints every event and action to stderr |
///
/// # Panics
/// Panics at the first seed that fails, after shrinking its plan. The message has the failure, the
/// plan, and the command that replays it. Also panics if a variable is malformed.
#[track_caller]
pub fn sweep<T>(seeds: impl IntoIterator<Item = u64>, test: impl Fn(u64) -> Result<T, Failure>) {
    let only = variable("MOSAIK_SIM_SEED", |text| text.parse().map_err(|_| "not a number".into()));
    let kept = variable("MOSAIK_SIM_KEEP", Plan::parse_kept);
    let seeds: Box<dyn Iterator<Item = u64>> = match only {
        Some(seed) => Box::new([seed].into_iter()),
        None => Box::new(seeds.into_iter()),
    };
    for seed in seeds {
        let (result, plan) = Plan::record(kept.clone(), || test(seed));
        let Err(failure) = result else { continue };
        let (failure, plan) = match kept {
            Some(_) => (failure, plan),
            None => plan.shrink(failure, || test(seed)),
        };
        // The test harness names each thread after its test.
        let thread = thread::current();
        let name = thread.name().filter(|name| *name != "main").unwrap_or_default();
        let kept = plan.kept_list();
        let profile = if cfg!(debug_assertions) { "" } else { "--release " };
        panic!(
            "seed {seed}: {failure}\nplan:\n{plan}\
             replay: MOSAIK_SIM_SEED={seed} MOSAIK_SIM_KEEP={kept} cargo test {profile}{name}"
        );
    }
}

/// Returns true if `MOSAIK_SIM_TRACE` asks for the trace.
pub(super) fn is_traced() -> bool {
    env::var("MOSAIK_SIM_TRACE").is_ok_and(|value| !matches!(value.trim(), "" | "0"))
}

#[track_caller]
fn variable<T>(name: &str, parse: impl Fn(&str) -> Result<T, String>) -> Option<T> {
    let text = env::var(name).ok()?;
    match parse(text.trim()) {
        Ok(value) => Some(value),
        Err(why) => panic!("invalid {name}={text:?}: {why}"),
    }
}
