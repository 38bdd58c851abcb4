//! The operations of `Map` and `Set`. A set is served as a map whose values are `()`.

use std::time::Duration;

use futures::{FutureExt, stream};
use mosaik_collections::{
    Exchange, Key, Map, Set, Value, Version, VersionError, Versioned,
    internal::{Bounds, Feed, FeedSince, KeySelection, RawMap, Ticks},
};
use mosaik_proto::{
    collections::{
        Blob, Lease,
        table::{Command, Condition, Step},
    },
    groups::Index,
};

use super::{
    NO_KEY, Replica, Request, Resource, Response, RustType, Write,
    codec::{Codec, Expected, Fields},
    collection,
    comparison::{self, Comparisons},
    count, matched, read_error, rust_type, selection, versioned, watch, write,
};
use crate::{
    arguments::{Arguments, Json},
    convert::Object,
    error::{Error, ErrorKind, Result},
    operations::{
        Kind,
        subsets::{MapRead, MapWrite},
    },
};

collection!(
    [K: Key + Json, V: Value + Json] Map<K, V, false>, Map<K, V>, map_reads, map_write, Served::map
);
collection!([K: Key + Json] Set<K, false>, Set<K>, set_reads, set_write, Served::set);

/// The fields of an entry.
const MAP_FIELDS: &[&str] = &["key", "key_text", "value", "ttl_ms", "ephemeral"];
const SET_FIELDS: &[&str] = &["key", "key_text", "ttl_ms", "ephemeral"];

/// A map or a set without its types. Only the reads of one key use the typed handle, and its hash index.
#[derive(Clone)]
pub(super) struct Served {
    pub(super) map: RawMap,
    pub(super) codec: &'static Codec,
}

/// The conditions of a write to one key.
struct Conditions {
    key: Blob,
    value: Option<Expected>,
    is_absent: bool,
    version: Option<Index>,
}

fn map_reads<K: Key + Json, V: Value + Json, const W: bool>(map: Map<K, V, W>) -> Resource {
    let served = Served::map(map.clone());
    served.resource(Kind::Map, rust_type::<(K, V)>("Map")).reads(move |verb, request| match verb {
        MapRead::Get => get(&map, &served, request),
        MapRead::List => served.list(&request.arguments),
        MapRead::Watch => served.watch(request),
        MapRead::Ttl => ttl(map.lifetime(&request.arguments.key()?)),
    })
}

fn get<K: Key + Json, V: Value + Json, const W: bool>(
    map: &Map<K, V, W>,
    served: &Served,
    request: &Request<'_>,
) -> Result<Response> {
    let arguments = &request.arguments;
    let key = arguments.key()?;
    let wants_version = arguments.flag("with_version")?;
    let value = match map.get_versioned(&key) {
        Ok(entry) => return Response::one(with_version(&entry.ok_or_else(no_key)?)),
        Err(VersionError::NotEnabled) => map.try_get(&key),
        Err(VersionError::Key(why)) => return Err(arguments.invalid("key", why)),
        Err(error) => return Err(Error::new(ErrorKind::Unconvertible, error)),
    };
    // JSON-22: a writer needs the version for a compare-and-swap. Enabling versions is a write that
    // cannot be undone, so a caller that may only read has to ask for it.
    let is_stale = arguments.flag("stale")?;
    let may_enable = || {
        !is_stale
            && (wants_version || request.context.access.policy.writers.includes(request.caller))
    };
    if !W || !may_enable() {
        return Response::value(value, NO_KEY);
    }
    let plain =
        Object::of("value", &value.map_err(read_error::<()>)?.ok_or_else(no_key)?).finish()?;
    let map = map.clone();
    let read = move || with_version(&map.get_versioned(&key).ok()??).finish().ok();
    Ok(served.clone().read_with_versions(Box::new(read), plain))
}

fn with_version<V: Json>(entry: &Versioned<V>) -> Object {
    Object::of("value", &entry.value).with("version", &entry.version.0.0)
}

fn set_reads<K: Key + Json, const W: bool>(set: Set<K, W>) -> Resource {
    let map = set.as_map();
    let served = Served::set(set);
    served.resource(Kind::Set, rust_type::<(K,)>("Set")).reads(move |verb, request| match verb {
        MapRead::Get => {
            let is_present = map.try_contains_key(&request.arguments.key::<K>()?);
            Response::value(is_present.map(|it| it.then_some(true)), NO_KEY)
        }
        MapRead::List => served.list(&request.arguments),
        MapRead::Watch => served.watch(request),
        MapRead::Ttl => ttl(map.lifetime(&request.arguments.key()?)),
    })
}

fn ttl(lifetime: Option<(Option<Lease>, Option<Duration>)>) -> Result<Response> {
    let (lease, remaining) = lifetime.ok_or_else(no_key)?;
    let line = Object::of("remaining_ms", &remaining.as_ref().map(Duration::as_millis));
    Response::one(with_lease(line, lease))
}

fn with_lease(line: Object, lease: Option<Lease>) -> Object {
    match lease {
        Some(Lease::For(ms)) => line.with("ttl_ms", &ms),
        Some(Lease::While(_)) => line.with("ephemeral", &true),
        None => line,
    }
}

fn map_write<K: Key + Json, V: Value + Json>(
    map: Map<K, V>,
    verb: MapWrite,
    request: &Request<'_>,
) -> Result<Write> {
    Served::map(map).write_with_versions(verb, &request.arguments)
}

fn set_write<K: Key + Json>(set: Set<K>, verb: MapWrite, request: &Request<'_>) -> Result<Write> {
    Served::set(set).write(verb, &request.arguments)
}

impl Served {
    fn map<K: Key + Json, V: Value + Json, const W: bool>(map: Map<K, V, W>) -> Self {
        Self { map: RawMap::new(map), codec: &const { Codec::of::<K, V, false>() } }
    }

    fn set<K: Key + Json, const W: bool>(set: Set<K, W>) -> Self {
        Self { map: RawMap::new(set.as_map()), codec: &const { Codec::of::<K, (), true>() } }
    }

    fn replica(&self) -> Replica {
        Replica::Raft(self.map.admin(), self.map.when().clone())
    }

    fn resource(&self, kind: Kind, rust_type: RustType) -> Resource {
        Resource::new(kind, rust_type, self.replica())
    }

    /// JSON-22: only a condition on a version needs them, so other requests continue without.
    pub(super) async fn try_enable_versions(&self) {
        if let Err(error) = self.map.enable_versions().await {
            tracing::debug!(%error, "an exposed map has no entry versions yet");
        }
    }

    /// Returns the error for a condition on a version, if the map cannot have one.
    pub(super) fn check_versions(&self, field: &str) -> Result<()> {
        if self.map.has_versions() {
            return Ok(());
        }
        // A replica that is catching up may not know of them yet.
        self.replica().check()?;
        let why = "the map has no versions yet; enabling them needs a writer and a quorum";
        Err(Error::invalid(field, why))
    }

    /// Tries to enable versions, and responds with the line that `read` then returns, or with `plain`.
    fn read_with_versions(
        self,
        read: Box<dyn FnOnce() -> Option<String> + Send>,
        plain: String,
    ) -> Response {
        Response::streamed(stream::once(async move {
            self.try_enable_versions().await;
            Ok(read().unwrap_or(plain))
        }))
    }

    fn watch(&self, request: &Request<'_>) -> Result<Response> {
        let selection = (self.codec.watched)(&request.arguments)?;
        let shape = |object, fields: &Fields, (): &()| fields(object);
        let present = self.map.version();
        watch::raft_keys(request, present, self.clone(), selection, shape, self.codec.read_error)
    }

    fn list(&self, arguments: &Arguments<'_>) -> Result<Response> {
        let codec = self.codec;
        let listing = (codec.listed)(arguments)?;
        let (table, entries) = self.map.list(&listing.bounds()).map_err(read_error::<()>)?;
        Ok(Response::all(listing.arrange(entries).map(move |(key, value)| {
            let line = (codec.line)(&key, &value).map_err(|it| (codec.read_error)(it.into()))?;
            with_lease(line, table.leased(&key).map(|leased| leased.lease)).finish()
        })))
    }

    fn write_with_versions(self, verb: MapWrite, arguments: &Arguments<'_>) -> Result<Write> {
        let write = self.clone().write(verb, arguments)?;
        Ok(async move {
            // First, so that the version of a `put` is that of its entry.
            self.try_enable_versions().await;
            write.await
        }
        .boxed())
    }

    fn write(self, verb: MapWrite, arguments: &Arguments<'_>) -> Result<Write> {
        match verb {
            MapWrite::Put => self.put(arguments),
            MapWrite::Clear => write(move || self.map.write(Command::Clear), versioned),
            MapWrite::Touch => {
                let key = (self.codec.key)(arguments)?;
                let conditions = Conditions::parse(key.clone(), self.codec, arguments)?;
                let steps = vec![Step::Renew(key.clone())];
                if conditions.is_empty() {
                    let result = |exchange| matched(exchange).map_err(|_| no_key());
                    let when = vec![Condition::Present(key)];
                    return write(move || self.map.transact(when, steps), result);
                }
                Ok(conditions.write(self, steps, matched))
            }
            MapWrite::DelPrefix => self.remove_prefix(arguments),
            MapWrite::Del => {
                let key = (self.codec.key)(arguments)?;
                let conditions = Conditions::parse(key.clone(), self.codec, arguments)?;
                Ok(conditions.write(self, vec![Step::Remove(key)], matched))
            }
        }
    }

    fn put(self, arguments: &Arguments<'_>) -> Result<Write> {
        let entries = self.new_entries(arguments)?;
        let count = count(arguments, &entries);
        let has_ttls = entries.iter().any(|(.., ttl)| ttl.is_some());
        let first = entries.first();
        let first = first.map(|(key, ..)| Conditions::parse(key.clone(), self.codec, arguments));
        let Some(conditions) = first.transpose()?.filter(|first| has_ttls || !first.is_empty())
        else {
            let entries = entries.into_iter().map(|(key, value, _)| (key, value)).collect();
            let result = move |version| Ok(versioned(version)?.with_some("count", count));
            return write(move || self.map.write(Command::Insert(entries)), result);
        };
        let steps =
            entries.into_iter().map(|(key, value, ttl)| insertion(key, value, ttl)).collect();
        let result = move |exchange| Ok(matched(exchange)?.with_some("count", count));
        Ok(conditions.write(self, steps, result))
    }

    /// Converts the entries of a `put`, each with its TTL.
    pub(super) fn new_entries(
        &self,
        arguments: &Arguments<'_>,
    ) -> Result<Vec<(Blob, Blob, Option<Duration>)>> {
        let Codec { is_set, key, value, .. } = self.codec;
        let default_ttl = arguments.lifetime("ttl_ms")?;
        let entries =
            arguments.entries(if *is_set { SET_FIELDS } else { MAP_FIELDS }, |entry| {
                let converted =
                    (key(entry)?, value(entry)?, entry.lifetime("ttl_ms")?.or(default_ttl));
                // JSON-07: no process would own the entry, so nothing would ever remove it.
                Ok((!entry.flag("ephemeral")?).then_some(converted))
            })?;
        Ok(entries.into_iter().flatten().collect())
    }

    fn remove_prefix(self, arguments: &Arguments<'_>) -> Result<Write> {
        let Codec { prefix, check_key: decode, read_error, .. } = *self.codec;
        let keys = selection::Keys { prefix, decode, read_error };
        let (replica, read) = (self.replica(), self.map.clone());
        let list = move |bounds: &Bounds| Ok(read.list(bounds)?.1);
        let remove = move |keys| self.map.write(Command::Remove(keys));
        selection::remove_prefix(arguments, replica, keys, list, remove, versioned)
    }
}

impl FeedSince<Fields, ()> for Served {
    fn feed(&self, selection: KeySelection, since: Version, ticks: Ticks) -> Feed<Fields, ()> {
        self.map.feed(self.codec.entry, selection, since, ticks)
    }
}

pub(super) fn insertion(key: Blob, value: Blob, ttl: Option<Duration>) -> Step {
    match ttl {
        Some(ttl) => Step::Lend(key, value, Lease::of(ttl)),
        None => Step::Set(key, value),
    }
}

fn no_key() -> Error {
    Error::not_found(NO_KEY)
}

impl Conditions {
    fn parse(key: Blob, codec: &Codec, arguments: &Arguments<'_>) -> Result<Self> {
        Ok(Self {
            key,
            value: (codec.expected)(arguments, "if")?,
            is_absent: arguments.flag("if_absent")?,
            version: arguments.optional("if_version")?.map(Index),
        })
    }

    const fn is_empty(&self) -> bool {
        self.value.is_none() && !self.is_absent && self.version.is_none()
    }

    /// Returns the write that applies `steps` on these conditions.
    fn write(
        self,
        served: Served,
        steps: Vec<Step>,
        result: impl FnOnce(Exchange) -> Result<Object> + Send + 'static,
    ) -> Write {
        async move {
            let prepare = |comparisons: &mut Comparisons| self.encoded(&served, comparisons);
            let send = |when| served.map.transact(when, steps.clone());
            result(comparison::commit(prepare, send).await?)?.finish()
        }
        .boxed()
    }

    fn encoded(&self, served: &Served, comparisons: &mut Comparisons) -> Result<Vec<Condition>> {
        let key = &self.key;
        let mut when = Vec::new();
        if let Some(expected) = &self.value {
            when.push(Condition::Is(
                key.clone(),
                Some(expected(comparisons, served.map.get(key))?),
            ));
        }
        if self.is_absent {
            when.push(Condition::Is(key.clone(), None));
        }
        if let Some(version) = self.version {
            served.check_versions("if_version")?;
            when.push(Condition::Version(key.clone(), version));
        }
        Ok(when)
    }
}
