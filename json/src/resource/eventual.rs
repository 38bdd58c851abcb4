//! The operations of the eventual collections.

use mosaik_collections::{
    Key, ReadError, Value,
    eventual::{self, Cell, Counter, Dot, Map, Set},
    internal::{Bounds, RawMap, Snapshot},
};

use super::{
    NO_KEY, NO_VALUE, Replica, Request, Resource, Response, RustType, Write, collection, count,
    listing::Listing,
    read_error, rust_type,
    selection::{Keys, remove_prefix},
    sequences::{list_values, pushed_values, put_values},
    watch, write,
};
use crate::{
    arguments::{Arguments, Json},
    convert::Object,
    error::Result,
    operations::{
        Kind,
        subsets::{
            CellWrite, CounterWrite, EntryRead, EventualMapWrite, EventualVecWrite, ValueRead,
        },
    },
};

collection!(eventual [K: Key + Json, V: Value + Json] Map<K, V, false>, Map<K, V>, map_reads, map_write);
collection!(eventual [K: Key + Json] Set<K, false>, Set<K>, set_reads, set_write);
collection!(eventual [T: Value + Json] eventual::Vec<T, false>, eventual::Vec<T>, vec_reads, vec_write);
collection!(eventual [T: Value + Json] Cell<T, false>, Cell<T>, cell_reads, cell_write);
collection!(eventual [] Counter<false>, Counter, counter_reads, counter_write);

fn resource(kind: Kind, mut rust_type: RustType, when: &eventual::When) -> Resource {
    rust_type.name.insert_str(0, "eventual::");
    Resource::new(kind, rust_type, Replica::Eventual(when.clone())).marks(when.clone())
}

fn map_reads<K: Key + Json, V: Value + Json, const W: bool>(map: Map<K, V, W>) -> Resource {
    let resource = resource(Kind::EventualMap, rust_type::<(K, V)>("Map"), map.when());
    resource.reads(move |verb, request| match verb {
        EntryRead::Get => Response::value(map.try_get::<K>(&request.arguments.key()?), NO_KEY),
        EntryRead::List => list::<K, V>(request, |bounds| map.try_list(bounds), watch::keyed),
        EntryRead::Watch => watch::eventual(request, watch::of_keys(map.clone()), watch::keyed),
    })
}

fn map_write<K: Key + Json, V: Value + Json>(
    map: Map<K, V>,
    verb: EventualMapWrite,
    request: &Request<'_>,
) -> Result<Write> {
    let arguments = &request.arguments;
    match verb {
        EventualMapWrite::Put => {
            let entries = arguments.entries(&["key", "key_text", "value"], |entry| {
                Ok((entry.key()?, entry.required("value")?))
            })?;
            let count = count(arguments, &entries);
            write(move || map.extend(entries), done(count))
        }
        EventualMapWrite::Del => {
            let key = arguments.key()?;
            write(move || map.remove(&key), done(None))
        }
        EventualMapWrite::DelPrefix => {
            let replica = Replica::Eventual(map.when().clone());
            let read = map.clone();
            let list = move |bounds: &Bounds| read.try_list(bounds);
            let remove = move |keys: Vec<K>| map.remove_many(keys);
            remove_prefix(arguments, replica, Keys::<K>::DECODED, list, remove, |_| {
                Ok(Object::default())
            })
        }
        EventualMapWrite::Clear => write(move || map.clear(), done(None)),
    }
}

fn set_reads<K: Key + Json, const W: bool>(set: Set<K, W>) -> Resource {
    let resource = resource(Kind::EventualSet, rust_type::<(K,)>("Set"), set.when());
    resource.reads(move |verb, request| match verb {
        EntryRead::Get => {
            let is_present = set.try_contains::<K>(&request.arguments.key()?);
            Response::value(is_present.map(|it| it.then_some(true)), NO_KEY)
        }
        EntryRead::List => list::<K, ()>(request, |bounds| set.try_list(bounds), watch::key_only),
        EntryRead::Watch => watch::eventual(request, watch::of_keys(set.clone()), watch::key_only),
    })
}

fn set_write<K: Key + Json>(
    set: Set<K>,
    verb: EventualMapWrite,
    request: &Request<'_>,
) -> Result<Write> {
    let arguments = &request.arguments;
    match verb {
        EventualMapWrite::Put => {
            let keys = arguments.entries(&["key", "key_text"], Arguments::key)?;
            let count = count(arguments, &keys);
            write(move || set.extend(keys), done(count))
        }
        EventualMapWrite::Del => {
            let key: K = arguments.key()?;
            write(move || set.remove::<K>(&key), done(None))
        }
        EventualMapWrite::DelPrefix => {
            let replica = Replica::Eventual(set.when().clone());
            let read = set.clone();
            let list = move |bounds: &Bounds| read.try_list(bounds);
            let remove = move |keys: Vec<K>| set.remove_many(keys);
            remove_prefix(arguments, replica, Keys::<K>::DECODED, list, remove, |_| {
                Ok(Object::default())
            })
        }
        EventualMapWrite::Clear => write(move || set.clear(), done(None)),
    }
}

fn vec_reads<T: Value + Json, const W: bool>(vec: eventual::Vec<T, W>) -> Resource {
    let resource = resource(Kind::EventualVec, rust_type::<(T,)>("Vec"), vec.when());
    resource.reads(move |verb, request| match verb {
        EntryRead::Get => Response::value(vec.try_get(request.arguments.key()?), NO_KEY),
        EntryRead::List => list_values(vec.try_iter(), &request.arguments),
        EntryRead::Watch => watch::eventual(request, watch::of_values(vec.clone()), watch::keyed),
    })
}

fn vec_write<T: Value + Json>(
    vec: eventual::Vec<T>,
    verb: EventualVecWrite,
    request: &Request<'_>,
) -> Result<Write> {
    let arguments = &request.arguments;
    let mut values = match verb {
        EventualVecWrite::Push => pushed_values(arguments)?,
        EventualVecWrite::Put => put_values(arguments)?,
        EventualVecWrite::Del => {
            let index = arguments.key()?;
            return write(move || vec.remove(index), done(None));
        }
        EventualVecWrite::Clear => return write(move || vec.clear(), done(None)),
    };
    let front = arguments.flag("front")?;
    let count = count(arguments, &values);
    match values.pop_if(|_| front) {
        Some(value) => write(move || vec.push_front(value), done(None)),
        None => write(move || vec.extend(values), done(count)),
    }
}

fn cell_reads<T: Value + Json, const W: bool>(cell: Cell<T, W>) -> Resource {
    let resource = resource(Kind::EventualCell, rust_type::<(T,)>("Cell"), cell.when());
    resource.reads(move |verb, request| match verb {
        ValueRead::Get => Response::value(cell.try_get(), NO_VALUE),
        ValueRead::Watch => {
            watch::eventual(request, watch::of_values(cell.clone()), watch::value_only)
        }
    })
}

fn cell_write<T: Value + Json>(
    cell: Cell<T>,
    verb: CellWrite,
    request: &Request<'_>,
) -> Result<Write> {
    match verb {
        CellWrite::Put => {
            let value = request.arguments.required("value")?;
            write(move || cell.write(value), done(None))
        }
        CellWrite::Del => write(move || cell.clear(), done(None)),
    }
}

fn counter_reads<const W: bool>(counter: Counter<W>) -> Resource {
    let resource = resource(Kind::EventualCounter, "Counter".into(), counter.when());
    resource.reads(move |verb, request| match verb {
        ValueRead::Get => Response::one(Object::of(
            "value",
            &counter.try_get().map_err(crate::Error::unavailable)?,
        )),
        ValueRead::Watch => {
            watch::eventual(request, watch::of_values(counter.clone()), watch::value_only)
        }
    })
}

fn counter_write(
    counter: Counter,
    CounterWrite::Add: CounterWrite,
    request: &Request<'_>,
) -> Result<Write> {
    let delta = request.arguments.optional("value")?.unwrap_or(1);
    write(move || counter.add(delta), done(None))
}

/// Responds to a `list` of a map or a set.
fn list<K: Key + Json, V: Value>(
    request: &Request<'_>,
    entries: impl FnOnce(&Bounds) -> Result<Snapshot, ReadError>,
    shape: watch::Shape<K, V>,
) -> Result<Response> {
    let listing = Listing::parse::<K>(&request.arguments)?;
    let entries = entries(&listing.bounds()).map_err(read_error::<()>)?;
    Ok(Response::all(listing.arrange(entries).map(move |(key, value)| {
        let decode =
            || Ok((RawMap::decode_key(&key, &value)?, RawMap::decode_value(&key, &value)?));
        watch::entry(decode(), shape)
    })))
}

fn done(count: Option<usize>) -> impl FnOnce(Dot) -> Result<Object> {
    move |_| Ok(Object::default().with_some("count", count))
}
