//! What the discovery records say about who serves a name.

use std::time::Duration;

use mosaik_collections::Admin;
use mosaik_driver::{LocalNode, Network, discovery::Discovery};
use mosaik_proto::{PeerId, discovery::PeerEntry, ids::FunctionId, tickets::Zone};

use crate::{
    wait::{SECOND, before},
    wire::{EXISTS, Function},
};

/// How long a node may take to open a name that it has created.
const OPEN_TIME: Duration = Duration::from_secs(10);

pub(super) struct Members {
    discovery: Discovery,
    store: Admin,
    zone: Option<Zone>,
    clock: LocalNode,
}

impl Members {
    pub(super) fn new(network: &Network, store: Admin, zone: Option<Zone>) -> Self {
        Self { discovery: network.discovery().clone(), store, zone, clock: network.local().clone() }
    }

    /// Returns true if a node that has no created names serves this one.
    pub(super) fn is_served_by_others(&self, name: &str) -> bool {
        let catalog = self.discovery.catalog();
        catalog.iter().any(|peer| self.serves(peer, name) && !peer.serves(&self.id(EXISTS)))
    }

    /// Waits until this node serves a name or has withdrawn it, and briefly for the members that it
    /// is connected to. Returns false if this node has not.
    pub(super) async fn wait_until_served(&self, name: &str, is_served: bool) -> bool {
        let own = self.wait_for(name, is_served, |peer| peer == self.clock.id());
        if before(self.clock.sleep(OPEN_TIME), own).await.is_none() {
            return false;
        }
        let status = self.store.status();
        let others = self.wait_for(name, is_served, |peer| status.bonds.contains(&peer));
        // A member that is slow or lost must not hold up the others. Its clients wait for it.
        before(self.clock.sleep(SECOND), others).await;
        true
    }

    async fn wait_for(&self, name: &str, is_served: bool, counts: impl Fn(PeerId) -> bool) {
        let exists = self.id(EXISTS);
        let is_behind = |peer: &PeerEntry| {
            counts(peer.id()) && peer.serves(&exists) && self.serves(peer, name) != is_served
        };
        let mut changes = self.discovery.catalog_watch();
        while self.discovery.catalog().iter().any(is_behind) && changes.changed().await.is_ok() {}
    }

    fn serves(&self, peer: &PeerEntry, name: &str) -> bool {
        let functions = [Function::Read, Function::Write];
        functions.iter().any(|function| peer.serves(&self.id(&function.of(name))))
    }

    fn id(&self, function: &str) -> FunctionId {
        let id = FunctionId::from(function);
        self.zone.as_ref().map_or(id, |zone| zone.id_of(&id))
    }
}
