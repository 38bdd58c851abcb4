//! Hexadecimal encoding and decoding of ids.

use core::fmt;

/// Displays bytes as lower-case hexadecimal digits.
#[derive(Clone, Copy, derive_more::Debug)]
#[debug("{self}")]
pub struct Hex<'a>(pub &'a [u8]);

impl fmt::Display for Hex<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// Trims the characters that often surround pasted text: whitespace, byte-order marks and
/// zero-width characters.
pub(crate) fn trim(text: &str) -> &str {
    let unseen = |c| matches!(c, '\u{feff}' | '\u{200b}'..='\u{200f}' | '\u{2060}');
    text.trim_matches(|c: char| c.is_whitespace() || unseen(c))
}

/// Strips surrounding whitespace and a `0x` prefix from hexadecimal text.
pub(crate) fn bare(text: &[u8]) -> &[u8] {
    let text =
        str::from_utf8(text).map_or_else(|_| text.trim_ascii(), |text| trim(text).as_bytes());
    let digits = text.strip_prefix(b"0x").or_else(|| text.strip_prefix(b"0X"));
    digits.unwrap_or(text)
}

/// Reads exactly 64 hexadecimal digits of either case.
pub(crate) const fn decode32(text: &[u8]) -> Option<[u8; 32]> {
    match const_hex::const_decode_to_array(text) {
        // The library also accepts a prefix.
        Ok(bytes) if text.len() == 64 => Some(bytes),
        _ => None,
    }
}
