//! The controls of a world for TCP, and for firewalls that drop UDP.

use super::World;
use crate::{
    executor::{
        tcp::TcpFault,
        udp_limit::{Firewall, UdpLimit},
    },
    net::HostId,
};

impl World {
    /// Lets the nodes that start from now on and [use QUIC](Self::speak_quic) move bulk data to
    /// TCP, as real nodes do. Their TCP listeners and seeds work without this.
    pub fn enable_tcp(&mut self) {
        self.kernel.with(|state| state.tcp.carries_bulk = true);
    }

    /// Injects a fault into TCP.
    pub fn inject_tcp(&mut self, fault: TcpFault) {
        self.kernel.with(|state| {
            state.trace.note(state.now, format_args!("TCP: {fault:?}"));
            state.note_fault(state.now);
            state.wakes.extend(state.tcp.inject(fault));
        });
    }

    /// Sets whether all UDP packets to and from a host are dropped.
    ///
    /// # Panics
    /// Panics if [`speak_quic`](Self::speak_quic) has not been called.
    pub fn block_udp(&mut self, host: HostId, blocked: bool) {
        self.kernel.with(|state| {
            if state.hosts[host.0].alive {
                state.note_fault(state.now);
            }
            let packets = state.packets();
            packets.blocked.retain(|other| *other != host);
            packets.blocked.extend(blocked.then_some(host));
        });
    }

    /// Sets or removes a limit on the UDP packets that reach a host.
    ///
    /// # Panics
    /// Panics if [`speak_quic`](Self::speak_quic) has not been called.
    pub fn limit_udp(&mut self, host: HostId, limit: Option<UdpLimit>) {
        self.kernel.with(|state| {
            if state.hosts[host.0].alive {
                state.note_fault(state.now);
            }
            let limited = &mut state.packets().limited;
            limited.remove(&host);
            limited.extend(limit.map(|limit| (host, Firewall::new(limit))));
        });
    }

    /// Returns the number of TCP listeners and ends of connections on all hosts.
    #[must_use]
    pub fn tcp_sockets(&self) -> usize {
        self.kernel.with(|state| state.tcp.sockets())
    }

    /// Returns the bytes that all TCP connections have delivered.
    #[must_use]
    pub fn tcp_bytes(&self) -> u64 {
        self.kernel.with(|state| state.tcp.delivered)
    }

    /// Returns the bytes that a host has written to TCP connections, without TCP and IP headers.
    #[must_use]
    pub fn tcp_bytes_of(&self, host: HostId) -> u64 {
        self.kernel.with(|state| state.tcp.sent.get(&host).copied().unwrap_or(0))
    }
}
