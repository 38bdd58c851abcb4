//! The encoding of the DHT's messages. The reader neither allocates nor recurses.

use alloc::{format, vec::Vec};
use core::{iter, str};

/// The id that matches a response to its request. The `mainline` crate accepts only this length.
pub(super) type Transaction = [u8; 4];

/// An encoded value, which may be malformed.
#[derive(Clone, Copy)]
pub(super) struct Value<'a>(pub(super) &'a [u8]);

impl<'a> Value<'a> {
    /// Returns an entry of a dictionary.
    pub(super) fn field(self, key: &str) -> Option<Self> {
        let mut items = values(self.0.strip_prefix(b"d")?);
        loop {
            let name = items.next()?.bytes()?;
            let value = items.next()?;
            if name == key.as_bytes() {
                return Some(value);
            }
        }
    }

    /// Returns an entry of a dictionary that is a string of `N` bytes.
    pub(super) fn array<const N: usize>(self, key: &str) -> Option<[u8; N]> {
        self.field(key)?.bytes()?.try_into().ok()
    }

    pub(super) fn list(self) -> impl Iterator<Item = Self> {
        values(self.0.strip_prefix(b"l").unwrap_or_default())
    }

    pub(super) fn bytes(self) -> Option<&'a [u8]> {
        Some(split_string(self.0)?.0)
    }

    pub(super) fn integer(self) -> Option<i64> {
        Some(split_number(self.0.strip_prefix(b"i")?, b'e')?.0)
    }
}

/// Returns consecutive values, up to the end of their container or the first malformed one.
fn values(mut input: &[u8]) -> impl Iterator<Item = Value<'_>> {
    iter::from_fn(move || {
        let rest = skip_value(input)?;
        let value = Value(&input[..input.len() - rest.len()]);
        input = rest;
        Some(value)
    })
}

fn skip_value(mut input: &[u8]) -> Option<&[u8]> {
    let mut depth = 0_usize;
    loop {
        (depth, input) = match input.split_first()? {
            (b'd' | b'l', rest) => (depth + 1, rest),
            (b'e', rest) => (depth.checked_sub(1)?, rest),
            (b'i', rest) => (depth, split_number(rest, b'e')?.1),
            _ => (depth, split_string(input)?.1),
        };
        if depth == 0 {
            return Some(input);
        }
    }
}

fn split_string(input: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = split_number(input, b':')?;
    rest.split_at_checked(length.try_into().ok()?)
}

fn split_number(input: &[u8], end: u8) -> Option<(i64, &[u8])> {
    let at = input.iter().position(|byte| *byte == end)?;
    Some((str::from_utf8(&input[..at]).ok()?.parse().ok()?, &input[at + 1..]))
}

pub(super) fn string(bytes: &[u8]) -> Vec<u8> {
    [format!("{}:", bytes.len()).as_bytes(), bytes].concat()
}

pub(super) fn integer(number: i64) -> Vec<u8> {
    format!("i{number}e").into_bytes()
}

/// Encodes a dictionary of encoded values, which must be sorted by key.
pub(super) fn dictionary(entries: &[(&str, Vec<u8>)]) -> Vec<u8> {
    debug_assert!(entries.is_sorted_by_key(|(key, _)| *key));
    let mut bytes = Vec::from(*b"d");
    for (key, value) in entries {
        bytes.extend(string(key.as_bytes()));
        bytes.extend(value);
    }
    bytes.push(b'e');
    bytes
}

/// Encodes the request of a read-only node.
pub(super) fn request(method: &str, arguments: Vec<u8>, transaction: Transaction) -> Vec<u8> {
    dictionary(&[
        ("a", arguments),
        ("q", string(method.as_bytes())),
        ("ro", integer(1)),
        ("t", string(&transaction)),
        ("y", string(b"q")),
    ])
}

/// Returns the bytes that the signature of a mutable item covers (BEP 44).
pub(super) fn signed_part(sequence: i64, value: &[u8]) -> Vec<u8> {
    [b"3:seq", &integer(sequence)[..], b"1:v", &string(value)].concat()
}
