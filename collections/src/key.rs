//! Keys and values: the types that a collection can hold, and their encodings.

use std::{
    any::{TypeId, type_name},
    collections::HashMap,
    convert::Infallible,
    hash::Hash,
};

use bytes::Bytes;
use foldhash::fast::RandomState;
use mosaik_driver::Datum;
use mosaik_proto::collections::Blob;

use crate::undecodable::log_skipped;

/// A value: everything that travels and can be cloned.
pub trait Value: Datum + Clone + Sync {}

impl<T: Datum + Clone + Sync> Value for T {}

/// A key: a value that can be looked up.
///
/// Keys are in the order of their type where it is derived or that of the standard library: numbers by size,
/// text by its bytes, fields from the first to the last. A map inside a key has no order and is refused.
pub trait Key: Value + Hash + Eq {}

impl<T: Value + Hash + Eq> Key for T {}

/// A key with an order, as priorities have it.
pub trait OrderedKey: Key + Ord {}

impl<T: Key + Ord> OrderedKey for T {}

/// A map from the keys of a collection, as programs name them. The hasher is quick, and seeded in each process.
pub(crate) type ByKey<K, R> = HashMap<K, R, RandomState>;

/// Why something has no encoding.
pub(crate) type EncodeError = Box<dyn std::error::Error + Send + Sync>;

/// Encodes a key that is written. Fails unless it decodes to an equal key.
pub(crate) fn key<K: Key>(key: &K) -> Result<Blob, EncodeError> {
    let bytes = search_key(key)?;
    if always_decodes::<K>() {
        return Ok(bytes);
    }
    match K::decode_ordered(&bytes) {
        Ok(decoded) if decoded == *key => Ok(bytes),
        Ok(_) => Err("the key decodes to a different key, so it could not be looked up".into()),
        Err(error) => Err(format!("the key does not decode: {error}{}", K::ADVICE).into()),
    }
}

/// Encodes a key to remove or a bound of a range, which is never read back.
pub(crate) fn search_key<K: Datum>(key: &K) -> Result<Blob, EncodeError> {
    key.encode_ordered().map(Into::into).map_err(|error| match key.encode() {
        Ok(_) => "a key with a map in it has no order".into(),
        Err(_) => error.into(),
    })
}

/// Decodes a key, or logs why not.
pub(crate) fn key_of<K: Datum>(bytes: &[u8]) -> Option<K> {
    known(K::decode_ordered(bytes))
}

/// Encodes a value. Fails unless it decodes, which can depend on the value and not only on its type.
pub(crate) fn value<V: Datum>(value: &V) -> Result<Blob, EncodeError> {
    let bytes = value.encode()?;
    if always_decodes::<V>() {
        return Ok(bytes.into());
    }
    match V::decode(&bytes) {
        Ok(_) => Ok(bytes.into()),
        Err(error) => Err(format!("the value does not decode: {error}{}", V::ADVICE).into()),
    }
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

/// Decodes a value, or logs why not.
pub(crate) fn value_of<V: Datum>(bytes: &[u8]) -> Option<V> {
    known(V::decode(bytes))
}

fn known<T, E: std::fmt::Display>(decoded: Result<T, E>) -> Option<T> {
    decoded.inspect_err(|error| log_skipped(&format_args!("{}: {error}", type_name::<T>()))).ok()
}

/// Replaces an expected value with the stored bytes if both are the same `V`. Members compare bytes,
/// and another version of `V` may have encoded the stored value differently.
pub(crate) fn match_stored<V: Datum>(expected: &mut Blob, stored: Option<&Blob>) {
    let same = |stored: &&Blob| {
        let encoded = V::decode_or_none(stored).map(|value| value.encode());
        matches!(encoded, Some(Ok(bytes)) if bytes[..] == expected[..])
    };
    if let Some(stored) = stored.filter(|stored| *stored != expected).filter(same) {
        *expected = stored.clone();
    }
}

/// Bytes of a key or a value whose type is not known here.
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

    /// Bytes have the order of what they encode.
    #[test]
    fn keys_are_ordered_as_their_type_is() {
        fn rising<K: Key + Ord + std::fmt::Debug>(mut keys: Vec<K>) {
            keys.sort_unstable();
            let bytes: Vec<Blob> = keys.iter().map(|it| key(it).expect("a key")).collect();
            assert!(bytes.is_sorted(), "{keys:?}");
            assert!(
                keys.iter().zip(&bytes).all(|(it, bytes)| key_of::<K>(bytes).as_ref() == Some(it))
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
