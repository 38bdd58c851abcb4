//! Encodes the first elements of a tuple key (JSON-69).
//!
//! Serde can only convert a whole key, so the missing elements are made up, and cut off its encoding.

use std::any::type_name;

use mosaik_driver::{
    Datum,
    internal::{nth_placeholder, placeholder_count, read_limited, tuple_elements},
};
use mosaik_proto::collections::Blob;
use serde::de::{DeserializeSeed, Error as _, SeqAccess, value::SeqAccessDeserializer};
use serde_json::value::RawValue;

use crate::{
    arguments::{Arguments, Json},
    convert::elements,
    error::Result,
};

/// The most elements that serde supports in a tuple.
const ELEMENTS_MAX: usize = 16;

/// The elements of a tuple: the given ones, and then placeholders.
struct Completion<'a> {
    given: Vec<&'a RawValue>,
    /// The placeholder to try for each element.
    attempts: [usize; ELEMENTS_MAX],
    /// The number of elements that the type has asked for.
    asked: usize,
}

pub(super) fn is_tuple<K>() -> bool {
    type_name::<K>().starts_with('(')
}

/// Reads a key, or the first elements of a tuple. Returns an encoded key, and how many of its bytes were given.
pub(super) fn bound<K: Datum + Json>(
    arguments: &Arguments<'_>,
    name: &str,
    as_text: &str,
) -> Result<Option<(Blob, usize)>> {
    let key = match arguments.key_or_text::<K>(name, as_text) {
        Ok(None) => return Ok(None),
        Ok(Some(key)) => key.encode_ordered().map_err(|why| arguments.invalid(name, why))?,
        Err(error) => {
            let text = arguments.optional::<String>(as_text)?;
            let json = arguments.text(name).xor(text.as_deref()).filter(|_| is_tuple::<K>());
            let Some(json) = json else { return Err(error) };
            let (key, length) =
                first_elements::<K>(json).map_err(|why| arguments.invalid(name, why))?;
            // A whole key has to pass the stricter conversion.
            return if length < key.len() { Ok(Some((key, length))) } else { Err(error) };
        }
    };
    Ok(Some((Blob::from(&key[..]), key.len())))
}

/// Like [`bound`], for the text of an array.
pub(super) fn first_elements<K: Datum + Json>(json: &str) -> Result<(Blob, usize), String> {
    let json = serde_json::from_str::<&RawValue>(json).ok();
    let given = json.and_then(|json| elements(json.get()));
    let given =
        given.ok_or(r#"the keys are tuples; expected their first elements, as in ["a"]"#)?;
    let given = Vec::from_iter(given.take(ELEMENTS_MAX + 1));
    let count = given.len();
    let mut completion = Completion { given, attempts: [0; ELEMENTS_MAX], asked: 0 };
    let key = loop {
        match K::deserialize(SeqAccessDeserializer::new(&mut completion)) {
            Ok(key) => break key.encode_ordered().map_err(|why| why.to_string())?,
            Err(error) => completion.retry(&error)?,
        }
    };
    let all = tuple_elements::<K>(&key).ok_or("the key does not decode from its own encoding")?;
    let given = all.get(..count).ok_or_else(|| format!("a key has only {} elements", all.len()))?;
    Ok((Blob::from(&key[..]), given.last().map_or(0, |(_, bytes)| bytes.end)))
}

impl Completion<'_> {
    /// Selects the next placeholder for the element that has failed, unless that was given.
    fn retry(&mut self, error: &serde_json::Error) -> Result<(), String> {
        let failed = std::mem::take(&mut self.asked).saturating_sub(1);
        if failed < self.given.len() {
            return Err(format!("element {failed}: {error}"));
        }
        self.attempts[failed] += 1;
        if self.attempts[failed] < placeholder_count() {
            return Ok(());
        }
        Err(format!("element {failed} cannot be left out, because its type checks its values"))
    }
}

impl<'de> SeqAccess<'de> for Completion<'de> {
    type Error = serde_json::Error;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> serde_json::Result<Option<T::Value>> {
        let at = self.asked;
        self.asked += 1;
        let element = match self.given.get(at) {
            Some(json) => read_limited(seed, &mut serde_json::Deserializer::from_str(json.get()))?,
            None => nth_placeholder(seed, self.attempts[at])
                .ok_or_else(|| serde_json::Error::custom("no placeholder"))?,
        };
        Ok(Some(element))
    }
}
