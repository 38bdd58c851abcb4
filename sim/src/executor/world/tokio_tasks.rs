//! Schedules the tokio runtimes of processes among the world's own tasks and events.
//!
//! Nothing here draws a random number or changes the trace unless a program uses tokio.

use std::task::{Context, Poll};

use mosaik_proto::time::Instant;

use super::{Running, World};
use crate::executor::{host::Host, shared_state::Owner};

impl World {
    /// Gives the test and each program that starts from now on a tokio runtime, and fails the run at
    /// their first panic, even if it is caught.
    pub(crate) fn enable_tokio(&mut self) {
        self.tokio.enable();
    }

    pub(crate) fn allow_panics(&self, text: String) {
        self.tokio.panics.allow(text);
    }

    pub(crate) fn allow_panics_in_access_checks(&self) {
        self.tokio.panics.allow_in_access_checks();
    }

    /// Runs code of the test in its simulated runtime, and then the tasks that it has spawned.
    pub(crate) fn enter_test<R>(&mut self, work: impl FnOnce() -> R) -> R {
        let mut work = Some(work);
        let mut output = None;
        self.run_as_test(&mut || output = work.take().map(|work| work()));
        output.expect("the closure has returned")
    }

    /// Not generic, because each closure of a test would compile tokio's entry code again.
    fn run_as_test(&mut self, work: &mut dyn FnMut()) {
        let now = self.now();
        self.tokio.with(Owner::World, |runtime| {
            let Some(runtime) = runtime else { return work() };
            runtime.enter_async(now, work);
            if runtime.is_ready() {
                runtime.turn(now);
            }
        });
    }

    /// Polls a task in the context of its host and runtime.
    pub(super) fn poll_in_context(&mut self, running: &mut Running) -> Poll<()> {
        let now = self.now();
        let waker = running.wakeup.waker();
        let host = running.owner.host().map(|host| self.host(host));
        self.tokio.with(running.owner, |runtime| {
            let poll = || running.task.as_mut().poll(&mut Context::from_waker(&waker));
            match runtime {
                None => Host::enter(host, poll),
                Some(runtime) if !running.is_application => {
                    runtime.enter(now, || Host::enter(host, poll))
                }
                Some(runtime) => runtime.poll(now, &mut running.task, waker),
            }
        })
    }

    /// Gives a turn to a runtime that is ready, with a chance of `ppm`. Returns true if it did.
    pub(super) fn turn_tokio(&mut self, ppm: u32) -> bool {
        if self.tokio.are_inactive() {
            return false;
        }
        let can_run = |owner: &Owner| !self.kernel.read(|state| state.is_suspended(*owner));
        let ready: Vec<_> = self.tokio.ready().filter(can_run).collect();
        if ready.is_empty() || !self.tokio_scheduler.chance(ppm) {
            return false;
        }
        let owner = ready[self.tokio_scheduler.below(ready.len() as u64) as usize];
        let now = self.now();
        self.tokio.with(owner, |runtime| runtime.expect("it is ready").turn(now));
        self.count_poll("tokio::spawn");
        true
    }

    /// Moves to the next tick of tokio's timers, unless `until` or an event comes first. Returns true
    /// if it did.
    pub(super) fn tick_tokio(&mut self, until: Instant) -> bool {
        let Some(at) = self.tokio.deadline(self.now()) else { return false };
        let next_event = self.kernel.read(|state| state.queue.next_at());
        if at > until || next_event.is_some_and(|event| event < at) {
            return false;
        }
        self.kernel.with(|state| state.now = at);
        self.polls_at_once = 0;
        self.tokio.tick(at);
        true
    }
}
