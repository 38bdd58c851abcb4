//! The stores of a node, and which of them need it (GRP-120).
//!
//! Only a program can open a group, so a closed store never moves to a new host. A node therefore
//! refuses to retire, and is not [redundant](super::redundancy), while that could lose one.

use alloc::{string::String, sync::Arc, vec::Vec};

use crate::{
    discovery::{Abilities, PeerEntry, StoredGroup},
    ids::{GroupId, PeerId},
    limits,
};

/// A store with writes whose group is not open.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClosedStore {
    /// The id of the group, which is the name of the store's directory.
    pub id: GroupId,
    /// What is known of it without a check of its files.
    pub summary: Arc<Summary>,
    /// The kind of its data.
    pub content: Content,
}

/// What the checks of a closed store need to know of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    /// The declared name, if it was recorded.
    pub name: Option<String>,
    /// The id that all groups of its key share.
    pub key: GroupId,
    /// True if public records must not name the group.
    pub is_zoned: bool,
    /// False if the program has chosen another place for the store.
    pub is_in_data_dir: bool,
    /// The voters of its latest configuration.
    pub voters: Vec<PeerId>,
    /// True if a change of the voters may not have ended, so that an earlier set needs a quorum too.
    pub is_changing: bool,
}

/// The kind of data in a closed store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// The log of a Raft group.
    Raft,
    /// An eventual collection.
    Eventual,
    /// The log cannot be read for this reason, so its voters are unknown.
    Unreadable(String),
}

impl ClosedStore {
    /// Returns true if the node `me`, which has this store, must not retire.
    #[must_use]
    pub fn needs(&self, me: &PeerId) -> bool {
        match self.content {
            Content::Raft => self.summary.voters.contains(me),
            Content::Eventual | Content::Unreadable(_) => true,
        }
    }

    /// Returns false if a peer's record shows that it does not have this store.
    pub(super) fn may_be_on(&self, peer: &PeerEntry) -> bool {
        let is_unnamed = match self.content {
            // Eventual collections are left out of a full list without a mark.
            Content::Eventual => peer.stores_besides([]) >= limits::STORED_GROUPS,
            _ if self.summary.is_zoned && peer.lists_store(StoredGroup::InZone) => true,
            _ => peer.lists_store(StoredGroup::Unlisted),
        };
        is_unnamed
            || !peer.abilities().has(Abilities::KNOWN_DATA)
            || peer.is_in(&self.id)
            || peer.lists_store(StoredGroup::Id(self.id))
            || peer.lists_store(StoredGroup::Id(self.summary.key))
    }
}

/// An open group or eventual collection.
#[derive(Debug)]
pub struct OpenGroup {
    /// The id of the group.
    pub id: GroupId,
    /// The declared name, if it has one.
    pub name: Option<String>,
    /// The id that all groups of its key share.
    pub key: GroupId,
    /// True if it has storage.
    pub is_durable: bool,
    /// True if it is online and was never written.
    pub is_blank: bool,
}

impl OpenGroup {
    /// Returns true if another node must have its writes before this one retires.
    #[must_use]
    pub const fn needs_copy(&self) -> bool {
        self.is_durable && !self.is_blank
    }

    /// Returns true if this group is empty, while other types have data under its name in `store`.
    #[must_use]
    pub fn hides(&self, store: &ClosedStore) -> bool {
        self.is_blank && store.summary.key == self.key
    }
}
