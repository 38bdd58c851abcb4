//! The keys that a request concerns: all, one, or those with a prefix (JSON-20).

use std::sync::Arc;

use futures::FutureExt;
use mosaik_collections::{Change, ReadError, Undecodable, WriteFuture};
use mosaik_driver::Datum;

use super::{Replica, Write, read_error, write_error};
use crate::{
    arguments::{Arguments, Json},
    convert::Object,
    error::{Error, ErrorKind, Result},
};

/// The keys that one `del_prefix` removes.
const PREFIX_KEYS: usize = 100_000;

/// Keys are selected by their ordered encoding, which an entry that does not decode has too.
#[derive(Clone)]
pub(super) enum Selection {
    All,
    Key(Arc<[u8]>),
    Prefix(Arc<[u8]>),
}

impl Selection {
    /// Reads the `key` or `prefix` of a watch.
    pub(super) fn of_watch<K: Datum + Json>(arguments: &Arguments<'_>) -> Result<Self> {
        let Some(key) = arguments.key_or_text::<K>("key", "key_text")? else {
            return Ok(Self::of_prefix::<K>(arguments)?.map_or(Self::All, |(_, prefix)| prefix));
        };
        if arguments.has("prefix") {
            return Err(arguments.invalid("prefix", "cannot be combined with `key`"));
        }
        let bytes = key.encode_ordered().map_err(|why| arguments.invalid("key", why))?;
        Ok(Self::Key(bytes[..].into()))
    }

    /// Reads the `from` and `prefix` of a `list`, and returns the key at which it starts.
    pub(super) fn of_list<K: Datum + Json>(arguments: &Arguments<'_>) -> Result<(Option<K>, Self)> {
        let from = arguments.key_or_text::<K>("from", "from_text")?;
        let Some((lowest, prefix)) = Self::of_prefix::<K>(arguments)? else {
            return Ok((from, Self::All));
        };
        let from = from.filter(|from| from.encode_ordered().ok() > lowest.encode_ordered().ok());
        Ok((Some(from.unwrap_or(lowest)), prefix))
    }

    /// Reads `prefix`, and returns the lowest key that has it.
    fn of_prefix<K: Datum + Json>(arguments: &Arguments<'_>) -> Result<Option<(K, Self)>> {
        let Some(text) = arguments.optional::<String>("prefix")? else { return Ok(None) };
        let encode = |text: String| text.encode_ordered().expect("a string has an encoding");
        let bytes = encode(text);
        // An address or an id is a string in JSON too, but does not sort like one.
        let lowest = arguments.required::<K>("prefix").ok();
        let lowest = lowest.filter(|key| key.encode_ordered().is_ok_and(|key| key == bytes));
        let lowest = lowest.ok_or_else(|| {
            arguments.invalid("prefix", "needs a collection whose keys can be any string")
        })?;
        let terminator = encode(String::new()).len();
        Ok(Some((lowest, Self::Prefix(bytes[..bytes.len() - terminator].into()))))
    }

    /// Returns true if an entry is selected. An error that has no key concerns every selection.
    pub(super) fn has_entry<K: Datum>(&self, key: Result<&K, &ReadError>) -> bool {
        match key {
            Ok(key) => self.has_key(key),
            Err(ReadError::Undecodable(entry)) => self.has_undecodable(entry),
            Err(_) => true,
        }
    }

    /// Removes the changes of other keys. A reset stays, with the selected entries.
    pub(super) fn retain<K: Datum, V>(&self, changes: &mut Vec<Result<Change<K, V>, Undecodable>>) {
        changes.retain_mut(|change| match change {
            Ok(
                Change::Inserted { key, .. }
                | Change::Updated { key, .. }
                | Change::Removed { key, .. }
                | Change::Expired { key, .. },
            ) => self.has_key::<K>(key),
            Ok(Change::Reset { entries, .. }) => {
                entries.retain(|(key, _)| self.has_key(key));
                true
            }
            Err(entry) => self.has_undecodable(entry),
        });
    }

    fn has_key<K: Datum>(&self, key: &K) -> bool {
        matches!(self, Self::All) || key.encode_ordered().is_ok_and(|key| self.has_bytes(&key))
    }

    fn has_undecodable(&self, entry: &Undecodable) -> bool {
        entry.key_bytes().is_none_or(|key| self.has_bytes(key))
    }

    fn has_bytes(&self, key: &[u8]) -> bool {
        match self {
            Self::All => true,
            Self::Key(selected) => *key == **selected,
            Self::Prefix(prefix) => key.starts_with(prefix),
        }
    }
}

/// Converts a `del_prefix`, which reads the keys and removes them in one write.
pub(super) fn remove_prefix<K, I, R: 'static>(
    arguments: &Arguments<'_>,
    replica: Replica,
    keys_from: impl FnOnce(K) -> I + Send + 'static,
    remove: impl FnOnce(Vec<K>) -> WriteFuture<Vec<K>, R> + Send + 'static,
    result: fn(R) -> Result<Object>,
) -> Result<Write>
where
    K: Datum + Json,
    I: Iterator<Item = Result<K, ReadError>>,
{
    // Usually an unset shell variable.
    if arguments.required::<String>("prefix")?.is_empty() {
        return Err(arguments.invalid("prefix", "must not be empty; `clear` removes all keys"));
    }
    let limit = arguments.optional("limit")?;
    if limit > Some(PREFIX_KEYS) {
        return Err(arguments.invalid("limit", format_args!("must be at most {PREFIX_KEYS}")));
    }
    let (lowest, prefix) =
        Selection::of_prefix(arguments)?.ok_or_else(|| arguments.invalid("prefix", "missing"))?;
    Ok(async move {
        replica.sync().await?;
        let keys: Result<Vec<K>, _> = keys_from(lowest)
            .take_while(|key| prefix.has_entry(key.as_ref()))
            .take(limit.unwrap_or(PREFIX_KEYS + 1))
            .collect();
        let keys = keys.map_err(read_error::<K>)?;
        let count = keys.len();
        if count > PREFIX_KEYS {
            let why = format_args!(
                "more than {PREFIX_KEYS} keys have this prefix; nothing changed. Repeat the request \
                 with a `limit` until its `count` is 0"
            );
            return Err(Error::new(ErrorKind::TooLarge, why));
        }
        result(remove(keys).await.map_err(write_error)?)?.with("count", &count).finish()
    }
    .boxed())
}
