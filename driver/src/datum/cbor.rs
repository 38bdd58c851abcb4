//! An encoding for types that change.

use std::{
    fmt,
    marker::PhantomData,
    ops::{Deref, DerefMut},
};

use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{DeserializeOwned, Error as _, SeqAccess, Visitor},
    ser::Error as _,
};

use super::shape;

/// A value that is written with the names of its fields (CBOR, RFC 8949), so that programs with different
/// versions of its type read each other.
///
/// A value can be an item, a command, or a field of either. A reader skips fields that it does not
/// know and takes `#[serde(default)]` for those that are missing; attributes like
/// `skip_serializing_if`, `flatten` and `untagged`, and types like `serde_json::Value`, work. The
/// names cost some bytes and some time for each value. Both ends have to say `Cbor<T>`: its
/// encoding differs from that of `T`.
///
/// ```
/// use mosaik_driver::Cbor;
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Serialize, Deserialize)]
/// struct Reading {
///     value: f64,
///     #[serde(default, skip_serializing_if = "Option::is_none")]
///     unit: Option<String>,
/// }
///
/// let reading = Cbor(Reading { value: 21.5, unit: None });
/// assert_eq!(reading.value, 21.5); // it can be used like what is in it
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Cbor<T>(pub T);

impl<T> Cbor<T> {
    /// The value.
    pub fn into_inner(self) -> T {
        self.0
    }
}

impl<T> From<T> for Cbor<T> {
    fn from(value: T) -> Self {
        Self(value)
    }
}

impl<T> Deref for Cbor<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> DerefMut for Cbor<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.0
    }
}

/// Serializes to bytes; in formats for people to the value itself.
impl<T: Serialize> Serialize for Cbor<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            return self.0.serialize(serializer);
        }
        let mut bytes = Vec::new();
        ciborium::into_writer(&self.0, &mut bytes).map_err(S::Error::custom)?;
        serializer.serialize_bytes(&bytes)
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Cbor<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            return T::deserialize(deserializer).map(Self);
        }
        if shape::is_probe::<D>() {
            return deserializer
                .deserialize_newtype_struct(shape::CBOR, Inside(PhantomData))
                .map(Self);
        }
        deserializer.deserialize_bytes(Inside(PhantomData)).map(Self)
    }
}

/// Reads a value from its bytes.
struct Inside<T>(PhantomData<T>);

impl<'de, T: DeserializeOwned> Visitor<'de> for Inside<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value in CBOR")
    }

    fn visit_bytes<E: serde::de::Error>(self, mut bytes: &[u8]) -> Result<T, E> {
        let value = ciborium::from_reader(&mut bytes).map_err(E::custom)?;
        if bytes.is_empty() { Ok(value) } else { Err(E::custom("bytes behind the value")) }
    }

    /// Lets a schema describe the content.
    fn visit_newtype_struct<D: Deserializer<'de>>(self, content: D) -> Result<T, D::Error> {
        T::deserialize(content)
    }

    /// Some formats write bytes as lists of numbers.
    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<T, A::Error> {
        let mut bytes = Vec::new();
        while let Some(byte) = list.next_element()? {
            bytes.push(byte);
        }
        self.visit_bytes(&bytes).map_err(A::Error::custom::<A::Error>)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::Datum;

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Old {
        id: u32,
        name: String,
    }

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct New {
        #[serde(default)]
        urgent: bool,
        id: u64,
        name: String,
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        tags: BTreeMap<String, u128>,
    }

    fn read<A: Datum, B: Datum>(value: &A) -> Result<B, B::DecodeError> {
        B::decode(&value.encode().unwrap())
    }

    #[test]
    fn old_and_new_versions_read_each_other() {
        let old = Cbor(Old { id: 7, name: "n".into() });
        let new: Cbor<New> = read(&old).unwrap();
        assert_eq!(new.0, New { urgent: false, id: 7, name: "n".into(), tags: BTreeMap::new() });
        let newer = Cbor(New { urgent: true, tags: [("t".into(), u128::MAX)].into(), ..new.0 });
        assert_eq!(read(&newer), Ok(old));
        assert_eq!(read(&newer), Ok(newer));
    }

    /// A field written by name may change inside a value that is written without names.
    #[test]
    fn a_field_may_change_alone() {
        let old = (1u8, Cbor(Old { id: 7, name: "n".into() }), 2u8);
        let (one, new, two): (u8, Cbor<New>, u8) = read(&old).unwrap();
        assert_eq!((one, new.id, two), (1, 7, 2));
    }

    #[test]
    fn what_is_no_value_is_refused() {
        let mut bytes = Cbor(5u8).encode().unwrap().to_vec();
        assert_eq!(Cbor::<u8>::decode(&bytes), Ok(Cbor(5)));
        bytes[0] += 1;
        bytes.push(0);
        assert!(Cbor::<u8>::decode(&bytes).is_err(), "a byte behind the value");
        assert!(Cbor::<Old>::decode(&[0]).is_err());
        assert!(
            Cbor::<Vec<u64>>::decode(&[9, 0x9b, 255, 255, 255, 255, 255, 255, 255, 255]).is_err()
        );
    }
}
