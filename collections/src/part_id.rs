//! The id of a collection's content within a store.

use mosaik_proto::ids::{StoreId, UniqueId};
use serde::{Deserialize, Serialize};

use crate::{content::Kind, types::signature};

/// Identifies the content of one collection in a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct Part {
    pub(crate) kind: Kind,
    id: UniqueId,
}

impl Part {
    /// The id of the map that holds the [catalog](crate::catalog).
    pub(crate) const CATALOG: Self = Self { kind: Kind::Entries, id: UniqueId::zero() };

    /// The id of the map that holds the tombstones of deleted collections.
    pub(crate) const TOMBSTONES: Self = Self::reserved(1);
    /// An id that is never written. Among the candidates of a declaration, it says that the sender has
    /// not caught up yet, so that its write is meant for whichever generation exists.
    pub(crate) const ANY_GENERATION: Self = Self::reserved(2);
    /// The id of an empty log that the deletion of a queue or a log leaves. It is part of the digest.
    pub(crate) const GATE: Self = Self { kind: Kind::Log, id: UniqueId::zero() };
    /// The id under which a snapshot has the store's floor for offsets and job ids. The content is not a
    /// log's.
    pub(crate) const ID_FLOOR: Self = Self { kind: Kind::Log, ..Self::reserved(3) };
    /// QUE-23: the id of an empty, gated queue, which marks a store that has enabled sessions.
    pub(crate) const SESSIONS: Self = Self { kind: Kind::Queue, id: UniqueId::zero() };
    /// The id of the map that holds the [records of requests](crate::request_ids).
    pub(crate) const REQUESTS: Self = Self::reserved(5);

    const fn reserved(number: u8) -> Self {
        Self { kind: Kind::Entries, id: UniqueId::from_bytes([number; 32]) }
    }

    /// Returns true if this is one of the store's own collections.
    pub(crate) fn is_reserved(&self) -> bool {
        [Self::CATALOG, Self::TOMBSTONES, Self::GATE, Self::SESSIONS, Self::REQUESTS].contains(self)
    }

    /// Derives the id of a collection from its name and the signature of the types that first wrote
    /// it.
    pub(crate) fn new(kind: Kind, name: StoreId, types: UniqueId) -> Self {
        Self { kind, id: signature("part", &[name, types]) }
    }

    pub(crate) const fn id(&self) -> UniqueId {
        self.id
    }

    /// Returns an id of the same kind that is never written, so that reads find it empty.
    pub(crate) fn unused(self) -> Self {
        Self { id: self.id.derive("unused"), ..self }
    }
}
