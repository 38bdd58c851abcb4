//! Estimates from the text of a request what its execution allocates (MEM-31).
//!
//! The figures are peaks of resident memory on the serving node, until it has applied the write.

use crate::{arguments::Arguments, operations::Kind, resource::Resource};

/// The copies of a value besides its text: the typed one, the command, the log and the content.
pub(crate) const COPIES: u64 = 6;
/// The memory per element of a batch.
const JOB_BYTES: u64 = 520;
const EXPIRING_ENTRY_BYTES: u64 = 500;
const KEYED_ENTRY_BYTES: u64 = 120;
const VALUE_BYTES: u64 = 56;
/// The size of a typed element that these figures include.
const ELEMENT_BYTES: usize = 48;
/// The memory of a string, an array or an object in a type of the service.
const ALLOCATION_BYTES: u64 = 48;

/// Returns the bytes that a request needs in addition to its text.
pub(crate) fn of_request(resource: &Resource, text: &str) -> u64 {
    let Ok(arguments) = Arguments::parse(text) else { return 0 };
    let count = (arguments.count("entries") + arguments.count("values")) as u64;
    let per_element = match resource.kind {
        _ if arguments.is_dry_run() && resource.kind != Kind::Queue => VALUE_BYTES,
        Kind::Queue => JOB_BYTES + COPIES * arguments.text("order_key").map_or(0, str::len) as u64,
        Kind::Map | Kind::Set if count > 0 && text.contains("\"ttl_ms\"") => EXPIRING_ENTRY_BYTES,
        Kind::Vec | Kind::Log | Kind::Stream => VALUE_BYTES,
        _ => KEYED_ENTRY_BYTES,
    };
    // A struct has its full size however few fields the text has. Jobs are collected twice.
    let typed = resource.rust_type.element_bytes.saturating_sub(ELEMENT_BYTES) as u64;
    let per_element = per_element + if resource.kind == Kind::Queue { 2 * typed } else { typed };
    let shape = Shape::of(text);
    // The figure of an entry includes its object, its key and its value.
    let nested = shape.allocations.saturating_sub(3 * count);
    let nested = if resource.has_documents() { 0 } else { nested };
    let copies = if arguments.is_dry_run() { COPIES / 2 } else { COPIES };
    copies * shape.bytes + count * per_element + nested * ALLOCATION_BYTES
}

/// What valid JSON consists of.
#[derive(Debug, Default, PartialEq)]
struct Shape {
    /// Its size without white space, and with the escapes of JSON-13 that can multiply it.
    bytes: u64,
    /// Its arrays, objects and strings, without the names of fields.
    allocations: u64,
}

impl Shape {
    fn of(json: &str) -> Self {
        let mut shape = Self { bytes: json.len() as u64, allocations: 0 };
        let mut bytes = json.bytes();
        while let Some(byte) = bytes.next() {
            match byte {
                b' ' | b'\t' | b'\n' | b'\r' => shape.bytes -= 1,
                b'[' | b'{' => shape.allocations += 1,
                b':' => shape.allocations -= 1,
                b'"' => shape.add_string(&mut bytes),
                _ => {}
            }
        }
        shape
    }

    fn add_string(&mut self, bytes: &mut std::str::Bytes<'_>) {
        self.allocations += 1;
        while let Some(byte) = bytes.next() {
            match byte {
                b'"' => return,
                b'\\' => _ = bytes.next(),
                0x7f => self.bytes += 5,
                0xc2 if bytes.next() < Some(0xa0) => self.bytes += 4,
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shape_ignores_white_space_and_what_strings_contain() {
        assert_eq!(Shape::of(r#"{ "a": ["[\": ", 1] }"#), Shape { bytes: 17, allocations: 3 });
        assert_eq!(Shape::of("\"\u{7f}\u{80}§\"").bytes, 16);
    }
}
