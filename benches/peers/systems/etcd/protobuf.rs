//! The part of the protobuf encoding that etcd's messages need.

use anyhow::{Context as _, Result, bail};

/// The wire type of integers, booleans and enums.
const VARINT: u8 = 0;
/// The wire type of bytes and nested messages.
const LENGTH_DELIMITED: u8 = 2;

/// Encodes a field that holds bytes or a nested message.
pub(super) fn field(number: u8, value: &[u8]) -> Vec<u8> {
    let mut encoded = vec![number << 3 | LENGTH_DELIMITED];
    push_varint(&mut encoded, value.len() as u64);
    encoded.extend_from_slice(value);
    encoded
}

/// Encodes a field that holds an integer, a boolean or an enum.
pub(super) fn integer_field(number: u8, value: u64) -> Vec<u8> {
    let mut encoded = vec![number << 3 | VARINT];
    push_varint(&mut encoded, value);
    encoded
}

/// The decoded fields of a message, with their numbers. Absent fields have their default value.
#[derive(Default)]
pub(super) struct Message<'a> {
    integers: Vec<(u64, u64)>,
    nested: Vec<(u64, &'a [u8])>,
}

impl<'a> Message<'a> {
    pub(super) fn decode(mut bytes: &'a [u8]) -> Result<Self> {
        let mut message = Self::default();
        while !bytes.is_empty() {
            let tag = take_varint(&mut bytes)?;
            let value = take_varint(&mut bytes)?;
            match tag as u8 & 7 {
                VARINT => message.integers.push((tag >> 3, value)),
                LENGTH_DELIMITED => {
                    let content =
                        bytes.split_off(..value as usize).context("truncated response")?;
                    message.nested.push((tag >> 3, content));
                }
                other => bail!("unexpected wire type {other}"),
            }
        }
        Ok(message)
    }

    pub(super) fn integer(&self, number: u64) -> u64 {
        self.integers.iter().find(|(other, _)| *other == number).map_or(0, |(_, value)| *value)
    }

    /// Returns the values of a repeated field.
    pub(super) fn repeated(&self, number: u64) -> impl Iterator<Item = &'a [u8]> {
        self.nested.iter().filter(move |(other, _)| *other == number).map(|(_, value)| *value)
    }

    pub(super) fn bytes(&self, number: u64) -> &'a [u8] {
        self.repeated(number).next().unwrap_or_default()
    }

    pub(super) fn message(&self, number: u64) -> Result<Self> {
        Self::decode(self.bytes(number))
    }
}

fn push_varint(encoded: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        encoded.push(value as u8 | 0x80);
        value >>= 7;
    }
    encoded.push(value as u8);
}

fn take_varint(bytes: &mut &[u8]) -> Result<u64> {
    let last = bytes.iter().position(|byte| *byte < 0x80).context("truncated response")?;
    let digits = bytes.split_off(..=last).expect("the position is in range");
    Ok(digits.iter().rev().fold(0, |value, byte| value << 7 | u64::from(byte & 0x7f)))
}
