//! What only the simulation knows, for the oracles of the presets.

use mosaik_proto::PeerId;

use super::{Host, World};
use crate::net::HostId;

impl World {
    pub(crate) fn is_cut(&self, from: HostId, to: HostId) -> bool {
        self.kernel().read(|state| state.net.is_cut(from, to))
    }
}

impl Host {
    pub(crate) fn speaks_quic(&self) -> bool {
        self.kernel.read(|state| state.packets.is_some())
    }

    pub(crate) fn has_had_disk_errors(&self) -> bool {
        self.kernel.read(|state| state.hosts[self.id.0].device.has_failed)
    }

    /// Returns how far the core of `consumer` has received the items of a producer.
    pub(crate) fn items_received(&self, consumer: PeerId, producer: u64) -> u64 {
        self.kernel.read(|state| {
            let at = state.hosts.iter().position(|host| host.key.public() == consumer);
            at.map_or(0, |at| state.checkers.order.received(HostId(at), producer))
        })
    }
}
