//! The volumes of hosts, commands that run on them, and the ways in which processes end.

use std::{
    future::Future,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use super::World;
use crate::{
    executor::{host::Host, process::SimProcess, shared_state::Owner, volume::Volume},
    failure::Failure,
    net::HostId,
};

/// The time after which [`World::run_on`] gives up.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(600);

impl World {
    /// Returns the simulated file system of a host.
    ///
    /// From this call on, or from when the host first builds a node with a data directory, mosaik
    /// uses this volume for all paths on the host, the host's wall clock for tickets, and the seed
    /// for random ids. A program's own calls of `std::fs` still use the real file system.
    pub fn volume(&self, host: HostId) -> Volume {
        self.kernel.read(|state| state.hosts[host.0].system.simulate());
        Volume::of(&self.kernel, host)
    }

    /// Kills the process of a host's program, as `SIGKILL` does. Unlike in a power loss
    /// ([`Fault::Crash`](crate::Fault::Crash)), the host's [`Volume`] keeps unsynced data, and its
    /// commands continue.
    pub fn kill(&mut self, host: HostId) {
        self.kernel.with(|state| state.note_fault(state.now));
        self.kill_overdue(host);
    }

    /// Kills a process that has not stopped in time, which does not count as a fault.
    pub(crate) fn kill_overdue(&mut self, host: HostId) {
        self.kernel.with(|state| state.trace.note(state.now, format_args!("{host} is killed")));
        self.crash(host);
    }

    /// Starts `command` as a separate process on the [`Volume`] of a host, whether or not the host's
    /// program runs. A power loss drops the command, and a freeze suspends it.
    pub fn spawn_on(&mut self, host: HostId, command: impl Future<Output = ()> + Send + 'static) {
        self.volume(host);
        SimProcess::start_command(&self.host(host), command);
    }

    /// Starts `command` as [`spawn_on`](Self::spawn_on) does, and runs the simulation until it ends.
    ///
    /// # Errors
    /// Returns a checker's failure, or [`Failure::Liveness`] if the host loses power first or the
    /// command takes more than ten minutes.
    pub fn run_on<T: Send + 'static>(
        &mut self,
        host: HostId,
        command: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, Failure> {
        let slot = Arc::new(Mutex::new(None));
        let result = Arc::clone(&slot);
        self.spawn_on(host, async move {
            let value = command.await;
            *result.lock().unwrap_or_else(PoisonError::into_inner) = Some(value);
        });
        let limit = self.now() + COMMAND_TIMEOUT;
        while Arc::strong_count(&slot) > 1 {
            if !self.step(limit)? {
                let what = format!("by {limit:?}: a command on {host} did not end");
                return Err(Failure::Liveness(what));
            }
        }
        let value = slot.lock().unwrap_or_else(PoisonError::into_inner).take();
        value.ok_or_else(|| Failure::Liveness(format!("{host} lost power during a command")))
    }

    /// Ends a program that has returned. As on a real runtime, its event loops are dropped while
    /// they can still send (NODE-05).
    pub(super) fn exit(&mut self, host: HostId) {
        // The modelled transport sends no farewell.
        if self.kernel.read(|state| state.packets.is_none()) {
            return self.crash(host);
        }
        self.adopt();
        self.kernel.with(|state| state.hosts[host.0].is_exiting = true);
        let loops = self.tasks.extract_if(|_, task| {
            task.owner.host() == Some(host) && task.name.ends_with("::LoopTask")
        });
        let loops: Vec<_> = loops.collect();
        self.drop_tasks(Owner::Host(host), loops);
        self.kernel.with(|state| state.hosts[host.0].is_exiting = false);
        self.crash(host);
    }

    /// Ends all processes of a host, and loses some of what they have not synced.
    pub(super) fn cut_power(&mut self, host: HostId) {
        self.kernel.with(|state| state.hosts[host.0].system.lose_power());
        self.adopt();
        let commands = self.tasks.extract_if(|_, task| task.owner == Owner::Command(host));
        let commands: Vec<_> = commands.collect();
        Host::enter(None, || drop(commands));
        self.crash(host);
    }
}
