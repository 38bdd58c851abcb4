//! [`Client`], which sends requests to whichever nodes serve a name.

mod lines;
mod listing;
pub(crate) mod lock;
mod names;
mod publish;
mod router;
pub(crate) mod scope;

use std::{
    fmt,
    pin::pin,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::{
    StreamExt,
    future::{self, Either, select},
    stream,
};
use mosaik_driver::{Network, functions::Caller};
use mosaik_proto::{PeerId, tickets::Zone};
use serde::Deserialize;

pub use self::lines::Lines;
use self::{
    router::{Route, Router, Setback},
    scope::Scope,
};
use crate::{
    arguments::Arguments,
    audience::{Audience, warn_replaced_zone},
    clock::{before, lock, yield_now},
    error::{Error, ErrorKind, Result},
    operations::{Kind, Operation},
    wire::{self, Description, Failure, Frame, Function, KIND, NO_JOB, Request},
};

const TIMEOUT: Duration = Duration::from_secs(30);
/// The time beyond the timeout for the response to a repeated write. Without it, a write that every
/// node refuses would have an unknown outcome whenever its last attempt is in flight.
const RETRY_GRACE: Duration = Duration::from_secs(2);
/// The size up to which a write gives up on a silent node. Converting a larger one can keep a node silent.
const QUICK_WRITE_BYTES: usize = 2 << 20;

/// A client of the [`Api`](crate::Api)s of a network. It replicates nothing.
///
/// [`request`](Self::request) passes JSON as text, and [`map`](Self::map) and its siblings return
/// typed handles. A request goes to the fastest node that serves its name, and to another if that
/// one is offline or lost. Clones share what they know about nodes, and keep the local node running.
#[derive(Clone)]
pub struct Client {
    router: Arc<Router>,
    timeout: Duration,
}

impl Client {
    /// Creates a client. It looks for nodes at its first request.
    pub fn new(network: &Network) -> Self {
        let scope = Scope { network: network.clone(), zone: None, members: None, node: None };
        Self { router: Arc::new(Router::new(scope)), timeout: TIMEOUT }
    }

    /// Sets how long a request may take, including the search for a node. The default is 30 s. For a
    /// stream, it limits the start and each change of node. A `take` has its `wait_ms` in addition.
    /// It can be exceeded by a second, and by two more while a repeated write awaits its response.
    #[must_use]
    pub const fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Sends all requests to this node. With `stale`, that reads the node's own replica.
    #[must_use]
    pub fn with_node(mut self, node: PeerId) -> Self {
        let scope = Scope { node: Some(node), ..self.router.scope.clone() };
        self.router = Arc::new(Router::new(scope));
        self
    }

    /// Uses only these nodes. Otherwise any peer of the network can serve a name, and so see this
    /// client's writes and forge its reads. The clients of `mosaik serve --members` must call this.
    #[must_use]
    pub fn with_members(mut self, members: Audience) -> Self {
        if let Some(earlier) = &self.router.scope.members {
            earlier.warn_replaced("Client::with_members");
        }
        let scope = Scope { members: Some(members), ..self.router.scope.clone() };
        self.router = Arc::new(Router::new(scope));
        self
    }

    /// Uses the `Api`s that are [in this zone](crate::Api::in_zone), and no others.
    #[must_use]
    pub fn in_zone(mut self, zone: &Zone) -> Self {
        warn_replaced_zone("Client::in_zone", self.router.scope.zone.as_ref(), zone);
        let scope = Scope { zone: Some(zone.clone()), ..self.router.scope.clone() };
        self.router = Arc::new(Router::new(scope));
        self
    }

    /// Lists the names that this node may use, in order. Cancel safe.
    ///
    /// # Errors
    /// [`ErrorKind::Unavailable`] if no node serves an `Api`, or no node with a store has caught up.
    pub async fn list(&self) -> Result<Vec<Description>> {
        listing::list(&self.router, self.timeout).await
    }

    /// Returns true if a node that serves an `Api` is connected, or connects within a second.
    #[doc(hidden)]
    pub async fn is_connected(&self) -> bool {
        self.router.is_connected().await
    }

    /// Returns what a name stands for. Readers and writers may ask. Cancel safe.
    ///
    /// # Errors
    /// As for [`request`](Self::request).
    pub async fn kind(&self, name: &str) -> Result<Kind> {
        #[derive(Deserialize)]
        struct Response {
            kind: Kind,
        }
        let request = new_request(name, KIND, "")?;
        let read = pin!(lines::read_one(self, name, &request));
        let write = pin!(self.write(name, &request));
        let line = match select(read, write).await {
            Either::Left((Ok(line), _)) | Either::Right((Ok(line), _)) => line,
            Either::Left((Err(error), write)) => write.await.map_err(|_| error)?,
            Either::Right((Err(_), read)) => read.await?,
        };
        Ok(parse::<Response>(&line)?.kind)
    }

    /// Sends a request of `docs/spec/json.md`. `arguments` is a JSON object.
    ///
    /// Resolves with the one line of the result, or for an operation that
    /// [streams](Operation::streams), once a node has accepted it. A watch then has every later write.
    ///
    /// # Cancel safety
    /// If the future is dropped, a write may still be applied, at most once.
    ///
    /// # Errors
    /// A write that fails was not applied, unless its [`ErrorKind`] says otherwise.
    pub async fn request(&self, name: &str, operation: &str, arguments: &str) -> Result<Lines> {
        if find(operation)?.streams {
            return Lines::open(self, name, new_request(name, operation, arguments)?).await;
        }
        self.request_one(name, operation, arguments).await.map(Lines::one)
    }

    /// Like [`request`](Self::request), but returns the first line.
    ///
    /// # Errors
    /// As for `request`, and [`ErrorKind::NotFound`] for a stream without lines.
    pub async fn request_one(
        &self,
        name: &str,
        operation: &str,
        arguments: &str,
    ) -> Result<String> {
        let found = find(operation)?;
        let mut request = new_request(name, operation, arguments)?;
        if operation == "call" {
            request.cursor = Some(self.timeout.as_millis().try_into().unwrap_or(u64::MAX));
        }
        if operation == "take" {
            self.take(name, &request, future::pending::<()>()).await
        } else if operation == "lock" {
            self.request_lock(name, arguments, future::pending::<()>()).await
        } else if found.writes {
            self.write(name, &request).await
        } else if found.streams {
            let first = Lines::open(self, name, request).await?.next().await;
            first.unwrap_or_else(|| Err(Error::not_found("the response has no lines")))
        } else {
            lines::read_one(self, name, &request).await
        }
    }

    /// Like [`request_one`](Self::request_one) with the operation `take`, but stops waiting for a job
    /// when `cancelled` resolves, and then returns `None`.
    #[doc(hidden)]
    pub async fn request_take(
        &self,
        name: &str,
        arguments: &str,
        cancelled: impl Future,
    ) -> Result<Option<String>> {
        let mut cancelled = pin!(future::maybe_done(cancelled));
        let line = self.take(name, &new_request(name, "take", arguments)?, &mut cancelled).await?;
        Ok((line != NO_JOB || cancelled.take_output().is_none()).then_some(line))
    }

    /// Asks for a job, and again whenever the queue has one, until `wait_ms` is over or `stop`
    /// resolves (JSON-11).
    async fn take(&self, name: &str, request: &Request, stop: impl Future) -> Result<String> {
        let mut line = self.write(name, request).await?;
        let wait = Arguments::parse(&request.arguments)?.millis("wait_ms")?.unwrap_or_default();
        let mut over = pin!(before(stop, self.router.clock.sleep(wait)));
        while line == NO_JOB && !wait.is_zero() {
            let turn = async {
                let turn = lines::wait_for_turn(self, name, None).await;
                // The next write reports a failure that lasts.
                if turn.is_err() {
                    self.router.clock.tick().await;
                }
                turn
            };
            let Some(_turn) = before(&mut over, turn).await else { break };
            line = self.write(name, request).await?;
        }
        Ok(line)
    }

    /// Sends a write until one node may have executed it (JSON-05).
    async fn write(&self, name: &str, request: &Request) -> Result<String> {
        // Invalid arguments are left for the service to report.
        let call = (request.operation == "call").then(|| Arguments::parse(&request.arguments));
        let once = call.and_then(|arguments| arguments.ok()?.optional::<String>("once").ok()?);
        let is_sent = &AtomicBool::new(false);
        let is_retry = &AtomicBool::new(false);
        let is_late = &AtomicBool::new(false);
        let new_pub = || publish::Attempts::new(self.timeout, self.router.scope.node.is_none());
        let publishing = &(request.operation == "pub").then(new_pub).map(Mutex::new);
        let limit = async {
            self.router.clock.sleep(self.timeout).await;
            is_late.store(true, Ordering::Relaxed);
            if is_retry.load(Ordering::Relaxed) && is_sent.load(Ordering::Relaxed) {
                self.router.clock.sleep(RETRY_GRACE).await;
            }
        };
        let attempt = |route: Arc<Route>| async move {
            // The pause sends the item, which waits until a node has accepted the call.
            let end = stream::once(async {
                yield_now().await;
                is_sent.store(true, Ordering::Relaxed);
            });
            let end = end.filter_map(|()| future::ready(None));
            let mut item = request.clone();
            if let Some(attempts) = publishing {
                item.cursor = lock(attempts).cursor(&route, self.uptime());
            }
            let upload = stream::iter([item]).chain(end);
            let error = match probing(&route, request).upload(upload).await {
                Ok(Frame::Line(line, _)) => return Ok(line),
                Ok(_) => return Err(unknown_outcome("the response is malformed").into()),
                Err(error) => error,
            };
            is_retry.store(true, Ordering::Relaxed);
            match route.on_error(error, is_sent.swap(false, Ordering::Relaxed)) {
                Setback::Retry(error, _) if is_late.load(Ordering::Relaxed) => Err(error.into()),
                Setback::Retry(error, Some(node))
                    if let Some(attempts) = publishing
                        && lock(attempts).is_final(&error, node, self.uptime()) =>
                {
                    Err(error.into())
                }
                setback => Err(setback),
            }
        };
        let mut last = None;
        let attempts =
            self.router.retry(name, Function::Write, once.as_deref(), &mut last, attempt);
        let result = before(limit, attempts).await;
        match result {
            // The check of JSON-35 can interrupt an attempt.
            Some(Err(error))
                if error.kind() == ErrorKind::NotPermitted && is_sent.load(Ordering::Relaxed) =>
            {
                Err(unknown_outcome("the cluster has begun to limit its members"))
            }
            Some(result) => result,
            None if is_sent.load(Ordering::Relaxed) => {
                Err(unknown_outcome("the request timed out"))
            }
            None => Err(self.router.timed_out(name, Function::Write, last)),
        }
    }

    fn uptime(&self) -> Duration {
        self.router.scope.network.local().uptime()
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("timeout", &self.timeout).finish_non_exhaustive()
    }
}

/// Returns the caller for a write (JSON-14). A function that has started is worth the wait for its node.
fn probing(route: &Route, request: &Request) -> Caller<Request, Frame, Failure> {
    if request.operation == "call" || request.arguments.len() > QUICK_WRITE_BYTES {
        route.caller().probing_until_start()
    } else {
        route.caller().probing_until_response()
    }
}

fn find(operation: &str) -> Result<&'static Operation> {
    let unknown =
        || Error::new(ErrorKind::Invalid, format_args!("there is no operation `{operation}`"));
    Operation::find(operation).ok_or_else(unknown)
}

fn new_request(name: &str, operation: &str, arguments: &str) -> Result<Request> {
    if !wire::is_valid_name(name) {
        return Err(Error::new(ErrorKind::Invalid, format_args!("`{name}` is not a valid name")));
    }
    wire::check_size(arguments)?;
    Ok(Request { operation: operation.into(), arguments: arguments.into(), cursor: None })
}

fn unknown_outcome(why: impl fmt::Display) -> Error {
    let message = format_args!("the write may have been applied: {why}; read before you repeat it");
    Error::new(ErrorKind::UnknownOutcome, message)
}

/// Deserializes a line of a response.
pub(crate) fn parse<'a, T: Deserialize<'a>>(line: &'a str) -> Result<T> {
    let mut json = serde_json::Deserializer::from_str(line);
    serde_path_to_error::deserialize(&mut json).map_err(|why| {
        let message = format_args!("the response does not have this program's types: {why}");
        Error::new(ErrorKind::Unconvertible, message)
    })
}
