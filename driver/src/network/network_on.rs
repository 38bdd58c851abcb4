//! The handle of a node whose type names its async runtime.

use std::marker::PhantomData;

use super::Network;

/// A running node with the constructors for one async runtime.
///
/// It dereferences to the runtime-independent [`Network`], which has the node's methods. Take
/// `&Network` in code that should work on any runtime. Clones refer to the same node, which shuts
/// down when the last one is dropped.
#[derive(derive_more::Debug, derive_more::Deref)]
#[debug("{network:?}")]
pub struct NetworkOn<L> {
    #[deref]
    network: Network,
    launched: PhantomData<fn() -> L>,
}

impl<L> NetworkOn<L> {
    pub(crate) const fn new_running(network: Network) -> Self {
        Self { network, launched: PhantomData }
    }
}

impl Network {
    /// Returns a handle of this node that has the `Network` type of any runtime, for example to pass
    /// a simulated node to a function that takes a `mosaik::Network`. The node stays on its runtime.
    #[must_use]
    pub fn cast<L>(&self) -> NetworkOn<L> {
        NetworkOn::new_running(self.clone())
    }
}

impl<L> Clone for NetworkOn<L> {
    fn clone(&self) -> Self {
        Self::new_running(self.network.clone())
    }
}

impl<L> AsRef<Network> for NetworkOn<L> {
    fn as_ref(&self) -> &Network {
        &self.network
    }
}
