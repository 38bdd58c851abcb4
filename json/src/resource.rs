//! [`Resource`], a typed handle behind the untyped operations of its kind.

mod codec;
mod comparison;
mod eventual;
mod listing;
mod locks;
mod log;
mod maps;
pub(crate) mod names;
pub(crate) mod once;
pub(crate) mod queue;
mod reopening;
pub(crate) mod revocation;
mod selection;
mod sequences;
mod streams;
mod transaction;
mod tuples;
mod values;
mod watch;

use std::{
    any::type_name,
    fmt,
    sync::{Arc, Mutex},
    task::Poll,
};

use futures::{
    FutureExt, Stream, StreamExt,
    channel::{mpsc, oneshot},
    future::{BoxFuture, Shared, poll_fn, select},
    stream::{self, BoxStream},
};
use mosaik_collections::{
    self as collections, Admin, Exchange, ReadError, Version,
    internal::{MarkState, Ticks},
};
use mosaik_driver::{Datum, LocalNode, groups::Groups};
use mosaik_proto::{
    discovery::PeerEntry,
    groups::Rejection,
    ids::{PeerId, StreamId},
};

pub(crate) use self::transaction::{Directory, not_open};
use self::{
    reopening::{Reopen, Successor},
    transaction::Participant,
};
use crate::{
    access::Access,
    arguments::{Arguments, Json},
    convert::{Object, encode},
    error::{Error, ErrorKind, Reason, Result, unknown_outcome},
    memory::{Buffers, Item, Marker, Spawn},
    operations::{Kind, Verb, subsets::Subset},
    wait::{SECOND, before, lock},
    wire::{BatchHeader, WriteHeader},
};

/// A handle that an [`Api`](crate::Api) can serve.
///
/// Every collection converts into one, as a writer or a reader, and so do a `Producer`, a
/// `Caller` and a `Handler`. Their types must implement `Serialize` and `Deserialize`.
pub struct Resource {
    pub(crate) kind: Kind,
    pub(crate) rust_type: RustType,
    pub(crate) replica: Replica,
    pub(crate) read: Option<Operations<Response>>,
    pub(crate) write: Option<Operations<Write>>,
    /// Responds with a line whenever a queue has a job for the caller, or it is its turn at a lock.
    pub(crate) wait: Option<Wait>,
    /// Returns true if a write takes a lock from another client.
    pub(crate) is_forced: Option<Operations<bool>>,
    /// The stream of a producer, if only the type of its items identifies it.
    pub(crate) unnamed_stream: Option<StreamId>,
    /// `None` if no response reads from a snapshot.
    pub(crate) marker: Option<Marker>,
    reopen: Option<Reopen>,
    successor: Option<Arc<Successor>>,
    pub(crate) participant: Option<Arc<dyn Participant>>,
    /// A function is served for as long as its handler exists.
    _handler: Option<Box<dyn Send + Sync>>,
}

/// The type of a handle.
pub(crate) struct RustType {
    pub(crate) name: String,
    /// The size of a key and a value, without what they allocate.
    pub(crate) element_bytes: usize,
}

/// Runs a request whose operation and argument names are in the table of its kind.
type Operations<T> = Box<dyn Fn(&Request<'_>) -> Result<T> + Send + Sync>;

/// Takes the cursor of the request, which for a lock is the caller's token.
type Wait = Box<dyn Fn(LocalNode, Option<u64>) -> Response + Send + Sync>;

/// A write whose input is converted. It does nothing until it is polled.
pub(crate) type Write = BoxFuture<'static, Result<String>>;

pub(crate) struct Request<'a> {
    pub(crate) verb: Verb,
    pub(crate) arguments: Arguments<'a>,
    /// Where to continue a stream that another node has begun.
    pub(crate) cursor: Option<u64>,
    pub(crate) caller: &'a PeerEntry,
    pub(crate) batch: Option<BatchHeader>,
    /// Empty if the request has none.
    pub(crate) header: WriteHeader,
    pub(crate) context: &'a Context,
    /// That of the resource, for a read.
    pub(crate) marker: Option<&'a Marker>,
}

/// What the requests of one `Api` share.
#[derive(Clone)]
pub(crate) struct Context {
    pub(crate) clock: LocalNode,
    pub(crate) groups: Groups,
    pub(crate) directory: Directory,
    pub(crate) access: Arc<Access>,
    /// Resolves when the node begins to shut down, so that no open request delays that.
    pub(crate) stopping: Shared<oneshot::Receiver<()>>,
    /// Tasks for the `serve` future to run. It is not cloned, because each clone has a slot of its own.
    pub(crate) tasks: Tasks,
    /// Adds to those tasks.
    pub(crate) spawn: Spawn,
    pub(crate) buffers: Arc<Buffers>,
}

type Tasks = Arc<Mutex<mpsc::Sender<BoxFuture<'static, ()>>>>;

/// The response to a read.
pub(crate) struct Response {
    pub(crate) lines: BoxStream<'static, Item>,
    /// Where another node can continue before the first line.
    pub(crate) cursor: Option<u64>,
    /// True if the lines have no end, so that any end is a failure.
    pub(crate) follows: bool,
}

/// A line of a response, or an error in its place, and the cursor after it if that has changed.
/// An empty line only advances the client's cursor.
pub(crate) struct Line(pub(crate) Result<String>, pub(crate) Option<u64>);

/// The state that decides whether this node can serve a request.
#[derive(Clone)]
pub(crate) enum Replica {
    Raft(Admin, collections::When),
    Eventual(collections::eventual::When),
    None,
}

impl Resource {
    fn new(kind: Kind, rust_type: RustType, replica: Replica) -> Self {
        Self {
            kind,
            rust_type,
            replica,
            read: None,
            write: None,
            wait: None,
            is_forced: None,
            unnamed_stream: None,
            marker: None,
            reopen: None,
            successor: None,
            participant: None,
            _handler: None,
        }
    }

    /// Converts the input of a write.
    pub(crate) fn convert(&self, request: &Request<'_>) -> Result<Write> {
        self.write.as_ref().expect("only such resources serve writes")(request)
    }

    /// Returns true if the values are [`Document`](crate::Document)s, which stay text.
    pub(crate) fn has_documents(&self) -> bool {
        self.rust_type.name.ends_with("Document>")
    }

    fn marks(mut self, handle: impl MarkState + Send + Sync + 'static) -> Self {
        self.marker = Some(Arc::new(move || handle.mark_state()));
        self
    }

    fn reads<S: Subset>(
        mut self,
        read: impl Fn(S, &Request<'_>) -> Result<Response> + Send + Sync + 'static,
    ) -> Self {
        self.read = Some(Box::new(move |request| read(request.verb_in()?, request)));
        self
    }

    fn writes<S: Subset>(
        mut self,
        write: impl Fn(S, &Request<'_>) -> Result<Write> + Send + Sync + 'static,
    ) -> Self {
        self.write = Some(Box::new(move |request| write(request.verb_in()?, request)));
        self
    }
}

impl From<&str> for RustType {
    fn from(name: &str) -> Self {
        Self { name: name.into(), element_bytes: 0 }
    }
}

impl Request<'_> {
    /// Fails if the table of a kind has an operation that its handler does not take.
    fn verb_in<S: Subset>(&self) -> Result<S> {
        S::of(self.verb).ok_or_else(|| {
            let why = format_args!("this handle has no `{}`; nothing changed", self.verb);
            Error::new(ErrorKind::Invalid, why)
        })
    }
}

impl fmt::Debug for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Resource").field(&self.rust_type.name).finish()
    }
}

impl Response {
    pub(crate) fn one(line: Object) -> Result<Self> {
        Ok(Self::all(std::iter::once(Ok(line.finish()?))))
    }

    fn all(lines: impl Iterator<Item = Result<String>> + Send + 'static) -> Self {
        Self::streamed(stream::iter(lines))
    }

    fn streamed(lines: impl Stream<Item = Result<String>> + Send + 'static) -> Self {
        Self {
            lines: lines.map(|line| Item::Line(line, None)).boxed(),
            cursor: None,
            follows: false,
        }
    }

    fn following(cursor: Option<u64>, lines: impl Stream<Item = Line> + Send + 'static) -> Self {
        Self { lines: lines.map(Item::from).boxed(), cursor, follows: true }
    }

    /// Responds with a value, or with `not_found` and this text.
    fn value<V: Json>(value: Result<Option<V>, ReadError>, absent: &str) -> Result<Self> {
        let value = value.map_err(read_error::<()>)?.ok_or_else(|| Error::not_found(absent))?;
        Self::one(Object::of("value", &value))
    }
}

impl Context {
    /// A task is dropped if the `serve` future is thousands behind.
    pub(crate) fn spawner(tasks: &Tasks) -> Spawn {
        let tasks = Arc::clone(tasks);
        Arc::new(move |task| _ = lock(&tasks).try_send(task))
    }

    /// JSON-83: returns true if this peer's word for the name of a token counts.
    fn is_gateway(&self, peer: &PeerEntry) -> bool {
        peer.id() == self.clock.id() || self.access.lists_gateway(peer)
    }

    /// Returns a timer that has an item each second while the node runs.
    fn ticks(&self) -> Ticks {
        let tick =
            |clock: LocalNode| async move { clock.sleep(SECOND).await.then_some(((), clock)) };
        stream::unfold(self.clock.clone(), tick).boxed()
    }
}

impl From<Line> for Item {
    fn from(Line(line, cursor): Line) -> Self {
        Self::Line(line, cursor)
    }
}

impl Replica {
    /// Fails unless a write can succeed here.
    pub(crate) fn check(&self) -> Result<()> {
        let online = match self {
            Self::Raft(_, when) => when.online(),
            Self::Eventual(when) => when.online(),
            Self::None => return Ok(()),
        };
        online.now_or_never().ok_or_else(|| self.why_offline())
    }

    /// Waits until a read is linearizable, or with `stale` checks that it returns committed data (JSON-06).
    pub(crate) async fn prepare_read(&self, stale: bool) -> Result<()> {
        let Self::Raft(_, when) = self else { return self.check() };
        if stale {
            return when.loaded().now_or_never().ok_or_else(|| self.why_offline());
        }
        self.sync().await.map_err(|error| match error.kind() {
            ErrorKind::Unavailable => {
                Error::unavailable(format_args!("{error}. A `stale` read needs no quorum"))
            }
            _ => error,
        })
    }

    /// Waits until this replica has every committed write.
    async fn sync(&self) -> Result<()> {
        let Self::Raft(admin, when) = self else { return Ok(()) };
        self.check()?;
        if let Some(synced) = before(when.offline(), admin.sync()).await {
            synced.map_err(Error::unavailable)?;
            // The writes that were applied may have deleted the collection.
            return self.check();
        }
        Err(self.why_offline())
    }

    /// Resolves when a response that follows this replica has to end.
    pub(crate) fn offline(&self) -> BoxFuture<'static, ()> {
        match self {
            // This check needs no waker, because a deletion wakes the lines, and each heartbeat polls them.
            Self::Raft(admin, when) => {
                let when = when.clone();
                let blocked =
                    poll_fn(
                        move |_| if when.is_blocked() { Poll::Ready(()) } else { Poll::Pending },
                    );
                select(admin.when().offline(), blocked).map(drop).boxed()
            }
            Self::Eventual(when) => when.offline(),
            Self::None => std::future::pending().boxed(),
        }
    }

    pub(crate) fn last_full_member(&self) -> Option<PeerId> {
        match self {
            Self::Raft(admin, _) => admin.last_full_member(),
            Self::Eventual(when) => collections::internal::last_full_member(when),
            Self::None => None,
        }
    }

    fn is_deleted(&self) -> bool {
        matches!(self, Self::Raft(_, when) if when.is_deleted())
    }

    /// Returns the last item of a response that follows this replica.
    pub(crate) fn why_ended(&self) -> Error {
        if self.is_deleted() {
            return Error::not_found("the collection was deleted");
        }
        self.why_offline()
    }

    pub(crate) fn why_offline(&self) -> Error {
        let why = match self {
            // Another node may have the next collection of this name already.
            _ if self.is_deleted() => return Error::unavailable(DELETED),
            Self::Raft(admin, _) => admin.status().blocked.as_ref().map(ToString::to_string),
            _ => None,
        };
        let why = why.as_deref().unwrap_or("it is starting or stopping, or its types do not match");
        Error::unavailable(format_args!("the serving node is offline: {why}; nothing changed"))
    }
}

/// Implements `From` for the reader and the writer of a collection type. `$reads` builds the
/// resource from either, and `$write` converts a write request. `$participant` returns the writer
/// as transactions use it. Eventual collections cannot be deleted.
macro_rules! collection {
    (eventual $generics:tt $reader:ty, $writer:ty, $reads:expr, $write:expr) => {
        collection!(@impl $generics $reader, $writer, $reads, $write);
    };
    (@impl [$($generics:tt)*] $reader:ty, $writer:ty, $reads:expr, $write:expr $(, $reopen:ident $(, $participant:expr)?)?) => {
        impl<$($generics)*> From<$reader> for Resource {
            fn from(handle: $reader) -> Self {
                $reads(handle.clone())$(.marks(handle.clone()).reopens(handle, mosaik_collections::internal::Reopenable::$reopen))?
            }
        }

        impl<$($generics)*> From<$writer> for Resource {
            fn from(handle: $writer) -> Self {
                let written = handle.clone();
                $reads(handle.clone())
                    .writes(move |verb, request| $write(written.clone(), verb, request))
                    $($(.in_transactions(std::sync::Arc::new($participant(handle.clone()))))?.marks(handle.clone()).reopens(handle, mosaik_collections::internal::Reopenable::$reopen))?
            }
        }
    };
    ($generics:tt $reader:ty, $writer:ty, $reads:expr, $write:expr $(, $participant:expr)?) => {
        collection!(@impl $generics $reader, $writer, $reads, $write, reopen $(, $participant)?);
    };
}
use collection;

/// Returns `outer<…>` with the type arguments in the tuple `T`, without module paths.
fn rust_type<T>(outer: &str) -> RustType {
    RustType { name: short_name(outer, type_name::<T>()), element_bytes: size_of::<T>() }
}

fn short_name(outer: &str, tuple: &str) -> String {
    let arguments = tuple[1..tuple.len() - 1].trim_end_matches(',');
    let mut short = String::new();
    for piece in arguments.split_inclusive(|c: char| !c.is_alphanumeric() && !"_:".contains(c)) {
        short += piece.rsplit("::").next().unwrap_or(piece);
    }
    format!("{outer}<{short}>")
}

/// Converts the error of a read. `K` is the type of the key that an undecodable entry may have.
fn read_error<K: Datum + Json>(error: ReadError) -> Error {
    let ReadError::Undecodable(entry) = &error else { return Error::unavailable(error) };
    let key = entry.key::<K>().and_then(|key| encode(&key).ok());
    Error::new(ErrorKind::Unconvertible, &error).with_key(key)
}

/// Converts the error of a write. Only what certainly changed nothing is `Unavailable`, which the client
/// retries (JSON-05).
fn write_error<T>(error: collections::Error<T>) -> Error {
    use collections::Error as Write;
    let kind = match &error {
        Write::Refused(_, Rejection::MemoryFull) => {
            return Error::unavailable(error).because(Reason::MemoryFull);
        }
        Write::Offline(_) | Write::Refused(..) | Write::Unavailable(..) => ErrorKind::Unavailable,
        Write::Encoding(..) | Write::OutOfRange(_) => ErrorKind::Invalid,
        Write::TooLarge(..) => ErrorKind::TooLarge,
        Write::Full(..) => ErrorKind::Full,
        Write::NotFound(_) => ErrorKind::NotFound,
        Write::Deleted(_) => return Error::unavailable(DELETED),
        Write::JobLost(_) => ErrorKind::Conflict,
        Write::Undecodable(..) => ErrorKind::Unconvertible,
        Write::Unknown(_) => {
            return unknown_outcome("the leader, the quorum or the disk was lost or too slow");
        }
        _ => ErrorKind::UnknownOutcome,
    };
    Error::new(kind, error)
}

/// Returns a write that calls `start` when it is first polled, and responds with `result`.
fn write<T, R, F>(
    start: impl FnOnce() -> F + Send + 'static,
    result: impl FnOnce(R) -> Result<Object> + Send + 'static,
) -> Result<Write>
where
    F: Future<Output = Result<R, collections::Error<T>>> + Send,
{
    Ok(async move { result(start().await.map_err(write_error)?)?.finish() }.boxed())
}

fn versioned(version: Version) -> Result<Object> {
    Ok(Object::of("version", &version.0.0))
}

fn matched(exchange: Exchange) -> Result<Object> {
    if exchange.matched() {
        return versioned(exchange.version());
    }
    Err(Error::new(ErrorKind::Conflict, "the condition does not hold; nothing changed"))
}

/// Returns the `count` for the result of a `put`, which only a batch has.
fn count<T>(arguments: &Arguments<'_>, entries: &[T]) -> Option<usize> {
    arguments.has("entries").then_some(entries.len())
}

const DELETED: &str = "the collection was deleted, and is not open again yet; nothing changed";
const NO_KEY: &str = "no such key";
const NO_VALUE: &str = "there is no value";
