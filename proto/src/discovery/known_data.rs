//! What a peer record says about the data of its node, and of peers that are gone.

use alloc::{sync::Arc, vec::Vec};
use core::time::Duration;

use serde::{Deserialize, Serialize};

pub(crate) use super::extensions::padded;
use super::{
    Abilities, Draft, PeerEntry,
    extensions::{CONTENT, DEPARTED_STORE, KEPT_STORES},
};
use crate::{
    groups::tombstone::DeletionClaim,
    ids::{PeerId, UniqueId},
    limits,
    tickets::TicketValidator,
    time::UnixMillis,
};

const TAG_BYTES: usize = 5;
const MINUTE_MS: u64 = 60_000;

/// The first bytes of the id of a peer that has a store.
pub(crate) type HolderId = [u8; 8];

/// What an open store is to its group (GRP-166).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreRole {
    /// It has commands that the group relies on.
    Data,
    /// No new group waits for it, also after a restart: it is a reader's copy, or a singleton's log.
    Copy,
    /// It has no commands.
    Dispensable,
}

/// The short name under which peers remember a store (GRP-166).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StoreTag(pub(crate) [u8; TAG_BYTES]);

impl StoreTag {
    /// A store in any zone. Its validators are unknown until it is opened.
    pub const IN_ZONE: Self = Self([1; TAG_BYTES]);
    /// Any store: the node has more than it lists.
    pub const UNLISTED: Self = Self([2; TAG_BYTES]);

    /// Returns the tag of the groups that share this id of a key. It is a prefix of the tag of their
    /// tombstones, so that a node which has never opened such a group recognizes its deletion.
    #[must_use]
    pub fn of_key(key: &UniqueId) -> Self {
        Self(padded(&DeletionClaim::tag_of(key)))
    }

    /// True if the tag stands for stores of any key and any validators.
    pub(crate) fn is_wildcard(self) -> bool {
        self == Self::IN_ZONE || self == Self::UNLISTED
    }

    /// Returns the tag of all groups in zones that have these validators. It says nothing about a name.
    pub(crate) fn of_zone(validators: &[Arc<dyn TicketValidator>]) -> Self {
        let domain = UniqueId::from("mosaik zone store");
        let id = validators.iter().fold(domain, |id, it| id.derive(it.signature().as_bytes()));
        Self(padded(id.as_bytes()))
    }
}

/// A store that a peer has listed (GRP-167).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownStore {
    pub(crate) tag: StoreTag,
    pub(crate) holder: HolderId,
    /// The time of the latest record that listed the tag.
    pub(crate) listed: UnixMillis,
    /// When the peer left the catalog, unless it is still there.
    pub(crate) departed: Option<UnixMillis>,
}

impl KnownStore {
    /// The saved item that says that the network was founded (DISC-82). It shares the file with the
    /// stores, so that a node which has lost them does not vouch for the network.
    pub(crate) const FOUNDED: Self = Self {
        tag: StoreTag([3; TAG_BYTES]),
        holder: [0; 8],
        listed: UnixMillis(0),
        departed: None,
    };

    pub(crate) fn new(tag: StoreTag, holder: &PeerId, listed: UnixMillis) -> Self {
        Self { tag, holder: padded(holder.as_bytes()), listed, departed: None }
    }

    /// Returns the time since the holder left the catalog.
    pub(crate) fn absence(&self, now: UnixMillis) -> Duration {
        Duration::from_millis(now.0.saturating_sub(self.departed.unwrap_or(now).0))
    }

    fn encode(&self) -> [u8; CONTENT] {
        let listed = self.listed.0.to_le_bytes();
        let minutes = (self.departed.unwrap_or_default().0 / MINUTE_MS).to_le_bytes();
        padded(&[&self.tag.0[..], &self.holder, &listed[..6], &minutes[..4]].concat())
    }

    fn decode(content: &[u8]) -> Option<Self> {
        let (tag, rest) = content.split_first_chunk()?;
        let (holder, rest) = rest.split_first_chunk()?;
        let (listed, rest) = rest.split_first_chunk::<6>()?;
        let minutes = u32::from_le_bytes(*rest.first_chunk()?);
        Some(Self {
            tag: StoreTag(*tag),
            holder: *holder,
            listed: UnixMillis(u64::from_le_bytes(padded(listed))),
            departed: Some(UnixMillis(u64::from(minutes) * MINUTE_MS)),
        })
    }
}

impl PeerEntry {
    /// Returns when the peer's process started, by its own clock.
    pub(crate) fn started(&self) -> UnixMillis {
        self.0.started
    }

    /// GRP-166: returns the stores that this peer asks others to remember.
    pub(crate) fn kept_stores(&self) -> impl Iterator<Item = StoreTag> {
        let tags = self.0.functions.of_kind(KEPT_STORES).flat_map(|it| it.as_chunks().0);
        let tags = tags.filter(|tag| **tag != [0; TAG_BYTES]).map(|tag| StoreTag(*tag));
        tags.take(limits::STORED_GROUPS + 1)
    }

    /// True if the peer lists any store, open or closed.
    pub(crate) fn lists_any_store(&self) -> bool {
        self.has_stores() || self.kept_stores().next().is_some()
    }

    /// GRP-168: returns the stores of departed peers that this one passes on.
    pub(crate) fn departed_stores(&self) -> impl Iterator<Item = KnownStore> {
        let notes = self.0.functions.of_kind(DEPARTED_STORE);
        notes.filter_map(KnownStore::decode).take(limits::LISTED_DEPARTED_STORES)
    }
}

/// Adds a flag to this node's record, which takes no room there.
pub fn set_flag(draft: &mut Draft<'_>, flag: Abilities) {
    let abilities = draft.0.functions.abilities();
    draft.set_abilities(abilities.and(flag));
}

/// GRP-166: lists the stores that peers should remember. The `tags` are distinct.
pub fn set_kept_stores(draft: &mut Draft<'_>, tags: &[StoreTag]) {
    let rest = (tags.len() > limits::STORED_GROUPS).then_some(&StoreTag::UNLISTED);
    let listed: Vec<_> =
        tags.iter().take(limits::STORED_GROUPS).chain(rest).map(|it| it.0).collect();
    let notes = listed.chunks(CONTENT / TAG_BYTES).map(|tags| padded(tags.as_flattened()));
    draft.0.functions.set_kind(KEPT_STORES, notes);
}

/// GRP-168: lists the stores of departed peers.
pub fn set_departed_stores(draft: &mut Draft<'_>, stores: &[KnownStore]) {
    draft.0.functions.set_kind(DEPARTED_STORE, stores.iter().map(KnownStore::encode));
}
