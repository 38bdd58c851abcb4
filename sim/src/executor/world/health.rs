//! Tells whether faults may explain what a program does.

use mosaik_proto::time::Instant;

use super::World;
use crate::{
    executor::{shared_state::State, volume::Volume},
    world::Fault,
};

impl World {
    /// Returns true if a fault is in effect now, or was at some moment from `since` on. A firewall
    /// for UDP counts only when it changes.
    pub(crate) fn had_faults(&self, since: Instant) -> bool {
        let is_limited = |host| Volume::of(&self.kernel, host).lock().capacity.is_some();
        let is_cut = |from| self.hosts().any(|to| self.kernel.read(|it| it.net.is_cut(from, to)));
        self.hosts().any(|host| is_limited(host) || is_cut(host))
            || self.kernel.read(|state| {
                state.last_fault >= Some(since) || has_lossy_network(state) || has_bad_disk(state)
            })
    }

    /// Returns true if a firewall drops or limits the UDP packets of a host.
    pub(crate) fn restricts_udp(&self) -> bool {
        self.kernel.read(|state| {
            let packets = state.packets.as_ref();
            packets.is_some_and(|it| !it.limited.is_empty() || !it.blocked.is_empty())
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
}

fn has_bad_disk(state: &State) -> bool {
    let mut devices = state.hosts.iter().map(|host| &host.device);
    devices.any(|device| device.error().is_some() || !(device.latency + device.throttle).is_zero())
}
