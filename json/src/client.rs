//! [`Client`], which sends requests to whichever nodes serve a name.

mod denials;
pub(crate) mod forwarder;
mod ids;
pub(crate) mod import;
pub(crate) mod lines;
mod listing;
pub(crate) mod lock;
mod names;
mod publish;
mod retries;
mod router;
mod run;
pub(crate) mod scope;
pub(crate) mod slots;
mod write;

use std::{fmt, pin::pin, sync::Arc, time::Duration};

use futures::{
    StreamExt,
    future::{self, Either, select},
};
use mosaik_driver::Network;
use mosaik_proto::{PeerId, tickets::Zone};
use serde::Deserialize;

pub use self::lines::Lines;
use self::{
    ids::{Forwarded, Ids},
    retries::Effect,
    router::Router,
    scope::Scope,
    write::Write,
};
use crate::{
    arguments::Arguments,
    audience::Audience,
    error::{Error, ErrorKind, Result},
    operations::{Class, Kind, Verb},
    surrogates::LoneSurrogate,
    wait::{TICK, before},
    wire::{self, Description, KIND, NO_JOB, Request},
};

const TIMEOUT: Duration = Duration::from_secs(30);

/// A client of the [`Api`](crate::Api)s of a network. It replicates nothing.
///
/// [`request`](Self::request) passes JSON as text, and [`map`](Self::map) and its siblings return
/// typed handles. A request goes to the fastest node that serves its name, and to another if that
/// one is offline or lost. Clones share what they know about nodes, and keep the local node running.
///
/// # Examples
/// ```no_run
/// use mosaik::json::Client;
///
/// # async fn example(network: mosaik::Network) -> Result<(), Box<dyn std::error::Error>> {
/// let stock = Client::new(&network).map::<String, u32>("stock");
/// stock.put("apples", &3).await?;
/// assert_eq!(stock.get("apples").await?, Some(3));
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Client {
    router: Arc<Router>,
    timeout: Duration,
    ids: Ids,
    forwarded: Option<Arc<Forwarded>>,
    refuses_surrogates: bool,
}

impl Client {
    /// Creates a client. It looks for nodes at its first request.
    pub fn new(network: &Network) -> Self {
        let scope = Scope { network: network.clone(), zone: None, members: None, node: None };
        let router = Arc::new(Router::new(scope));
        Self {
            router,
            timeout: TIMEOUT,
            ids: Ids::None,
            forwarded: None,
            refuses_surrogates: false,
        }
    }

    /// Sets how long a request may take, including the search for a node. The default is 30 s. For a
    /// stream, it limits the start and each change of node. A `take` has its `wait_ms` in addition.
    /// It can be exceeded by a second, and by two more while a repeated write awaits its response.
    /// No leader accepts a write after the timeout or an unknown outcome, but one that it has accepted can still commit.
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
    ///
    /// A later call can only narrow the members. Otherwise the client uses no node, and logs an error.
    #[must_use]
    pub fn with_members(mut self, audience: Audience) -> Self {
        let mut members = self.router.scope.members.clone().unwrap_or(Audience::anybody());
        if members.is_nobody() || !members.narrow(audience) {
            tracing::error!(
                "this client uses no node: `with_members` was called twice; call it once"
            );
            members = Audience::nobody();
        }
        let scope = Scope { members: Some(members), ..self.router.scope.clone() };
        self.router = Arc::new(Router::new(scope));
        self
    }

    /// Uses the `Api`s that are [in this zone](crate::Api::in_zone), and no others. After several calls,
    /// they must be in the last zone, and have the tickets of all.
    #[must_use]
    pub fn in_zone(mut self, zone: &Zone) -> Self {
        let zone = zone.clone().within(self.router.scope.zone.as_ref());
        let scope = Scope { zone: Some(zone), ..self.router.scope.clone() };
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

    /// Returns what a name stands for. Readers and writers may ask. Cancel safe.
    ///
    /// # Errors
    /// As for [`request`](Self::request).
    pub async fn kind(&self, name: &str) -> Result<Kind> {
        self.kind_before(name, KIND).await
    }

    /// Asks for the kind. A refusal is reported as one of the operation that was to follow.
    async fn kind_before(&self, name: &str, operation: &str) -> Result<Kind> {
        #[derive(Deserialize)]
        struct Response {
            kind: Kind,
        }
        let request = new_request(name, KIND, "")?;
        let read = pin!(lines::read_one(self, name, &request));
        let write = pin!(Write::plain(Effect::None, &request).send(self, name));
        let result = match select(read, write).await {
            Either::Left((Ok(line), _)) | Either::Right((Ok(line), _)) => Ok(line),
            Either::Left((Err(read), write)) => write.await.map_err(|write| [read, write]),
            Either::Right((Err(write), read)) => read.await.map_err(|read| [read, write]),
        };
        let error = match result {
            Ok(line) => return Ok(parse::<Response>(&line)?.kind),
            // A function is not served for reading at all.
            Err([read, write]) if write.is_denial() && read.kind() == write.kind() => write,
            Err([read, _]) => read,
        };
        Err(denials::report(&self.router, name, &new_request(name, operation, "")?, error).await)
    }

    /// Sends a request of `docs/spec/json.md`. `arguments` is a JSON object.
    ///
    /// Resolves with the one line of the result, or for an operation with any number of lines, once a
    /// node has accepted it. A watch then has every later write.
    ///
    /// # Cancel safety
    /// If the future is dropped, a write may still be applied, at most once.
    ///
    /// # Errors
    /// A write that fails was not applied, unless its [`ErrorKind`] says otherwise.
    pub async fn request(&self, name: &str, operation: &str, arguments: &str) -> Result<Lines> {
        let verb: Verb = operation.parse()?;
        if verb.streams() {
            return Lines::open(self, name, verb, arguments, None).await;
        }
        self.send(name, verb, arguments).await.map(Lines::one)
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
        self.send(name, operation.parse()?, arguments).await
    }

    /// Sends a request, and returns the first line of its response.
    pub(crate) async fn send(&self, name: &str, verb: Verb, arguments: &str) -> Result<String> {
        self.send_request(name, verb, new_request(name, verb.name(), arguments)?).await
    }

    async fn send_request(&self, name: &str, verb: Verb, request: Request) -> Result<String> {
        let arguments = &request.arguments;
        if self.refuses_surrogates
            && let Some(surrogate) = LoneSurrogate::find(arguments)
        {
            return Err(Error::invalid("arguments", surrogate));
        }
        match verb.class() {
            Class::Read => lines::read_one(self, name, &request).await,
            Class::Stream | Class::Follow => {
                let first = Lines::open(self, name, verb, arguments, None).await?.next().await;
                first.unwrap_or_else(|| Err(Error::not_found("the response has no lines")))
            }
            Class::Write | Class::IdempotentWrite | Class::Publish => {
                self.write(name, verb, &request).await
            }
            Class::Take => self.take(name, &request, future::pending::<()>()).await,
            Class::Lock => self.request_lock(name, arguments, future::pending::<()>()).await,
            Class::Call => {
                let timeout_ms = self.timeout.as_millis().try_into().unwrap_or(u64::MAX);
                self.write(name, verb, &Request { cursor: Some(timeout_ms), ..request }).await
            }
        }
    }

    /// Asks for a job, and again whenever the queue has one, until `wait_ms` is over or `stop`
    /// resolves (JSON-11).
    async fn take(&self, name: &str, request: &Request, stop: impl Future) -> Result<String> {
        let mut line = self.write(name, Verb::Take, request).await?;
        let wait = Arguments::parse(&request.arguments)?.millis("wait_ms")?.unwrap_or_default();
        let mut over = pin!(before(stop, self.router.clock.sleep(wait)));
        while line == NO_JOB && !wait.is_zero() {
            let turn = async {
                let turn = lines::wait_for_turn(self, name, None).await;
                // The next write reports a failure that lasts.
                if turn.is_err() {
                    self.router.clock.sleep(TICK).await;
                }
                turn
            };
            let Some(_turn) = before(&mut over, turn).await else { break };
            line = self.write(name, Verb::Take, request).await?;
        }
        Ok(line)
    }

    fn uptime(&self) -> Duration {
        self.router.scope.network.local().uptime()
    }

    /// Returns true if a node that serves an `Api` is connected, or connects within a second.
    #[doc(hidden)]
    pub async fn is_connected(&self) -> bool {
        self.router.is_connected().await
    }

    /// Like [`kind`](Client::kind), before a request with this verb. The audit log has a refusal
    /// as one of that request.
    #[doc(hidden)]
    pub async fn kind_for(&self, name: &str, verb: Verb) -> Result<Kind> {
        self.kind_before(name, verb.name()).await
    }

    /// Like [`request_one`](Client::request_one) with the operation `take`, but stops waiting for a job
    /// when `cancelled` resolves, and then returns `None`.
    #[doc(hidden)]
    pub async fn request_take(
        &self,
        name: &str,
        arguments: &str,
        cancelled: impl Future,
    ) -> Result<Option<String>> {
        let mut cancelled = pin!(future::maybe_done(cancelled));
        let line = self
            .take(name, &new_request(name, Verb::Take.name(), arguments)?, &mut cancelled)
            .await?;
        Ok((line != NO_JOB || cancelled.take_output().is_none()).then_some(line))
    }

    /// Returns the job in the response to a `take` to its queue, because the caller has left (JSON-41).
    /// If that fails, the job's deadline returns it.
    #[doc(hidden)]
    pub async fn return_job(&self, name: &str, response: &str) {
        #[derive(Deserialize)]
        struct Taken {
            job: Job,
        }
        #[derive(Deserialize)]
        struct Job {
            receipt: String,
        }
        // A repetition with the same key gets this delivery.
        let Some(Taken { job }) = parse(response).ok().filter(|_| !self.has_key()) else { return };
        let arguments = serde_json::json!({ "receipt": job.receipt, "delay_ms": 0 }).to_string();
        // A `release` counts the delivery, but does not need the session rules.
        let postponed = self.send(name, Verb::Postpone, &arguments).await;
        if postponed
            .is_err_and(|error| matches!(error.kind(), ErrorKind::Conflict | ErrorKind::Invalid))
        {
            _ = self.send(name, Verb::Release, &arguments).await;
        }
    }

    /// Gives each write to a store a random id, so that the client can repeat it.
    #[doc(hidden)]
    #[must_use]
    pub fn with_random_ids(self) -> Self {
        Self { ids: Ids::Drawn, ..self }
    }

    /// Refuses arguments with a lone surrogate, which a [`Document`](crate::Document) would keep (JSON-02).
    #[doc(hidden)]
    #[must_use]
    pub fn refusing_surrogates(self) -> Self {
        Self { refuses_surrogates: true, ..self }
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("timeout", &self.timeout).finish_non_exhaustive()
    }
}

fn new_request(name: &str, operation: &str, arguments: impl Into<String>) -> Result<Request> {
    if !wire::is_valid_name(name) {
        return Err(Error::new(ErrorKind::Invalid, format_args!("`{name}` is not a valid name")));
    }
    let arguments = arguments.into();
    wire::check_size(&arguments)?;
    Ok(Request { operation: operation.into(), arguments: arguments.into(), cursor: None })
}

/// Deserializes a line of a response.
pub(crate) fn parse<'a, T: Deserialize<'a>>(line: &'a str) -> Result<T> {
    let mut json = serde_json::Deserializer::from_str(line);
    serde_path_to_error::deserialize(&mut json).map_err(|why| {
        let message = format_args!("the response does not have this program's types: {why}");
        Error::new(ErrorKind::Unconvertible, message)
    })
}
