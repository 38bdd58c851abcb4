//! Turns the bytes of a file or of a request into text.
//!
//! Text is UTF-8, or UTF-16 with a byte-order mark, which Windows PowerShell writes. The mark is
//! removed. Malformed input is an error and is never replaced, because it may be a key or a user's data.

use std::{error::Error, fmt};

/// Decodes a whole input.
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    let text = match bytes {
        [0xff, 0xfe, rest @ ..] => String::from_utf16le(rest).ok(),
        [0xfe, 0xff, rest @ ..] => String::from_utf16be(rest).ok(),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => str::from_utf8(rest).ok().map(str::to_owned),
    };
    text.ok_or(NotText)
}

/// The error returned for malformed text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotText;

impl fmt::Display for NotText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("not UTF-8 text, nor UTF-16 with a byte-order mark; save all of it as UTF-8")
    }
}

impl Error for NotText {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mark_selects_the_encoding() {
        let text = "é\r\n\u{feff}🍐\u{fffd}";
        let marked = format!("\u{feff}{text}");
        let wide =
            |bytes: fn(u16) -> [u8; 2]| Vec::from_iter(marked.encode_utf16().flat_map(bytes));
        for bytes in
            [text.into(), marked.clone().into(), wide(u16::to_le_bytes), wide(u16::to_be_bytes)]
        {
            assert_eq!(decode(&bytes).as_deref(), Ok(text));
        }
    }

    #[test]
    fn malformed_text_is_an_error() {
        for bytes in
            [&b"caf\xe9"[..], b"\xef\xbb", b"\xff", b"\xff\xfea\0\n", b"\xfe\xff\xd8\x3d\0a"]
        {
            assert_eq!(decode(bytes), Err(NotText), "{bytes:?}");
        }
    }
}
