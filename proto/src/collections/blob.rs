//! The immutable byte strings used for keys and values.

use alloc::{sync::Arc, vec::Vec};
use core::{borrow::Borrow, cmp::Ordering, fmt, hash, ops::Deref};

use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// An immutable byte string. Short ones, such as most keys and numbers, are stored inline without
/// an allocation. Longer ones are reference-counted.
#[derive(Clone)]
pub struct Blob(Repr);

/// The maximum length stored inline, chosen so that a `Blob` is the size of a `Vec`.
const SHORT: usize = 22;

#[derive(Clone)]
enum Repr {
    /// The length and the zero-padded bytes.
    Short(u8, [u8; SHORT]),
    Long(Arc<[u8]>),
}

impl Blob {
    /// Creates an empty byte string.
    #[must_use]
    pub const fn new() -> Self {
        Self(Repr::Short(0, [0; SHORT]))
    }

    /// Returns what a string of this length allocates, with its reference counts and the allocator's header.
    #[inline]
    pub(crate) const fn heap_bytes(length: usize) -> usize {
        if length > SHORT { length + 32 } else { 0 }
    }

    /// Returns true if a clone refers to the same allocation.
    pub(crate) fn is_shared(&self) -> bool {
        matches!(&self.0, Repr::Long(bytes) if Arc::strong_count(bytes) > 1)
    }
}

impl From<&[u8]> for Blob {
    fn from(bytes: &[u8]) -> Self {
        let mut short = [0; SHORT];
        Self(match short.get_mut(..bytes.len()) {
            Some(place) => {
                place.copy_from_slice(bytes);
                Repr::Short(bytes.len() as u8, short)
            }
            None => Repr::Long(bytes.into()),
        })
    }
}

impl From<&str> for Blob {
    fn from(text: &str) -> Self {
        Self::from(text.as_bytes())
    }
}

impl From<Vec<u8>> for Blob {
    fn from(bytes: Vec<u8>) -> Self {
        Self::from(&bytes[..])
    }
}

impl From<Bytes> for Blob {
    fn from(bytes: Bytes) -> Self {
        Self::from(&bytes[..])
    }
}

impl Deref for Blob {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match &self.0 {
            Repr::Short(length, bytes) => bytes.get(..usize::from(*length)).unwrap_or(bytes),
            Repr::Long(bytes) => bytes,
        }
    }
}

impl Borrow<[u8]> for Blob {
    fn borrow(&self) -> &[u8] {
        self
    }
}

impl Default for Blob {
    fn default() -> Self {
        Self::new()
    }
}

impl PartialEq for Blob {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Blob {}

impl PartialOrd for Blob {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Blob {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        match (&self.0, &other.0) {
            (Repr::Short(length, bytes), Repr::Short(others, other)) => {
                words(bytes).cmp(&words(other)).then_with(|| length.cmp(others))
            }
            _ => (**self).cmp(&**other),
        }
    }
}

/// Converts inline bytes to integers with the same order. This speeds up tree searches, since most
/// keys differ in the first word.
#[inline]
fn words(bytes: &[u8; SHORT]) -> [u64; 3] {
    let (first, rest) = bytes.split_first_chunk().unwrap_or((&[0; 8], &[]));
    // The last word overlaps the second by two bytes, which are equal whenever it is compared.
    let (second, last) =
        (rest.first_chunk().unwrap_or(&[0; 8]), bytes.last_chunk().unwrap_or(&[0; 8]));
    [first, second, last].map(|word| u64::from_be_bytes(*word))
}

impl hash::Hash for Blob {
    fn hash<H: hash::Hasher>(&self, into: &mut H) {
        (**self).hash(into);
    }
}

impl fmt::Debug for Blob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "b\"{}\"", self.escape_ascii())
    }
}

impl Serialize for Blob {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_bytes(self)
    }
}

impl<'de> Deserialize<'de> for Blob {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct Visitor;

        impl<'de> de::Visitor<'de> for Visitor {
            type Value = Blob;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("bytes")
            }

            fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<Blob, E> {
                Ok(bytes.into())
            }

            fn visit_seq<A: de::SeqAccess<'de>>(self, mut all: A) -> Result<Blob, A::Error> {
                let mut bytes = Vec::new();
                while let Some(byte) = all.next_element()? {
                    bytes.push(byte);
                }
                Ok(bytes.into())
            }
        }

        from.deserialize_bytes(Visitor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire;

    #[test]
    fn blobs_have_the_order_of_their_bytes() {
        let texts = [
            "",
            "\0",
            "\0\0",
            "a",
            "a\0",
            "a\0b",
            "ab",
            "b",
            "b and more",
            "b and more than is in place",
            "b and more than that",
            "b and more than this",
            "b and mors",
            "c",
        ];
        for (at, one) in texts.into_iter().enumerate() {
            for (place, other) in texts.into_iter().enumerate() {
                assert_eq!(
                    Blob::from(one).cmp(&Blob::from(other)),
                    at.cmp(&place),
                    "{one:?} {other:?}"
                );
            }
        }
    }

    #[test]
    fn a_blob_is_its_bytes() {
        assert_eq!(size_of::<Option<Blob>>(), 24);
        let mut last = Blob::new();
        for length in [1, 21, 22, 23, 300] {
            let bytes: Vec<u8> = (0..length).map(|at| at as u8).collect();
            let blob = Blob::from(bytes.clone());
            assert!(blob[..] == bytes[..] && last < blob && blob.clone() == blob);
            let encoded = wire::encode(&blob);
            assert_eq!(encoded, wire::encode(&Bytes::from(bytes)));
            assert_eq!(wire::decode::<Blob>(&encoded), Ok(blob.clone()));
            last = blob;
        }
    }
}
