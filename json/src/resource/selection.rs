//! The keys that a request concerns: all, one, or those with a prefix (JSON-20).

use std::ops::Bound;

use futures::FutureExt;
use mosaik_collections::{
    Key, ReadError, Undecodable, WriteFuture,
    internal::{Attempt, Bounds, KeySelection, RawMap, Snapshot, after_prefix},
};
use mosaik_driver::Datum;
use mosaik_proto::{collections::Blob, limits::COMMAND_BYTES};

use super::{Replica, Write, read_error, tuples, write_error};
use crate::{
    arguments::{Arguments, Json},
    convert::Object,
    error::{Error, ErrorKind, Result},
    wait::yield_now,
};

/// The keys that one `del_prefix` removes.
const PREFIX_KEYS: usize = 100_000;
/// The keys that a `del_prefix` reads before it lets other tasks run.
const BURST_KEYS: usize = 1_024;

/// Reads the `key` or `prefix` of a watch.
pub(super) fn of_watch<K: Datum + Json>(arguments: &Arguments<'_>) -> Result<KeySelection> {
    let Some(key) = arguments.key_or_text::<K>("key", "key_text")? else {
        return Ok(KeySelection::Prefix(prefix::<K>(arguments)?));
    };
    if arguments.has("prefix") {
        return Err(arguments.invalid("prefix", "cannot be combined with `key`"));
    }
    let bytes = key.encode_ordered().map_err(|why| arguments.invalid("key", why))?;
    Ok(KeySelection::Key(bytes.into()))
}

/// Reads `prefix`, and returns the bytes with which the selected keys begin.
pub(super) fn prefix<K: Datum + Json>(arguments: &Arguments<'_>) -> Result<Blob> {
    let Some(json) = arguments.text("prefix") else { return Ok(Blob::new()) };
    if tuples::is_tuple::<K>() {
        let (key, length) =
            tuples::first_elements::<K>(json).map_err(|why| arguments.invalid("prefix", why))?;
        return Ok(key[..length].into());
    }
    let encode = |text: String| text.encode_ordered().expect("a string has an encoding");
    let bytes = encode(arguments.required("prefix")?);
    // An address or an id is a string in JSON too, but does not sort like one.
    let lowest = arguments.required::<K>("prefix").ok();
    if !lowest.is_some_and(|key| key.encode_ordered().is_ok_and(|key| key == bytes)) {
        let why = "needs a collection whose keys are tuples, or can be any string";
        return Err(arguments.invalid("prefix", why));
    }
    let terminator = encode(String::new()).len();
    Ok(bytes[..bytes.len() - terminator].into())
}

/// Checks the arguments of a `del_prefix` as far as no type is needed, and returns its `limit`.
fn removal_limit(arguments: &Arguments<'_>) -> Result<Option<usize>> {
    if arguments.text("prefix").is_some_and(|json| json.starts_with('[')) {
        return Err(arguments.invalid("prefix", "`del_prefix` needs keys that are strings"));
    }
    // Usually an unset shell variable.
    if arguments.required::<String>("prefix")?.is_empty() {
        return Err(arguments.invalid("prefix", "must not be empty; `clear` removes all keys"));
    }
    let limit = arguments.optional("limit")?;
    if limit > Some(PREFIX_KEYS) {
        return Err(arguments.invalid("limit", format_args!("must be at most {PREFIX_KEYS}")));
    }
    Ok(limit)
}

/// How a `del_prefix` reads the keys of one type, which it removes as `K`.
pub(super) struct Keys<K> {
    pub(super) prefix: fn(&Arguments<'_>) -> Result<Blob>,
    pub(super) decode: fn(&Blob, &Blob) -> Result<K, Undecodable>,
    pub(super) read_error: fn(ReadError) -> Error,
}

impl<K: Key + Json> Keys<K> {
    pub(super) const DECODED: Self =
        Self { prefix: prefix::<K>, decode: RawMap::decode_key, read_error: read_error::<K> };
}

/// Converts a `del_prefix`, which reads the keys with `list` and removes them in one write.
pub(super) fn remove_prefix<K: Send + 'static, T: 'static, R: 'static>(
    arguments: &Arguments<'_>,
    replica: Replica,
    Keys { prefix, decode, read_error }: Keys<K>,
    list: impl FnOnce(&Bounds) -> Result<Snapshot, ReadError> + Send + 'static,
    remove: impl FnOnce(Vec<K>) -> WriteFuture<T, R> + Send + 'static,
    result: fn(R) -> Result<Object>,
) -> Result<Write> {
    let limit = removal_limit(arguments)?;
    let prefix = prefix(arguments)?;
    let end = after_prefix(&prefix).map_or(Bound::Unbounded, Bound::Excluded);
    Ok(async move {
        replica.sync().await?;
        let entries = list(&(Bound::Included(prefix), end)).map_err(read_error)?;
        let mut keys = Vec::new();
        let mut bytes = 0;
        for (key, value) in entries.take(limit.unwrap_or(PREFIX_KEYS + 1)) {
            bytes += key.len();
            keys.push(decode(&key, &value).map_err(|entry| read_error(entry.into()))?);
            if bytes > COMMAND_BYTES {
                let why = format_args!(
                    "the keys with this prefix have more than {COMMAND_BYTES} bytes; nothing \
                     changed. Repeat the request with a lower `limit` until its `count` is 0"
                );
                return Err(Error::new(ErrorKind::TooLarge, why));
            }
            if keys.len().is_multiple_of(BURST_KEYS) {
                yield_now().await;
            }
        }
        let count = keys.len();
        if count > PREFIX_KEYS {
            let why = format_args!(
                "more than {PREFIX_KEYS} keys have this prefix; nothing changed. Repeat the request \
                 with a `limit` until its `count` is 0"
            );
            return Err(Error::new(ErrorKind::TooLarge, why));
        }
        if let Some(attempt) = Attempt::current() {
            attempt.note(count as u64);
        }
        result(remove(keys).await.map_err(write_error)?)?.with("count", &count).finish()
    }
    .boxed())
}
