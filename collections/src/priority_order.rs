//! Refuses priorities whose `Ord` disagrees with their bytes, by which members sort them (COL-50).

use std::any::type_name;

use mosaik_driver::internal::PanicScope;
use mosaik_proto::collections::Blob;

use crate::{OrderedKey, key::EncodeError};

/// The number of leading bytes of a priority that are varied.
const VARIED_BYTES: usize = 64;

/// Fails unless these encoded priorities have the same order as their values.
pub(crate) fn check<P: OrderedKey>(mut priorities: Vec<&Blob>) -> Result<(), EncodeError> {
    priorities.sort_unstable();
    priorities.dedup();
    let values = priorities.iter().filter_map(|bytes| P::decode_ordered(bytes).ok());
    if values.is_sorted_by(|a, b| a < b) { Ok(()) } else { Err(refusal::<P>()) }
}

/// Compares a priority with made-up ones that resemble it, so that even a first write can fail.
pub(crate) fn probe<P: OrderedKey>(bytes: &[u8]) -> Result<(), EncodeError> {
    let Ok(priority) = P::decode_ordered(bytes) else { return Ok(()) };
    let agrees = |variation: Vec<u8>| {
        let other = P::decode_ordered(&variation).ok()?;
        Some(other.encode_ordered().ok()?[..].cmp(bytes) == other.cmp(&priority))
    };
    let disagrees = |it| matches!(PanicScope::TypeProbe.catch(|| agrees(it)), Ok(Some(false)));
    let mut variations = (0..bytes.len().min(VARIED_BYTES)).flat_map(|at| variations(bytes, at));
    if variations.any(disagrees) { Err(refusal::<P>()) } else { Ok(()) }
}

/// Raises a number, changes the case of a letter, or adds a digit, a fraction or a suffix to a text.
/// It lowers no number, which could turn a float into a negative NaN.
fn variations(bytes: &[u8], at: usize) -> [Vec<u8>; 5] {
    let byte = bytes[at];
    let other_case = if byte.is_ascii_alphabetic() { byte ^ 0x20 } else { byte };
    let replacements: [&[u8]; 5] = [
        &[byte.saturating_add(1)],
        &[other_case],
        &[b'1', byte],
        &[b'.', b'5', byte],
        &[b'-', b'1', byte],
    ];
    replacements.map(|new| [&bytes[..at], new, &bytes[at + 1..]].concat())
}

fn refusal<P>() -> EncodeError {
    let advice =
        "use an integer (negated, instead of `Reverse`), a `SystemTime` or a tuple of them";
    format!(
        "the `Ord` of the priority `{}` differs from its stored order; {advice}",
        type_name::<P>()
    )
    .into()
}
