//! Sources of packets that were meant for an earlier process on this port (DISC-57).

use std::net::SocketAddr;

use mosaik_proto::limits;

/// The first [`limits::STRAYS`] sources. Each is reported once.
#[derive(Default)]
pub(in crate::quic) struct Strays {
    sources: Vec<SocketAddr>,
    reported: usize,
}

impl Strays {
    pub(in crate::quic) fn note(&mut self, source: SocketAddr) {
        if self.sources.len() < limits::STRAYS && !self.sources.contains(&source) {
            self.sources.push(source);
        }
    }

    /// The next source that has not been reported.
    pub(in crate::quic) fn take(&mut self) -> Option<SocketAddr> {
        self.sources.get(self.reported).copied().inspect(|_| self.reported += 1)
    }
}
