//! An order-preserving encoding for sorted keys: the bytes compare like the values.
//!
//! | value | bytes |
//! |---|---|
//! | `bool`, unsigned, `char` | fixed width, big-endian |
//! | signed | the same, with the sign bit flipped |
//! | floating point | the same; all bits are flipped for a negative number |
//! | string, bytes | unchanged, with `00` escaped as `00 FF` and terminated by `00 01` |
//! | `Option` | `00`, or `01` and the value |
//! | sequence | `01` before each element, terminated by `00` |
//! | tuple, struct, array | the fields in order |
//! | enum | the variant index in four bytes, then its fields |
//!
//! This matches the derived `Ord` of structs and enums. Maps are rejected. The encoding is not
//! self-describing, so `#[serde(untagged)]` types cannot be decoded.

mod read;
mod write;

use std::{any::type_name, fmt, ops::Range};

use serde::{
    Serialize,
    de::{DeserializeOwned, DeserializeSeed, SeqAccess, value::SeqAccessDeserializer},
};

use super::{
    nesting,
    serializer_wrapper::{ORDERED, Part},
};

/// The value has no order-preserving encoding, or the bytes are not a valid one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
#[display("the value has no order-preserving encoding")]
pub(super) struct Unordered;

impl std::error::Error for Unordered {}

impl serde::ser::Error for Unordered {
    fn custom<T: fmt::Display>(_: T) -> Self {
        Self
    }
}

impl serde::de::Error for Unordered {
    fn custom<T: fmt::Display>(_: T) -> Self {
        Self
    }
}

/// The terminator of a string. It sorts before any continuation of the string.
const END: [u8; 2] = [0, 1];
/// The escape sequence for a zero byte in a string.
const ZERO: [u8; 2] = [0, 0xFF];

pub(super) fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, Unordered> {
    let mut bytes = Vec::new();
    Part::<_, ORDERED>(value).serialize(write::Writer(&mut bytes))?;
    Ok(bytes)
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Unordered> {
    let mut reader = read::Reader(bytes);
    let value = nesting::read(&mut reader)?;
    if reader.0.is_empty() { Ok(value) } else { Err(Unordered) }
}

/// Returns the type name and the place of each element of an encoded tuple, or `None` for anything else.
#[must_use]
pub fn tuple_elements<T: DeserializeOwned>(
    bytes: &[u8],
) -> Option<Vec<(&'static str, Range<usize>)>> {
    let mut tuple =
        Tuple { reader: read::Reader(bytes), length: bytes.len(), elements: Vec::new() };
    let is_tuple = type_name::<T>().starts_with('(');
    (is_tuple && T::deserialize(SeqAccessDeserializer::new(&mut tuple)).is_ok())
        .then_some(tuple.elements)
}

/// Reads the elements of a tuple, and notes where they are.
struct Tuple<'a> {
    reader: read::Reader<'a>,
    length: usize,
    elements: Vec<(&'static str, Range<usize>)>,
}

impl<'de> SeqAccess<'de> for Tuple<'_> {
    type Error = Unordered;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Unordered> {
        let start = self.length - self.reader.0.len();
        let element = nesting::read_limited(seed, &mut self.reader)?;
        self.elements.push((type_name::<T::Value>(), start..self.length - self.reader.0.len()));
        Ok(Some(element))
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, fmt::Debug, net::IpAddr};

    use mosaik_proto::{Digest, PeerId};
    use proptest::prelude::*;
    use serde::Deserialize;

    use super::*;

    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
    enum Part {
        Nothing,
        Text(String),
        Pair(i16, u64),
        Named { name: Option<Vec<u8>>, flag: bool },
    }

    fn part() -> impl Strategy<Value = Part> {
        prop_oneof![
            Just(Part::Nothing),
            "[\0\u{1}a-c]{0,3}".prop_map(Part::Text),
            (any::<i16>(), any::<u64>()).prop_map(|(a, b)| Part::Pair(a, b)),
            (any::<Option<Vec<u8>>>(), any::<bool>())
                .prop_map(|(name, flag)| Part::Named { name, flag }),
        ]
    }

    fn same_order<T: Serialize + DeserializeOwned + Ord + Debug>(a: &T, b: &T) {
        let bytes = [a, b].map(|it| encode(it).expect("an encoding"));
        assert_eq!(a.cmp(b), bytes[0].cmp(&bytes[1]), "{a:?} {b:?} {bytes:?}");
        assert_eq!(decode::<T>(&bytes[0]).as_ref(), Ok(a));
        assert_eq!(decode::<T>(&bytes[0][..bytes[0].len().saturating_sub(1)]).ok(), None);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(500))]

        #[test]
        fn bytes_have_the_order_of_their_values(
            a in (part(), any::<i64>(), "[\0\u{FF}a]{0,3}", part()),
            b in (part(), any::<i64>(), "[\0\u{FF}a]{0,3}", part()),
        ) {
            same_order(&a, &b);
            same_order(&(a.2.clone(), a.1, a.0 == b.0), &(b.2, b.1, true));
        }

        /// Arbitrary input never causes a panic, and whatever decodes is canonical.
        #[test]
        fn any_bytes_are_read_or_refused(bytes in proptest::collection::vec(0_u8..4, 0..40)) {
            if let Ok(value) = decode::<(Part, Vec<Part>)>(&bytes) {
                prop_assert_eq!(encode(&value), Ok(bytes));
            }
        }
    }

    #[test]
    fn types_with_a_text_form_are_written_as_bytes() {
        let peer = PeerId::from_bytes([7; 32]);
        assert_eq!(encode(&peer).map(|bytes| bytes.len()), Ok(32));
        same_order(&peer, &PeerId::from_bytes([8; 32]));
        same_order(&Digest::from_u64(1), &Digest::from_u64(2));
        let addr = |text: &str| text.parse::<IpAddr>().expect("an address");
        same_order(&addr("10.0.0.2"), &addr("10.0.0.10"));
        same_order(&addr("255.0.0.1"), &addr("::1"));
    }

    #[test]
    fn numbers_have_their_order() {
        for pair in [f64::NEG_INFINITY, -2.5, -0.0, 0.0, 1e-9, 3.0, f64::INFINITY].windows(2) {
            let [a, b] = [pair[0], pair[1]].map(|it| encode(&it).expect("an encoding"));
            assert!(a < b, "{pair:?}");
            assert_eq!(decode::<f64>(&a).map(f64::to_bits), Ok(pair[0].to_bits()));
        }
        same_order(&i128::MIN, &-1);
        same_order(&u128::MAX, &1);
        same_order(&'a', &'\u{10FFFF}');
    }

    #[test]
    fn a_map_is_refused() {
        assert_eq!(encode(&BTreeMap::from([(1, 2)])), Err(Unordered));
    }
}
