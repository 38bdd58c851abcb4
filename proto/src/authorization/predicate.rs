//! Predicates that select peers.

use alloc::sync::Arc;

use crate::discovery::PeerInfo;

type Test = Arc<dyn Fn(&PeerInfo) -> bool + Send + Sync>;

/// A predicate that selects peers.
///
/// It is evaluated when a peer's record changes and once a second, so it may depend on the
/// application's state. It runs in the event loop, so it must be fast and must not block.
#[derive(Clone, derive_more::Debug)]
#[debug("Predicate")]
pub struct Predicate(Option<Test>);

impl Predicate {
    /// Creates a predicate from a function.
    pub fn new(accepts: impl Fn(&PeerInfo) -> bool + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(accepts)))
    }

    /// Returns a predicate that accepts every peer.
    #[must_use]
    pub const fn everybody() -> Self {
        Self(None)
    }

    /// Returns a predicate that requires both `self` and `other`, evaluated in that order.
    #[must_use]
    pub fn and(self, other: impl Fn(&PeerInfo) -> bool + Send + Sync + 'static) -> Self {
        Self::new(move |peer| self.accepts(peer) && other(peer))
    }

    /// Returns `true` if the predicate accepts this peer.
    #[must_use]
    pub fn accepts(&self, peer: &PeerInfo) -> bool {
        self.0.as_ref().is_none_or(|test| test(peer))
    }

    /// Returns `true` unless this is [`everybody`](Self::everybody).
    pub(crate) const fn can_refuse(&self) -> bool {
        self.0.is_some()
    }
}
