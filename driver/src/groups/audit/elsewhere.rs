//! Finds the groups that other nodes advertise and this one lacks (STORE-94).
//!
//! A name gives access to its group, so records have only ids. They do not say whether an open group
//! is durable either.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use mosaik_proto::{
    PeerId,
    discovery::{PeerEntry, StoredGroup},
    ids::GroupId,
    internal::sorted::SortedSet,
};
use serde::{Deserialize, Serialize};

use super::Audit;

/// The nodes that a search for missing groups covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Peers {
    /// The voters of this node's groups.
    Voters,
    /// Every node in the catalog. A diskless one may have the only copy of a group.
    All,
}

/// What another node has, and this one lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Elsewhere {
    /// The open groups and eventual collections whose ids its record has.
    pub open: Vec<GroupId>,
    /// True if it has further open groups, of which its record has only hashes.
    pub has_unlisted: bool,
    /// True if it stores closed groups.
    pub has_closed: bool,
}

/// The groups that this node has.
struct Own {
    /// All ids under which a peer may list them.
    ids: BTreeSet<GroupId>,
    stores: SortedSet<StoredGroup>,
    /// The open groups whose types may change: their ids, family ids and key fingerprints.
    versioned: Vec<(GroupId, GroupId, [u8; 11])>,
}

impl Audit<'_> {
    /// Returns the nodes that advertise groups which this node does not have.
    pub(crate) fn elsewhere(&self, peers: Peers) -> BTreeMap<PeerId, Elsewhere> {
        let (own, voters) = (self.own(), self.voters());
        let is_covered = |peer: &&PeerEntry| {
            peer.id() != self.registry.shared.me
                && (peers == Peers::All || voters.contains(&peer.id()))
        };
        let catalog = self.registry.shared.catalog();
        let found = catalog.peers().filter(is_covered).map(|peer| (peer.id(), own.lacks(peer)));
        found.filter(|(_, elsewhere)| *elsewhere != Elsewhere::default()).collect()
    }

    fn voters(&self) -> BTreeSet<PeerId> {
        let mut voters = BTreeSet::new();
        for member in self.registry.members() {
            let status = member.published.view.read(|view| Arc::clone(&view.status));
            voters.extend(status.voters.iter().map(|voter| voter.replica.peer));
            // A group has only one voter before its first write.
            voters.extend(status.bonds.iter().filter(|_| status.log.index().is_zero()));
        }
        voters.extend(self.closed.iter().flat_map(|store| &store.summary.voters));
        voters
    }

    fn own(&self) -> Own {
        // A closed store without writes is left out, because a backup of it has nothing.
        let closed = self.closed.iter().flat_map(|store| [store.id, store.summary.key]);
        let mut ids: BTreeSet<_> = closed.chain(self.unread.iter().copied()).collect();
        ids.extend(self.open.iter().flat_map(|group| [group.id, group.key]));
        let mut versioned = Vec::new();
        for member in self.registry.members() {
            let settings = &member.settings;
            ids.insert(settings.former);
            versioned.extend(settings.family().map(|it| (settings.id, it, settings.key.trace())));
        }
        let mut stores = self.registry.stored(|stored| stored.advertised());
        stores.extend(ids.iter().copied().map(StoredGroup::Id));
        Own { ids, stores, versioned }
    }
}

impl Own {
    fn lacks(&self, peer: &PeerEntry) -> Elsewhere {
        // A group is listed under up to two ids, of which the real one has a fingerprint. A full
        // record drops the fingerprints, and then any id may be a group.
        let listed = peer.groups().iter().copied();
        let mut open: Vec<_> = listed.clone().filter(|id| peer.group_key(id).is_some()).collect();
        if 2 * open.len() < peer.groups().len() {
            open = listed.clone().collect();
        }
        open.extend(peer.hidden_groups());
        open.retain(|id| !self.ids.contains(id) && !self.has_other_version(peer, id));
        // A store that was opened again stays listed for a while.
        let known = self.stores.iter().copied().chain(listed.map(StoredGroup::Id));
        Elsewhere {
            open,
            has_unlisted: peer.further_groups_besides(self.ids.iter().copied()) > 0,
            has_closed: peer.stores_besides(known) > 0,
        }
    }

    /// Returns true if the peer's group is one of this node's, with another version of its types.
    fn has_other_version(&self, peer: &PeerEntry, group: &GroupId) -> bool {
        let key = peer.group_key(group);
        let mut namesakes = self.versioned.iter().filter(|(.., own)| key == Some(*own));
        namesakes.any(|(id, family, _)| peer.is_in(family) && !peer.is_in(id))
    }
}
