//! Records the senders of packets that were meant for an earlier process on this port (DISC-57).

use std::net::SocketAddr;

use mosaik_proto::limits;

/// The first [`limits::STRAYS`] addresses that sent packets meant for an earlier process. Each is
/// reported once.
#[derive(Default)]
pub(in crate::transport::quic) struct StalePacketSources {
    sources: Vec<SocketAddr>,
    reported: usize,
}

impl StalePacketSources {
    /// Records a sender. The port of a TCP connection says nothing about it, and is reported as zero.
    pub(in crate::transport::quic) fn note(&mut self, mut source: SocketAddr, is_tcp: bool) {
        if is_tcp {
            source.set_port(0);
        }
        if self.sources.len() < limits::STRAYS && !self.sources.contains(&source) {
            self.sources.push(source);
        }
    }

    /// Returns the next sender address that has not been reported to the node yet.
    pub(in crate::transport::quic) fn take(&mut self) -> Option<SocketAddr> {
        self.sources.get(self.reported).copied().inspect(|_| self.reported += 1)
    }
}
