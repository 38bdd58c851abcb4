//! Entries that this program cannot decode, and reads that report them.

use std::{any::type_name, fmt};

use bytes::Bytes;
use mosaik_driver::{Datum, groups::Blocked};
use mosaik_proto::collections::Blob;

/// The error of a `try_` read. The collection is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The entry exists, but does not decode as this program's type.
    #[error(transparent)]
    Undecodable(#[from] Undecodable),
    /// This node has no usable replica: it is not [loaded](crate::When::loaded) yet ([`Blocked::Loading`]),
    /// the collection was deleted, or its types are incompatible with the data.
    #[error("the collection is unavailable on this node: {0}")]
    Unavailable(Blocked),
}

/// An entry that does not decode, usually because a newer version of the program wrote it.
#[derive(Clone, derive_more::Debug, PartialEq, Eq)]
// Leaves out the bytes, which may be large or confidential.
#[debug("Undecodable({self})")]
pub struct Undecodable(Box<Details>);

#[derive(Clone, PartialEq, Eq)]
struct Details {
    expected: &'static str,
    reason: String,
    priority: Option<Bytes>,
    key: Option<Bytes>,
    value: Bytes,
}

impl Undecodable {
    /// The encoded value, which [`Datum::decode`] reads.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.0.value
    }

    /// Decodes the key of a map or queue entry, or the element of a set. `None` if the entry has no
    /// key or the key is not a `K`.
    #[must_use]
    pub fn key<K: Datum>(&self) -> Option<K> {
        K::decode_ordered(self.key_bytes()?).ok()
    }

    /// Decodes the priority of a queue entry, as [`key`](Self::key) does.
    #[must_use]
    pub fn priority<P: Datum>(&self) -> Option<P> {
        P::decode_ordered(self.priority_bytes()?).ok()
    }

    /// The key in the collection's order-preserving encoding.
    #[must_use]
    pub fn key_bytes(&self) -> Option<&[u8]> {
        self.0.key.as_deref()
    }

    /// The priority in the collection's order-preserving encoding.
    #[must_use]
    pub fn priority_bytes(&self) -> Option<&[u8]> {
        self.0.priority.as_deref()
    }
}

impl fmt::Display for Undecodable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Details { expected, reason, .. } = &*self.0;
        write!(
            f,
            "an entry does not decode as `{expected}` ({reason}); a newer version may have written it"
        )
    }
}

impl std::error::Error for Undecodable {}

/// The encoded priority, key and value of one entry. A decoding error includes all three.
#[derive(Clone, Copy)]
pub(crate) struct Entry<'a> {
    pub(crate) priority: Option<&'a [u8]>,
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) value: &'a [u8],
}

impl<'a> Entry<'a> {
    pub(crate) const fn of(value: &'a [u8]) -> Self {
        Self { priority: None, key: None, value }
    }

    pub(crate) const fn keyed(key: &'a [u8], value: &'a [u8]) -> Self {
        Self { priority: None, key: Some(key), value }
    }

    pub(crate) fn pair<K: Datum, V: Datum>(
        (key, value): (Blob, Blob),
    ) -> Result<(K, V), Undecodable> {
        let entry = Entry::keyed(&key, &value);
        Ok((entry.key()?, entry.value()?))
    }

    pub(crate) fn element<K: Datum>((key, value): (Blob, Blob)) -> Result<K, Undecodable> {
        Entry::keyed(&key, &value).key()
    }

    pub(crate) fn value<V: Datum>(self) -> Result<V, Undecodable> {
        V::decode(self.value).map_err(|error| self.failure(type_name::<V>(), &error))
    }

    pub(crate) fn key<K: Datum>(self) -> Result<K, Undecodable> {
        self.ordered(self.key)
    }

    pub(crate) fn priority<P: Datum>(self) -> Result<P, Undecodable> {
        self.ordered(self.priority)
    }

    fn ordered<T: Datum>(self, bytes: Option<&[u8]>) -> Result<T, Undecodable> {
        T::decode_ordered(bytes.unwrap_or_default())
            .map_err(|error| self.failure(type_name::<T>(), &error))
    }

    #[cold]
    #[inline(never)]
    fn failure(self, expected: &'static str, reason: &dyn fmt::Display) -> Undecodable {
        Undecodable(Box::new(Details {
            expected,
            reason: reason.to_string(),
            priority: self.priority.map(Bytes::copy_from_slice),
            key: self.key.map(Bytes::copy_from_slice),
            value: Bytes::copy_from_slice(self.value),
        }))
    }
}
