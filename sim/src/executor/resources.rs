//! Support for tests that measure the resources of nodes.

use super::World;

impl World {
    /// Stops tracing and checking the events and actions of nodes that start from now on. The
    /// checkers keep a history, which a measurement of the heap would count.
    pub fn stop_observing(&mut self) {
        self.kernel().with(|state| state.observes = false);
    }

    /// Returns the number of timers, dials, links and channels that all hosts have open. It leaves
    /// out those of real QUIC.
    #[must_use]
    pub fn handles(&self) -> usize {
        self.kernel().with(|state| {
            let ports = state.hosts.iter().filter_map(|host| host.port.as_ref());
            let open = ports.map(|port| port.dials.len() + port.links.len() + port.channels.len());
            state.timers.len() + open.sum::<usize>()
        })
    }
}
