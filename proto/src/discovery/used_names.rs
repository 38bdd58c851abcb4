//! The names under which a node has data, so that no other creates them with other types (COL-53).

use alloc::vec::Vec;

use super::{
    Catalog, Draft,
    extensions::{CONTENT, USED_NAMES},
    known_data::padded,
};
use crate::{ids::UniqueId, limits};

const NAME_BYTES: usize = 5;
const BYTES: usize = NAME_BYTES + 2;

/// A hash of a collection's name and kind, followed by one of the names of its types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UsedName([u8; BYTES]);

impl UsedName {
    /// `key` is the id that all groups of the name share, and `family` that of the types' names.
    #[must_use]
    pub fn new(key: &UniqueId, kind: &str, family: &UniqueId) -> Self {
        let name = key.derive(kind);
        Self(padded(&[&name.as_bytes()[..NAME_BYTES], family.as_bytes()].concat()))
    }

    /// Returns true if a node has data under this name, and none has it with these types.
    pub(crate) fn is_taken(self, catalog: &Catalog) -> bool {
        let records = catalog.signed_peers().chain(catalog.local());
        let notes = records.flat_map(|it| it.entry().0.functions.of_kind(USED_NAMES));
        let listed = notes.flat_map(|note| note.as_chunks::<BYTES>().0);
        let mut namesakes = listed.filter(|it| it[..NAME_BYTES] == self.0[..NAME_BYTES]).peekable();
        namesakes.peek().is_some() && namesakes.all(|it| *it != self.0)
    }

    /// Lists the names in this node's record.
    pub fn list(draft: &mut Draft<'_>, names: impl Iterator<Item = Self>) {
        let names: Vec<_> = names.take(limits::USED_NAMES).map(|it| it.0).collect();
        let notes = names.chunks(CONTENT / BYTES).map(|names| padded(names.as_flattened()));
        draft.0.functions.set_kind(USED_NAMES, notes);
    }
}
