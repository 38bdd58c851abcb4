//! [`Cbor`], a self-describing encoding for types that evolve.

use std::{any::type_name, cell::Cell, fmt, marker::PhantomData, mem::DropGuard};

use derive_more::{Deref, DerefMut, From};
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{DeserializeOwned, Error as _, SeqAccess, Visitor},
    ser::Error as _,
};

use super::{
    nesting::{self, Limited},
    schema_probe,
    serializer_wrapper::{CBOR, Part, TEXT_FORMS},
    stack_buffer, trace,
};

/// The CBOR tag in front of a value that was written [with text forms](with_text_forms).
const TEXT_FORMS_TAG: &[u8] = b"\xdamosk";

thread_local! {
    static USES_TEXT_FORMS: Cell<bool> = const { Cell::new(false) };
}

/// A wrapper that encodes a value with its field names (CBOR, RFC 8949), so that programs with
/// different versions of the type can read each other's values.
///
/// It can wrap a stream item, a command, or a field of either. A reader skips unknown fields and
/// uses `#[serde(default)]` for missing ones. Attributes such as `skip_serializing_if`, `flatten`
/// and `untagged` work, as does `serde_json::Value`. The names cost some bytes and time per value.
/// Both ends must use `Cbor<T>`, because its encoding differs from that of `T`.
///
/// serde reads `tag`, `untagged` and `flatten` types through a buffer that loses some values, such
/// as a `u128`, and may then choose `None` or another variant. So each value of such a type, or of
/// a recursive one, is read back when it is written, and the write fails if the two differ.
///
/// CBOR writes `Some(None)` and `Some(Value::Null)` like `None`. A write of such a value fails,
/// unless the field's `deserialize_with` restores it. Use an enum instead.
///
/// ```
/// use mosaik::Cbor;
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
/// assert_eq!(reading.value, 21.5); // `Cbor<T>` dereferences to `T`
/// ```
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Deref, DerefMut, From,
)]
pub struct Cbor<T>(pub T);

impl<T> Cbor<T> {
    /// Returns the wrapped value.
    pub fn into_inner(self) -> T {
        self.0
    }
}

/// Serializes as CBOR bytes, or as the plain value in human-readable formats.
impl<T: Serialize> Serialize for Cbor<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            return self.0.serialize(serializer);
        }
        if trace::on_mark(type_name::<Self>(), schema_probe::CBOR, None).is_none()
            && stack_buffer::is_own::<S>()
        {
            return Err(S::Error::custom("the value is not checked yet"));
        }
        let mut bytes = Vec::new();
        let (written, is_doubtful) = trace::watch_nulls(|| {
            if USES_TEXT_FORMS.get() {
                bytes.extend_from_slice(TEXT_FORMS_TAG);
                return ciborium::into_writer(&Part::<_, TEXT_FORMS>(&self.0), &mut bytes);
            }
            ciborium::into_writer(&Part::<_, CBOR>(&self.0), &mut bytes)
        });
        written.map_err(|error| match error {
            // Not quoted, for the same reason as in `read`.
            ciborium::ser::Error::Value(why) => S::Error::custom(why),
            ciborium::ser::Error::Io(error) => S::Error::custom(error),
        })?;
        if is_doubtful && stack_buffer::is_own::<S>() {
            return Err(S::Error::custom("`Some(None)` may be read as `None`"));
        }
        serializer.serialize_bytes(&bytes)
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Cbor<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            return T::deserialize(deserializer).map(Self);
        }
        if schema_probe::is_probe::<D>() {
            return deserializer
                .deserialize_newtype_struct(schema_probe::CBOR, CborVisitor(PhantomData))
                .map(Self);
        }
        deserializer.deserialize_bytes(CborVisitor(PhantomData)).map(Self)
    }
}

/// Runs `encode`, in which each [`Cbor`] writes the human-readable forms of its parts.
///
/// serde buffers the input of tagged, untagged and flattened types, and then reads it as
/// human-readable whatever the format is. The binary form of an `IpAddr` does not decode there.
pub(super) fn with_text_forms<R>(encode: impl FnOnce() -> R) -> R {
    // Restores the setting, also if `encode` panics.
    let _restore = DropGuard::new(USES_TEXT_FORMS.replace(true), |was| USES_TEXT_FORMS.set(was));
    encode()
}

/// Reads a value that was written with text forms, by passing all of it through serde's buffer.
#[derive(Deserialize)]
#[serde(untagged)]
enum Buffered<T> {
    Value(T),
}

/// ciborium fails on borrowed text or bytes, such as a nested `Cbor`, that exceed its buffer.
fn read<T: DeserializeOwned, E: serde::de::Error>(bytes: &mut &[u8]) -> Result<T, E> {
    let len = bytes.len();
    // The array is small, because each nested `Cbor` has one on the stack.
    let buffer: &mut [u8] = if len <= 512 { &mut [0; 512] } else { &mut vec![0; len] };
    match ciborium::de::from_reader_with_buffer(bytes, buffer) {
        Ok(Limited(value)) => Ok(value),
        // ciborium would quote and escape the message, which doubles its size at each nested `Cbor`.
        Err(ciborium::de::Error::Semantic(_, why)) => Err(E::custom(why)),
        Err(ciborium::de::Error::RecursionLimitExceeded) => Err(E::custom(nesting::refuse())),
        Err(error) => Err(E::custom(error)),
    }
}

/// The visitor that decodes a value from its CBOR bytes.
struct CborVisitor<T>(PhantomData<T>);

impl<'de, T: DeserializeOwned> Visitor<'de> for CborVisitor<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value in CBOR")
    }

    fn visit_bytes<E: serde::de::Error>(self, mut bytes: &[u8]) -> Result<T, E> {
        let value = if let Some(rest) = bytes.strip_prefix(TEXT_FORMS_TAG) {
            bytes = rest;
            let Buffered::Value(Limited(value)) = read(&mut bytes)?;
            value
        } else {
            read(&mut bytes)?
        };
        if bytes.is_empty() {
            Ok(value)
        } else {
            Err(E::custom("trailing bytes after the CBOR value"))
        }
    }

    /// Lets the schema probe descend into the wrapped type.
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

    /// A `Cbor` field may change its type inside a value that is encoded with postcard.
    #[test]
    fn a_cbor_field_may_change_inside_a_postcard_value() {
        let old = (1u8, Cbor(Old { id: 7, name: "n".into() }), 2u8);
        let (one, new, two): (u8, Cbor<New>, u8) = read(&old).unwrap();
        assert_eq!((one, new.id, two), (1, 7, 2));
    }

    #[test]
    fn invalid_cbor_is_rejected() {
        let mut bytes = Cbor(5u8).encode().unwrap().to_vec();
        assert_eq!(Cbor::<u8>::decode(&bytes), Ok(Cbor(5)));
        bytes[0] += 1;
        bytes.push(0);
        assert!(Cbor::<u8>::decode(&bytes).is_err(), "a trailing byte is an error");
        assert!(Cbor::<Old>::decode(&[0]).is_err());
        assert!(
            Cbor::<Vec<u64>>::decode(&[9, 0x9b, 255, 255, 255, 255, 255, 255, 255, 255]).is_err()
        );
    }
}
