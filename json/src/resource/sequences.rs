//! The operations of `Vec` and `PriorityQueue`.

use std::convert::identity;

use mosaik_collections::{
    self as collections, Key, OrderedKey, PriorityQueue, ReadError, Taken, Value,
};

use super::{
    NO_KEY, Replica, Request, Resource, Response, Write, collection, count, read_error, rust_type,
    versioned, watch, write,
};
use crate::{
    arguments::{Arguments, Json},
    convert::Object,
    error::{Error, Result},
    operations::{
        Kind,
        subsets::{EntryRead, RankedWrite, VecWrite},
    },
};

collection!([T: Value + Json] collections::Vec<T, false>, collections::Vec<T>, vec_reads, vec_write, identity);
collection!(
    [P: OrderedKey + Json, K: Key + Json, V: Value + Json, const CAP: u64]
    PriorityQueue<P, K, V, CAP, false>, PriorityQueue<P, K, V, CAP>, ranked_reads, ranked_write,
    identity
);

fn vec_reads<T: Value + Json, const W: bool>(vec: collections::Vec<T, W>) -> Resource {
    let replica = Replica::Raft(vec.admin(), vec.when().clone());
    let resource = Resource::new(Kind::Vec, rust_type::<(T,)>("Vec"), replica);
    resource.reads(move |verb, request| match verb {
        EntryRead::Get => Response::value(vec.try_get(request.arguments.key()?), NO_KEY),
        EntryRead::List => list_values(vec.try_iter(), &request.arguments),
        EntryRead::Watch => watch::raft(request, vec.version(), vec.clone(), watch::keyed),
    })
}

/// Lists the values of a vector. The error for one of them has its index.
pub(super) fn list_values<T: Json>(
    values: impl Iterator<Item = Result<T, ReadError>> + Send + 'static,
    arguments: &Arguments<'_>,
) -> Result<Response> {
    Ok(Response::all(values.take(arguments.limit()?).enumerate().map(|(index, value)| {
        let line = value.map_err(read_error::<()>).and_then(|it| Object::of("value", &it).finish());
        line.map_err(|error| error.with_key(Some(index.to_string())))
    })))
}

/// Converts the values of a `put` to a vector.
pub(super) fn put_values<T: Json>(arguments: &Arguments<'_>) -> Result<Vec<T>> {
    arguments.entries(&["value"], |entry| entry.required("value"))
}

/// Converts the values of a `push` to a vector.
pub(super) fn pushed_values<T: Json>(arguments: &Arguments<'_>) -> Result<Vec<T>> {
    if arguments.flag("front")? && arguments.has("values") {
        return Err(arguments.invalid("front", "cannot be combined with `values`"));
    }
    arguments.values()
}

fn vec_write<T: Value + Json>(
    vec: collections::Vec<T>,
    verb: VecWrite,
    request: &Request<'_>,
) -> Result<Write> {
    let arguments = &request.arguments;
    let front = arguments.flag("front")?;
    let mut values = match verb {
        VecWrite::Push => pushed_values(arguments)?,
        VecWrite::Put => put_values(arguments)?,
        VecWrite::Del => {
            let index = arguments.key()?;
            return write(move || vec.remove(index), |taken| versioned(taken.version));
        }
        VecWrite::Pop => {
            return write(
                move || if front { vec.pop_front() } else { vec.pop_back() },
                |taken| popped(taken, |line, value| line.with("value", &value)),
            );
        }
        VecWrite::Clear => return write(move || vec.clear(), versioned),
    };
    let count = count(arguments, &values);
    match values.pop_if(|_| front) {
        Some(value) => write(move || vec.push_front(value), versioned),
        None => write(
            move || vec.extend(values),
            move |at| Ok(versioned(at)?.with_some("count", count)),
        ),
    }
}

fn ranked_reads<P, K, V, const CAP: u64, const W: bool>(
    queue: PriorityQueue<P, K, V, CAP, W>,
) -> Resource
where
    P: OrderedKey + Json,
    K: Key + Json,
    V: Value + Json,
{
    let replica = Replica::Raft(queue.admin(), queue.when().clone());
    let rust_type = rust_type::<(P, K, V)>("PriorityQueue");
    Resource::new(Kind::PriorityQueue, rust_type, replica).reads(move |verb, request| {
        match verb {
            EntryRead::Get => {
                let key: K = request.arguments.key()?;
                // The two reads belong together only if no write falls between them.
                let (priority, value) = loop {
                    let version = queue.version();
                    let entry = (queue.try_get_priority(&key), queue.try_get(&key));
                    if queue.version() == version {
                        break entry;
                    }
                };
                let entry = priority.map_err(read_error::<K>)?.zip(value.map_err(read_error::<K>)?);
                let (priority, value) = entry.ok_or_else(|| Error::not_found(NO_KEY))?;
                Response::one(Object::of("priority", &priority).with("value", &value))
            }
            EntryRead::List => {
                Ok(Response::all(queue.try_iter().take(request.arguments.limit()?).map(|entry| {
                    watch::entry(
                        entry.map(|(priority, key, value)| (key, (priority, value))),
                        ranked,
                    )
                })))
            }
            EntryRead::Watch => watch::raft(request, queue.version(), queue.clone(), ranked),
        }
    })
}

fn ranked_write<P: OrderedKey + Json, K: Key + Json, V: Value + Json, const CAP: u64>(
    queue: PriorityQueue<P, K, V, CAP>,
    verb: RankedWrite,
    request: &Request<'_>,
) -> Result<Write> {
    let arguments = &request.arguments;
    match verb {
        RankedWrite::Clear => write(move || queue.clear(), versioned),
        RankedWrite::Del => {
            let key = arguments.key()?;
            write(move || queue.remove(&key), versioned)
        }
        RankedWrite::Pop => {
            let min = arguments.flag("min")?;
            let shape = |line, (priority, key, value)| ranked(line, &key, &(priority, value));
            let start = move || if min { queue.pop_min() } else { queue.pop_max() };
            write(start, move |taken| popped(taken, shape))
        }
        RankedWrite::Put => {
            let entries = ranked_entries(arguments)?;
            let count = count(arguments, &entries);
            let result = move |version| Ok(versioned(version)?.with_some("count", count));
            write(move || queue.extend(entries), result)
        }
    }
}

pub(super) fn ranked_entries<P: Json, K: Json, V: Json>(
    arguments: &Arguments<'_>,
) -> Result<Vec<(P, K, V)>> {
    arguments.entries(&["key", "key_text", "priority", "value"], |entry| {
        Ok((entry.required("priority")?, entry.key()?, entry.required("value")?))
    })
}

fn ranked<P: Json, K: Json, V: Json>(line: Object, key: &K, (priority, value): &(P, V)) -> Object {
    line.with("key", key).with("priority", priority).with("value", value)
}

fn popped<T>(taken: Taken<T>, shape: impl FnOnce(Object, T) -> Object) -> Result<Object> {
    let item = taken.item.ok_or_else(|| Error::not_found("the collection is empty"))?;
    Ok(shape(versioned(taken.version)?, item))
}
