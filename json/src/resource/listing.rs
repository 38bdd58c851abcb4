//! The keys that a `list` of a map or a set returns, and their order (JSON-68 to JSON-70).

use std::{
    any::type_name,
    iter::from_fn,
    ops::{Bound, Range},
};

use mosaik_collections::internal::{Bounds, Snapshot, after_prefix};
use mosaik_driver::{Datum, internal::tuple_elements};
use mosaik_proto::collections::Blob;

use super::{selection, tuples};
use crate::{
    arguments::{Arguments, Json},
    error::Result,
};

/// How the name of the type `DateTime<Utc>` ends.
const TIMESTAMP: &str = "chrono::offset::utc::Utc>";
/// The length of a timestamp up to its seconds, such as `2027-01-31T12:00:00`.
const SECONDS: usize = 19;
/// The bytes of an encoded timestamp after its last digit: a `Z`, and the end of a string.
const SUFFIX: usize = 3;

/// The arguments of a `list`, without their types.
pub(super) struct Listing {
    prefix: Blob,
    from: Option<Position>,
    to: Option<Position>,
    is_reversed: bool,
    limit: usize,
    /// Present if the stored order can differ from that of the listing.
    position: Option<fn(&[u8]) -> Position>,
}

/// The place of a key, or of its first elements, in a listing.
///
/// A timestamp is stored as text, in which `00.5Z` comes before `00Z`. So the stored order is right
/// between seconds, and only the keys of one second have to be sorted.
struct Position {
    /// The encoding without the `Z` of its timestamps, which sorts like time.
    rank: Vec<u8>,
    /// The length of the encoding up to the seconds of its first timestamp, if it has one.
    second: Option<usize>,
}

impl Listing {
    pub(super) fn parse<K: Datum + Json>(arguments: &Arguments<'_>) -> Result<Self> {
        let bound = |name, as_text| -> Result<_> {
            let bound = tuples::bound::<K>(arguments, name, as_text)?;
            Ok(bound.map(|(key, length)| Position::of::<K>(&key, length)))
        };
        let position: fn(&[u8]) -> Position = |key| Position::of::<K>(key, key.len());
        let has_timestamps = tuples::is_tuple::<K>() && type_name::<K>().contains(TIMESTAMP);
        Ok(Self {
            prefix: selection::prefix::<K>(arguments)?,
            from: bound("from", "from_text")?,
            to: bound("to", "to_text")?,
            is_reversed: arguments.flag("reverse")?,
            limit: arguments.limit()?,
            position: has_timestamps.then_some(position),
        })
    }

    /// Returns the stored keys among which all listed ones are.
    pub(super) fn bounds(&self) -> Bounds {
        let start = self.from.as_ref().map_or(&[][..], Position::stem).max(&self.prefix[..]);
        let end = self.to.as_ref().and_then(|to| match to.second {
            Some(_) => after_prefix(to.stem()),
            None => Some(to.stem().into()),
        });
        let end = end.into_iter().chain(after_prefix(&self.prefix)).min();
        let start = if start.is_empty() { Bound::Unbounded } else { Bound::Included(start.into()) };
        (start, end.map_or(Bound::Unbounded, Bound::Excluded))
    }

    /// Returns the listed ones of the entries within the [`bounds`](Self::bounds).
    pub(super) fn arrange(self, stored: Snapshot) -> Box<dyn Iterator<Item = (Blob, Blob)> + Send> {
        let Self { from, to, is_reversed, limit, position, .. } = self;
        let stored: Snapshot = if is_reversed { Box::new(stored.rev()) } else { stored };
        let Some(position) = position else { return Box::new(stored.take(limit)) };
        let mut stored = stored.map(move |entry| (position(&entry.0), entry)).peekable();
        let seconds = from_fn(move || {
            let mut second = vec![stored.next()?];
            while let Some(next) = stored.next_if(|(_, it)| it.0.starts_with(second[0].0.stem())) {
                second.push(next);
            }
            second.retain(|(at, _)| {
                from.as_ref().is_none_or(|from| at.rank >= from.rank)
                    && to.as_ref().is_none_or(|to| at.rank < to.rank)
            });
            second.sort_by(|(a, _), (b, _)| a.rank.cmp(&b.rank));
            if is_reversed {
                second.reverse();
            }
            Some(second)
        });
        Box::new(seconds.flatten().map(|(_, entry)| entry).take(limit))
    }
}

impl Position {
    /// Returns the position of the elements in the first `length` bytes of a key.
    fn of<K: Json>(key: &[u8], length: usize) -> Self {
        Self::new(&key[..length], tuple_elements::<K>(key).unwrap_or_default())
    }

    fn new(bytes: &[u8], elements: Vec<(&str, Range<usize>)>) -> Self {
        let mut position = Self { rank: bytes.to_vec(), second: None };
        for (name, at) in elements {
            if name.starts_with("chrono::") && name.ends_with(TIMESTAMP) && at.end <= bytes.len() {
                position.rank[at.end - SUFFIX] = 0;
                // A year beyond 0 to 9999 has a sign, which sorts before all digits.
                let has_sign = !bytes[at.start].is_ascii_digit();
                if bytes[at.start] == b'+' {
                    position.rank[at.start] = u8::MAX;
                }
                position.second.get_or_insert(if has_sign { at.start } else { at.start + SECONDS });
            }
        }
        position
    }

    /// Returns the first bytes of the encoding, which the keys that may be stored out of order share.
    fn stem(&self) -> &[u8] {
        &self.rank[..self.second.unwrap_or(self.rank.len())]
    }
}
