//! The part of the protobuf encoding that etcd's messages need.

use anyhow::{Context as _, Result};
use bytes::BufMut as _;

/// The protobuf wire type of bytes and nested messages.
pub(super) const LENGTH_DELIMITED: usize = 2;

/// Encodes a protobuf field that holds bytes or a nested message.
pub(super) fn field(number: u8, value: &[u8]) -> Vec<u8> {
    let (mut encoded, mut length) = (vec![number << 3 | LENGTH_DELIMITED as u8], value.len());
    while length >= 0x80 {
        encoded.push(length as u8 | 0x80);
        length >>= 7;
    }
    encoded.push(length as u8);
    encoded.put_slice(value);
    encoded
}

/// Removes a protobuf varint from the front of `bytes`.
pub(super) fn varint(bytes: &mut &[u8]) -> Result<usize> {
    let last = bytes.iter().position(|byte| *byte < 0x80).context("truncated response")?;
    let digits = bytes.split_off(..=last).expect("the position is in range");
    Ok(digits.iter().rev().fold(0, |value, byte| value << 7 | usize::from(byte & 0x7f)))
}
