//! Estimates from the text of a request what its execution allocates (MEM-31).
//!
//! The figures are peaks of resident memory on the serving node, until it has applied the write.

use crate::{arguments::Arguments, operations::Kind, resource::Resource};

/// The copies of a value besides its text: the typed one, the command, the log and the content.
pub(crate) const COPIES: u64 = 6;
/// The memory per element of a batch: converted, decoded from the command, and stored with its indexes
/// and its change. Each is also enough for the write to be admitted after the conversion (MEM-03).
const JOB_BYTES: u64 = 680;
const KEYED_ENTRY_BYTES: u64 = 500;
const VALUE_BYTES: u64 = 256;
/// What a TTL or a delay adds to that.
const TIMER_BYTES: u64 = 560;
/// The memory of an element that is only converted.
const UNSTORED_BYTES: u64 = 72;
/// The size of a typed element that these figures include.
const ELEMENT_BYTES: usize = 48;
/// The memory of a string, an array or an object in a type of the service.
const ALLOCATION_BYTES: u64 = 48;
/// The size that a number may have there, however few digits it has.
const NUMBER_BYTES: u64 = 8;
/// The memory of an entry of a map there, with the copies of its key for the checks of JSON-02.
const MAP_ENTRY_BYTES: u64 = 320;
/// The memory of a field of a document while a condition compares it (JSON-21).
const COMPARED_FIELD_BYTES: u64 = 80;
/// The fields beyond which an object is taken for a map.
const STRUCT_FIELDS: u64 = 32;

/// Returns the bytes that a request needs in addition to its text.
pub(crate) fn of_request(resource: &Resource, arguments: &Arguments<'_>, text: &str) -> u64 {
    let shape = Shape::of(text);
    // A batch with a second array is refused before anything is converted.
    let is_batch = arguments.has("entries") || arguments.has("values");
    let count = if is_batch { shape.outer_commas + 1 } else { 0 };
    let copies = if arguments.is_dry_run() { COPIES / 2 } else { COPIES };
    let elements = if count == 0 { 0 } else { count * of_element(resource, arguments, text) };
    if resource.has_documents() {
        let compared = arguments.text("if").map_or(0, |it| Shape::of(it).map_entries);
        return copies * shape.bytes + elements + compared * COMPARED_FIELD_BYTES;
    }
    // The figure of an entry includes its object, its key and its value.
    let nested = shape.allocations.saturating_sub(3 * count) * ALLOCATION_BYTES;
    let bytes = shape.bytes.max(shape.commas * NUMBER_BYTES);
    copies * bytes + elements + nested + shape.map_entries * MAP_ENTRY_BYTES
}

fn of_element(resource: &Resource, arguments: &Arguments<'_>, text: &str) -> u64 {
    // A struct has its full size however few fields the text has.
    let typed = resource.rust_type.element_bytes.saturating_sub(ELEMENT_BYTES) as u64;
    let may_have_timers = || Arguments::may_have(text, &["\"ttl_ms\"", "\"delay_ms\""]);
    let timer = || if may_have_timers() { TIMER_BYTES } else { 0 };
    typed
        + match resource.kind {
            // Jobs are collected twice, and each has a copy of the order key.
            Kind::Queue => {
                let key = arguments.text("order_key").map_or(0, str::len) as u64;
                JOB_BYTES + timer() + typed + COPIES * key
            }
            Kind::Stream => UNSTORED_BYTES,
            _ if arguments.is_dry_run() => 2 * UNSTORED_BYTES,
            Kind::Vec | Kind::Log => VALUE_BYTES,
            _ => KEYED_ENTRY_BYTES + timer(),
        }
}

/// What valid JSON consists of.
#[derive(Debug, Default, PartialEq)]
struct Shape {
    /// Its size without white space, and with the escapes of JSON-13 that can multiply it.
    bytes: u64,
    /// Its arrays, objects and strings, without the names of fields.
    allocations: u64,
    commas: u64,
    /// Those between the elements or fields of an argument.
    outer_commas: u64,
    /// The fields of its objects beyond the first [`STRUCT_FIELDS`] of each.
    map_entries: u64,
}

impl Shape {
    fn of(json: &str) -> Self {
        let mut shape = Self { bytes: json.len() as u64, ..Self::default() };
        // The fields so far of each open object. Deeper ones are refused (JSON-03).
        let mut fields = [0; 128];
        let mut depth = 0;
        let mut open_arrays = 0;
        let mut bytes = json.bytes();
        while let Some(byte) = bytes.next() {
            // A branch for the commas between numbers would be mispredicted at each one.
            if matches!(byte, b','..=b'9') {
                shape.commas += u64::from(byte == b',');
                shape.outer_commas += u64::from((byte == b',') & (depth + open_arrays == 2));
                continue;
            }
            match byte {
                b' ' | b'\t' | b'\n' | b'\r' => shape.bytes -= 1,
                b'[' => {
                    shape.allocations += 1;
                    open_arrays += 1;
                }
                b']' => open_arrays -= 1,
                b'{' => {
                    shape.allocations += 1;
                    depth += 1;
                    fields[depth % fields.len()] = 0;
                }
                b'}' => depth -= 1,
                b':' => {
                    shape.allocations -= 1;
                    let count = &mut fields[depth % fields.len()];
                    *count += 1;
                    shape.map_entries += u64::from(*count > STRUCT_FIELDS);
                }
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
        let expected =
            Shape { bytes: 17, allocations: 3, commas: 1, outer_commas: 1, map_entries: 0 };
        assert_eq!(Shape::of(r#"{ "a": ["[\": ", 1] }"#), expected);
        assert_eq!(Shape::of("\"\u{7f}\u{80}§\"").bytes, 16);
        let batch = r#"{"entries":[{"a":[1,2],"b":3},[4,5],6],"ttl_ms":7}"#;
        assert_eq!(Shape::of(batch).outer_commas, 2);
    }
}
