//! Bonds: this node's authenticated connections to the other members of a group.

use std::{
    collections::BTreeSet,
    fmt,
    sync::{Arc, Mutex},
};

use mosaik_proto::{PeerId, discovery::SignedPeerEntry};

use super::{member::view::Published, wait_conditions::GroupFuture};
use crate::{shared::Shared, sync::watch::lock};

/// A live view of the group members that this node has a [`Bond`] (an authenticated connection)
/// with.
#[derive(Clone)]
pub struct Bonds {
    published: Arc<Published>,
    shared: Arc<Shared>,
    /// The bonded peers when this view was last read, for [`changed`](Self::changed).
    seen: Arc<Mutex<BTreeSet<PeerId>>>,
}

impl Bonds {
    pub(crate) fn new(published: Arc<Published>, shared: Arc<Shared>) -> Self {
        let bonds = Self { published, shared, seen: Arc::default() };
        bonds.current_peers();
        bonds
    }

    fn current_peers(&self) -> BTreeSet<PeerId> {
        let now = self.published.view.read(|view| view.status.bonds.clone());
        lock(&self.seen).clone_from(&now);
        now
    }

    /// Returns the number of connected members, not counting this node.
    #[must_use]
    pub fn len(&self) -> usize {
        self.current_peers().len()
    }

    /// Returns true if no other member is connected.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns true if `peer` is a connected member.
    #[must_use]
    pub fn contains_peer(&self, peer: &PeerId) -> bool {
        self.current_peers().contains(peer)
    }

    /// Returns the bond with `peer`, if it is a connected member.
    #[must_use]
    pub fn get(&self, peer: &PeerId) -> Option<Bond> {
        self.iter().find(|bond| bond.peer.id() == *peer)
    }

    /// Iterates over the current bonds, ordered by peer id.
    pub fn iter(&self) -> impl Iterator<Item = Bond> + use<> {
        let catalog = self.shared.catalog.snapshot();
        let published = Arc::clone(&self.published);
        self.current_peers().into_iter().filter_map(move |peer| {
            let peer = catalog.get_signed(&peer)?.clone();
            Some(Bond { peer, published: Arc::clone(&published) })
        })
    }

    /// Resolves when the set of connected members differs from when this view was last read. Cancel
    /// safe.
    pub fn changed(&self) -> GroupFuture<()> {
        let (published, seen) = (Arc::clone(&self.published), Arc::clone(&self.seen));
        Box::pin(async move {
            published
                .view
                .until(|view| {
                    let seen = &mut *lock(&seen);
                    let changed = *seen != view.status.bonds;
                    seen.clone_from(&view.status.bonds);
                    changed.then_some(())
                })
                .await;
        })
    }
}

impl fmt::Debug for Bonds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.published.view.read(|view| view.status.bonds.clone())).finish()
    }
}

/// An authenticated connection to another member of the group.
#[derive(Clone, derive_more::Debug)]
#[debug("Bond({:?})", peer.id())]
pub struct Bond {
    peer: SignedPeerEntry,
    published: Arc<Published>,
}

impl Bond {
    /// Returns the other member's signed discovery record, as of when this value was created.
    #[must_use]
    pub const fn peer(&self) -> &SignedPeerEntry {
        &self.peer
    }

    /// Returns true if the member is disconnected or this node has left the group.
    #[must_use]
    pub fn is_terminated(&self) -> bool {
        let peer = self.peer.id();
        self.published.view.read(|view| view.closed || !view.status.bonds.contains(&peer))
    }

    /// Resolves when the member is disconnected or this node has left the group. Cancel safe.
    pub fn terminated(&self) -> GroupFuture<()> {
        let (published, peer) = (Arc::clone(&self.published), self.peer.id());
        Box::pin(async move {
            published.budget.proceed_if_stopping().await;
            published
                .view
                .until(|view| (view.closed || !view.status.bonds.contains(&peer)).then_some(()))
                .await;
        })
    }
}

impl fmt::Display for Bond {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Bond({})", self.peer.id())
    }
}
