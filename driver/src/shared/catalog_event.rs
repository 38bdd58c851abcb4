//! Events that report changes to the peer catalog.

use std::fmt;

use mosaik_proto::{PeerId, Short, discovery::PeerEntry};

/// A change to the peer catalog.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A peer was discovered, or has returned after it departed.
    PeerDiscovered(PeerEntry),
    /// The content of a peer's entry changed.
    PeerUpdated(PeerEntry),
    /// A peer shut down, was detected as failed, or was purged.
    PeerDeparted(PeerId),
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::PeerDiscovered(entry) => write!(f, "discovered {}", Short(entry)),
            Self::PeerUpdated(entry) => write!(f, "updated {}", Short(entry)),
            Self::PeerDeparted(peer) => write!(f, "departed {}", Short(peer)),
        }
    }
}
