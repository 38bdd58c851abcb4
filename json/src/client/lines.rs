//! Reads a response, and continues it on another node (JSON-08).

use std::{
    pin::Pin,
    sync::{Arc, Mutex, atomic::Ordering},
    task::{Context, Poll},
    time::Duration,
};

use futures::{
    FutureExt as _, Stream, StreamExt,
    future::{self, Either, select},
    stream::{self, BoxStream, Fuse},
};
use mosaik_driver::{LocalNode, functions::Answers};
use mosaik_proto::{PeerId, internal::Progress};

use super::{
    Client, denials, new_request,
    retries::{Effect, Event, Setback},
    router::Route,
    run::Run,
};
use crate::{
    error::{Error, ErrorKind, Result},
    memory::{Buffers, LineKind, Text},
    operations::Verb,
    wait::{TICK, before, lock},
    wire::{Failure, Frame, Function, RESET, Request},
};

/// The time without a heartbeat after which a read moves to another node. It doubles while that brings
/// no line, because a node that converts a large reset is silent too.
const SILENCE: Duration = Duration::from_secs(3);
const SILENCE_DOUBLINGS: u32 = 5;
/// How the lines with the changes of a version begin, and no others of a read.
const VERSION_STARTS: [&str; 2] = [r#"{"version":"#, r#"{"changes":"#];

/// The lines of a response: compact JSON, without a newline. Dropping it cancels the request.
///
/// An error of the kind [`Unconvertible`](crate::ErrorKind::Unconvertible) stands for one entry,
/// and the others follow. Any other error is the last item, so a response is never cut short silently.
///
/// # Cancel safety
/// Dropping a pending `next()` loses no line.
#[must_use = "streams do nothing unless polled"]
#[derive(derive_more::Debug)]
#[debug("Lines {{ .. }}")]
pub struct Lines {
    pub(super) texts: Fuse<BoxStream<'static, Result<Text>>>,
    /// The cursor of a watch.
    pub(super) version: Option<Cursor>,
}

/// Where another node can continue a response.
#[derive(Clone, Default)]
pub(super) struct Cursor(Arc<Mutex<Option<u64>>>);

/// The response of one node.
struct Response {
    frames: Answers<Frame, Failure>,
    route: Arc<Route>,
    clock: LocalNode,
    /// The node, once it has accepted the request.
    node: Option<PeerId>,
    cursor: Cursor,
    /// The start of the next line.
    parts: Text,
    /// Where long lines are kept, if they are only passed on.
    buffers: Option<Arc<Buffers>>,
    has_lines: bool,
}

/// A request whose response may come from several nodes in turn.
struct Reader {
    client: Client,
    name: String,
    request: Request,
    response: Response,
}

impl Lines {
    pub(super) fn one(line: String) -> Self {
        Self { texts: stream::iter([Ok(Text::whole(line))]).boxed().fuse(), version: None }
    }

    /// Long lines are kept in `buffers`, if they are only passed on.
    pub(crate) async fn open(
        client: &Client,
        name: &str,
        verb: Verb,
        arguments: &str,
        buffers: Option<&Arc<Buffers>>,
    ) -> Result<Self> {
        let request = new_request(name, verb.name(), arguments)?;
        let response = read(client, name, Function::Read, &request, future::ok).await?;
        let response = Response { buffers: buffers.cloned(), ..response };
        let version = (verb == Verb::Watch).then(|| response.cursor.clone());
        let reader = Reader { client: client.clone(), name: name.into(), request, response };
        let lines = stream::unfold(Some(reader), |reader| async move {
            let mut reader = reader?;
            match reader.next().await {
                Ok(line) => Some((into_result(line?), Some(reader))),
                Err(error) => Some((Err(error), None)),
            }
        });
        Ok(Self { texts: lines.boxed().fuse(), version })
    }

    /// Returns the `since` with which a new watch continues after the lines that were read. It is `None`
    /// during a reset, for an eventual collection, and for other operations.
    #[doc(hidden)]
    #[must_use]
    pub fn version(&self) -> Option<u64> {
        self.version.as_ref()?.version()
    }
}

impl Stream for Lines {
    type Item = Result<String>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.texts.poll_next_unpin(cx).map_ok(Text::into_string)
    }
}

/// Reads a response of one line.
pub(super) async fn read_one(client: &Client, name: &str, request: &Request) -> Result<String> {
    read_text(client, name, request, None).await.map(Text::into_string)
}

pub(super) async fn read_text(
    client: &Client,
    name: &str,
    request: &Request,
    buffers: Option<&Arc<Buffers>>,
) -> Result<Text> {
    read(client, name, Function::Read, request, |mut response| async move {
        response.buffers = buffers.cloned();
        let line = response.line().await?;
        Ok(line.ok_or_else(|| Error::unavailable("the response is empty"))?)
    })
    .await
}

/// Waits until a queue has a job, or no claim on a lock is ahead of `token`. The node keeps others waiting
/// for that job until the result is dropped.
pub(super) async fn wait_for_turn(
    client: &Client,
    name: &str,
    token: Option<u64>,
) -> Result<impl Send + use<>> {
    let request = &Request { operation: String::new(), arguments: Arc::default(), cursor: token };
    let mut response = read(client, name, Function::Wait, request, future::ok).await?;
    response.line().await.map_err(|_| Error::unavailable("the serving node was lost"))?;
    Ok(response)
}

/// Sends the request to one node after the other, until `consume` has a final result.
async fn read<T, F: Future<Output = Result<T, Setback>>>(
    client: &Client,
    name: &str,
    function: Function,
    request: &Request,
    consume: impl Fn(Response) -> F,
) -> Result<T> {
    let mut run = Run::new(client, name, function, Effect::None);
    loop {
        let route = run.route(None).await?;
        let result = match Response::open(client, &route, request, &mut run).await? {
            Ok(response) => run.step(&route, consume(response)).await?,
            Err(setback) => Err(setback),
        };
        match run.conclude(&route, result).await {
            Ok(Some(value)) => return Ok(value),
            Ok(None) => {}
            Err(error) if request.verb().is_none() => return Err(error),
            Err(error) => return Err(denials::report(&client.router, name, request, error).await),
        }
    }
}

fn into_result(line: Text) -> Result<Text> {
    if line.start().starts_with("{\"error\":") {
        Err(Error::from_json(&line.into_string()))
    } else {
        Ok(line)
    }
}

impl Reader {
    async fn next(&mut self) -> Result<Option<Text>> {
        loop {
            let error = match self.response.line().await {
                Ok(line) => return Ok(line),
                Err(Setback::Refused(error, _)) => error,
                Err(Setback::Interrupted(error)) if error.kind() == ErrorKind::Unavailable => error,
                Err(
                    Setback::Final(error)
                    | Setback::Recorded(error)
                    | Setback::Unsupported(error, _)
                    | Setback::Interrupted(error),
                ) => return Err(error),
                Err(Setback::NoNode) => Error::unavailable("the serving node was lost"),
            };
            if self.response.is_bound() {
                return Err(Error::unavailable(format_args!(
                    "the response is incomplete: {error}"
                )));
            }
            self.response.parts = Text::default();
            self.request.cursor = self.response.cursor.get();
            self.client.router.clock.sleep(TICK).await;
            let response =
                read(&self.client, &self.name, Function::Read, &self.request, future::ok);
            let buffers = self.response.buffers.clone();
            self.response =
                Response { cursor: self.response.cursor.clone(), buffers, ..response.await? };
        }
    }
}

impl Response {
    fn new(frames: Answers<Frame, Failure>, route: &Arc<Route>, clock: &LocalNode) -> Self {
        Self {
            frames,
            route: Arc::clone(route),
            clock: clock.clone(),
            node: None,
            cursor: Cursor::default(),
            parts: Text::default(),
            buffers: None,
            has_lines: false,
        }
    }

    /// Waits until a node has accepted the request.
    async fn open(
        client: &Client,
        route: &Arc<Route>,
        request: &Request,
        run: &mut Run<'_>,
    ) -> Result<Result<Self, Setback>> {
        let frames = route.caller().probing_until(Progress::Responding).stream(request.clone());
        let mut this = Self::new(frames, route, &client.router.clock);
        // A wait takes a client's turn, and a tail subscribes to the producers.
        let mut may_hedge = !request.operation.is_empty() && request.operation != Verb::Tail.name();
        loop {
            // Boxed, because every request's future would have room for several copies of it.
            let frame = match std::mem::take(&mut may_hedge) {
                true => this.hedged_frame().boxed(),
                false => this.frame().boxed(),
            };
            let frame = run.step(route, frame).await?;
            match frame {
                Ok(Some(Frame::Open(node, cursor))) => {
                    run.report(Event::Opened);
                    this.node = Some(node);
                    this.cursor.advance(cursor);
                    return Ok(Ok(this));
                }
                Ok(Some(Frame::Heartbeat)) => run.report(Event::Held),
                Ok(_) => return Ok(Err(Error::unavailable("the response is malformed").into())),
                Err(setback) => return Ok(Err(setback)),
            }
        }
    }

    /// JSON-67: returns the first frame. If that is late, a second node gets the request too, and the
    /// response becomes that of the one that begins first.
    async fn hedged_frame(&mut self) -> Result<Option<Frame>, Setback> {
        let (route, clock) = (Arc::clone(&self.route), self.clock.clone());
        if let Some(frame) = before(route.hedge_due(&clock), self.frame()).await {
            return frame;
        }
        let Some(frames) = self.frames.hedge() else { return self.frame().await };
        let mut hedge = Self::new(frames, &route, &clock);
        let answer = async {
            match hedge.frame().await {
                frame @ (Ok(Some(Frame::Open(..))) | Err(Setback::Final(_))) => frame,
                _ => future::pending().await,
            }
        };
        let frame = match select(Box::pin(self.frame()), Box::pin(answer)).await {
            Either::Left((frame, _)) => return frame,
            Either::Right((frame, _)) => frame,
        };
        *self = hedge;
        frame
    }

    async fn line(&mut self) -> Result<Option<Text>, Setback> {
        loop {
            match self.frame().await? {
                Some(Frame::Part(part)) => self.push_part(part).map_err(Setback::Interrupted)?,
                Some(Frame::Line(end, cursor)) => {
                    self.cursor.advance(cursor);
                    self.has_lines = true;
                    self.route.silences.store(0, Ordering::Relaxed);
                    self.parts.push_end(end);
                    return Ok(Some(std::mem::take(&mut self.parts)));
                }
                Some(Frame::Open(_, cursor)) => self.cursor.advance(cursor),
                Some(Frame::Heartbeat) => {}
                None => return Ok(None),
            }
        }
    }

    fn push_part(&mut self, part: String) -> Result<()> {
        let Some(buffers) = &self.buffers else {
            self.parts.push_end(part);
            return Ok(());
        };
        let start = if self.parts.has_parts() { self.parts.start() } else { &part };
        if !VERSION_STARTS.iter().any(|it| start.starts_with(it)) {
            return self.parts.push_part(part, LineKind::Entry, buffers);
        }
        // MEM-32: the watch resumes with a reset.
        let pushed = self.parts.push_part(part, LineKind::Version, buffers);
        pushed.inspect_err(|_| self.cursor.advance(Some(RESET)))
    }

    /// Returns true if no other node can continue this response.
    fn is_bound(&self) -> bool {
        self.has_lines && self.cursor.get().is_none()
    }

    async fn frame(&mut self) -> Result<Option<Frame>, Setback> {
        let silences = self.route.silences.load(Ordering::Relaxed).min(SILENCE_DOUBLINGS);
        let doublings = if self.is_bound() { SILENCE_DOUBLINGS } else { silences };
        let silence = self.clock.sleep(SILENCE * (1 << doublings));
        match before(silence, self.frames.next()).await {
            Some(frame) => frame.transpose().map_err(|error| self.route.on_error(error)),
            None => {
                // Reads that fall silent together count once.
                self.route.silences.store(silences + 1, Ordering::Relaxed);
                self.route.avoid(self.node);
                Err(Setback::Interrupted(Error::unavailable("the serving node does not respond")))
            }
        }
    }
}

impl Cursor {
    pub(super) fn version(&self) -> Option<u64> {
        self.get().filter(|version| *version != RESET)
    }

    fn get(&self) -> Option<u64> {
        *lock(&self.0)
    }

    /// Takes over the cursor of a frame, if it has one.
    fn advance(&self, cursor: Option<u64>) {
        if cursor.is_some() {
            *lock(&self.0) = cursor;
        }
    }
}
