//! [`Document`], a value that can be any JSON.

use std::{any::type_name, borrow::Cow, fmt, str::FromStr};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};
use serde_json::value::RawValue;

use crate::error::{escape, has_unsafe, is_unsafe};

/// The nesting at which `serde_json` refuses a value (JSON-03).
const LEVELS: usize = 128;

/// Any JSON value, kept as text. It is the value type of the names that are
/// [created at run time](crate::Api::with_store), and can be that of any collection or stream.
///
/// Numbers keep all their digits, and objects the order of their keys. Only the white space between
/// tokens is removed, and control characters in strings are escaped. `==` compares the text.
///
/// # Examples
/// ```
/// use mosaik::json::Document;
///
/// let document: Document = r#"{ "b": 1.10, "a": 18446744073709551616 }"#.parse()?;
/// assert_eq!(document.as_str(), r#"{"b":1.10,"a":18446744073709551616}"#);
/// assert_eq!(Document::new(&[1, 2])?.parse::<Vec<u8>>()?, [1, 2]);
/// # Ok::<(), serde_json::Error>(())
/// ```
// The name of this type is part of the ids of stored collections.
#[derive(Clone, derive_more::Debug)]
#[debug("Document({self})")]
pub struct Document(Box<RawValue>);

impl Document {
    /// Converts a value to JSON.
    ///
    /// # Errors
    /// If the value has no JSON form, such as a map with compound keys.
    pub fn new<T: Serialize + ?Sized>(value: &T) -> serde_json::Result<Self> {
        serde_json::to_string(value)?.parse()
    }

    /// Converts the JSON to a value.
    ///
    /// # Errors
    /// If it does not have the shape of `T`.
    pub fn parse<'a, T: Deserialize<'a>>(&'a self) -> serde_json::Result<T> {
        serde_json::from_str(self.as_str())
    }

    /// Returns the JSON text, which has no line breaks.
    pub fn as_str(&self) -> &str {
        self.0.get()
    }

    /// Returns true if `T` is this type, which loses nothing of any JSON.
    pub(crate) fn is<T: ?Sized>() -> bool {
        type_name::<T>() == type_name::<Self>()
    }

    fn compact(json: &RawValue) -> serde_json::Result<Self> {
        match without_white_space(json.get())? {
            Cow::Borrowed(text) if !has_unsafe(text) => Ok(Self(json.to_owned())),
            // JSON-13: a value that is read has these escapes, and must equal the stored one.
            text => RawValue::from_string(escape(text.into_owned(), is_unsafe)).map(Self),
        }
    }
}

/// Removes the white space between the tokens of valid JSON. Fails if that has too many levels.
pub(crate) fn without_white_space(json: &str) -> serde_json::Result<Cow<'_, str>> {
    let mut kept = String::new();
    // The text from here on is not copied yet.
    let mut start = 0;
    let mut depth = 0;
    let bytes = json.as_bytes();
    let mut at = 0;
    while let Some(byte) = bytes.get(at) {
        at += 1;
        match byte {
            b' ' | b'\t' | b'\n' | b'\r' => {
                kept.push_str(&json[start..at - 1]);
                start = at;
            }
            b'[' | b'{' if depth + 1 == LEVELS => {
                return Err(serde_json::Error::custom("recursion limit exceeded"));
            }
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth -= 1,
            b'"' => {
                while bytes.get(at).is_some_and(|byte| *byte != b'"') {
                    at += if bytes[at] == b'\\' { 2 } else { 1 };
                }
                at += 1;
            }
            _ => {}
        }
    }
    Ok(if start == 0 { json.into() } else { (kept + &json[start..]).into() })
}

impl FromStr for Document {
    type Err = serde_json::Error;

    fn from_str(json: &str) -> serde_json::Result<Self> {
        Self::compact(serde_json::from_str(json)?)
    }
}

/// Serializes as the JSON itself, or as a string in binary formats.
impl Serialize for Document {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            self.0.serialize(serializer)
        } else {
            serializer.serialize_str(self.as_str())
        }
    }
}

impl<'de> Deserialize<'de> for Document {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let document = if from.is_human_readable() {
            Self::compact(&Box::<RawValue>::deserialize(from)?)
        } else {
            String::deserialize(from)?.parse()
        };
        document.map_err(D::Error::custom)
    }
}

impl PartialEq for Document {
    fn eq(&self, other: &Self) -> bool {
        self.as_str() == other.as_str()
    }
}

impl Eq for Document {}

impl fmt::Display for Document {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_white_space_between_tokens_is_removed() {
        let compact = r#"{"é \" [":["\\",1," "]}"#;
        let spaced = concat!(r#" { "é \" [" : [ "\\" ,"#, "\r\n\t", r#"1, " " ] } "#);
        assert_eq!(without_white_space(spaced).unwrap(), compact);
        assert!(matches!(without_white_space(compact), Ok(Cow::Borrowed(_))));
    }
}
