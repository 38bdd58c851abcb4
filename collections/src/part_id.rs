//! The id of a collection's content within a store.

use mosaik_proto::ids::{StoreId, UniqueId};
use serde::{Deserialize, Serialize};

use crate::{content::Kind, types::signature};

/// Identifies the content of one collection in a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Part {
    pub(crate) kind: Kind,
    id: UniqueId,
}

impl Part {
    /// The id of the map that holds the [catalog](crate::catalog).
    pub(crate) const CATALOG: Self = Self { kind: Kind::Entries, id: UniqueId::zero() };

    /// Derives the id of a collection from its name and the signature of the types that first wrote
    /// it.
    pub(crate) fn new(kind: Kind, name: StoreId, types: UniqueId) -> Self {
        Self { kind, id: signature("part", &[name, types]) }
    }

    /// Returns an id of the same kind that is never written, so that reads find it empty.
    pub(crate) fn unused(self) -> Self {
        Self { id: self.id.derive("unused"), ..self }
    }
}
