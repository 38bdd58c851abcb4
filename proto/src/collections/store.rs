//! The commands of a store, which holds several collections in one group, and the ids of those.
//!
//! The state machine that applies them is in `mosaik-collections`, because it keeps typed replicas.

use alloc::{boxed::Box, vec, vec::Vec};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Blob, table::Condition};
use crate::{
    groups::Index,
    ids::{StoreId, UniqueId},
};

/// A command for a store.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Command {
    /// Applies an encoded command to one collection.
    Write(Part, Bytes),
    /// Applies `then` if all conditions hold, and `or_else` otherwise.
    Transact {
        /// The conditions, each on one collection.
        when: Vec<(Part, Condition)>,
        /// The encoded commands for the case that they hold.
        then: Vec<(Part, Bytes)>,
        /// Those for the other case.
        or_else: Vec<(Part, Bytes)>,
    },
    /// Deletes the collections with this name or family in the catalog, and the one with this id.
    Delete {
        /// The start of their keys in the catalog.
        prefix: Blob,
        /// The id of one that the catalog may lack.
        part: Option<Part>,
    },
    /// A command whose sender had applied the deletions up to this index. Any other had applied none.
    /// With index zero, it means the same as `KeepIds`.
    Since(Index, Box<Self>),
    /// A deletion after which offsets and job ids continue above those of its collections.
    KeepIds(Box<Self>),
    /// Adds [`Part::SESSIONS`]. Only releases up to 0.2.0 send it.
    EnableSessions,
}

/// Type declarations are encoded as the first steps of a transaction.
impl Command {
    /// Marks the command with the last deletion that this node has applied.
    pub fn since(self, deletion: Index) -> Self {
        if deletion.is_zero() { self } else { Self::Since(deletion, Box::new(self)) }
    }

    /// Returns a command that only declares a collection's types.
    pub fn declaration(declaration: Bytes) -> Self {
        let then = vec![(Part::CATALOG, declaration)];
        Self::Transact { when: Vec::new(), then, or_else: Vec::new() }
    }

    /// Returns a command that writes to a collection, and first declares its types if necessary.
    pub fn write(part: Part, declaration: Option<Bytes>, command: Bytes) -> Self {
        match declaration {
            Some(declaration) => {
                Self::answering(vec![(Part::CATALOG, declaration), (part, command)])
            }
            None => Self::Write(part, command),
        }
    }

    /// Returns a transaction with the response of its last step. The empty `or_else` step never runs;
    /// it requests that response.
    pub fn answering(then: Vec<(Part, Bytes)>) -> Self {
        Self::Transact { when: Vec::new(), then, or_else: vec![(Part::CATALOG, Bytes::new())] }
    }
}

/// Identifies the content of one collection in a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Part {
    /// The kind of the collection.
    pub kind: Kind,
    id: UniqueId,
}

impl Part {
    /// The id of the map that holds the catalog of names and types.
    pub const CATALOG: Self = Self { kind: Kind::Entries, id: UniqueId::zero() };

    /// The id of the map that holds the tombstones of deleted collections.
    pub const TOMBSTONES: Self = Self::reserved(1);
    /// An id that is never written. Among the candidates of a declaration, it says that the sender has
    /// not caught up yet, so that its write is meant for whichever generation exists.
    pub const ANY_GENERATION: Self = Self::reserved(2);
    /// The id of an empty log that the deletion of a queue or a log leaves. It is part of the digest.
    pub const GATE: Self = Self { kind: Kind::Log, id: UniqueId::zero() };
    /// The id under which a snapshot has the store's floor for offsets and job ids. The content is not a
    /// log's.
    pub const ID_FLOOR: Self = Self { kind: Kind::Log, ..Self::reserved(3) };
    /// QUE-23: the id of an empty, gated queue, which marks a store that has enabled sessions.
    pub const SESSIONS: Self = Self { kind: Kind::Queue, id: UniqueId::zero() };
    /// The id of the map that holds the records of requests.
    pub const REQUESTS: Self = Self::reserved(5);

    const fn reserved(number: u8) -> Self {
        Self { kind: Kind::Entries, id: UniqueId::from_bytes([number; 32]) }
    }

    /// Returns true if this is one of the store's own collections.
    pub fn is_reserved(&self) -> bool {
        [Self::CATALOG, Self::TOMBSTONES, Self::GATE, Self::SESSIONS, Self::REQUESTS].contains(self)
    }

    /// Derives the id of a collection from its name and the signature of the types that first wrote
    /// it.
    pub fn new(kind: Kind, name: StoreId, types: UniqueId) -> Self {
        Self { kind, id: UniqueId::from_parts(&[&b"part"[..], name.as_bytes(), types.as_bytes()]) }
    }

    /// Returns the id without the kind.
    pub const fn id(&self) -> UniqueId {
        self.id
    }

    /// Returns an id of the same kind that is never written, so that reads find it empty.
    pub fn unused(self) -> Self {
        Self { id: self.id.derive("unused"), ..self }
    }
}

/// The kind of a collection, without its type parameters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Kind {
    /// A map or a set.
    Entries,
    /// A vector.
    Row,
    /// A cell.
    Cell,
    /// A cell that is written once.
    Once,
    /// A counter.
    Sum,
    /// A priority queue.
    Ranks,
    /// A job queue.
    Queue,
    /// An event log.
    Log,
}

impl Kind {
    /// True if deleting a collection of this kind adds [`Part::GATE`] to its store.
    pub const fn is_gated(self) -> bool {
        matches!(self, Self::Queue | Self::Log)
    }
}
