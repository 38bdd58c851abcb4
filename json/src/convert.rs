//! Converts between JSON text and the service's types, and refuses to lose anything on the way.

mod losses;

use std::{marker::PhantomData, ops::Range};

use mosaik_driver::internal::read_limited;
use mosaik_proto::internal::UniqueKeys;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_ignored::Path;
use serde_json::{de::StrRead, value::RawValue};

use crate::{
    document::Document,
    error::{Error, ErrorKind, Result, escape, has_unsafe, is_unsafe},
    finite::Finite,
    memory::PART_BYTES,
    wire::MAX_REQUEST_BYTES,
};

/// The most that follows the value in a line.
const LATER_FIELDS_BYTES: usize = 64;

/// Deserializes one JSON value (JSON-02). `at` returns its path, for the error.
pub(crate) fn decode<T: Serialize + DeserializeOwned>(
    text: &str,
    at: &dyn Fn() -> String,
) -> Result<T> {
    let is_document = Document::is::<T>();
    let read = |text: &str, on_unknown: OnUnknown<'_>| {
        let mut json = serde_json::Deserializer::from_str(text);
        // serde_json limits arrays and objects, but neither a chain of options nor the size of frames.
        let value = read_limited(
            PhantomData::<T>,
            serde_ignored::Deserializer::new(&mut json, &mut &mut *on_unknown),
        );
        value.ok().filter(|_| json.end().is_ok())
    };
    let value: T = if is_document {
        serde_json::from_str(text).map_err(|why| Error::invalid(&at(), why))?
    } else {
        check_unique_keys(text, at)?;
        let mut has_unknown = false;
        // Only an error needs its path, and tracking that costs as much as the reading.
        match read(text, &mut |_| has_unknown = true).filter(|_| !has_unknown) {
            Some(value) => value,
            None => {
                return Err(find_fault(text, at, &|json, on_unknown| {
                    let json = serde_ignored::Deserializer::new(json, on_unknown);
                    let mut track = serde_path_to_error::Track::new();
                    let json = serde_path_to_error::Deserializer::new(json, &mut track);
                    let error = read_limited(PhantomData::<T>, json).err()?;
                    Some(serde_path_to_error::Error::new(track.path(), error))
                }));
            }
        }
    };
    if may_lose(text, is_document)
        && let Ok(output) = encode(&value)
    {
        let convert = |text: &str| encode(&read(text, &mut |_| {})?).ok();
        check_kept(text, &output, &convert, at)?;
    } else if !is_document {
        // A number that is too large for an `f32` has become infinite, which `encode` refuses too.
        serde_path_to_error::serialize(&value, Finite::<false>)
            .map_err(|error| invalid(at(), &error))?;
    }
    Ok(value)
}

/// Is called with each field that a type ignores.
type OnUnknown<'a> = &'a mut dyn FnMut(Path<'_>);

/// Deserializes a value, and returns its error.
type Read<'a> = dyn Fn(
        &mut serde_json::Deserializer<StrRead<'_>>,
        &mut OnUnknown<'_>,
    ) -> Option<serde_path_to_error::Error<serde_json::Error>>
    + 'a;

fn check_unique_keys(text: &str, at: &dyn Fn() -> String) -> Result<()> {
    if text.contains('{') && serde_json::from_str::<UniqueKeys>(text).is_err() {
        let mut json = serde_json::Deserializer::from_str(text);
        serde_path_to_error::deserialize::<_, UniqueKeys>(&mut json)
            .map_err(|error| invalid(at(), &error))?;
    }
    Ok(())
}

/// Reads a text again that has an unknown field, a bad value or trailing data, and returns that fault.
fn find_fault(text: &str, at: &dyn Fn() -> String, read: &Read<'_>) -> Error {
    let mut unknown = None;
    let mut on_unknown: OnUnknown<'_> =
        &mut |path| _ = unknown.get_or_insert_with(|| suffix(&path));
    let mut json = serde_json::Deserializer::from_str(text);
    let error = read(&mut json, &mut on_unknown);
    match (unknown, error, json.end()) {
        // A misspelled field is also a missing one. The misspelling is the better hint.
        (Some(path), ..) => Error::invalid(&(at() + &path), "unknown field"),
        (_, Some(error), _) => invalid(at(), &error),
        (.., Err(why)) => Error::invalid(&at(), why),
        _ => Error::invalid(&at(), "its type accepts it only at times"),
    }
}

/// Returns false if any value that was read from `text` passes [`check_kept`].
fn may_lose(text: &str, is_document: bool) -> bool {
    if is_document {
        // A document loses nothing, but its escapes can make it six times as long.
        return text.len() > MAX_REQUEST_BYTES
            || text.len() > MAX_REQUEST_BYTES / 6 && has_unsafe(text);
    }
    // A string has no parts to lose, but a long one may be read as too many bytes.
    if text.starts_with('"') {
        return text.len() > PART_BYTES;
    }
    // A shorter scalar fits 64 bits.
    text.len() >= 20 || text.contains(['{', '['])
}

/// Fails unless the `output` of a value has everything of `text`, and could be imported (JSON-02, JSON-07).
fn check_kept(
    text: &str,
    output: &str,
    convert: &dyn Fn(&str) -> Option<String>,
    at: &dyn Fn() -> String,
) -> Result<()> {
    if output.len() > MAX_REQUEST_BYTES {
        let why = format_args!(
            "{}: it would be read as {} bytes, limit {MAX_REQUEST_BYTES}; nothing changed",
            at(),
            output.len()
        );
        return Err(Error::new(ErrorKind::TooLarge, why));
    }
    match losses::find(text, output, convert) {
        Some(loss) => Err(Error::invalid(&(at() + &loss.path), loss.why)),
        None => Ok(()),
    }
}

/// Returns the elements of valid JSON one at a time, or `None` if it is no array.
pub(crate) fn elements(json: &str) -> Option<impl Iterator<Item = &RawValue>> {
    elements_as(json).map(Iterator::flatten)
}

/// Like [`elements`]. They end with the first that is no `T`, for which the item is `None`.
pub(crate) fn elements_as<'a, T: Deserialize<'a>>(
    json: &'a str,
) -> Option<impl Iterator<Item = Option<T>> + use<'a, T>> {
    let mut rest = json.strip_prefix('[')?;
    Some(std::iter::from_fn(move || {
        if rest.trim_ascii_start().starts_with(']') {
            return None;
        }
        let mut values = serde_json::Deserializer::from_str(rest).into_iter();
        let element = values.next()?.ok();
        rest = if element.is_some() { &rest[values.byte_offset()..] } else { "" };
        rest = rest.trim_ascii_start().trim_start_matches(',');
        Some(element)
    }))
}

/// Serializes a value on one line (JSON-09, JSON-13).
pub(crate) fn encode<T: Serialize + ?Sized>(value: &T) -> serde_json::Result<String> {
    finish_encoding(serde_json::to_string(value)?, &|| value.serialize(Finite::<false>))
}

fn finish_encoding(
    text: String,
    check_finite: &dyn Fn() -> serde_json::Result<()>,
) -> serde_json::Result<String> {
    if text.contains("null") {
        check_finite()?;
    }
    Ok(escape(text, is_unsafe))
}

pub(crate) type Object = ObjectWriter<false>;
/// JSON-84: an object whose values a typed client must read back as they are.
pub(crate) type ExactObject = ObjectWriter<true>;

/// A JSON object that is being written. It keeps the first error until [`finish`](Self::finish).
#[derive(Default)]
pub(crate) struct ObjectWriter<const EXACT: bool> {
    text: String,
    /// Where the text has the value that identifies the entry.
    key: Option<Range<usize>>,
    error: Option<String>,
}

impl<const EXACT: bool> ObjectWriter<EXACT> {
    pub(crate) fn of<T: Serialize + ?Sized>(name: &str, value: &T) -> Self {
        Self::default().with(name, value)
    }

    pub(crate) fn with<T: Serialize + ?Sized>(self, name: &str, value: &T) -> Self {
        let check = || value.serialize(Finite::<EXACT>);
        let json = serde_json::to_string(value).and_then(|text| finish_encoding(text, &check));
        self.with_encoded(name, json)
    }

    fn with_encoded(mut self, name: &str, json: serde_json::Result<String>) -> Self {
        match json {
            Ok(mut json) if name == "value" && json.len() > PART_BYTES => {
                // A large value is not copied, and further fields do not double its buffer.
                self = self.with_json(name, "");
                json.reserve_exact(self.text.len() + LATER_FIELDS_BYTES);
                json.insert_str(0, &self.text);
                self.text = json;
            }
            Ok(json) => return self.with_json(name, &json),
            Err(why) => {
                self.error.get_or_insert_with(|| format!("`{name}` has no JSON form: {why}"));
            }
        }
        self
    }

    pub(crate) fn with_some<T: Serialize>(self, name: &str, value: Option<T>) -> Self {
        match value {
            Some(value) => self.with(name, &value),
            None => self,
        }
    }

    pub(crate) fn with_json(mut self, name: &str, json: &str) -> Self {
        let start = if self.text.is_empty() { "{\"" } else { ",\"" };
        if self.text.is_empty() {
            self.text.reserve(json.len() + LATER_FIELDS_BYTES);
        }
        self.text.extend([start, name, "\":", json]);
        if matches!(name, "key" | "offset" | "id") {
            self.key = Some(self.text.len() - json.len()..self.text.len());
        }
        self
    }

    pub(crate) fn finish(mut self) -> Result<String> {
        if let Some(why) = self.error {
            let key = self.key.map(|at| self.text[at].to_owned());
            return Err(Error::new(ErrorKind::Unconvertible, why).with_key(key));
        }
        self.text.push_str(if self.text.is_empty() { "{}" } else { "}" });
        Ok(self.text)
    }
}

fn invalid(mut field: String, error: &serde_path_to_error::Error<serde_json::Error>) -> Error {
    for segment in error.path() {
        match segment {
            serde_path_to_error::Segment::Unknown => {}
            serde_path_to_error::Segment::Seq { .. } => field += &segment.to_string(),
            _ => field += &format!(".{segment}"),
        }
    }
    // The position counts from the start of this value, not of the request.
    let text = error.inner().to_string();
    let why = match text.rsplit_once(" at line ") {
        Some((why, _)) if error.inner().line() > 0 => why,
        _ => &text,
    };
    let named = why.strip_prefix("missing field `").or_else(|| why.strip_prefix("duplicate key `"));
    if let Some(name) = named.and_then(|rest| rest.strip_suffix('`')) {
        field += &format!(".{name}");
    }
    Error::invalid(&field, why)
}

fn suffix(path: &Path<'_>) -> String {
    match path {
        Path::Root => String::new(),
        Path::Seq { parent, index } => format!("{}[{index}]", suffix(parent)),
        Path::Map { parent, key } => format!("{}.{key}", suffix(parent)),
        Path::Some { parent }
        | Path::NewtypeStruct { parent }
        | Path::NewtypeVariant { parent } => suffix(parent),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wire_12_a_type_that_recurses_without_input_is_refused() {
        #[derive(Debug, Serialize, Deserialize)]
        struct Chain(Option<Box<Self>>);

        let error = decode::<Chain>("1", &|| "value".into()).unwrap_err();
        assert!(error.to_string().contains("nested too deeply"), "{error}");
    }
}
