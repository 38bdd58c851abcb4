//! Keeps the state of a collection that a reset has replaced, for its reads (COL-54).

use std::sync::Arc;

use mosaik_proto::groups::Blocked;

use super::{environment::Environment, erased::ErasedMachine, machine_lock::MachineLock};
use crate::{
    groups::member::view::{Load, View},
    sync::watch::lock,
};

/// Keeps the state that a reset has replaced for reads, until the new one is loaded.
pub(super) fn keep(
    machines: &Arc<MachineLock<dyn ErasedMachine>>,
    last: Box<dyn ErasedMachine>,
    env: &Environment,
) {
    *lock(&machines.last) = Some(last.into());
    let (machines, published) = (Arc::clone(machines), Arc::clone(&env.published));
    let background = env.background.clone();
    env.background.spawn(async move {
        let is_needed = |view: &mut View| {
            // The new state would never be loaded if it does not fit beside the last one.
            view.has_loaded &= view.status.blocked != Some(Blocked::MemoryFull);
            let is_needed = view.has_loaded && view.load != Load::Done && !view.deleted;
            (!is_needed || view.closed).then_some(is_needed)
        };
        if !published.view.until(is_needed).await {
            let last = lock(&machines.last).take();
            background.run(move || drop(last));
        }
    });
}
