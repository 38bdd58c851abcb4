//! The parts of a store.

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
    /// The part that holds the [catalog](crate::catalog).
    pub(crate) const CATALOG: Self = Self { kind: Kind::Entries, id: UniqueId::zero() };

    /// The part of a collection that is first written with types of this signature.
    pub(crate) fn new(kind: Kind, name: StoreId, types: UniqueId) -> Self {
        Self { kind, id: signature("part", &[name, types]) }
    }

    /// A part of the same kind that stays empty.
    pub(crate) fn unused(self) -> Self {
        Self { id: self.id.derive("unused"), ..self }
    }
}
