//! Converts between JSON text and the service's types, and refuses to lose anything on the way.

mod losses;

use std::{borrow::Cow, collections::BTreeSet, fmt, ops::Range};

use serde::{
    Deserialize, Deserializer, Serialize,
    de::{self, DeserializeOwned, MapAccess, SeqAccess, Visitor},
};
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
    let value: T = if is_document {
        serde_json::from_str(text).map_err(|why| Error::invalid(&at(), why))?
    } else {
        let mut value = None;
        read_strictly(text, at, &mut |json, on_unknown| {
            let json = serde_ignored::Deserializer::new(json, on_unknown);
            value = Some(serde_path_to_error::deserialize(json)?);
            Ok(())
        })?;
        value.expect("it was read")
    };
    if may_lose(text, is_document)
        && let Ok(output) = encode(&value)
    {
        let convert = |text: &str| encode(&serde_json::from_str::<T>(text).ok()?).ok();
        check_kept(text, &output, &convert, at)?;
    } else if !is_document {
        // A number that is too large for an `f32` has become infinite, which `encode` refuses too.
        serde_path_to_error::serialize(&value, Finite::<false>)
            .map_err(|error| invalid(at(), &error))?;
    }
    Ok(value)
}

/// Deserializes a value, and reports the fields that its type ignores.
type Read<'a> = dyn FnMut(
        &mut serde_json::Deserializer<StrRead<'_>>,
        &mut &mut dyn FnMut(Path<'_>),
    ) -> Result<(), serde_path_to_error::Error<serde_json::Error>>
    + 'a;

/// Calls `read`, and refuses repeated keys, unknown fields and trailing text.
fn read_strictly(text: &str, at: &dyn Fn() -> String, read: &mut Read<'_>) -> Result<()> {
    let invalid = |error| invalid(at(), &error);
    // Only an error needs its path, which costs a copy of each key.
    if text.contains('{') && serde_json::from_str::<UniqueKeys>(text).is_err() {
        let mut json = serde_json::Deserializer::from_str(text);
        serde_path_to_error::deserialize::<_, UniqueKeys>(&mut json).map_err(invalid)?;
    }
    let mut unknown = None;
    let mut on_unknown: &mut dyn FnMut(Path<'_>) =
        &mut |path| _ = unknown.get_or_insert_with(|| suffix(&path));
    let mut json = serde_json::Deserializer::from_str(text);
    let result = read(&mut json, &mut on_unknown);
    // A misspelled field is also a missing one. The misspelling is the better hint.
    if let Some(path) = unknown {
        return Err(Error::invalid(&(at() + &path), "unknown field"));
    }
    result.map_err(invalid)?;
    json.end().map_err(|why| Error::invalid(&at(), why))
}

/// Returns false if any value that was read from `text` passes [`check_kept`].
fn may_lose(text: &str, is_document: bool) -> bool {
    if is_document {
        // A document loses nothing, but its escapes can make it six times as long.
        return text.len() > MAX_REQUEST_BYTES
            || text.len() > MAX_REQUEST_BYTES / 6 && has_unsafe(text);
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
    let mut rest = json.strip_prefix('[')?;
    Some(std::iter::from_fn(move || {
        rest = rest.trim_ascii_start();
        if rest.starts_with(']') {
            return None;
        }
        let element =
            <&RawValue>::deserialize(&mut serde_json::Deserializer::from_str(rest)).ok()?;
        rest = rest[element.get().len()..].trim_ascii_start().trim_start_matches(',');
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

/// Any JSON value whose objects repeat no key. A Rust map would silently keep the last value.
struct UniqueKeys;

impl<'de> Deserialize<'de> for UniqueKeys {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(Self)
    }
}

macro_rules! scalars {
    ($($method:ident($($ty:ty)?))*) => {$(
        fn $method<E>(self $(, _: $ty)?) -> Result<Self, E> {
            Ok(self)
        }
    )*};
}

impl<'de> Visitor<'de> for UniqueKeys {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    scalars! { visit_unit() visit_bool(bool) visit_i64(i64) visit_u64(u64) visit_f64(f64) visit_str(&str) }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self, A::Error> {
        while items.next_element::<Self>()?.is_some() {}
        Ok(self)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Self, A::Error> {
        #[derive(Deserialize)]
        #[serde(transparent)]
        struct Key<'a>(#[serde(borrow)] Cow<'a, str>);

        let mut keys = BTreeSet::new();
        while let Some(Key(key)) = fields.next_key()? {
            if let Some(key) = keys.replace(key) {
                return Err(de::Error::custom(format_args!("duplicate key `{key}`")));
            }
            fields.next_value::<Self>()?;
        }
        Ok(self)
    }
}
