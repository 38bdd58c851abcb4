//! Turns the changes of a collection into the lines of a watch (JSON-08).

use std::{future::ready, mem::take};

use futures::StreamExt;
use mosaik_collections::{
    ReadError, Version,
    internal::{Feed, FeedEvent, KeySelection, Ticks},
};
use mosaik_driver::Datum;
use mosaik_proto::groups::Index;

use super::{Line, Request, Response, read_error, selection};
use crate::{arguments::Json, convert::Object, error::Result, wire::RESET};

/// Adds the fields of an entry to an object.
pub(super) type Shape<K, V> = fn(Object, &K, &V) -> Object;

/// Collects the changes of each version into one line.
struct Converter<K, V> {
    shape: Shape<K, V>,
    /// The JSON of the current version's changes, with commas between them.
    changes: String,
}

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
    feed: impl FnOnce(KeySelection, Version, Ticks) -> Feed<K, V>,
    shape: Shape<K, V>,
) -> Result<Response> {
    let selection = selection::of_watch::<K>(&request.arguments)?;
    let since = request.arguments.optional("since")?;
    let reset = request.arguments.flag("reset")?.then_some(RESET);
    let cursor = request.cursor.or(reset).or(since).unwrap_or(present.0.0);
    let feed = feed(selection, Version(Index(cursor)), request.context.ticks());
    Ok(respond(cursor, feed, shape))
}

/// Watches an eventual collection. Its replicas have no common versions, so it resumes with a reset.
pub(super) fn eventual<K: Datum + Json, V: Send + 'static>(
    request: &Request<'_>,
    feed: impl FnOnce(KeySelection, bool) -> Feed<K, V>,
    shape: Shape<K, V>,
) -> Result<Response> {
    let selection = selection::of_watch::<K>(&request.arguments)?;
    let resets = request.arguments.flag("reset")? || request.cursor.is_some();
    Ok(respond(RESET, feed(selection, resets), shape))
}

/// Converts an entry to its line.
pub(super) fn entry<K: Datum + Json, V>(
    entry: Result<(K, V), ReadError>,
    shape: Shape<K, V>,
) -> Result<String> {
    let (key, value) = entry.map_err(read_error::<K>)?;
    shape(Object::default(), &key, &value).finish()
}

fn respond<K: Datum + Json, V: Send + 'static>(
    cursor: u64,
    feed: Feed<K, V>,
    shape: Shape<K, V>,
) -> Response {
    let mut converter = Converter { shape, changes: String::new() };
    Response::following(Some(cursor), feed.filter_map(move |event| ready(converter.line(event))))
}

impl<K: Datum + Json, V> Converter<K, V> {
    /// Returns the line that this event completes.
    fn line(&mut self, event: FeedEvent<K, V>) -> Option<Line> {
        let number = |version: Option<Version>| version.map(|version| version.0.0);
        match event {
            FeedEvent::Inserted(key, value) => self.add("inserted", &key, &value),
            FeedEvent::Updated(key, value) => self.add("updated", &key, &value),
            FeedEvent::Removed(key, value) => self.add("removed", &key, &value),
            FeedEvent::Expired(key, value) => self.add("expired", &key, &value),
            FeedEvent::Reached(version) => self.finish_version(number(version)),
            // Until the end of a reset, the client can only continue with another one.
            FeedEvent::ResetBegin => {
                // It may have interrupted a version.
                self.changes = String::new();
                Some(Line(Object::of("reset", "begin").finish(), Some(RESET)))
            }
            FeedEvent::Entry(key, value) => Some(Line(entry(Ok((key, value)), self.shape), None)),
            FeedEvent::ResetEnd(version) => {
                let version = number(version);
                let line = Object::of("reset", "end").with_some("version", version);
                Some(Line(line.finish(), version))
            }
            FeedEvent::Undecodable(entry) => Some(Line(Err(read_error::<K>(entry.into())), None)),
        }
    }

    /// Adds a change to the current version, or returns the error that stands for it.
    fn add(&mut self, name: &str, key: &K, value: &V) -> Option<Line> {
        match (self.shape)(Object::of("type", name), key, value).finish() {
            Ok(change) => {
                self.changes.extend([if self.changes.is_empty() { "" } else { "," }, &change]);
                None
            }
            Err(error) => Some(Line(Err(error), None)),
        }
    }

    fn finish_version(&mut self, version: Option<u64>) -> Option<Line> {
        if self.changes.is_empty() {
            return version.map(Line::progress);
        }
        let changes = format!("[{}]", take(&mut self.changes));
        let line = Object::default().with_some("version", version).with_json("changes", &changes);
        Some(Line(line.finish(), version))
    }
}
