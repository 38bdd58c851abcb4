//! The operations of streams and functions.

use std::{
    collections::VecDeque,
    pin::pin,
    sync::{Arc, Mutex, Weak},
    task::{Poll, Waker},
    time::Duration,
};

use futures::{
    FutureExt, StreamExt,
    channel::oneshot,
    future::{Either, select},
    stream,
};
use mosaik_driver::{
    Datum, LocalNode,
    functions::{CallError, Caller, Handler},
    groups::Groups,
    internal::memory::{Charge, Evict, Purpose},
    streams::{
        consumer::Consumer,
        producer::{self, Producer},
    },
};
use mosaik_proto::Digest;

use super::{Context, Line, Replica, Resource, Response, rust_type};
use crate::{
    arguments::Json,
    convert::{Object, decode, encode},
    error::{CUT_OFF, Error, ErrorKind, Result},
    memory::{PART_BYTES, SLOW_AFTER},
    operations::{
        Kind,
        subsets::{FunctionWrite, StreamRead, StreamWrite},
    },
    wait::{SECOND, before, lock, yield_now},
};

/// The bytes of lines that a `tail` keeps for a slow client.
const TAIL_BYTES: usize = 1 << 20;
/// The memory of such a line besides its text.
const TAIL_LINE_BYTES: usize = 64;
/// The items that a `tail` converts before it lets other tasks run.
const TAIL_BURST: usize = 64;
/// The seconds without a quorum after which a node counts as cut off. An election takes less.
const CUT_OFF_SECONDS: u32 = 3;
/// The longest timeout that a client can ask for, which is the longest that a call's frame can carry.
const CALL_TIMEOUT_MAX: Duration = Duration::from_millis(u32::MAX as u64);

impl<D: Datum + Json> From<Producer<D>> for Resource {
    fn from(producer: Producer<D>) -> Self {
        Self::producer(producer, None)
    }
}

impl<Req: Datum + Json, Res: Datum + Json, E: Datum + Json> From<Caller<Req, Res, E>> for Resource {
    fn from(caller: Caller<Req, Res, E>) -> Self {
        let rust_type = rust_type::<(Req, Res, E)>("Function");
        let resource = Self::new(Kind::Function, rust_type, Replica::None);
        resource.writes(move |FunctionWrite::Call, request| {
            let arguments = &request.arguments;
            let value = match arguments.optional("value")? {
                Some(value) => value,
                None => decode("null", &String::new)
                    .map_err(|_| arguments.invalid("value", "missing"))?,
            };
            let client = request.caller;
            let token = request.header.token.clone().filter(|_| request.context.is_gateway(client));
            // JSON-83: any other client can invent a token's name, and must not get that token's responses.
            let once = arguments.once()?.map(|key| match &request.header.token {
                Some(name) if token.is_some() => {
                    Digest::from_parts(&["mosaik.json+", name, "\n", &key])
                }
                Some(token) => Digest::from_parts(&["mosaik.json\n", token, "\n", &key]),
                None => Digest::from_parts(&["mosaik.json/", &key]),
            });
            let timeout = Duration::from_millis(request.cursor.unwrap_or(0)).min(CALL_TIMEOUT_MAX);
            let caller = caller.clone().waiting_at_least(timeout).on_behalf_of(client.id(), token);
            Ok(call(caller, value, once, request.context.clock.clone()).boxed())
        })
    }
}

impl<Req: Datum + Json, Res: Datum + Json, E: Datum + Json> From<&Handler<Req, Res, E>>
    for Resource
{
    fn from(handler: &Handler<Req, Res, E>) -> Self {
        handler.own_caller().into()
    }
}

impl<Req: Datum + Json, Res: Datum + Json, E: Datum + Json> From<Handler<Req, Res, E>>
    for Resource
{
    fn from(handler: Handler<Req, Res, E>) -> Self {
        let resource = Self::from(&handler);
        Self { _handler: Some(Box::new(handler)), ..resource }
    }
}

impl Resource {
    /// With `patience`, a `pub` succeeds after that time even if a consumer has not confirmed it.
    pub(super) fn producer<D: Datum + Json>(
        producer: Producer<D>,
        patience: Option<Duration>,
    ) -> Self {
        let mut resource = Self::new(Kind::Stream, rust_type::<(D,)>("Stream"), Replica::None);
        resource.unnamed_stream =
            Some(*producer.stream_id()).filter(|id| *id == D::derived_stream_id());
        resource.writes(move |StreamWrite::Pub, request| {
            // JSON-16: the tails have left this node, and would miss the items without a gap.
            if request.cursor.is_some() && request.context.groups.is_cut_off() {
                return Err(Error::unavailable(CUT_OFF));
            }
            let items = request.arguments.values()?;
            Ok(publish(producer.clone(), items, request.context.clock.clone(), patience).boxed())
        })
    }

    pub(crate) fn tail<D: Datum + Json>(
        consumer: impl Fn() -> Consumer<D> + Send + Sync + 'static,
    ) -> Self {
        let resource = Self::new(Kind::Stream, rust_type::<(D,)>("Stream"), Replica::None);
        resource.reads(move |StreamRead::Tail, request| {
            let is_resumed = request.cursor.is_some();
            let tail = Arc::new_cyclic(|this: &Weak<Tail>| Tail {
                buffer: Mutex::new(Buffer { unknown_gap: is_resumed, ..Buffer::default() }),
                charge: request.context.buffers.memory().charge(Some(Weak::<Tail>::clone(this))),
                clock: request.context.clock.clone(),
            });
            // JSON-10: the response is not polled while its client is slow, so another task reads the consumer.
            let (open, closed) = oneshot::channel::<()>();
            let drain = before(closed, drain(consumer(), Arc::clone(&tail))).map(drop);
            lock(&request.context.tasks).try_send(drain.boxed()).map_err(|_| {
                Error::unavailable("the service does not run the future that `serve()` returned")
            })?;
            let lines = stream::poll_fn(move |cx| {
                let _open = &open;
                let mut buffer = lock(&tail.buffer);
                let line = buffer.next_line();
                buffer.report(&tail.charge);
                let previous = line.is_none().then(|| buffer.reader.replace(cx.waker().clone()));
                drop((buffer, previous));
                line.map_or(Poll::Pending, |line| Poll::Ready(Some(Line(line, None))))
            });
            let Context { groups, clock, .. } = request.context.clone();
            let end = stream::once(async { Line(Err(Error::unavailable(CUT_OFF)), None) });
            let lines = lines.take_until(cut_off(groups, clock, is_resumed)).chain(end);
            Ok(Response::following(Some(0), lines))
        })
    }
}

async fn publish<D: Datum>(
    producer: Producer<D>,
    items: Vec<D>,
    clock: LocalNode,
    patience: Option<Duration>,
) -> Result<String> {
    let none = || Error::unavailable("the stream has no consumer; nothing was sent");
    if !producer.is_online() {
        before(clock.sleep(SECOND), producer.when().online()).await.ok_or_else(none)?;
    }
    for (sent, item) in items.into_iter().enumerate() {
        let Err(error) = producer.send(item).await else { continue };
        let kind = match error {
            _ if sent > 0 => ErrorKind::UnknownOutcome,
            producer::Error::Encoding(..) => ErrorKind::Invalid,
            producer::Error::TooLarge(..) => ErrorKind::TooLarge,
            _ => ErrorKind::Unavailable,
        };
        return Err(Error::new(kind, format_args!("{error}; {sent} earlier items were sent")));
    }
    let stopped = "the serving node stopped before the consumers confirmed the items";
    let flushed = match patience {
        Some(time) => before(clock.sleep(time), producer.flush()).await.unwrap_or(Ok(())),
        None => producer.flush().await,
    };
    flushed.map_err(|_| Error::new(ErrorKind::UnknownOutcome, stopped))?;
    Object::default().finish()
}

async fn call<Req: Datum, Res: Datum + Json, E: Datum + Json>(
    caller: Caller<Req, Res, E>,
    request: Req,
    once: Option<Digest>,
    clock: LocalNode,
) -> Result<String> {
    // Another node may have a handler, and the client should hear of none before it gives up.
    if before(clock.sleep(SECOND), caller.when().online()).await.is_none() {
        return Err(Error::unavailable(CallError::<()>::Unavailable));
    }
    let result = match once {
        Some(key) => caller.call_once(key, request).await,
        None => caller.call(request).await,
    };
    let error: CallError<()> = match result {
        Ok(value) => return Object::of("value", &value).finish(),
        Err(CallError::Application(error)) => {
            let json = encode(&error).map_err(|why| Error::new(ErrorKind::Unconvertible, why))?;
            let message = format!("the function returned an error: {json}");
            return Err(Error::new(ErrorKind::Application, message).with_value(json));
        }
        Err(CallError::Timeout) => CallError::Timeout,
        Err(CallError::Unavailable) => CallError::Unavailable,
        Err(CallError::Rejected(why)) => CallError::Rejected(why),
        Err(CallError::Transport(why)) => CallError::Transport(why),
        Err(CallError::Encode(why)) => CallError::Encode(why),
        Err(CallError::Decode(why)) => CallError::Decode(why),
    };
    let kind = match error {
        CallError::Encode(_) => ErrorKind::Invalid,
        CallError::Decode(_) => ErrorKind::Unconvertible,
        _ if error.may_have_run() || error.already_executed() => ErrorKind::UnknownOutcome,
        _ => ErrorKind::Unavailable,
    };
    Err(Error::new(kind, error))
}

/// The buffer of a `tail`, which is part of the node's budget (MEM-33).
struct Tail {
    buffer: Mutex<Buffer>,
    charge: Charge,
    clock: LocalNode,
}

/// The lines of a `tail` that its client has not read.
#[derive(Default)]
struct Buffer {
    /// Each line, its size, and the number of items that it stands for.
    lines: VecDeque<(Result<String>, usize, u64)>,
    bytes: usize,
    /// The memory that was last reported.
    charged: usize,
    /// The items that were dropped before the first line.
    missed: u64,
    /// True if a gap of unknown size comes before the first line.
    unknown_gap: bool,
    /// The uptime of the first eviction since the client last asked for a line.
    unread_since: Option<Duration>,
    reader: Option<Waker>,
}

impl Evict for Tail {
    fn evict(&self, _: Purpose, keep: u64) {
        let mut buffer = lock(&self.buffer);
        if buffer.lines.is_empty() {
            return;
        }
        // A client that keeps up gets each item, however large.
        let now = self.clock.uptime();
        let kept_lines = usize::from(now < *buffer.unread_since.get_or_insert(now) + SLOW_AFTER);
        while buffer.memory() as u64 > keep && buffer.lines.len() > kept_lines {
            buffer.drop_oldest();
        }
        buffer.lines.shrink_to_fit();
        buffer.report(&self.charge);
    }
}

impl Buffer {
    /// Adds a line for this many items. Zero stands for an unknown number.
    fn push(&mut self, line: Result<String>, items: u64) {
        let bytes = line.as_ref().map_or_else(|error| error.message().len(), String::len);
        self.bytes += bytes;
        while self.bytes > TAIL_BYTES && self.drop_oldest() {}
        self.lines.push_back((line, bytes, items));
    }

    /// Returns false if there is no line.
    fn drop_oldest(&mut self) -> bool {
        let Some((_, bytes, items)) = self.lines.pop_front() else { return false };
        self.bytes -= bytes;
        self.missed += items;
        self.unknown_gap |= items == 0;
        true
    }

    fn memory(&self) -> usize {
        self.bytes + self.lines.len() * TAIL_LINE_BYTES
    }

    /// Updates the charge in steps, and returns its growth.
    fn report(&mut self, charge: &Charge) -> usize {
        let memory = self.memory();
        if memory.abs_diff(self.charged) < PART_BYTES {
            return 0;
        }
        charge.set(Purpose::Reader, memory as u64);
        memory.saturating_sub(std::mem::replace(&mut self.charged, memory))
    }

    fn next_line(&mut self) -> Option<Result<String>> {
        self.unread_since = None;
        if std::mem::take(&mut self.unknown_gap) {
            return Some(missed(None));
        }
        if self.missed > 0 {
            return Some(missed(Some(std::mem::take(&mut self.missed))));
        }
        let (line, bytes, _) = self.lines.pop_front()?;
        self.bytes -= bytes;
        Some(line)
    }
}

/// Resolves when this node has lost the quorums of its groups, and so probably its producers (JSON-16).
///
/// If a tail has come here although that is so, the other nodes are no better, and it stays.
async fn cut_off(groups: Groups, clock: LocalNode, is_resumed: bool) {
    let mut may_move = !is_resumed || !groups.is_cut_off();
    let mut seconds = 0;
    while seconds < CUT_OFF_SECONDS {
        if !clock.sleep(SECOND).await {
            return std::future::pending().await;
        }
        if groups.is_cut_off() {
            seconds += u32::from(may_move);
        } else {
            may_move = true;
            seconds = 0;
        }
    }
}

async fn drain<D: Datum + Json>(mut consumer: Consumer<D>, tail: Arc<Tail>) {
    let mut events = consumer.events();
    let mut reported = 0;
    let mut unknown_gaps = 0;
    loop {
        for _ in 0..TAIL_BURST {
            // JSON-16: a gap is reported when it occurs, because no item may follow it.
            let line = match select(pin!(consumer.recv()), events.next()).await {
                Either::Left((Some(item), _)) => Some(Object::of("value", &item).finish()),
                Either::Right((Some(_), _)) => None,
                Either::Left((None, _)) | Either::Right((None, _)) => return,
            };
            let gaps = consumer.unknown_gaps();
            let lost = consumer.missed().saturating_sub(gaps);
            let mut buffer = lock(&tail.buffer);
            if gaps > std::mem::replace(&mut unknown_gaps, gaps) {
                buffer.push(missed(None), 0);
            }
            if lost > reported {
                buffer.push(missed(Some(lost - reported)), lost - reported);
                reported = lost;
            }
            if let Some(line) = line {
                buffer.push(line, 1);
            }
            let reader = buffer.reader.take();
            let growth = buffer.report(&tail.charge);
            drop(buffer);
            if growth > 0 {
                tail.charge.memory().on_allocated(growth as u64);
            }
            if let Some(reader) = reader {
                reader.wake();
            }
        }
        yield_now().await;
    }
}

fn missed(items: Option<u64>) -> Result<String> {
    Object::of("missed", &items).finish()
}
