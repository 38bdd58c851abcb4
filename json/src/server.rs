//! Answers the requests for one name.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use futures::{
    FutureExt, Stream, StreamExt, TryStreamExt,
    future::select,
    stream::{self, BoxStream},
};
use mosaik_driver::{LocalNode, functions::Requests, groups::Blocked, internal::for_client};
use mosaik_proto::{discovery::PeerEntry, limits};

use crate::{
    access::Identity,
    arguments::Arguments,
    audit::AuditEntry,
    convert::Object,
    error::{Error, ErrorKind, Result},
    memory::{
        Buffers, Item, MEMORY_PATIENCE, Outgoing, PART_BYTES, Piece, Reservation, Step, cost,
    },
    operations::{Kind, Verb},
    resource::{Context, Replica, Request, Resource, Response, once::Once, queue, revocation},
    wait::{SECOND, before},
    wire::{
        self, BatchHeader, Failure, Frame, Function, KIND, REVOKE, Validity, WORKER, WriteHeader,
    },
};

/// The streams that one `Api` keeps open.
pub(crate) const OPEN_STREAMS: usize = 4_096;
/// The number of open streams up to which none waits for its turn.
const UNPACED_STREAMS: usize = 8;
/// The size up to which no request expands enough to be charged.
const UNCHARGED_TEXT_BYTES: usize = 256;
/// How long a request waits for a new leader.
const ELECTION: Duration = Duration::from_millis(500);

pub(crate) struct Server {
    pub(crate) name: String,
    pub(crate) resource: Arc<Resource>,
    pub(crate) context: Context,
    /// The number of open streams of all names.
    pub(crate) streams: Arc<AtomicUsize>,
}

/// A request, whose arguments are parsed once for its admission and all its attempts.
struct Sent<'a> {
    request: &'a wire::Request,
    arguments: Result<Arguments<'a>>,
}

/// Adds heartbeats to the frames of a response, and slows them down while memory is short.
struct Sender {
    frames: BoxStream<'static, Result<Frame>>,
    clock: LocalNode,
    buffers: Arc<Buffers>,
    streams: Arc<AtomicUsize>,
    unpaced_bytes: usize,
}

/// Counts as an open stream until it is dropped.
struct OpenStream(Arc<AtomicUsize>);

impl Server {
    pub(crate) fn read(
        self: Arc<Self>,
        function: Function,
        request: wire::Request,
        caller: PeerEntry,
    ) -> impl Stream<Item = Result<Frame, Failure>> + Send + use<> {
        let clock = self.context.clock.clone();
        let node = clock.id();
        let buffers = Arc::clone(&self.context.buffers);
        let streams = Arc::clone(&self.streams);
        let open = async move {
            let sent = Sent::new(&request);
            let _reserved = self.admit(&sent, MEMORY_PATIENCE).await?;
            let caller = self.context.access.identify(&caller);
            let entry = self.context.access.begin(&caller, &self.name, function, &request);
            let result = match self.open(function, &sent, &caller).await {
                Err(error) if self.outlasts_election(&error).await => {
                    self.open(function, &sent, &caller).await
                }
                result => result,
            };
            entry.finish(&result);
            result
        };
        let frames = stream::once(open).try_flatten().boxed();
        let sender = Sender { frames, clock, buffers, streams, unpaced_bytes: 0 };
        let frames =
            stream::unfold(
                sender,
                |mut sender| async move { Some((sender.next().await?, sender)) },
            );
        frames.map_err(move |error| (node, error.to_json()))
    }

    pub(crate) async fn write(
        self: Arc<Self>,
        upload: Requests<wire::Request>,
        caller: PeerEntry,
    ) -> Result<Frame, Failure> {
        let result = self.receive(upload, &caller).await;
        let member = || self.resource.current().ok()?.replica.last_full_member();
        let failure =
            |error: Error| (self.context.clock.id(), error.with_full_member(member).to_json());
        result.map(|line| Frame::Line(line, None)).map_err(failure)
    }

    /// MEM-31: receives a write and executes it, each once it has the memory.
    async fn receive(
        &self,
        mut upload: Requests<wire::Request>,
        caller: &PeerEntry,
    ) -> Result<String> {
        // JSON-38: the client measures its remaining time after this, so a slow upload adds none.
        let accepted = self.context.clock.uptime();
        // The buffer of the item is copied as it grows, and again when it is decoded.
        let bytes = 3 * upload.next_size().await as u64;
        let mut received = self.context.buffers.admit(Step::Upload, bytes, MEMORY_PATIENCE).await?;
        // JSON-05: a client that has not ended its upload is free to send it elsewhere.
        let (Ok(Some(request)), Ok(None)) = (upload.recv().await, upload.recv().await) else {
            return Err(Error::invalid("request", "expected a complete upload of one item"));
        };
        drop(upload);
        received.on_received();
        // A refusal after the client's timeout would be an unknown outcome. A `pub` sends no time.
        let cursor = request.cursor.filter(|_| self.resource.kind != Kind::Stream);
        let patience = cursor.map_or(MEMORY_PATIENCE, |cursor| {
            let deadline = accepted + Validity::from_cursor(cursor).time;
            deadline.saturating_sub(self.context.clock.uptime()) / 2
        });
        let sent = Sent::new(&request);
        let mut reserved = self.admit(&sent, patience.min(MEMORY_PATIENCE)).await?;
        drop(received);
        // The tickets are checked now, because an upload can take any time.
        let caller = self.context.access.identify(caller);
        let mut entry = self.context.access.begin(&caller, &self.name, Function::Write, &request);
        let result = match self.execute(&sent, &caller, accepted, &mut reserved, &mut entry).await {
            Err(error) if self.outlasts_election(&error).await => {
                self.execute(&sent, &caller, accepted, &mut reserved, &mut entry).await
            }
            result => result,
        };
        entry.finish(&result);
        result
    }

    async fn admit(&self, sent: &Sent<'_>, patience: Duration) -> Result<Reservation> {
        let buffers = &self.context.buffers;
        let text = &sent.request.arguments;
        if text.len() <= UNCHARGED_TEXT_BYTES || !buffers.memory().is_limited() {
            return Ok(Reservation::default());
        }
        let bytes =
            sent.arguments.as_ref().map_or(0, |it| cost::of_request(&self.resource, it, text));
        // The text is allocated already, with the copies of the HTTP server and the upload.
        buffers.check_ceiling(bytes + 3 * text.len() as u64)?;
        let reserved = buffers.admit(Step::Execution, bytes, patience).await;
        // Clients do not repeat what no node can accept.
        if reserved.is_err() && self.resource.kind == Kind::Queue {
            queue::check_count(&sent.arguments.clone()?)?;
        }
        reserved
    }

    /// Waits for the end of an election that has failed a request, and returns true if it can be repeated.
    ///
    /// JSON-14: a client that is sent away tries the other nodes, among them the leader that was lost.
    async fn outlasts_election(&self, error: &Error) -> bool {
        if error.kind() != ErrorKind::Unavailable {
            return false;
        }
        let Ok(resource) = self.resource.current() else { return false };
        let Replica::Raft(admin, when) = &resource.replica else { return false };
        let is_electing = admin.when().first_online().is_some()
            && matches!(admin.status().blocked, None | Some(Blocked::NoLeader));
        is_electing && before(self.context.clock.sleep(ELECTION), when.online()).await.is_some()
    }

    async fn execute(
        &self,
        sent: &Sent<'_>,
        caller: &Identity<'_>,
        accepted: Duration,
        reserved: &mut Reservation,
        entry: &mut AuditEntry,
    ) -> Result<String> {
        let peer = caller.peer.id();
        if sent.request.operation == KIND {
            return Object::of(KIND, &self.resource.kind).finish();
        }
        let validity = sent.request.cursor.map(Validity::from_cursor);
        if sent.request.operation == REVOKE
            && let Some(validity) = validity
        {
            return revocation::revoke(&self.resource.replica, peer, validity).boxed().await;
        }
        let request = self.parse(sent, caller, true)?;
        let resource = &*self.resource.current()?;
        if request.batch.is_some() && resource.participant.is_none() {
            return Err(wire::no_batches());
        }
        let write = resource.convert(&request)?;
        match resource.replica {
            Replica::None => reserved.on_passed_on(),
            Replica::Raft(..) | Replica::Eventual(_) => reserved.on_converted(),
        }
        if request.arguments.flag("dry_run")? {
            return Object::default().finish();
        }
        resource.replica.check()?;
        if resource.is_forced.as_ref().map_or(Ok(false), |is_forced| is_forced(&request))? {
            entry.mark_destructive();
        }
        let time = validity.map(|validity| validity.time);
        let write = match &request.header.id {
            Some(id) => {
                let parts =
                    [&self.name, " ", request.verb.name(), " ", sent.request.arguments.trim()];
                let fingerprint = wire::short_hash(&parts);
                let remaining = time.unwrap_or_default();
                Once { resource, request: &request, id, fingerprint, remaining }.run(write).boxed()
            }
            None if let Some(validity) = validity => {
                revocation::guard(&resource.replica, peer, validity, write)
            }
            None => write,
        };
        let line = match &resource.replica {
            Replica::Raft(admin, _) => {
                for_client(admin, time.map(|time| accepted + time), write).await?
            }
            _ if request.verb.has_deadline()
                && time.is_some_and(|time| accepted + time <= self.context.clock.uptime()) =>
            {
                return Err(Error::unavailable("the write arrived too late; nothing changed"));
            }
            Replica::Eventual(_) | Replica::None => write.await?,
        };
        fitting(line)
    }

    async fn open(
        &self,
        function: Function,
        sent: &Sent<'_>,
        caller: &Identity<'_>,
    ) -> Result<BoxStream<'static, Result<Frame>>> {
        if function == Function::Read && sent.request.operation == KIND {
            let response = Response::one(Object::of(KIND, &self.resource.kind))?;
            return Ok(self.frames(&Replica::None, response, true, None));
        }
        let Resource { replica, read, wait, marker, .. } = &*self.resource.current()?;
        if function == Function::Wait {
            replica.check()?;
            let wait = wait.as_ref().expect("only such resources serve waits");
            let response = wait(self.context.clock.clone(), sent.request.cursor);
            return Ok(self.frames(replica, response, false, None));
        }
        let marker = marker.as_ref().filter(|_| self.context.buffers.memory().is_limited());
        let request = Request { marker, ..self.parse(sent, caller, false)? };
        let stale = request.arguments.flag("stale")?;
        let open = request.verb.streams().then(|| OpenStream::new(&self.streams)).transpose()?;
        replica.prepare_read(stale).await?;
        let read = read.as_ref().expect("only such resources serve reads");
        let is_listing = matches!(request.verb, Verb::List | Verb::Jobs | Verb::DeadLetters);
        let pin = request.marker.filter(|_| is_listing).map(|mark| mark());
        let mut response = read(&request)?;
        if pin.is_some() {
            response.lines = stream::iter([Item::Pin(pin)]).chain(response.lines).boxed();
        }
        Ok(self.frames(replica, response, stale, open))
    }

    /// Checks the request against the table, so that no argument is ever ignored (JSON-02), and against
    /// the caller's rights (JSON-51). No operation runs without a `Request`, which only this builds.
    fn parse<'a>(
        &'a self,
        sent: &Sent<'a>,
        caller: &Identity<'a>,
        writes: bool,
    ) -> Result<Request<'a>> {
        let request = sent.request;
        wire::check_size(&request.arguments)?;
        let kind = self.resource.kind;
        let batch = BatchHeader::from_operation(&request.operation).filter(|_| writes);
        let asked = batch.as_ref().map_or(&request.operation, |batch| &batch.operation);
        let header = WriteHeader::from_operation(&request.operation).filter(|_| writes);
        let asked = header.as_ref().map_or(asked, |header| &header.operation);
        let verb = asked.parse::<Verb>().ok().filter(|verb| verb.writes() == writes);
        let operation = verb.and_then(|verb| verb.of(kind));
        let operation = operation.ok_or_else(|| {
            let names: Vec<_> = kind.operations().iter().map(|it| it.verb.name()).collect();
            let name = &self.name;
            let names = names.join(", ");
            let why = format!("`{name}` is a {kind}, which has no `{asked}` (it has: {names})");
            Error::new(ErrorKind::Invalid, why)
        })?;
        caller.check(&self.name, operation.verb, &request.arguments)?;
        let arguments = sent.arguments.clone()?;
        if matches!(operation.verb, Verb::Take | Verb::Confirm) && arguments.has(WORKER) {
            arguments.only(&[WORKER])?;
        } else {
            arguments.only(&operation.arguments.iter().map(|it| it.name).collect::<Vec<_>>())?;
            let mut required = operation.arguments.iter().filter(|it| it.required);
            if let Some(missing) = required.find(|it| !arguments.has(it.name)) {
                return Err(arguments.invalid(missing.name, "missing"));
            }
        }
        Ok(Request {
            verb: operation.verb,
            arguments,
            cursor: request.cursor,
            caller: caller.peer,
            batch,
            header: header.unwrap_or_default(),
            context: &self.context,
            marker: None,
        })
    }

    fn frames(
        &self,
        replica: &Replica,
        response: Response,
        stale: bool,
        open: Option<OpenStream>,
    ) -> BoxStream<'static, Result<Frame>> {
        let Response { mut lines, cursor, follows } = response;
        if follows {
            // JSON-06: a replica that is offline would be silent while the others change.
            let replica = replica.clone();
            let offline = if stale { std::future::pending().boxed() } else { replica.offline() };
            let end = stream::once(async move { Item::Line(Err(replica.why_ended()), None) });
            lines =
                lines.take_until(select(offline, self.context.stopping.clone())).chain(end).boxed();
        }
        let node = self.context.clock.id();
        // JSON-09: an error ends the response, unless it concerns one entry.
        let lines = lines.map(|item| match item {
            Item::Line(Err(error), cursor) if error.kind() == ErrorKind::Unconvertible => {
                Item::Line(Ok(error.to_json()), cursor)
            }
            item => item,
        });
        let Context { buffers, spawn, .. } = &self.context;
        let frames = Outgoing::new(lines.boxed(), follows, buffers, spawn).map(move |piece| {
            let _open = &open;
            match piece {
                Piece::Part(part) => Ok(Frame::Part(part)),
                Piece::End(Ok(end), cursor) if end.is_empty() => Ok(Frame::Open(node, cursor)),
                Piece::End(end, cursor) => Ok(Frame::Line(end?, cursor)),
            }
        });
        stream::iter([Ok(Frame::Open(node, cursor))]).chain(frames).boxed()
    }
}

/// Fails if the result of a write does not fit a response.
fn fitting(line: String) -> Result<String> {
    // The frame needs a few bytes too.
    if line.len() + 16 > limits::CALL_BYTES {
        let why =
            format!("the request took effect, but its result of {} bytes is too large", line.len());
        return Err(Error::new(ErrorKind::Unconvertible, why));
    }
    Ok(line)
}

impl<'a> Sent<'a> {
    fn new(request: &'a wire::Request) -> Self {
        Self { request, arguments: Arguments::parse(&request.arguments) }
    }
}

impl Sender {
    async fn next(&mut self) -> Option<Result<Frame>> {
        if self.unpaced_bytes >= PART_BYTES {
            let bytes = std::mem::take(&mut self.unpaced_bytes);
            if self.streams.load(Ordering::Relaxed) > UNPACED_STREAMS {
                self.buffers.pace(bytes).await;
            }
        }
        let beat = async {
            if !self.clock.sleep(SECOND).await {
                std::future::pending::<()>().await;
            }
        };
        let frame = before(beat, self.frames.next()).await.unwrap_or(Some(Ok(Frame::Heartbeat)));
        if let Some(Ok(Frame::Part(text) | Frame::Line(text, _))) = &frame {
            self.unpaced_bytes += text.len();
        }
        frame
    }
}

impl OpenStream {
    fn new(count: &Arc<AtomicUsize>) -> Result<Self> {
        let open = Self(Arc::clone(count));
        if count.fetch_add(1, Ordering::Relaxed) < OPEN_STREAMS {
            return Ok(open);
        }
        let why =
            format!("the serving node has {OPEN_STREAMS} open streams; close some, or add a node");
        Err(Error::unavailable(why))
    }
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
