//! The arguments of a request. Each stays text until the operation asks for it with its type.

use std::{borrow::Cow, fmt, time::Duration};

use mosaik_collections::internal::encode_value;
use mosaik_proto::{collections::Blob, internal::FieldName, limits::COMMAND_BYTES};
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{DeserializeOwned, MapAccess, Visitor},
};
use serde_json::value::RawValue;

use crate::{
    convert::{decode, elements, elements_as},
    error::{Error, ErrorKind, Result},
};

/// More fields than any operation has. Further ones are not kept, because one of these is refused.
const FIELDS: usize = 16;
/// The longest `wait_ms` of a `take` or a `lock`.
const WAIT_MS_MAX: u64 = 300_000;
/// The longest duration, a century. A longer one is shortened, so that no deadline overflows.
const MILLIS_MAX: u64 = 100 * 365 * 24 * 3_600 * 1_000;

/// A type that can be read from and written as JSON.
pub(crate) trait Json: Serialize + DeserializeOwned + Send + 'static {}

impl<T: Serialize + DeserializeOwned + Send + 'static> Json for T {}

/// What RFC 8259 allows around a value.
const WHITESPACE: [char; 4] = [' ', '\t', '\n', '\r'];

/// The fields of a request's object, or of an object in one of its arrays.
#[derive(Clone)]
pub(crate) struct Arguments<'a> {
    fields: Vec<(Cow<'a, str>, &'a RawValue)>,
    /// The array that has this object, and its index there.
    entry: Option<(&'static str, usize)>,
    is_dry_run: bool,
}

impl<'a> Arguments<'a> {
    pub(crate) fn parse(text: &'a str) -> Result<Self> {
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        let text = if text.trim_matches(WHITESPACE).is_empty() { "{}" } else { text };
        let Fields(fields) =
            serde_json::from_str(text).map_err(|why| Error::invalid("arguments", why))?;
        let is_dry_run =
            fields.iter().any(|(name, value)| name == "dry_run" && value.get() == "true");
        Ok(Self { fields, entry: None, is_dry_run })
    }

    /// Returns false if no object in `text` has one of these fields. It is far faster than parsing.
    pub(crate) fn may_have(text: &str, quoted_names: &[&str]) -> bool {
        // An escape can spell any letter of a name.
        quoted_names.iter().chain(&["\\u005", "\\u006", "\\u007"]).any(|it| text.contains(it))
    }

    /// Refuses duplicates, and any field that is not in `known`.
    pub(crate) fn only(&self, known: &[&str]) -> Result<()> {
        for (at, (name, _)) in self.fields.iter().enumerate() {
            if !known.contains(&name.as_ref()) {
                let known = if known.is_empty() { "none".into() } else { known.join(", ") };
                return Err(self.invalid(name, format_args!("unexpected here (expected: {known})")));
            }
            if self.fields[..at].iter().any(|(earlier, _)| earlier == name) {
                return Err(self.invalid(name, "given twice"));
            }
        }
        Ok(())
    }

    pub(crate) const fn is_dry_run(&self) -> bool {
        self.is_dry_run
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.text(name).is_some()
    }

    /// Returns `None` only if the field is absent. A `null` is a value, so it never disables a condition.
    // It is not inlined, so that no application compiles it for the types that this crate reads.
    #[inline(never)]
    pub(crate) fn optional<T: Json>(&self, name: &str) -> Result<Option<T>> {
        self.text(name).map(|text| self.convert(text, &|| self.path(name))).transpose()
    }

    pub(crate) fn required<T: Json>(&self, name: &str) -> Result<T> {
        self.optional(name)?.ok_or_else(|| self.invalid(name, "missing"))
    }

    pub(crate) fn flag(&self, name: &str) -> Result<bool> {
        Ok(self.optional(name)?.unwrap_or(false))
    }

    pub(crate) fn limit(&self) -> Result<usize> {
        let limit = self.optional::<u64>("limit")?;
        Ok(limit.and_then(|limit| limit.try_into().ok()).unwrap_or(usize::MAX))
    }

    pub(crate) fn millis(&self, name: &str) -> Result<Option<Duration>> {
        Ok(self.optional::<u64>(name)?.map(|ms| Duration::from_millis(ms.min(MILLIS_MAX))))
    }

    /// Like [`millis`](Self::millis), but refuses zero, which other systems read as "forever".
    pub(crate) fn lifetime(&self, name: &str) -> Result<Option<Duration>> {
        match self.millis(name)? {
            Some(Duration::ZERO) => Err(self.invalid(name, "must be at least 1")),
            time => Ok(time),
        }
    }

    /// Reads an idempotency key. An empty one is usually an unset shell variable, which would make
    /// different requests one.
    pub(crate) fn once(&self) -> Result<Option<String>> {
        match self.optional::<String>("once")? {
            Some(key) if key.is_empty() => Err(self.invalid("once", "must not be empty")),
            key => Ok(key),
        }
    }

    pub(crate) fn key<K: Json>(&self) -> Result<K> {
        self.key_or_text("key", "key_text")?.ok_or_else(|| self.invalid("key", "missing"))
    }

    /// Reads a key that is given as JSON, or as the text of a command line (JSON-04).
    #[inline(never)]
    pub(crate) fn key_or_text<K: Json>(&self, name: &str, as_text: &str) -> Result<Option<K>> {
        let Some(string) = self.text(as_text) else { return self.optional(name) };
        if self.has(name) {
            return Err(self.invalid(as_text, format_args!("cannot be combined with `{name}`")));
        }
        let text: String = self.required(as_text)?;
        let key = decode(string, &|| self.path(name)).or_else(|error| {
            let is_json = serde_json::from_str::<&RawValue>(&text).is_ok();
            if is_json { decode(&text, &|| self.path(name)) } else { Err(error) }
        });
        key.map(Some)
    }

    /// Reads `values`, or `value` as a batch of one.
    pub(crate) fn values<T: Json>(&self) -> Result<Vec<T>> {
        let Some(items) = self.items::<&RawValue>("values")? else {
            return Ok(vec![self.required("value")?]);
        };
        if self.has("value") {
            return Err(self.invalid("values", "cannot be combined with `value`"));
        }
        let items = items.flatten().enumerate();
        items.map(|(at, item)| self.convert(item.get(), &|| format!("values[{at}]"))).collect()
    }

    /// Converts each of `entries`, which has the `known` fields. Without `entries`, the arguments
    /// themselves are the only entry.
    pub(crate) fn entries<T>(
        &self,
        known: &[&str],
        convert: impl Fn(&Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        let Some(items) = self.items("entries")? else { return Ok(vec![convert(self)?]) };
        self.only(&["entries", "ttl_ms", "dry_run"])?;
        let entry = |(at, item)| {
            let entry = self.object("entries", at, item)?;
            entry.only(known)?;
            convert(&entry)
        };
        items.enumerate().map(entry).collect()
    }

    /// Returns the objects of an array, which is empty if it is absent.
    pub(crate) fn objects(
        &self,
        name: &'static str,
    ) -> Result<impl Iterator<Item = Result<Self>> + use<'_, 'a>> {
        let items = self.items(name)?.into_iter().flatten().enumerate();
        Ok(items.map(move |(at, item)| self.object(name, at, item)))
    }

    /// Returns the length of an array, or zero if there is none.
    pub(crate) fn count(&self, name: &str) -> usize {
        self.text(name).and_then(elements).map_or(0, Iterator::count)
    }

    /// Reads `wait_ms`. The client does the waiting.
    pub(crate) fn wait(&self) -> Result<Duration> {
        let wait = self.millis("wait_ms")?.unwrap_or_default();
        if wait > Duration::from_millis(WAIT_MS_MAX) {
            return Err(self.invalid("wait_ms", format_args!("must be at most {WAIT_MS_MAX}")));
        }
        Ok(wait)
    }

    pub(crate) fn invalid(&self, name: &str, why: impl fmt::Display) -> Error {
        Error::invalid(&self.path(name), why)
    }

    /// Deserializes a value. A dry run also encodes it, as the write would.
    fn convert<T: Json>(&self, text: &str, at: &dyn Fn() -> String) -> Result<T> {
        let value = decode(text, at)?;
        if self.is_dry_run {
            check_size(encode_value(&value), at)?;
        }
        Ok(value)
    }

    fn object(&self, array: &'static str, at: usize, fields: Option<Fields<'a>>) -> Result<Self> {
        let Fields(fields) = fields
            .ok_or_else(|| Error::invalid(&format!("{array}[{at}]"), "expected an object"))?;
        Ok(Self { fields, entry: Some((array, at)), is_dry_run: self.is_dry_run })
    }

    fn items<T: Deserialize<'a>>(
        &self,
        name: &str,
    ) -> Result<Option<impl Iterator<Item = Option<T>> + use<'a, T>>> {
        let items = |text| elements_as(text).ok_or_else(|| self.invalid(name, "expected an array"));
        self.text(name).map(items).transpose()
    }

    pub(crate) fn text(&self, name: &str) -> Option<&'a str> {
        self.fields.iter().find(|(field, _)| field == name).map(|&(_, value)| value.get())
    }

    fn path(&self, name: &str) -> String {
        self.entry.map_or_else(|| name.into(), |(array, at)| format!("{array}[{at}].{name}"))
    }
}

fn check_size(
    encoded: Result<Blob, Box<dyn std::error::Error + Send + Sync>>,
    at: &dyn Fn() -> String,
) -> Result<()> {
    let bytes = encoded.map_err(|why| Error::invalid(&at(), why))?.len();
    if bytes > COMMAND_BYTES {
        let why = format!("{}: it takes {bytes} bytes, limit {COMMAND_BYTES}", at());
        return Err(Error::new(ErrorKind::TooLarge, why + "; nothing changed"));
    }
    Ok(())
}

/// The fields of an object in their order, with duplicates.
struct Fields<'a>(Vec<(Cow<'a, str>, &'a RawValue)>);

impl<'de> Deserialize<'de> for Fields<'de> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(Self(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Fields<'de> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut fields: A) -> Result<Self, A::Error> {
        while let Some((FieldName(name), value)) = fields.next_entry()? {
            if self.0.len() < FIELDS {
                self.0.push((name, value));
            }
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_array_has_the_same_elements_with_any_white_space() {
        for text in
            [r#"{"values":[1,-2.5,"],",[3],null]}"#, r#"{"values":[ 1 , -2.5 ,"]," ,[3], null ]}"#]
        {
            let arguments = Arguments::parse(text).unwrap();
            let values = serde_json::to_string(&arguments.values::<serde_json::Value>().unwrap());
            assert_eq!(values.unwrap(), r#"[1,-2.5,"],",[3],null]"#);
            assert_eq!(arguments.count("values"), 5);
        }
        assert_eq!(Arguments::parse(r#"{"values":[ ]}"#).unwrap().count("values"), 0);
    }

    #[test]
    fn the_search_for_a_field_finds_each_spelling_of_its_name() {
        let may_have = |text| Arguments::may_have(text, &["\"dry_run\""]);
        for text in [
            r#"{"dry_run":1}"#,
            r#"{"\u0064ry_run":1}"#,
            r#"{"dry\u005Frun":1}"#,
            r#"{"d\u0072y_run":1}"#,
        ] {
            assert!(may_have(text) && Arguments::parse(text).unwrap().has("dry_run"), "{text}");
        }
        assert!(!may_have(r#"{"value":[1,"\u00e9"]}"#));
    }
}
