//! Tells whether faults may explain what a program does.

use mosaik_proto::time::Instant;

use super::World;
use crate::{
    level2::{shared_state::State, volume::Volume},
    world::Fault,
};

impl World {
    /// Returns true if a fault is in effect now, or was at some moment from `since` on.
    pub(crate) fn had_faults(&self, since: Instant) -> bool {
        let is_limited = |host| Volume::of(&self.kernel, host).lock().capacity.is_some();
        let is_cut = |from| self.hosts().any(|to| self.kernel.read(|it| it.net.is_cut(from, to)));
        self.hosts().any(|host| is_limited(host) || is_cut(host))
            || self.kernel.read(|state| {
                state.last_fault >= Some(since) || has_lossy_network(state) || has_bad_disk(state)
            })
    }

    pub(super) fn note_fault(&self, fault: &Fault) {
        let until = match fault {
            Fault::Start(_) | Fault::Shutdown(_) => return,
            Fault::Freeze(_, time) | Fault::Pause(_, time) => self.now() + *time,
            _ => self.now(),
        };
        self.kernel.with(|state| state.note_fault(until));
    }
}

fn has_lossy_network(state: &State) -> bool {
    state.net.options.loss_ppm > 0
        || state.net.options.dial_failure_ppm > 0
        || state.tcp.has_firewall
        || state.tcp.black_hole.is_some()
        || state.packets.as_ref().is_some_and(|it| !it.limited.is_empty() || !it.blocked.is_empty())
}

fn has_bad_disk(state: &State) -> bool {
    let mut devices = state.hosts.iter().map(|host| &host.device);
    devices.any(|device| device.error().is_some() || !(device.latency + device.throttle).is_zero())
}
