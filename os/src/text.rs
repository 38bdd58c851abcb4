//! The one place where the bytes of a file, of standard input or of a request become text.
//!
//! Text is UTF-8, or UTF-16 with a byte-order mark, which Windows PowerShell writes. The mark is
//! removed. Malformed input is an error and is never replaced, because it may be a key or a user's data.

use std::{error::Error, fmt};

use encoding_rs::{Decoder, DecoderResult, UTF_8};

/// Decodes a whole input.
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    let mut text = String::new();
    TextDecoder::default().decode(bytes, true, &mut text).map(|()| text)
}

/// Decodes an input that arrives in chunks, which may end inside a character.
pub struct TextDecoder(Decoder);

impl TextDecoder {
    /// Appends the text of a chunk. On an error, it appends the text before the malformed bytes.
    pub fn decode(
        &mut self,
        chunk: &[u8],
        is_last: bool,
        text: &mut String,
    ) -> Result<(), NotText> {
        text.reserve(
            self.0.max_utf8_buffer_length_without_replacement(chunk.len()).ok_or(NotText)?,
        );
        match self.0.decode_to_string_without_replacement(chunk, text, is_last) {
            (DecoderResult::InputEmpty, _) => Ok(()),
            _ => Err(NotText),
        }
    }
}

impl Default for TextDecoder {
    fn default() -> Self {
        Self(UTF_8.new_decoder())
    }
}

impl fmt::Debug for TextDecoder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TextDecoder").field(&self.0.encoding()).finish()
    }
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
    fn the_mark_selects_the_encoding_wherever_chunks_end() {
        let text = "é\r\n\u{feff}🍐\u{fffd}";
        let marked = format!("\u{feff}{text}");
        let wide =
            |bytes: fn(u16) -> [u8; 2]| Vec::from_iter(marked.encode_utf16().flat_map(bytes));
        for bytes in
            [text.into(), marked.clone().into(), wide(u16::to_le_bytes), wide(u16::to_be_bytes)]
        {
            assert_eq!(decode(&bytes).as_deref(), Ok(text));
            let mut decoder = TextDecoder::default();
            let mut decoded = String::new();
            for byte in bytes {
                decoder.decode(&[byte], false, &mut decoded).unwrap();
            }
            assert_eq!(decoded, text);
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
