//! [`Codec`], the only part of serving a map or a set that is compiled for each type.

use mosaik_collections::{
    self as collections, Key, ReadError, Undecodable, Value,
    internal::{KeySelection, RawMap, encode_key, encode_value},
};
use mosaik_proto::collections::Blob;

use super::{comparison::Comparisons, listing::Listing, read_error, selection, write_error};
use crate::{
    arguments::{Arguments, Json},
    convert::Object,
    error::{Error, Result},
};

/// Converts between JSON and the encoded keys and values of one type of map or set.
pub(super) struct Codec {
    pub(super) is_set: bool,
    /// Reads and encodes the `key` of a write.
    pub(super) key: Read<Blob>,
    /// Reads and encodes the `value` of a write.
    pub(super) value: Read<Blob>,
    /// Reads the value with this name, which a condition compares.
    pub(super) expected: fn(&Arguments<'_>, &str) -> Result<Option<Expected>>,
    pub(super) watched: Read<KeySelection>,
    pub(super) listed: Read<Listing>,
    pub(super) prefix: Read<Blob>,
    pub(super) line: Decode<Object>,
    pub(super) entry: Decode<(Fields, ())>,
    /// Returns the encoded key, if it decodes.
    pub(super) check_key: Decode<Blob>,
    pub(super) read_error: fn(ReadError) -> Error,
}

type Read<T> = fn(&Arguments<'_>) -> Result<T>;
type Decode<T> = fn(&Blob, &Blob) -> Result<T, Undecodable>;

/// Calls [`Comparisons::bytes`] with the expected value.
pub(super) type Expected =
    Box<dyn Fn(&mut Comparisons, Option<Blob>) -> Result<Blob> + Send + Sync>;

/// Adds the fields of a decoded entry to an object.
pub(super) type Fields = Box<dyn Fn(Object) -> Object + Send>;

impl Codec {
    pub(super) const fn of<K: Key + Json, V: Value + Json, const IS_SET: bool>() -> Self {
        Self {
            is_set: IS_SET,
            key: |arguments| encode_key::<K>(&arguments.key()?).map_err(unencodable),
            value: |arguments| match IS_SET {
                true => Ok(Blob::new()),
                false => encode_value::<V>(&arguments.required("value")?).map_err(unencodable),
            },
            expected: |arguments, name| {
                let Some(value) = arguments.optional::<V>(name)? else { return Ok(None) };
                Ok(Some(Box::new(move |comparisons, stored| comparisons.bytes(&value, stored))))
            },
            watched: selection::of_watch::<K>,
            listed: Listing::parse::<K>,
            prefix: selection::prefix::<K>,
            line: |key, value| {
                let (key, value) = decode(key, value)?;
                Ok(with_entry::<K, V, IS_SET>(Object::default(), &key, &value))
            },
            entry: |key, value| {
                let (key, value) = decode(key, value)?;
                Ok((Box::new(move |object| with_entry::<K, V, IS_SET>(object, &key, &value)), ()))
            },
            check_key: |key, value| RawMap::decode_key::<K>(key, value).map(|_| key.clone()),
            read_error: read_error::<K>,
        }
    }
}

fn decode<K: Key, V: Value>(key: &Blob, value: &Blob) -> Result<(K, V), Undecodable> {
    Ok((RawMap::decode_key(key, value)?, RawMap::decode_value(key, value)?))
}

fn with_entry<K: Json, V: Json, const IS_SET: bool>(object: Object, key: &K, value: &V) -> Object {
    let object = object.with("key", key);
    if IS_SET { object } else { object.with("value", value) }
}

fn unencodable(why: Box<dyn std::error::Error + Send + Sync>) -> Error {
    write_error(collections::Error::Encoding((), why))
}
