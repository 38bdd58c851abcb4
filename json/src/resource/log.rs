//! The operations of `Log`.

use std::convert::identity;

use futures::{FutureExt, StreamExt, stream};
use mosaik_collections::{Log, LogError, Value};

use super::{
    Line, Replica, Request, Resource, Response, Write, collection, rust_type, versioned, write,
    write_error,
};
use crate::{
    arguments::Json,
    convert::Object,
    error::{Error, ErrorKind, Result},
    operations::{
        Kind,
        subsets::{LogRead, LogWrite},
    },
};

collection!([T: Value + Json] Log<T, false>, Log<T>, reads, any_write, identity);

fn reads<T: Value + Json, const W: bool>(log: Log<T, W>) -> Resource {
    let replica = Replica::Raft(log.admin(), log.when().clone());
    let resource = Resource::new(Kind::Log, rust_type::<(T,)>("Log"), replica);
    resource.reads(move |verb, request| match verb {
        LogRead::Read => read(&log, request),
        LogRead::Lag => {
            let entries = log
                .try_count_after(request.arguments.optional("after")?)
                .map_err(Error::unavailable)?;
            Response::one(Object::of("entries", &entries))
        }
    })
}

fn read<T: Value + Json, const W: bool>(
    log: &Log<T, W>,
    request: &Request<'_>,
) -> Result<Response> {
    let arguments = &request.arguments;
    let after = request.cursor.or(arguments.optional("after")?);
    if !arguments.flag("follow")? {
        let lines = read_present(log, after)?.take(arguments.limit()?).map(Into::into).boxed();
        return Ok(Response { lines, cursor: None, follows: false });
    }
    if arguments.has("limit") {
        return Err(arguments.invalid("limit", "cannot be combined with `follow`"));
    }
    let entries = log.follow_after(after, request.context.ticks());
    Ok(Response::following(after, entries.map(line)))
}

/// Reads up to the entry that is the last one now.
fn read_present<T: Value + Json, const W: bool>(
    log: &Log<T, W>,
    after: Option<u64>,
) -> Result<impl futures::Stream<Item = Line> + use<T, W>> {
    let entries = log.read_after(after);
    let last = log.try_last_offset().map_err(Error::unavailable)?.unwrap_or(0);
    let is_empty = log.try_is_empty().map_err(Error::unavailable)?;
    let is_done = after.map_or(is_empty, |after| after == last);
    Ok(stream::unfold((entries, is_done), move |(mut entries, is_done)| async move {
        if is_done {
            return None;
        }
        let Some(entry) = entries.next().await else {
            return Some((
                Line(Err(Error::unavailable("the node has stopped")), None),
                (entries, true),
            ));
        };
        let is_reset = matches!(entry, Err(LogError::Reset));
        let line = line(entry);
        let is_done = if is_reset { is_empty } else { line.1.is_some_and(|offset| offset >= last) };
        // Only a read that follows the log is continued elsewhere, so this one has no cursor.
        Some((Line(line.0, None), (entries, is_done)))
    }))
}

fn line<T: Json>(entry: Result<(u64, T), LogError>) -> Line {
    match entry {
        Ok((offset, value)) => {
            Line(Object::of("offset", &offset).with("value", &value).finish(), Some(offset))
        }
        Err(LogError::Trimmed { through }) => {
            Line(Object::of("trimmed", &through).finish(), Some(through))
        }
        Err(LogError::Reset) => Line(Object::of("reset", &true).finish(), Some(0)),
        Err(error @ LogError::Undecodable { offset, .. }) => {
            let error = Error::new(ErrorKind::Unconvertible, error);
            Line(Err(error.with_key(Some(offset.to_string()))), Some(offset))
        }
        Err(error) => Line(Err(Error::unavailable(error)), None),
    }
}

fn any_write<T: Value + Json>(log: Log<T>, verb: LogWrite, request: &Request<'_>) -> Result<Write> {
    match verb {
        LogWrite::Append => {
            let values: Vec<T> = request.arguments.values()?;
            write(
                move || log.extend(values),
                |mut offsets| Ok(Object::default().with_some("offset", offsets.next_back())),
            )
        }
        LogWrite::Clear => Ok(clear(log).boxed()),
    }
}

async fn clear<T: Value>(log: Log<T>) -> Result<String> {
    Replica::Raft(log.admin(), log.when().clone()).sync().await?;
    let Some(last) = log.try_last_offset().map_err(Error::unavailable)? else {
        return versioned(log.version())?.finish();
    };
    let first = log.try_first_offset();
    match log.trim(last).await.map_err(write_error) {
        Ok(version) => versioned(version)?.finish(),
        // A large log takes several writes, and the client would repeat this one for later entries.
        Err(error) if log.try_first_offset() != first => {
            let why = format_args!("some entries were removed, and others may be left: {error}");
            Err(Error::new(ErrorKind::UnknownOutcome, why))
        }
        Err(error) => Err(error),
    }
}
