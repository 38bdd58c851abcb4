//! The tokio runtimes of a world, and which of them have work.

use std::sync::Arc;

use mosaik_proto::{
    internal::sorted::{SortedMap, SortedSet},
    time::Instant,
};
use tokio::runtime::{Handle, RuntimeFlavor};

use super::{
    host::Host,
    panics::{HookUser, Panics, Reporter},
    shared_state::Owner,
    system::ProcessHandle,
    tokio_runtime::{TICK, TokioRuntime, last_tick},
};
use crate::failure::Failure;

/// One runtime for each running program, and one for the test. The default has none.
#[derive(Default)]
pub(super) struct TokioRuntimes {
    runtimes: SortedMap<Owner, TokioRuntime>,
    /// The runtimes that may have tasks or timers. The others cost a step nothing.
    active: SortedSet<Owner>,
    pub(super) panics: Arc<Panics>,
    hook: Option<HookUser>,
    /// The tasks that the runtime around the test had before the simulation.
    outer_tasks: usize,
}

impl TokioRuntimes {
    pub(super) fn enable(&mut self) {
        self.hook = Some(HookUser::new());
        let reporter = Reporter { panics: Arc::clone(&self.panics), host: None };
        self.runtimes.insert(Owner::World, TokioRuntime::new(None, reporter));
        self.outer_tasks = blocked_outer_tasks();
    }

    fn is_enabled(&self) -> bool {
        self.runtimes.contains_key(&Owner::World)
    }

    pub(super) fn start(&mut self, host: &Host, process: &ProcessHandle) {
        if self.is_enabled() {
            let reporter = Reporter { panics: Arc::clone(&self.panics), host: Some(host.id) };
            let process = Some((host.clone(), process.clone()));
            let runtime = TokioRuntime::new(process, reporter);
            self.runtimes.insert(Owner::Host(host.id), runtime);
        }
    }

    /// Drops a runtime with its tasks.
    pub(super) fn end(&mut self, owner: Owner) {
        self.active.remove(&owner);
        self.runtimes.remove(&owner);
    }

    /// Lends out the runtime for the tasks of `owner`, if they have one.
    pub(super) fn with<R>(
        &mut self,
        owner: Owner,
        work: impl FnOnce(Option<&mut TokioRuntime>) -> R,
    ) -> R {
        let owner = if let Owner::Node(node) = owner { Owner::Host(node.host) } else { owner };
        let Some(runtime) = self.runtimes.get_mut(&owner) else { return work(None) };
        let output = work(Some(runtime));
        if runtime.is_active() {
            self.active.insert(owner);
        }
        output
    }

    /// See [`TokioRuntime::enter`].
    pub(super) fn enter<R>(&mut self, owner: Owner, now: Instant, work: impl FnOnce() -> R) -> R {
        self.with(owner, |runtime| match runtime {
            Some(runtime) => runtime.enter(now, work),
            None => work(),
        })
    }

    pub(super) fn are_inactive(&self) -> bool {
        self.active.is_empty()
    }

    pub(super) fn ready(&self) -> impl Iterator<Item = Owner> {
        self.active.iter().copied().filter(|owner| self.runtimes[owner].is_ready())
    }

    /// Returns the time of the next [`tick`](Self::tick).
    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        let needs_ticks = self.active.iter().any(|owner| self.runtimes[owner].needs_ticks());
        needs_ticks.then(|| last_tick(now) + TICK)
    }

    pub(super) fn tick(&mut self, now: Instant) {
        self.active.retain(|owner| {
            let Some(runtime) = self.runtimes.get_mut(owner) else { return false };
            runtime.tick(now);
            runtime.is_active()
        });
    }

    /// Looks for the tasks that were spawned from outside the simulation.
    pub(super) fn find_tasks(&mut self) -> Result<(), Failure> {
        let active = self.runtimes.iter().filter(|(_, runtime)| runtime.is_active());
        self.active.extend(active.map(|(owner, _)| *owner));
        if self.is_enabled() && blocked_outer_tasks() > self.outer_tasks {
            let what = "a task cannot run, because it was spawned on the test's own tokio runtime, \
                        which the simulation blocks. Spawn it in a program, or inside `Cluster::wait`";
            return Err(Failure::Liveness(what.into()));
        }
        Ok(())
    }
}

/// Counts the tasks of the runtime around the test, unless it has other threads for them.
fn blocked_outer_tasks() -> usize {
    let outer = Handle::try_current().ok();
    let blocked = outer.filter(|outer| outer.runtime_flavor() == RuntimeFlavor::CurrentThread);
    blocked.map_or(0, |outer| outer.metrics().num_alive_tasks())
}
