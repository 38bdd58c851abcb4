//! Keys and values: the types that a collection can hold, and their encodings.

use std::{
    any::{TypeId, type_name},
    convert::Infallible,
    hash::Hash,
    ops::{Bound, RangeBounds},
};

use bytes::Bytes;
use mosaik_driver::{Datum, internal::outlined};
use mosaik_proto::collections::Blob;

use crate::prefix;

/// A type that can be stored in a collection: any cloneable [`Datum`].
pub trait Value: Datum + Clone + Sync {}

impl<T: Datum + Clone + Sync> Value for T {}

/// A [`Value`] that can be used as a key.
///
/// Keys that are `==` name one entry. They are *stored* in the order of their serde form: numbers by
/// value, strings by their bytes, and structs field by field. That differs from `Ord` for `Reverse`,
/// paths, and timestamps, decimals and versions that serialize as text. `iter` has the stored order,
/// and `range` that of `Ord`. A key that contains a map or a `HashSet` is rejected.
pub trait Key: Value + Hash + Eq {}

impl<T: Value + Hash + Eq> Key for T {}

/// A [`Key`] that implements `Ord`, as the priorities of a queue must.
///
/// A queue sorts by the stored order, so it refuses a priority whose `Ord` is seen to differ from
/// that, such as `Reverse` or `DateTime`. Integers, `String`, `SystemTime` and tuples of them work.
pub trait OrderedKey: Key + Ord {}

impl<T: Key + Ord> OrderedKey for T {}

/// The error of encoding a key, a value or a command.
pub(crate) type EncodeError = Box<dyn std::error::Error + Send + Sync>;

/// Encodes a key that is written. Fails unless it decodes to an equal key.
pub fn encode_key<K: Key>(key: &K) -> Result<Blob, EncodeError> {
    match encode_and_check(key)? {
        (bytes, None) => Ok(bytes),
        (_, Some(error)) => Err(format!(
            "the key cannot be decoded after encoding: {error}{}",
            key.encoding_advice()
        )
        .into()),
    }
}

/// Encodes a key to remove or a bound of a range, which need not decode, but must not be another key.
pub(crate) fn search_key<K: Key>(key: &K) -> Result<Blob, EncodeError> {
    Ok(encode_and_check(key)?.0)
}

/// Returns the encoding, and the error of decoding it.
#[inline]
fn encode_and_check<K: Key>(key: &K) -> Result<(Blob, Option<K::DecodeError>), EncodeError> {
    let bytes: Blob = match key.encode_ordered() {
        Ok(bytes) => bytes.into(),
        Err(_) if key.encode().is_ok() => {
            return Err("a key cannot contain a map, because maps have no ordered encoding".into());
        }
        Err(error) => return Err(format!("{error}{}", key.encoding_advice()).into()),
    };
    match (!always_decodes::<K>()).then(|| K::decode_ordered(&bytes)) {
        Some(Ok(decoded)) if decoded != *key => {
            Err("the key decodes to a different key, so it could not be looked up".into())
        }
        decoded => Ok((bytes, decoded.and_then(Result::err))),
    }
}

/// Encodes the bounds of a key range.
pub(crate) fn bounds<K: Key>(
    range: &impl RangeBounds<K>,
) -> Result<(Bound<Blob>, Bound<Blob>), EncodeError> {
    let bound = |bound: Bound<&K>| match bound {
        Bound::Included(of) => search_key(of).map(Bound::Included),
        Bound::Excluded(of) => search_key(of).map(Bound::Excluded),
        Bound::Unbounded => Ok(Bound::Unbounded),
    };
    Ok((bound(range.start_bound())?, bound(range.end_bound())?))
}

/// Like [`bounds`], but a bound that cannot be encoded matches nothing.
pub(crate) fn bounds_or_none<K: Key>(range: &impl RangeBounds<K>) -> (Bound<Blob>, Bound<Blob>) {
    bounds(range).unwrap_or_else(|error| {
        tracing::error!(%error, "cannot encode a range bound; returning an empty range");
        prefix::NONE
    })
}

/// Decodes a key for an index, which leaves out those of other versions of the program.
pub(crate) fn decode_key<K: Datum>(bytes: &[u8]) -> Option<K> {
    K::decode_ordered(bytes).ok()
}

/// Encodes a value. Fails unless it decodes, which can depend on the value and not only on its type.
pub fn encode_value<V: Datum>(value: &V) -> Result<Blob, EncodeError> {
    let why = match value.encode() {
        Ok(bytes) if always_decodes::<V>() => return Ok(bytes.into()),
        Ok(bytes) => match V::decode(&bytes) {
            Ok(_) => return Ok(bytes.into()),
            Err(error) => format!("the value cannot be decoded after encoding: {error}"),
        },
        Err(error) => format!("the value cannot be encoded: {error}"),
    };
    Err(format!("{why}{}", value.encoding_advice()).into())
}

pub(crate) fn encode_command(
    command: Result<impl Datum, EncodeError>,
) -> Result<Bytes, EncodeError> {
    Ok(outlined::encode(&command?)?)
}

/// Returns true if `Eq` and `Ord` of a type are known to be those of its ordered encoding.
#[inline]
pub(crate) fn is_plain<K: 'static>() -> bool {
    let is_primitive = || !type_name::<K>().as_bytes().contains(&b':');
    always_decodes::<K>() || is_primitive() || has_only_plain_parts(type_name::<K>())
}

/// A type that this does not recognize is only slower.
fn has_only_plain_parts(name: &str) -> bool {
    const PLAIN: [&str; 9] = [
        "alloc::",
        "bytes::",
        "core::net::ip_addr::",
        "core::option::",
        "core::time::",
        "mosaik_collections::",
        "mosaik_proto::ids::",
        "std::time::",
        "uuid::Uuid",
    ];
    let mut paths = name.split(['<', '>', '(', ')', '[', ',', ' ']).filter(|it| it.contains(':'));
    paths.all(|path| PLAIN.iter().any(|plain| path.starts_with(plain)))
}

/// True for common types that need no check, which for strings and bytes would copy them.
fn always_decodes<T: 'static>() -> bool {
    let known = [
        TypeId::of::<String>(),
        TypeId::of::<Bytes>(),
        TypeId::of::<Vec<u8>>(),
        TypeId::of::<u32>(),
        TypeId::of::<u64>(),
        TypeId::of::<i64>(),
    ];
    known.contains(&TypeId::of::<T>())
}

/// Returns true if the bytes are those of `value`. What does not decode equals no value of this program.
pub(crate) fn is_value<V: Datum + PartialEq>(bytes: &[u8], value: &V) -> bool {
    V::decode_or_none(bytes).is_some_and(|stored| stored == *value)
}

/// An expected value whose bytes differ from the stored ones. Members compare bytes, and another
/// version of the type, or a hash container, may have encoded the same value differently.
pub(crate) struct Difference<'a> {
    expected: &'a mut Blob,
    stored: Blob,
    is_same: fn(&[u8], &[u8]) -> Option<bool>,
}

impl<'a> Difference<'a> {
    pub(crate) fn of<V: Datum>(expected: &'a mut Blob, stored: Option<&Blob>) -> Option<Self> {
        let stored = stored.filter(|stored| *stored != expected)?.clone();
        Some(Self { expected, stored, is_same: is_same::<V> })
    }

    /// Replaces the expected value with the stored bytes if both are the same value. This runs the
    /// application's code, so the replica must not be locked.
    pub(crate) fn resolve(self) {
        if (self.is_same)(&self.stored, self.expected) == Some(true) {
            *self.expected = self.stored;
        }
    }
}

/// COL-52: compares two encoded values, whatever the order inside their hash containers.
fn is_same<V: Datum>(a: &[u8], b: &[u8]) -> Option<bool> {
    let values = [V::decode_or_none(a)?, V::decode_or_none(b)?];
    let bytes = [values[0].encode().ok()?, values[1].encode().ok()?];
    // The canonical form is large, and is needed only if the bytes may be a permutation.
    let sums = bytes.each_ref().map(|it| it.iter().copied().map(u64::from).sum::<u64>());
    Some(
        bytes[0] == bytes[1]
            || sums[0] == sums[1] && values[0].canonical()? == values[1].canonical()?,
    )
}

/// An encoded key or value of a collection that this node has not opened with its types.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Raw(Bytes);

impl Datum for Raw {
    type EncodeError = Infallible;
    type DecodeError = Infallible;

    fn encode(&self) -> Result<Bytes, Infallible> {
        Ok(self.0.clone())
    }

    fn decode(bytes: &[u8]) -> Result<Self, Infallible> {
        Ok(Self(Bytes::copy_from_slice(bytes)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Encoded keys sort in the same order as the keys themselves.
    #[test]
    fn keys_are_ordered_as_their_type_is() {
        fn rising<K: Key + Ord + std::fmt::Debug>(mut keys: Vec<K>) {
            keys.sort_unstable();
            let bytes: Vec<Blob> = keys.iter().map(|it| encode_key(it).expect("a key")).collect();
            assert!(bytes.is_sorted(), "{keys:?}");
            assert!(
                keys.iter()
                    .zip(&bytes)
                    .all(|(it, bytes)| decode_key::<K>(bytes).as_ref() == Some(it))
            );
        }
        rising(vec![0_u64, 1, 127, 128, 255, 256, 300, u64::MAX]);
        rising(vec![-1_i32, 0, 1, i32::MIN, i32::MAX, -300]);
        rising(
            ["", "a", "a\0", "ab", "b", "ä", "a long text that goes on"].map(String::from).to_vec(),
        );
        rising(vec![(String::from("a"), 2_u8), (String::from("a"), 10), (String::from("ab"), 1)]);
        rising(vec![None, Some(0_u16), Some(500)]);
        rising(
            ["10.0.0.9", "10.0.0.10", "::1"]
                .map(|it| it.parse::<std::net::IpAddr>().unwrap())
                .to_vec(),
        );
        rising(vec![vec![1_u8], vec![1, 0], vec![], vec![0, 200]]);
    }
}
