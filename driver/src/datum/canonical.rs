//! A form of values that does not depend on the order inside hash containers (COL-52).

use ciborium::Value;
use serde::Serialize;

use super::serializer_wrapper::{CANONICAL, Part, UNORDERED};

/// The canonical form of a value. It is for comparisons, and cannot be decoded.
#[derive(Debug, PartialEq, Eq)]
pub struct Canonical {
    /// Equal for values that differ only in the order of their maps and hash sets.
    pub bytes: Vec<u8>,
    /// True if a hash container has several members, so that equal values have different encodings.
    pub is_unordered: bool,
}

impl Canonical {
    /// Returns `None` if the value does not serialize.
    pub fn of<T: Serialize>(value: &T) -> Option<Self> {
        let mut tree = Value::serialized(&Part::<_, CANONICAL>(value)).ok()?;
        let is_unordered = sort(&mut tree);
        Some(Self { bytes: encode(&tree), is_unordered })
    }
}

/// Returns true if a hash container has several members. All maps are sorted, because the entries of
/// a flattened one cannot be told from fields.
fn sort(value: &mut Value) -> bool {
    let mut is_unordered = false;
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| is_unordered |= sort(item)),
        Value::Map(pairs) => {
            for (key, value) in pairs.iter_mut() {
                is_unordered |= sort(key) | sort(value);
                if let (Some(UNORDERED), Some(members)) = (key.as_text(), value.as_array_mut()) {
                    is_unordered |= members.len() > 1;
                    members.sort_by_cached_key(encode);
                }
            }
            pairs.sort_by_cached_key(|(key, _)| encode(key));
        }
        _ => {}
    }
    is_unordered
}

fn encode(value: &Value) -> Vec<u8> {
    let mut bytes = Vec::new();
    ciborium::into_writer(value, &mut bytes).expect("a CBOR value can be written to memory");
    bytes
}
