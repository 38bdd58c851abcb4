//! Decodes hex, base64 and the text encodings of files.

use base64::{
    Engine as _, alphabet,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use mosaik_os::internal::text;

use super::KeyError;

const ANY_PADDING: GeneralPurposeConfig =
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent);
const STANDARD: GeneralPurpose = GeneralPurpose::new(&alphabet::STANDARD, ANY_PADDING);
const URL_SAFE: GeneralPurpose = GeneralPurpose::new(&alphabet::URL_SAFE, ANY_PADDING);

/// Returns the trimmed text of a file, or `None` if it is binary.
///
/// Any bytes can be a secret, so a mistake here would change a key without an error. One binary secret
/// in 32,768 begins with a UTF-16 byte order mark, and most of those are valid UTF-16. The first two
/// characters identify a text file, which is never used as a binary secret if the rest is malformed.
pub(super) fn text(file: &[u8]) -> Result<Option<String>, KeyError> {
    let text = text::decode(file).map(|text| trim(&text).to_owned());
    match file {
        [0xff, 0xfe, _, 0, _, 0, ..] | [0xfe, 0xff, 0, _, 0, _, ..] => {
            text.map(Some).map_err(|_| KeyError::Utf16)
        }
        [0xff | 0xfe, ..] => Ok(None),
        _ => Ok(text.ok()),
    }
}

pub(super) fn hex(text: &str) -> Option<Vec<u8>> {
    let digits = text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")).unwrap_or(text);
    let digits: Vec<u8> = digits.bytes().filter(|c| !c.is_ascii_whitespace()).collect();
    // The library would remove a second prefix, and so decode a secret that is base64 or plain text.
    const_hex::decode(&digits).ok().filter(|bytes| 2 * bytes.len() == digits.len())
}

/// Decodes hex in a `const` context, ignoring surrounding whitespace and a byte-order mark.
///
/// # Panics
/// Panics unless `text` has exactly `2 * N` hex digits.
pub(crate) const fn constant<const N: usize>(text: &str) -> [u8; N] {
    let mut text = text.as_bytes().trim_ascii();
    if let [0xef, 0xbb, 0xbf, rest @ ..] = text {
        text = rest.trim_ascii();
    }
    if let [b'0', b'x' | b'X', rest @ ..] = text {
        text = rest;
    }
    assert!(text.len() == 2 * N, "the hex key has the wrong length");
    match const_hex::const_decode_to_array(text) {
        Ok(bytes) => bytes,
        Err(_) => panic!("the hex key contains a non-hex character"),
    }
}

pub(super) fn base64(text: &str) -> Option<Vec<u8>> {
    let text: String = text.chars().filter(|c| !c.is_whitespace()).collect();
    STANDARD.decode(&text).or_else(|_| URL_SAFE.decode(&text)).ok()
}

/// Trims whitespace and the zero-width characters that editors and clipboards add.
pub(crate) fn trim(text: &str) -> &str {
    text.trim_matches(is_blank)
}

/// Returns true for whitespace and zero-width characters.
pub(crate) const fn is_blank(c: char) -> bool {
    c.is_whitespace() || matches!(c, '\u{feff}' | '\u{200b}'..='\u{200f}' | '\u{2060}')
}
