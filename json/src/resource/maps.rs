//! The operations of `Map` and `Set`. A set is served as a map whose values are `()`.

use std::{convert::identity, time::Duration};

use futures::{FutureExt, stream};
use mosaik_collections::{
    Condition, Exchange, Key, Map, Set, Step, Transaction, Value, Version, VersionError, Versioned,
    internal::MapVersions,
};
use mosaik_proto::{collections::Lease, groups::Index};

use super::{
    NO_KEY, Replica, Request, Resource, Response, Write, collection,
    comparison::{self, Comparisons},
    count, matched, read_error, rust_type,
    selection::{self, has_entry, remove_prefix},
    versioned,
    watch::{self, Shape},
    write,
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
    [K: Key + Json, V: Value + Json] Map<K, V, false>, Map<K, V>, map_reads, map_write, identity
);
collection!([K: Key + Json] Set<K, false>, Set<K>, set_reads, set_write, identity);

/// The fields of an entry.
pub(super) const MAP_FIELDS: &[&str] = &["key", "key_text", "value", "ttl_ms", "ephemeral"];
pub(super) const SET_FIELDS: &[&str] = &["key", "key_text", "ttl_ms", "ephemeral"];

/// The conditions of a write to one key.
struct Conditions<K, V> {
    key: K,
    value: Option<V>,
    is_absent: bool,
    version: Option<Version>,
}

fn replica<K: Key, V: Value, const W: bool>(map: &Map<K, V, W>) -> Replica {
    Replica::Raft(map.admin(), map.when().clone())
}

fn map_reads<K: Key + Json, V: Value + Json, const W: bool>(map: Map<K, V, W>) -> Resource {
    let resource = Resource::new(Kind::Map, rust_type::<(K, V)>("Map"), replica(&map));
    resource.reads(move |verb, request| match verb {
        MapRead::Get => get(&map, request),
        MapRead::List => list(&map, &request.arguments, watch::keyed),
        MapRead::Watch => follow(&map, request, watch::keyed),
        MapRead::Ttl => ttl(&map, &request.arguments),
    })
}

fn get<K: Key + Json, V: Value + Json, const W: bool>(
    map: &Map<K, V, W>,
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
    let Some(map) = map.as_writer().filter(|_| may_enable()) else {
        return Response::value(value, NO_KEY);
    };
    let plain =
        Object::of("value", &value.map_err(read_error::<()>)?.ok_or_else(no_key)?).finish()?;
    let line = async move {
        try_enable_versions(&map).await;
        let entry = map.get_versioned(&key).ok().flatten();
        let line = entry.and_then(|entry| with_version(&entry).finish().ok());
        Ok(line.unwrap_or(plain))
    };
    Ok(Response::streamed(stream::once(line)))
}

fn with_version<V: Json>(entry: &Versioned<V>) -> Object {
    Object::of("value", &entry.value).with("version", &entry.version.0.0)
}

/// JSON-22: only a condition on a version needs them, so other requests continue without.
pub(super) async fn try_enable_versions<K: Key, V: Value>(map: &Map<K, V>) {
    if let Err(error) = map.enable_versions().await {
        tracing::debug!(%error, "an exposed map has no entry versions yet");
    }
}

/// Returns the error for a condition on a version, if the map cannot have one.
pub(super) fn check_versions<K: Key, V: Value>(map: &Map<K, V>, field: &str) -> Result<()> {
    if map.has_versions() {
        return Ok(());
    }
    // A replica that is catching up may not know of them yet.
    replica(map).check()?;
    let why = "the map has no versions yet; to enable them, all voters must be reachable, and no \
        member may run release 0.1.1 or older";
    Err(Error::invalid(field, why))
}

fn set_reads<K: Key + Json, const W: bool>(set: Set<K, W>) -> Resource {
    let map = set.as_map();
    let resource = Resource::new(Kind::Set, rust_type::<(K,)>("Set"), replica(&map));
    resource.reads(move |verb, request| match verb {
        MapRead::Get => {
            let is_present = map.contains_key(&request.arguments.key::<K>()?);
            Response::value(Ok(is_present.then_some(true)), NO_KEY)
        }
        MapRead::List => list(&map, &request.arguments, watch::key_only),
        MapRead::Watch => follow(&map, request, watch::key_only),
        MapRead::Ttl => ttl(&map, &request.arguments),
    })
}

fn follow<K: Key + Json, V: Value, const W: bool>(
    map: &Map<K, V, W>,
    request: &Request<'_>,
    shape: Shape<K, V>,
) -> Result<Response> {
    watch::raft(request, map.version(), map.clone(), shape)
}

fn ttl<K: Key + Json, V: Value, const W: bool>(
    map: &Map<K, V, W>,
    arguments: &Arguments<'_>,
) -> Result<Response> {
    let (lease, remaining) = map.lifetime(&arguments.key()?).ok_or_else(no_key)?;
    let line = Object::of("remaining_ms", &remaining.as_ref().map(Duration::as_millis));
    Response::one(with_lease(line, lease))
}

fn list<K: Key + Json, V: Value, const W: bool>(
    map: &Map<K, V, W>,
    arguments: &Arguments<'_>,
    shape: Shape<K, V>,
) -> Result<Response> {
    let (from, selection) = selection::of_list(arguments)?;
    let entries = map
        .export(from.as_ref())
        .take_while(move |entry| has_entry(&selection, entry.as_ref().map(|(key, ..)| key)))
        .take(arguments.limit()?);
    Ok(Response::all(entries.map(move |entry| {
        let (key, value, lease) = entry.map_err(read_error::<K>)?;
        with_lease(shape(Object::default(), &key, &value), lease).finish()
    })))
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
    let write = any_write(map.clone(), verb, request, MAP_FIELDS, |entry| entry.required("value"))?;
    Ok(async move {
        // First, so that the version of a `put` is that of its entry.
        try_enable_versions(&map).await;
        write.await
    }
    .boxed())
}

fn set_write<K: Key + Json>(set: Set<K>, verb: MapWrite, request: &Request<'_>) -> Result<Write> {
    any_write(set.as_map(), verb, request, SET_FIELDS, |_| Ok(()))
}

fn any_write<K: Key + Json, V: Value + Json>(
    map: Map<K, V>,
    verb: MapWrite,
    request: &Request<'_>,
    fields: &[&str],
    value: fn(&Arguments<'_>) -> Result<V>,
) -> Result<Write> {
    let arguments = &request.arguments;
    match verb {
        MapWrite::Put => put(map, arguments, fields, value),
        MapWrite::Clear => write(move || map.clear(), versioned),
        MapWrite::Touch => {
            let conditions = Conditions::parse(arguments.key::<K>()?, arguments)?;
            let key = conditions.key.clone();
            if conditions.is_empty() {
                let result = |exchange| matched(exchange).map_err(|_| no_key());
                return write(move || map.touch(&key), result);
            }
            Ok(conditions.write(map, vec![Step::Touch(key)], matched))
        }
        MapWrite::DelPrefix => {
            let replica = replica(&map);
            let read = map.clone();
            let keys = move |first| read.keys_from(first);
            remove_prefix(arguments, replica, keys, move |keys| map.remove_many(keys), versioned)
        }
        MapWrite::Del => {
            let key: K = arguments.key()?;
            let conditions = Conditions::parse(key.clone(), arguments)?;
            Ok(conditions.write(map, vec![Step::Remove(key)], matched))
        }
    }
}

fn put<K: Key + Json, V: Value + Json>(
    map: Map<K, V>,
    arguments: &Arguments<'_>,
    fields: &[&str],
    value: fn(&Arguments<'_>) -> Result<V>,
) -> Result<Write> {
    let entries = new_entries::<K, V>(arguments, fields, value)?;
    let count = count(arguments, &entries);
    let has_ttls = entries.iter().any(|(.., ttl)| ttl.is_some());
    let first = entries.first().map(|(key, ..)| Conditions::parse(key.clone(), arguments));
    let Some(conditions) = first.transpose()?.filter(|first| has_ttls || !first.is_empty()) else {
        let entries = entries.into_iter().map(|(key, value, _)| (key, value));
        let result = move |version| Ok(versioned(version)?.with_some("count", count));
        return write(move || map.extend(entries), result);
    };
    let steps = entries.into_iter().map(|(key, value, ttl)| insertion(key, value, ttl)).collect();
    let result = move |exchange| Ok(matched(exchange)?.with_some("count", count));
    Ok(conditions.write(map, steps, result))
}

/// Converts the entries of a `put`, each with its TTL.
pub(super) fn new_entries<K: Json, V>(
    arguments: &Arguments<'_>,
    fields: &[&str],
    value: fn(&Arguments<'_>) -> Result<V>,
) -> Result<Vec<(K, V, Option<Duration>)>> {
    let default_ttl = arguments.lifetime("ttl_ms")?;
    let entries = arguments.entries(fields, |entry| {
        let converted = (entry.key()?, value(entry)?, entry.lifetime("ttl_ms")?.or(default_ttl));
        // JSON-07: no process would own the entry, so nothing would ever remove it.
        Ok((!entry.flag("ephemeral")?).then_some(converted))
    })?;
    Ok(entries.into_iter().flatten().collect())
}

pub(super) fn insertion<K, V>(key: K, value: V, ttl: Option<Duration>) -> Step<K, V> {
    match ttl {
        Some(ttl) => Step::InsertFor(key, value, ttl),
        None => Step::Insert(key, value),
    }
}

fn no_key() -> Error {
    Error::not_found(NO_KEY)
}

impl<K: Key, V: Value + Json> Conditions<K, V> {
    fn parse(key: K, arguments: &Arguments<'_>) -> Result<Self> {
        Ok(Self {
            key,
            value: arguments.optional("if")?,
            is_absent: arguments.flag("if_absent")?,
            version: arguments.optional("if_version")?.map(|version| Version(Index(version))),
        })
    }

    const fn is_empty(&self) -> bool {
        self.value.is_none() && !self.is_absent && self.version.is_none()
    }

    /// Returns the write that applies `steps` on these conditions.
    fn write(
        self,
        map: Map<K, V>,
        steps: Vec<Step<K, V>>,
        result: impl FnOnce(Exchange) -> Result<Object> + Send + 'static,
    ) -> Write {
        async move {
            let prepare = |comparisons: &mut Comparisons| {
                let transaction = self.transaction(&map, comparisons)?;
                Ok(steps.iter().cloned().fold(transaction, Transaction::then))
            };
            result(comparison::commit(prepare, Transaction::commit).await?)?.finish()
        }
        .boxed()
    }

    fn transaction(
        &self,
        map: &Map<K, V>,
        comparisons: &mut Comparisons,
    ) -> Result<Transaction<K, V>> {
        let key = &self.key;
        let mut transaction = map.transact();
        if let Some(expected) = &self.value {
            let bytes = comparisons.bytes(expected, map.stored_bytes(key))?;
            transaction = transaction.when_stored(key.clone(), bytes);
        }
        if self.is_absent {
            transaction = transaction.when(Condition::Absent(key.clone()));
        }
        if self.version.is_some() {
            check_versions(map, "if_version")?;
            transaction = transaction.when_version(key.clone(), self.version);
        }
        Ok(transaction)
    }
}
