//! The operations of `Cell`, `Once` and `Counter`.

use std::convert::identity;

use futures::FutureExt;
use mosaik_collections::{Cell, Counter, Once, Value};

use super::{
    NO_VALUE, Replica, Request, Resource, Response, Write, collection, comparison, matched,
    rust_type, versioned, watch, write,
};
use crate::{
    arguments::Json,
    convert::Object,
    error::{Error, ErrorKind, Result},
    operations::{
        Kind,
        subsets::{CellWrite, CounterWrite, OnceWrite, ValueRead},
    },
};

collection!([T: Value + Json] Cell<T, false>, Cell<T>, cell_reads, cell_write, identity);
collection!([T: Value + Json] Once<T, false>, Once<T>, once_reads, once_write);
collection!([] Counter<false>, Counter, counter_reads, counter_write, identity);

fn cell_reads<T: Value + Json, const W: bool>(cell: Cell<T, W>) -> Resource {
    let replica = Replica::Raft(cell.admin(), cell.when().clone());
    let resource = Resource::new(Kind::Cell, rust_type::<(T,)>("Cell"), replica);
    resource.reads(move |verb, request| match verb {
        ValueRead::Get => Response::value(cell.try_get(), NO_VALUE),
        ValueRead::Watch => watch::raft(request, cell.version(), cell.clone(), watch::value_only),
    })
}

fn cell_write<T: Value + Json>(
    cell: Cell<T>,
    verb: CellWrite,
    request: &Request<'_>,
) -> Result<Write> {
    let arguments = &request.arguments;
    let new = match verb {
        CellWrite::Put => Some(arguments.required("value")?),
        CellWrite::Del => None,
    };
    match (arguments.optional("if")?, arguments.flag("if_absent")?, new) {
        (Some(_), true, _) => Err(arguments.invalid("if_absent", "cannot be combined with `if`")),
        (None, false, Some(value)) => write(move || cell.write(value), versioned),
        (None, false, None) => write(move || cell.clear(), versioned),
        (None, true, new) => write(move || cell.compare_exchange(None, new), matched),
        (Some(expected), false, new) => Ok(async move {
            let exchange = comparison::commit(
                |comparisons| comparisons.bytes::<T>(&expected, cell.stored_bytes()),
                |bytes| cell.exchange_stored(bytes, new.as_ref()),
            );
            matched(exchange.await?)?.finish()
        }
        .boxed()),
    }
}

fn once_reads<T: Value + Json, const W: bool>(once: Once<T, W>) -> Resource {
    let replica = Replica::Raft(once.admin(), once.when().clone());
    let resource = Resource::new(Kind::Once, rust_type::<(T,)>("Once"), replica);
    resource.reads(move |verb, request| match verb {
        ValueRead::Get => Response::value(once.try_get(), NO_VALUE),
        ValueRead::Watch => watch::raft(request, once.version(), once.clone(), watch::value_only),
    })
}

fn once_write<T: Value + Json>(
    once: Once<T>,
    OnceWrite::Put: OnceWrite,
    request: &Request<'_>,
) -> Result<Write> {
    let value = request.arguments.required("value")?;
    let taken = |_| Error::new(ErrorKind::Conflict, "the value is already set; nothing changed");
    write(move || once.write(value), move |exchange| matched(exchange).map_err(taken))
}

fn counter_reads<const W: bool>(counter: Counter<W>) -> Resource {
    let replica = Replica::Raft(counter.admin(), counter.when().clone());
    let resource = Resource::new(Kind::Counter, "Counter".into(), replica);
    resource.reads(move |verb, request| match verb {
        ValueRead::Get => {
            Response::one(Object::of("value", &counter.try_get().map_err(Error::unavailable)?))
        }
        ValueRead::Watch => {
            watch::raft(request, counter.version(), counter.clone(), watch::value_only)
        }
    })
}

fn counter_write(
    counter: Counter,
    CounterWrite::Add: CounterWrite,
    request: &Request<'_>,
) -> Result<Write> {
    let delta = request.arguments.optional("value")?.unwrap_or(1);
    write(move || counter.add(delta), |(version, sum)| Ok(versioned(version)?.with("value", &sum)))
}
