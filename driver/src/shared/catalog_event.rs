//! Events that report changes to the peer catalog.

use mosaik_proto::{PeerId, Short, discovery::PeerEntry};

/// A change to the peer catalog.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
pub enum Event {
    /// A peer was discovered, or has returned after it departed.
    #[display("discovered {}", Short(_0))]
    PeerDiscovered(PeerEntry),
    /// The content of a peer's entry changed.
    #[display("updated {}", Short(_0))]
    PeerUpdated(PeerEntry),
    /// A peer shut down, was detected as failed, or was purged.
    #[display("departed {}", Short(_0))]
    PeerDeparted(PeerId),
}
