//! Stalls of nodes, and the end of faults on some hosts.

use std::time::Duration;

use super::World;
use crate::{executor::shared_state::Due, net::HostId};

impl World {
    /// Stops the tasks of a host's node for this long, including its blocking work, while those of
    /// the program keep running. That happens when an application starves the node's executor.
    pub fn stall_node(&mut self, host: HostId, time: Duration) {
        self.kernel.with(|state| {
            state.trace.note(state.now, format_args!("the node of {host} stalls for {time:?}"));
            state.note_fault(state.now + time);
            let until = &mut state.hosts[host.0].stalled_until;
            *until = (*until).max(state.now + time);
            state.queue.push(*until, Due::Thaw);
        });
    }

    /// Ends the cuts among these hosts, and their freezes, stalls, pauses and disk faults. It also
    /// ends packet loss and dial failures, which concern all hosts.
    ///
    /// Unlike [`Fault::Calm`](crate::Fault::Calm), it leaves other hosts as they are and starts no
    /// program. Neither ends scheduled faults, [slowdowns](Self::slow_down) or firewalls.
    pub fn heal(&mut self, hosts: &[HostId]) {
        self.kernel.with(|state| {
            state.trace.note(state.now, format_args!("heal {hosts:?}"));
            state.heal(hosts);
            state.note_fault(state.now);
        });
        self.thaw();
    }

    /// Wakes the ready tasks whose freeze or stall has ended.
    pub(super) fn thaw(&mut self) {
        self.frozen.retain(|id| {
            let Some(task) = self.tasks.get(id) else { return false };
            let is_suspended = self.kernel.with(|state| state.is_suspended(task.owner));
            if !is_suspended {
                // The task was taken from the queue and has not run, so it is woken again.
                task.wakeup.answer();
                task.wakeup.ring();
            }
            is_suspended
        });
    }
}
