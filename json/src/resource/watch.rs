//! Turns the changes of a collection into the lines of a watch (JSON-08).

use futures::{FutureExt, StreamExt, stream};
use mosaik_collections::{Change, Changes, ReadError, Undecodable, Version, eventual};
use mosaik_driver::Datum;
use mosaik_proto::groups::Index;

use super::{Line, Request, Response, read_error, selection::Selection};
use crate::{
    arguments::Json,
    convert::Object,
    error::{Error, Result},
};

/// The cursor that makes a watch start with a reset, because no replica has reached this version.
const RESET: u64 = u64::MAX;
/// How often an eventual watch tries to start between two writes.
const SNAPSHOT_ATTEMPTS: usize = 64;

/// Adds the fields of an entry to an object.
pub(super) type Shape<K, V> = fn(Object, &K, &V) -> Object;

type Lines = Box<dyn Iterator<Item = Line> + Send>;

pub(super) fn keyed<K: Json, V: Json>(object: Object, key: &K, value: &V) -> Object {
    object.with("key", key).with("value", value)
}

pub(super) fn key_only<K: Json, V>(object: Object, key: &K, _: &V) -> Object {
    object.with("key", key)
}

pub(super) fn value_only<K, V: Json>(object: Object, _: &K, value: &V) -> Object {
    object.with("value", value)
}

/// Watches a Raft collection whose replica has the version `present`.
pub(super) fn raft<K: Datum + Json, V: Send + 'static>(
    request: &Request<'_>,
    present: Version,
    changes_since: impl FnOnce(Version) -> Changes<K, V>,
    shape: Shape<K, V>,
) -> Result<Response> {
    let selection = Selection::of_watch::<K>(&request.arguments)?;
    let since = request.arguments.optional("since")?;
    let reset = request.arguments.flag("reset")?.then_some(RESET);
    let cursor = request.cursor.or(reset).or(since).unwrap_or(present.0.0);
    let versions = changes_since(Version(Index(cursor))).by_version_with_errors();
    let lines = versions.flat_map(move |mut changes| {
        selection.retain(&mut changes);
        stream::iter(lines(changes, true, shape))
    });
    Ok(Response::following(Some(cursor), lines))
}

/// Watches an eventual collection. Its replicas have no common versions, so it resumes with a reset.
pub(super) fn eventual<K: Datum + Json, V: Send + 'static, I>(
    request: &Request<'_>,
    changes: impl Fn() -> eventual::Changes<K, V>,
    entries: impl Fn() -> I,
    shape: Shape<K, V>,
) -> Result<Response>
where
    I: Iterator<Item = Result<(K, V), ReadError>> + Send + 'static,
{
    let selection = Selection::of_watch::<K>(&request.arguments)?;
    let resets = request.arguments.flag("reset")? || request.cursor.is_some();
    for _ in 0..SNAPSHOT_ATTEMPTS {
        let mut changes = changes().with_errors();
        let selected = selection.clone();
        let is_selected = move |entry: &Result<(K, V), ReadError>| {
            selected.has_entry(entry.as_ref().map(|(key, _)| key))
        };
        let first = resets.then(|| reset(entries().filter(is_selected), None, shape));
        // The snapshot may contain a change that has arrived since the watch began.
        if resets && changes.next().now_or_never().is_some() {
            continue;
        }
        let lines = changes.flat_map(move |change| {
            let mut changes = vec![change.map(with_version)];
            selection.retain(&mut changes);
            stream::iter(lines(changes, false, shape))
        });
        let lines = stream::iter(first.into_iter().flatten()).chain(lines);
        return Ok(Response::following(Some(RESET), lines));
    }
    Err(Error::unavailable("the collection changes too fast to start a watch; try again"))
}

/// Converts the changes of one version.
fn lines<K: Datum + Json, V: Send + 'static>(
    changes: Vec<Result<Change<K, V>, Undecodable>>,
    has_versions: bool,
    shape: Shape<K, V>,
) -> Lines {
    let mut errors = Vec::new();
    let mut list = String::new();
    let mut cursor = None;
    let mut changes = changes.into_iter();
    while let Some(change) = changes.next() {
        if let Ok(change) = &change {
            cursor = has_versions.then(|| change.version().0.0);
        }
        let (name, key, value) = match change {
            Ok(Change::Inserted { key, value, .. }) => ("inserted", key, value),
            Ok(Change::Updated { key, to, .. }) => ("updated", key, to),
            Ok(Change::Removed { key, value, .. }) => ("removed", key, value),
            Ok(Change::Expired { key, value, .. }) => ("expired", key, value),
            Ok(Change::Reset { entries, .. }) => {
                let undecodable = changes.filter_map(Result::err).map(|entry| Err(entry.into()));
                return reset(entries.into_iter().map(Ok).chain(undecodable), cursor, shape);
            }
            Err(entry) => {
                errors.push(read_error::<K>(entry.into()));
                continue;
            }
        };
        match shape(Object::of("type", name), &key, &value).finish() {
            Ok(change) => list.extend([if list.is_empty() { "[" } else { "," }, &change]),
            Err(error) => errors.push(error),
        }
    }
    list.push_str(if list.is_empty() { "[]" } else { "]" });
    let version = (cursor.is_some() || list != "[]").then(|| {
        let line = Object::default().with_some("version", cursor).with_json("changes", &list);
        Line(line.finish(), cursor)
    });
    Box::new(errors.into_iter().map(|error| Line(Err(error), None)).chain(version))
}

/// Sends the whole content. Until its end, the client can only continue with another reset.
fn reset<K: Datum + Json, V: 'static>(
    entries: impl Iterator<Item = Result<(K, V), ReadError>> + Send + 'static,
    version: Option<u64>,
    shape: Shape<K, V>,
) -> Lines {
    let begin = Line(Object::of("reset", "begin").finish(), Some(RESET));
    let entries = entries.map(move |entry| Line(self::entry(entry, shape), None));
    let end = Line(Object::of("reset", "end").with_some("version", version).finish(), version);
    Box::new([begin].into_iter().chain(entries).chain([end]))
}

/// Converts an entry to its line.
pub(super) fn entry<K: Datum + Json, V>(
    entry: Result<(K, V), ReadError>,
    shape: Shape<K, V>,
) -> Result<String> {
    let (key, value) = entry.map_err(read_error::<K>)?;
    shape(Object::default(), &key, &value).finish()
}

fn with_version<K, V>(change: eventual::Change<K, V>) -> Change<K, V> {
    let version = Version::default();
    match change {
        eventual::Change::Inserted { key, value } => Change::Inserted { key, value, version },
        eventual::Change::Updated { key, from, to } => Change::Updated { key, from, to, version },
        eventual::Change::Removed { key, value } => Change::Removed { key, value, version },
        eventual::Change::Reset { entries } => Change::Reset { entries, version },
    }
}
