//! Authenticates a request, reads its body, and passes it to the service.

use std::{pin::pin, time::Duration};

use futures::future::select;
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use hyper::{
    HeaderMap, Method, Request, StatusCode, Uri,
    body::{Body as _, Incoming},
    header::{ACCEPT, ALLOW, AUTHORIZATION, CONNECTION, CONTENT_TYPE, WWW_AUTHENTICATE},
};
use mosaik::{
    Network,
    json::{
        Argument, Client, Error, ErrorKind, MAX_REQUEST_BYTES, Operation,
        internal::{Class, ClientExt, Forwarder, MAX_BATCH_BYTES, Reservation, Verb},
    },
};
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde_json::json;
use tokio::{
    sync::oneshot,
    time::{Instant, sleep, timeout_at},
};

use super::{
    openapi::{self, IDEMPOTENCY_KEY},
    response::{self, JSON_LINES, Response, Signals, TEXT, error_with_status, with_header},
    token::Token,
};
use crate::input;

/// How long a request may still take when the server stops.
pub(super) const STOP_GRACE: Duration = Duration::from_secs(3);
/// The sizes of the buffer for a body of unknown length, before it gets the largest.
const BUFFER_STEPS: [usize; 6] = [8 << 10, 256 << 10, 512 << 10, 1 << 20, 2 << 20, 4 << 20];
/// The headers that make a `POST` conditional (RFC 9110 and RFC 4918).
const PRECONDITIONS: [&str; 4] = ["If-Match", "If-None-Match", "If-Unmodified-Since", "If"];

pub(super) struct Routes {
    /// The server's own node: a member, or a guest, which has no groups.
    pub(super) network: Network,
    pub(super) client: Client,
    /// The client for function calls, which may have a longer timeout.
    pub(super) caller: Client,
    pub(super) forwarder: Forwarder,
    pub(super) token: Token,
    pub(super) client_timeout: Duration,
}

enum Route {
    Names,
    Description,
    /// An unknown operation is reported only once the method and the body are checked.
    Operation {
        name: String,
        verb: Result<Verb, Error>,
    },
}

impl Routes {
    pub(super) async fn respond(&self, request: Request<Incoming>, signals: &Signals) -> Response {
        let (head, body) = request.into_parts();
        signals.end_with_input(false);
        if head.uri.path() == "/health" && matches!(head.method, Method::GET | Method::HEAD) {
            return self.health().await;
        }
        if !head.headers.get(AUTHORIZATION).is_some_and(|value| self.token.accepts(value)) {
            let text = "send the header `Authorization: Bearer TOKEN` with the content of the \
                        server's token file; nothing changed";
            let error = Error::new(ErrorKind::NotPermitted, text);
            return with_header(
                refusal(StatusCode::UNAUTHORIZED, &error),
                WWW_AUTHENTICATE,
                "Bearer",
            );
        }
        let (body, mut reserved) = match self.read(body).await {
            Ok(body) => body,
            Err((status, error)) => return refusal(status, &error),
        };
        let Some(route) = Route::parse(&head.uri) else {
            let text = "no such route; use POST /v1/NAME/OP, GET /v1 or GET /openapi.json";
            return error_with_status(StatusCode::NOT_FOUND, &invalid(text));
        };
        let (is_allowed, allowed) = match route {
            Route::Operation { .. } => (head.method == Method::POST, "POST"),
            _ => (matches!(head.method, Method::GET | Method::HEAD), "GET, HEAD"),
        };
        if !is_allowed {
            let error = invalid(&format!("this route takes only {allowed}"));
            let response = error_with_status(StatusCode::METHOD_NOT_ALLOWED, &error);
            return with_header(response, ALLOW, allowed);
        }
        // A condition must never be ignored.
        if head.method == Method::POST && head.uri.query().is_some_and(|query| !query.is_empty()) {
            return response::error(&invalid("arguments belong in the JSON body, not in the URL"));
        }
        if head.method == Method::POST
            && let Some(name) = PRECONDITIONS.iter().find(|name| head.headers.contains_key(**name))
        {
            return response::error(&invalid(&format!(
                "the header `{name}` is not supported; use `if`, `if_absent` or `if_version` in the body"
            )));
        }
        match &route {
            Route::Operation { verb: Ok(Verb::Call | Verb::Pub), .. } => reserved.on_passed_on(),
            _ => reserved.on_received(),
        }
        let deadline = async {
            signals.stopping().await;
            sleep(STOP_GRACE).await;
        };
        let outcome = tokio::select! {
            biased;
            outcome = self.execute(&route, &head.headers, body, signals) => outcome,
            () = deadline => Err(route.interrupted()),
        };
        let response = outcome.unwrap_or_else(|error| response::error(&error));
        let wants_text = head.headers.get(ACCEPT).is_some_and(|accepted| accepted == TEXT);
        if wants_text && response.headers()[CONTENT_TYPE] == JSON_LINES {
            return with_header(response, CONTENT_TYPE, "text/plain; charset=utf-8");
        }
        response
    }

    /// Returns the error for a `part` of a request that did not arrive in time.
    pub(super) fn too_slow(&self, part: &str) -> Error {
        let limit = self.client_timeout;
        invalid(&format!("the request's {part} did not arrive within {limit:?} (--client-timeout)"))
    }

    /// Answers a load balancer, which has no token, and so learns nothing about the service.
    async fn health(&self) -> Response {
        let problem = if !self.client.is_connected().await {
            "no serving node is connected"
        } else if self.network.readiness().is_err() {
            // A member counts as connected to itself, also when it is cut off from the others.
            "this node has no quorum, is catching up, or is stopping; see `mosaik groups`"
        } else {
            return response::json(json!({ "healthy": true }).to_string());
        };
        response::error(&Error::new(ErrorKind::Unavailable, problem))
    }

    /// MEM-31: reads a body once there is memory for it, which stays reserved for the request.
    async fn read(&self, body: Incoming) -> Result<(Vec<u8>, Reservation), (StatusCode, Error)> {
        let too_large = || {
            let text = format!(
                "the body is larger than the limit of {MAX_REQUEST_BYTES} bytes; nothing changed"
            );
            (StatusCode::PAYLOAD_TOO_LARGE, Error::new(ErrorKind::TooLarge, text))
        };
        if body.size_hint().lower() > MAX_BATCH_BYTES as u64 {
            return Err(too_large());
        }
        let announced = body.size_hint().lower() as usize;
        let mut body = Limited::new(body, MAX_BATCH_BYTES);
        // `collect` would keep a buffer for each chunk, however small.
        let mut bytes = Vec::new();
        let mut reserved = Reservation::default();
        let mut deadline = Instant::now() + self.client_timeout;
        loop {
            let data = match timeout_at(deadline, body.frame()).await {
                Ok(None) => return Ok((bytes, reserved)),
                Ok(Some(Ok(frame))) => frame.into_data().unwrap_or_default(),
                Ok(Some(Err(error))) if error.is::<LengthLimitError>() => return Err(too_large()),
                Ok(Some(Err(_))) => {
                    let error = invalid("the body is incomplete or has a malformed chunk");
                    return Err((StatusCode::BAD_REQUEST, error));
                }
                Err(_) => return Err((StatusCode::REQUEST_TIMEOUT, self.too_slow("body"))),
            };
            let needed = bytes.len() + data.len();
            if needed > bytes.capacity() {
                let size = buffer_size(needed, announced);
                let began = Instant::now();
                // Two bodies must not wait for each other. Measurements include what was read.
                drop(reserved);
                let admitted = self.forwarder.admit(size, self.client_timeout).await;
                reserved = admitted.map_err(|error| (StatusCode::SERVICE_UNAVAILABLE, error))?;
                // The wait was not the client's fault.
                deadline += began.elapsed();
                bytes.reserve_exact(size - bytes.len());
            }
            bytes.extend_from_slice(&data);
        }
    }

    async fn execute(
        &self,
        route: &Route,
        headers: &HeaderMap,
        body: Vec<u8>,
        signals: &Signals,
    ) -> Result<Response, Error> {
        Ok(match route {
            Route::Names => {
                response::json(json!({ "names": self.client.list().await? }).to_string())
            }
            Route::Description => {
                response::json(openapi::describe(&self.client.list().await?).to_string())
            }
            Route::Operation { name, verb } => {
                let arguments =
                    input::text(body).ok_or_else(|| invalid("the body is not UTF-8"))?;
                let verb = verb.clone()?;
                self.operate(&self.client_for(verb, headers)?, name, verb, arguments, signals)
                    .await?
            }
        })
    }

    /// Returns the client for a request, with its idempotency key.
    fn client_for(&self, verb: Verb, headers: &HeaderMap) -> Result<Client, Error> {
        let client = if verb.class() == Class::Call { &self.caller } else { &self.client };
        let mut keys = headers.get_all(IDEMPOTENCY_KEY).iter();
        let Some(key) = keys.next().filter(|_| verb.writes()) else { return Ok(client.clone()) };
        if keys.next().is_some() {
            return Err(invalid("a request can have only one `Idempotency-Key`"));
        }
        let key = String::from_utf8_lossy(key.as_bytes());
        // Some clients send a structured field, which is quoted.
        let unquoted = key.strip_prefix('"').and_then(|key| key.strip_suffix('"'));
        Ok(client.with_idempotency_key(unquoted.unwrap_or(&key)))
    }

    async fn operate(
        &self,
        client: &Client,
        name: &str,
        verb: Verb,
        arguments: String,
        signals: &Signals,
    ) -> Result<Response, Error> {
        signals.end_with_input(waits(verb, &arguments));
        let forwarder = &self.forwarder;
        let reply = match verb.class() {
            Class::Stream | Class::Follow => {
                let lines = forwarder.stream(client, name, verb, &arguments).await?;
                return Ok(response::lines(lines, signals.clone()));
            }
            Class::Read | Class::Write | Class::IdempotentWrite | Class::Publish => {
                forwarder.request(client, name, verb, arguments).await?
            }
            Class::Call => {
                // A missing service is reported after the shorter timeout.
                self.client.kind(name).await?;
                forwarder.request(client, name, verb, arguments).await?
            }
            Class::Take => forwarder
                .reply(Self::take(client.clone(), name.into(), arguments, signals.clone()).await?),
            Class::Lock => {
                forwarder.reply(Self::lock(client.clone(), name.into(), arguments, signals).await?)
            }
        };
        Ok(response::reply(reply))
    }

    /// Takes a job in a task of its own, which returns the job if this future is dropped.
    async fn take(
        client: Client,
        name: String,
        arguments: String,
        signals: Signals,
    ) -> Result<String, Error> {
        let (mut sender, response) = oneshot::channel();
        tokio::spawn(async move {
            let cancelled = async {
                select(pin!(sender.closed()), pin!(signals.stopping())).await;
            };
            let taken = client.request_take(&name, &arguments, cancelled).await;
            if let Err(Ok(Some(line))) = sender.send(taken) {
                client.return_job(&name, &line).await;
            }
        });
        let taken = response.await.map_err(|error| Error::new(ErrorKind::UnknownOutcome, error))?;
        taken?.ok_or_else(stopped)
    }

    /// Requests a lock in a task of its own, which withdraws the claim if this future is dropped or the
    /// server stops.
    async fn lock(
        client: Client,
        name: String,
        arguments: String,
        signals: &Signals,
    ) -> Result<String, Error> {
        let (_connected, disconnected) = oneshot::channel::<()>();
        // A server that stops waits for the holders of its signals.
        let own_signals = signals.clone();
        let request = async move {
            let stopping = pin!(own_signals.stopping());
            client.request_lock(&name, &arguments, select(disconnected, stopping)).await
        };
        match tokio::spawn(request).await {
            Ok(Err(error)) if error.kind() == ErrorKind::Conflict && signals.is_stopping() => {
                Err(stopped())
            }
            Ok(result) => result,
            Err(error) => Err(Error::new(ErrorKind::UnknownOutcome, error)),
        }
    }
}

impl Route {
    fn parse(uri: &Uri) -> Option<Self> {
        let decode = |segment| percent_decode_str(segment).decode_utf8_lossy().into_owned();
        let path = uri.path().strip_suffix('/').unwrap_or_else(|| uri.path());
        match path.split('/').collect::<Vec<_>>()[..] {
            ["", "v1"] => Some(Self::Names),
            ["", "openapi.json"] | ["", "v1", "openapi.json"] => Some(Self::Description),
            ["", "v1", name, op] => {
                Some(Self::Operation { name: decode(name), verb: decode(op).parse() })
            }
            _ => None,
        }
    }

    /// Returns the error of a request that was still running when the server stopped.
    fn interrupted(&self) -> Error {
        match self {
            Self::Operation { verb: Ok(verb), .. } if verb.writes() => {
                let text =
                    "the HTTP server has stopped; the write may or may not have been applied";
                Error::new(ErrorKind::UnknownOutcome, text)
            }
            _ => stopped(),
        }
    }
}

/// Returns the size of the buffer for the first `needed` bytes of a body.
fn buffer_size(needed: usize, announced: usize) -> usize {
    match announced {
        // A client that sends next to nothing reserves nothing.
        1.. if needed <= BUFFER_STEPS[0] => announced.min(BUFFER_STEPS[0]),
        1.. => announced,
        0 => BUFFER_STEPS.into_iter().find(|size| needed <= *size).unwrap_or(MAX_BATCH_BYTES),
    }
}

/// Returns true if a request waits for events. It must not outlive its client, which for a `take`
/// would cost a job its delivery, and a closed connection looks like a half-closed one.
fn waits(verb: Verb, arguments: &str) -> bool {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Waiting {
        follow: bool,
        wait_ms: u64,
    }
    let may_wait = |argument: &Argument| matches!(argument.name, "follow" | "wait_ms");
    verb.class() == Class::Follow
        || Operation::find(verb.name()).is_some_and(|it| it.arguments.iter().any(may_wait))
            && serde_json::from_str(arguments)
                .is_ok_and(|Waiting { follow, wait_ms }| follow || wait_ms > 0)
}

/// Responds to a request whose body was not read, so that its connection cannot be used again.
fn refusal(status: StatusCode, error: &Error) -> Response {
    with_header(error_with_status(status, error), CONNECTION, "close")
}

fn stopped() -> Error {
    Error::new(ErrorKind::Unavailable, "the HTTP server has stopped; nothing changed")
}

fn invalid(text: &str) -> Error {
    Error::new(ErrorKind::Invalid, format!("{text}; nothing changed"))
}
