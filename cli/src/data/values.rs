//! Splits input into JSON values, in bounded memory.
//!
//! Values may share a line or span several. They stay text, so numbers keep every digit.

use std::{
    io::{self, BufRead, BufReader, Read},
    mem,
    sync::mpsc::{self, Receiver, SyncSender},
    thread,
    time::Instant,
};

use mosaik::json::internal::{LoneSurrogate, MAX_BATCH_BYTES, MAX_REQUEST_BYTES};
use serde::de::IgnoredAny;

use crate::input::text::NotText;

/// The limit for nested arrays and objects, which is that of `serde_json`.
const MAX_DEPTH: usize = 128;
/// The size of one read.
const CHUNK_BYTES: usize = 64 << 10;
/// The number of chunks that are read ahead.
const CHUNKS_AHEAD: usize = 4;
const BYTE_ORDER_MARK: &str = "\u{feff}";

/// The JSON values of an input, which a thread reads ahead.
pub(super) struct Values {
    chunks: Receiver<Chunk>,
    /// Sends [`Chunk::Wake`].
    waker: SyncSender<Chunk>,
    has_ended: bool,
    chunk: Vec<u8>,
    /// The number of bytes of `chunk` that have been scanned.
    scanned: usize,
    line: u64,
    partial: Partial,
}

/// A valid JSON text, and the lines on which it starts and ends.
pub(super) struct Value {
    pub(super) line: u64,
    pub(super) last_line: u64,
    pub(super) text: String,
}

pub(super) enum Next {
    Value(Value),
    /// No complete value has arrived by the deadline, or before a [wake-up](Values::waker).
    Idle,
    End,
}

enum Chunk {
    Text(Vec<u8>),
    Wake,
    End(io::Result<()>),
}

/// The start of a value.
#[derive(Default)]
struct Partial {
    line: u64,
    text: Vec<u8>,
    depth: usize,
    quoting: Quoting,
}

#[derive(Clone, Copy, Default)]
enum Quoting {
    #[default]
    Outside,
    InString,
    AfterBackslash,
}

impl Values {
    pub(super) fn new(input: impl Read + Send + 'static) -> Self {
        let (sender, chunks) = mpsc::sync_channel(CHUNKS_AHEAD);
        let waker = sender.clone();
        thread::spawn(move || _ = sender.send(Chunk::End(read_chunks(input, &sender))));
        let partial = Partial::default();
        Self { chunks, waker, has_ended: false, chunk: Vec::new(), scanned: 0, line: 1, partial }
    }

    /// Returns a function that ends a wait for input in [`next`](Self::next).
    pub(super) fn waker(&self) -> impl FnOnce() + Send + use<> {
        let waker = self.waker.clone();
        // If the channel is full, nothing waits.
        move || _ = waker.try_send(Chunk::Wake)
    }

    /// Blocks until the next value has arrived. An error names the line.
    pub(super) fn next(&mut self, deadline: Option<Instant>) -> Result<Next, String> {
        loop {
            while let Some(&byte) = self.chunk.get(self.scanned) {
                if self.partial.text.is_empty()
                    && let Some(text) = whole_value(&self.chunk[self.scanned..])
                {
                    let value = Value::checked(self.line, text.into())?;
                    self.scanned += text.len();
                    self.line = value.last_line;
                    return Ok(Next::Value(value));
                }
                let is_complete = self.partial.push(byte, self.line);
                self.scanned += 1;
                self.line += u64::from(byte == b'\n');
                if is_complete {
                    return mem::take(&mut self.partial).finish().map(Next::Value);
                }
            }
            let chunk = match deadline {
                _ if self.has_ended && self.partial.text.is_empty() => return Ok(Next::End),
                _ if self.has_ended => {
                    return mem::take(&mut self.partial).finish().map(Next::Value);
                }
                Some(at) => {
                    self.chunks.recv_timeout(at.saturating_duration_since(Instant::now())).ok()
                }
                None => self.chunks.recv().ok(),
            };
            match chunk {
                Some(Chunk::Text(text)) => {
                    self.chunk = text;
                    self.scanned = 0;
                }
                Some(Chunk::End(result)) => {
                    self.has_ended = true;
                    result.map_err(|error| format!("line {}: cannot read: {error}", self.line))?;
                }
                Some(Chunk::Wake) | None => return Ok(Next::Idle),
            }
        }
    }
}

impl Partial {
    /// Adds a byte. Returns true if the value is complete, or cannot become valid.
    fn push(&mut self, byte: u8, line: u64) -> bool {
        let is_space = matches!(byte, b' ' | b'\t' | b'\r' | b'\n');
        if self.text.is_empty() {
            if is_space {
                return false;
            }
            self.line = line;
        }
        self.text.push(byte);
        // Concatenated files have a mark before any value.
        if self.text.len() == BYTE_ORDER_MARK.len() && self.text == BYTE_ORDER_MARK.as_bytes() {
            self.text.clear();
        }
        let mut is_boundary = false;
        match (self.quoting, byte) {
            (Quoting::Outside, _) if is_space => is_boundary = true,
            (_, ..b' ') => return true,
            (Quoting::Outside, b'[' | b'{') => self.depth += 1,
            (Quoting::Outside, b']' | b'}') => {
                self.depth = self.depth.saturating_sub(1);
                is_boundary = true;
            }
            (Quoting::Outside, b'"') | (Quoting::AfterBackslash, _) => {
                self.quoting = Quoting::InString;
            }
            (Quoting::InString, b'\\') => self.quoting = Quoting::AfterBackslash,
            (Quoting::InString, b'"') => {
                self.quoting = Quoting::Outside;
                is_boundary = true;
            }
            _ => (),
        }
        is_boundary && self.depth == 0 || self.depth > MAX_DEPTH || self.is_too_large()
    }

    const fn is_too_large(&self) -> bool {
        self.text.len() > MAX_BATCH_BYTES
    }

    fn finish(self) -> Result<Value, String> {
        let line = self.line;
        let not_text = || format!("line {line}: the input is {NotText}");
        // A syntax error comes first, because a missing bracket also leads to the limits.
        match serde_json::from_slice::<IgnoredAny>(&self.text) {
            // UTF-16 without a mark has a NUL in its first value.
            Err(_) if self.text.contains(&0) => Err(not_text()),
            Err(error) if !error.is_eof() => Err(syntax_error(&error, line)),
            _ if self.depth > MAX_DEPTH => {
                Err(format!("line {line}: the value is nested more than {MAX_DEPTH} levels deep"))
            }
            _ if self.is_too_large() => {
                Err(format!("line {line}: the value is larger than {MAX_REQUEST_BYTES} bytes"))
            }
            Err(_) => Err(format!("line {line}: invalid JSON: the input ends inside this value")),
            Ok(_) => Value::checked(line, String::from_utf8(self.text).map_err(|_| not_text())?),
        }
    }
}

impl Value {
    fn checked(line: u64, text: String) -> Result<Self, String> {
        if let Some(surrogate) = LoneSurrogate::find(&text) {
            return Err(format!("line {line}: {surrogate}"));
        }
        let last_line = line + text.trim_end().matches('\n').count() as u64;
        Ok(Self { line, last_line, text })
    }
}

/// Returns the object or array with which `bytes` begin, if it is valid and complete. Most values are, and
/// the parser that has to check them finds their end too. [`Partial`] takes all others.
fn whole_value(bytes: &[u8]) -> Option<&str> {
    let opens = |byte: &&u8| matches!(byte, b'[' | b'{');
    bytes.first().filter(opens)?;
    let mut values = serde_json::Deserializer::from_slice(bytes).into_iter::<IgnoredAny>();
    values.next()?.ok()?;
    let text = &bytes[..values.byte_offset()];
    // The parser skips any depth.
    (text.iter().filter(opens).count() <= MAX_DEPTH).then(|| str::from_utf8(text).ok())?
}

/// Describes an error in a value that starts on line `start`.
fn syntax_error(error: &serde_json::Error, start: u64) -> String {
    let text = error.to_string();
    let reason = text.split(" at line ").next().unwrap_or_default();
    // Column 0 means the line break before it.
    let below = error.line().saturating_sub(1 + usize::from(error.column() == 0)) as u64;
    let hint = if below == 0 && reason.starts_with("expected") && error.column() <= 2 {
        " (a string needs double quotes)"
    } else {
        ""
    };
    match below {
        0 => format!("line {start}: invalid JSON: {reason}{hint}"),
        _ => format!("line {start}: invalid JSON: {reason} on line {}", start + below),
    }
}

/// Sends the input as UTF-8 chunks, each as soon as it arrives. A byte-order mark selects UTF-16, and
/// a chunk may end inside a character.
fn read_chunks(input: impl Read, chunks: &SyncSender<Chunk>) -> io::Result<()> {
    let mut input = BufReader::with_capacity(CHUNK_BYTES, input);
    let mut decoder = encoding_rs::UTF_8.new_decoder();
    loop {
        let length = input.fill_buf()?.len();
        let room = decoder.max_utf8_buffer_length_without_replacement(length);
        let mut text = String::with_capacity(room.expect("a chunk is small"));
        let (result, _) =
            decoder.decode_to_string_without_replacement(input.buffer(), &mut text, length == 0);
        input.consume(length);
        // The text before a malformed byte is sent too, so that the error names the right line.
        let is_received = chunks.send(Chunk::Text(text.into_bytes())).is_ok();
        if result != encoding_rs::DecoderResult::InputEmpty {
            return Err(io::Error::other(format!("the input is {NotText}")));
        }
        if length == 0 || !is_received {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(input: impl Read + Send + 'static) -> Result<Vec<(u64, String)>, String> {
        let mut values = Values::new(input);
        let mut all = Vec::new();
        while let Next::Value(value) = values.next(None)? {
            all.push((value.line, value.text.trim().to_owned()));
        }
        Ok(all)
    }

    #[test]
    fn chunks_of_any_encoding_may_end_inside_a_character() {
        let marked = "\u{feff}\"é🍐\"";
        let wide =
            |bytes: fn(u16) -> [u8; 2]| Vec::from_iter(marked.encode_utf16().flat_map(bytes));
        for bytes in [marked.into(), wide(u16::to_le_bytes), wide(u16::to_be_bytes)] {
            for at in 1..bytes.len() {
                let [head, tail] =
                    [&bytes[..at], &bytes[at..]].map(|it| io::Cursor::new(it.to_vec()));
                assert_eq!(read(head.chain(tail)), Ok(vec![(1, "\"é🍐\"".into())]));
            }
        }
    }

    #[test]
    fn values_may_share_a_line_or_span_several() {
        let text = "\u{feff}1 -2.50\r\n\r\n[\n \"]\\\"\"\n]{}\"a\\\\\"\n\u{feff}null";
        let expected = [
            (1, "1"),
            (1, "-2.50"),
            (3, "[\n \"]\\\"\"\n]"),
            (5, "{}"),
            (5, "\"a\\\\\""),
            (6, "null"),
        ];
        assert_eq!(read(text.as_bytes()).unwrap(), expected.map(|(at, it)| (at, it.to_owned())));
    }

    #[test]
    fn a_chunk_may_end_anywhere_in_a_value() {
        let text = "{\"a]\\\"\\\\\":[12.5,\n-3e7,{}]}\n\"b\" 45";
        let whole = read(text.as_bytes()).unwrap();
        assert_eq!(Vec::from_iter(whole.iter().map(|(line, _)| *line)), [1, 3, 3]);
        for at in 1..text.len() {
            let (first, second) = text.as_bytes().split_at(at);
            assert_eq!(read(first.chain(second)).unwrap(), whole, "{at}");
        }
    }

    #[test]
    fn utf_16_is_converted_across_chunks() {
        let text = format!("\"a{}\"", "🍐".repeat(CHUNK_BYTES));
        for bytes in [u16::to_le_bytes, u16::to_be_bytes] {
            let wide =
                Vec::from_iter(format!("{BYTE_ORDER_MARK}{text}").encode_utf16().flat_map(bytes));
            assert!(read(io::Cursor::new(wide)).unwrap() == [(1, text.clone())]);
        }
    }

    #[test]
    fn utf_16_without_a_mark_is_refused_before_any_value() {
        for text in ["12", " 1", "\"a\"", "{}", "[1]", "null"] {
            for bytes in [u16::to_le_bytes, u16::to_be_bytes] {
                let wide = Vec::from_iter(text.encode_utf16().flat_map(bytes));
                let first = Values::new(io::Cursor::new(wide)).next(None);
                assert!(first.is_err_and(|error| error.contains("byte-order mark")), "{text}");
            }
        }
    }

    #[test]
    fn errors_name_the_line_and_the_cause() {
        for (text, error) in [
            (&b"1\napples\n"[..], "line 2: invalid JSON: expected value (a string needs"),
            (b"{\"a\":1\n{\"a\":2}\n", "line 1: invalid JSON: expected `,` or `}` on line 2"),
            (b"1\n\n{\"a\":", "line 3: invalid JSON: the input ends"),
            (b"\"a\nb\"", "line 1: invalid JSON: control character"),
            (b"1\n[\"a\\ud83d\"]", "line 2: \\ud83d is a lone surrogate"),
            (b"\"caf\xe9\"", "line 1: cannot read: the input is not UTF-8"),
            (b"1\n2\n34\xff", "line 3: cannot read: the input is not UTF-8"),
            (b"\xff\xfe1\0\n\x002", "line 2: cannot read: the input is not UTF-8"),
        ] {
            let found = read(text).unwrap_err();
            assert!(found.starts_with(error), "{found}");
        }
    }

    #[test]
    fn endless_input_is_refused() {
        assert!(read(io::repeat(b'[')).unwrap_err().contains("nested"));
        assert!(read(b"\"a".chain(io::repeat(b'a'))).unwrap_err().contains("larger than"));
        let nested = |depth| io::Cursor::new("[".repeat(depth) + &"]".repeat(depth));
        assert!(read(nested(MAX_DEPTH)).is_ok());
        assert!(read(nested(MAX_DEPTH + 1)).unwrap_err().contains("nested"));
        assert!(read(io::repeat(0)).unwrap_err().contains("not UTF-8"));
    }
}
