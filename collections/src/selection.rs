//! The keys that a read or a watch concerns.

use std::ops::Bound;

use mosaik_proto::collections::Blob;

/// One key, or those with a prefix. Keys are selected by their ordered encoding, so that the others
/// need not be decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeySelection {
    /// The key with this encoding.
    Key(Blob),
    /// The keys whose encoding starts with these bytes.
    Prefix(Blob),
}

impl KeySelection {
    /// Selects every entry, also of a collection that has no keys.
    pub const ALL: Self = Self::Prefix(Blob::new());

    /// Returns true if this encoded key is selected.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        match self {
            Self::Key(selected) => *key == **selected,
            Self::Prefix(prefix) => key.starts_with(prefix),
        }
    }

    /// Returns the selected entries. `range` returns the entries between two bounds in key order.
    pub(crate) fn entries<I, R>(&self, range: R) -> impl Iterator<Item = (Blob, Blob)> + use<I, R>
    where
        I: Iterator<Item = (Blob, Blob)>,
        R: FnOnce((Bound<Blob>, Bound<Blob>)) -> I,
    {
        let bounds = match self {
            Self::Key(key) => (Bound::Included(key.clone()), Bound::Included(key.clone())),
            Self::Prefix(prefix) => (Bound::Included(prefix.clone()), Bound::Unbounded),
        };
        let selection = self.clone();
        range(bounds).take_while(move |(key, _)| selection.contains(key))
    }
}
