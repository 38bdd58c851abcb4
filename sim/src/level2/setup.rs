//! The set-up and shutdown steps that the predefined simulations share.

use std::{sync::Arc, time::Duration};

use mosaik_proto::{rng::Rng, time::Instant};

use super::{Failure, Fault, Host, World};
use crate::swarm::Swarm;

impl World {
    /// Adds `count` hosts that run the same program on shared state.
    pub(super) fn spawn_nodes<S: 'static, F: Future<Output = ()> + Send + 'static>(
        &mut self,
        role: &str,
        count: usize,
        state: &Arc<S>,
        program: impl Fn(Host, Arc<S>) -> F + Copy + 'static,
    ) {
        for number in 0..count {
            let state = Arc::clone(state);
            self.spawn_node(&format!("{role} {number}"), move |host| program(host, state.clone()));
        }
    }

    /// Injects random faults on all hosts from `start` on, and runs until they end at `end`.
    pub(super) fn run_faults(
        &mut self,
        swarm: Swarm,
        rng: &mut Rng,
        start: Duration,
        end: Instant,
    ) -> Result<(), Failure> {
        let hosts: Vec<_> = self.hosts().collect();
        let faults = swarm.plan(rng, &hosts, Instant::ZERO + start, end);
        faults.into_iter().for_each(|(at, fault)| self.schedule(at, fault));
        self.run_until(end)
    }

    /// Shuts all programs down gracefully, and checks that they and their tasks stop in time.
    pub(super) fn shut_down(&mut self, timeout: Duration) -> Result<(), Failure> {
        self.hosts().for_each(|host| self.inject(Fault::Shutdown(host)));
        let stopped = |world: &Self| match world.hosts().find(|host| world.is_running(*host)) {
            Some(host) => Err(format!("{host} is still running after the shutdown timeout")),
            None => Ok(()),
        };
        self.run_until_holds(self.now() + timeout, stopped)?;
        self.run_for(timeout)
    }
}
