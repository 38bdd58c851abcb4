//! The operations of `Map` and `Set`. A set is served as a map whose values are `()`.

use std::time::Duration;

use mosaik_collections::{
    Condition, Key, Map, Set, Step, Transaction, Value, Version, VersionError, Versioned,
};
use mosaik_proto::{collections::Lease, groups::Index};

use super::{
    NO_KEY, Replica, Request, Resource, Response, Write, collection, count, matched, read_error,
    rust_type, versioned,
    watch::{self, Shape},
    write,
};
use crate::{
    arguments::{Arguments, Json},
    convert::Object,
    error::{Error, ErrorKind, Result},
    operations::Kind,
};

collection!([K: Key + Json, V: Value + Json] Map<K, V, false>, Map<K, V>, map_reads, map_write);
collection!([K: Key + Json] Set<K, false>, Set<K>, set_reads, set_write);

fn map_reads<K: Key + Json, V: Value + Json, const W: bool>(map: Map<K, V, W>) -> Resource {
    let replica = Replica::Raft(map.admin(), map.when().clone());
    Resource::new(Kind::Map, rust_type::<(K, V)>("Map"), replica).reads(move |request| {
        if request.operation != "get" {
            return list_or_watch(&map, request, watch::keyed);
        }
        let key = request.arguments.key()?;
        match map.get_versioned(&key) {
            Ok(Some(Versioned { value, version })) => {
                Response::one(Object::of("value", &value).with("version", &version.0.0))
            }
            Ok(None) => Err(Error::not_found(NO_KEY)),
            Err(VersionError::NotEnabled) => Response::value(map.try_get(&key), NO_KEY),
            Err(VersionError::Key(why)) => Err(request.arguments.invalid("key", why)),
            Err(error) => Err(Error::new(ErrorKind::Unconvertible, error)),
        }
    })
}

fn set_reads<K: Key + Json, const W: bool>(set: Set<K, W>) -> Resource {
    let map = set.as_map();
    let replica = Replica::Raft(map.admin(), map.when().clone());
    Resource::new(Kind::Set, rust_type::<(K,)>("Set"), replica).reads(move |request| {
        if request.operation != "get" {
            return list_or_watch(&map, request, watch::key_only);
        }
        let is_present = map.contains_key(&request.arguments.key::<K>()?);
        Response::value(Ok(is_present.then_some(true)), NO_KEY)
    })
}

fn list_or_watch<K: Key + Json, V: Value, const W: bool>(
    map: &Map<K, V, W>,
    request: &Request<'_>,
    shape: Shape<K, V>,
) -> Result<Response> {
    if request.operation == "watch" {
        return watch::raft(request, map.version(), |since| map.changes_since(since), shape);
    }
    let from = request.arguments.key_or_text("from", "from_text")?;
    let entries = map.export(from.as_ref()).take(request.arguments.limit()?);
    Ok(Response::all(entries.map(move |entry| {
        let (key, value, lease) = entry.map_err(read_error::<K>)?;
        let line = shape(Object::default(), &key, &value);
        match lease {
            Some(Lease::For(ms)) => line.with("ttl_ms", &ms).finish(),
            Some(Lease::While(_)) => line.with("ephemeral", &true).finish(),
            None => line.finish(),
        }
    })))
}

fn map_write<K: Key + Json, V: Value + Json>(
    map: Map<K, V>,
    request: &Request<'_>,
) -> Result<Write> {
    let fields = ["key", "key_text", "value", "ttl_ms", "ephemeral"];
    any_write(map, request, &fields, |entry| entry.required("value"))
}

fn set_write<K: Key + Json>(set: Set<K>, request: &Request<'_>) -> Result<Write> {
    any_write(set.as_map(), request, &["key", "key_text", "ttl_ms", "ephemeral"], |_| Ok(()))
}

fn any_write<K: Key + Json, V: Value + Json>(
    map: Map<K, V>,
    request: &Request<'_>,
    fields: &[&str],
    value: fn(&Arguments<'_>) -> Result<V>,
) -> Result<Write> {
    let arguments = &request.arguments;
    if request.operation == "touch" {
        let key = arguments.key()?;
        let result = |exchange| matched(exchange).map_err(|_| Error::not_found(NO_KEY));
        return write(move || map.touch(&key), result);
    }
    if request.operation == "del" {
        let key = arguments.key()?;
        let transaction = conditions(&map, &key, arguments)?.then(Step::Remove(key));
        return write(move || transaction.commit(), matched);
    }
    let default_ttl = arguments.lifetime("ttl_ms")?;
    let entries = arguments.entries(fields, |entry| {
        let converted = (entry.key()?, value(entry)?, entry.lifetime("ttl_ms")?.or(default_ttl));
        // JSON-07: no process would own the entry, so nothing would ever remove it.
        Ok((!entry.flag("ephemeral")?).then_some(converted))
    })?;
    let entries: Vec<(K, V, Option<Duration>)> = entries.into_iter().flatten().collect();
    let count = count(arguments, &entries);
    let is_conditional = ["if", "if_absent", "if_version"].iter().any(|name| arguments.has(name));
    let first =
        entries.first().filter(|_| is_conditional || entries.iter().any(|it| it.2.is_some()));
    let Some((key, ..)) = first else {
        let entries = entries.into_iter().map(|(key, value, _)| (key, value));
        let result = move |version| Ok(versioned(version)?.with_some("count", count));
        return write(move || map.extend(entries), result);
    };
    let mut transaction = conditions(&map, key, arguments)?;
    for (key, value, ttl) in entries {
        transaction = transaction.then(match ttl {
            Some(ttl) => Step::InsertFor(key, value, ttl),
            None => Step::Insert(key, value),
        });
    }
    let result = move |exchange| Ok(matched(exchange)?.with_some("count", count));
    write(move || transaction.commit(), result)
}

fn conditions<K: Key, V: Value + Json>(
    map: &Map<K, V>,
    key: &K,
    arguments: &Arguments<'_>,
) -> Result<Transaction<K, V>> {
    let mut transaction = map.transact();
    if let Some(expected) = arguments.optional("if")? {
        transaction = transaction.when(Condition::Is(key.clone(), expected));
    }
    if arguments.flag("if_absent")? {
        transaction = transaction.when(Condition::Absent(key.clone()));
    }
    if let Some(version) = arguments.optional("if_version")? {
        if matches!(map.get_versioned(key), Err(VersionError::NotEnabled)) {
            // A replica that is catching up may not know of them yet.
            Replica::Raft(map.admin(), map.when().clone()).check()?;
            let why = "the service has not called `enable_versions()` on this map";
            return Err(arguments.invalid("if_version", why));
        }
        transaction = transaction.when_version(key.clone(), Some(Version(Index(version))));
    }
    Ok(transaction)
}
