//! Authenticates a request, reads its body, checks its rights, and passes it to the service.

use std::{pin::pin, sync::Arc, time::Duration};

use futures::future::select;
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use hyper::{
    Method, Request, StatusCode,
    body::{Body as _, Incoming},
    header::{ACCEPT, ALLOW, AUTHORIZATION, CONNECTION, CONTENT_TYPE, WWW_AUTHENTICATE},
    http::request::Parts,
};
use mosaik::{
    Network,
    json::{
        Client, Error, ErrorKind, Kind,
        internal::{
            Argument, Audit, AuditEntry, Caller, Class, Forwarder, MAX_BATCH_BYTES,
            MAX_REQUEST_BYTES, Reservation, Verb,
        },
    },
};
use serde::Deserialize;
use serde_json::json;
use tokio::{
    sync::oneshot,
    time::{Instant, sleep, timeout_at},
};

use super::{
    access::{Access, Permit, REVOCATION_GRACE},
    blame::{self, Blame},
    idempotency, openapi,
    response::{self, JSON_LINES, Response, Signals, TEXT, error_with_status, with_header},
    route::Route,
};
use crate::input;

/// How long a request may still take when the server stops.
pub(super) const STOP_GRACE: Duration = Duration::from_secs(3);
/// The sizes of the buffer for a body of unknown length, before it gets the largest.
const BUFFER_STEPS: [usize; 6] = [8 << 10, 256 << 10, 512 << 10, 1 << 20, 2 << 20, 4 << 20];
/// The headers that make a `POST` conditional (RFC 9110 and RFC 4918).
const PRECONDITIONS: [&str; 4] = ["If-Match", "If-None-Match", "If-Unmodified-Since", "If"];
/// The challenges of RFC 6750, section 3.
const CHALLENGE: &str = r#"Bearer realm="mosaik""#;
const INVALID_TOKEN: &str = r#"Bearer realm="mosaik", error="invalid_token""#;
const INSUFFICIENT_SCOPE: &str = r#"Bearer realm="mosaik", error="insufficient_scope""#;

pub(super) struct Routes {
    /// The server's own node: a member, or a guest, which has no groups.
    pub(super) network: Network,
    pub(super) client: Client,
    /// The client for function calls, which may have a longer timeout.
    pub(super) caller: Client,
    pub(super) forwarder: Forwarder,
    pub(super) audit: Audit,
    pub(super) blame: Arc<Blame>,
    pub(super) client_timeout: Duration,
}

impl Routes {
    pub(super) async fn respond(
        &self,
        request: Request<Incoming>,
        signals: &Signals,
        access: &Access,
    ) -> Response {
        let (head, body) = request.into_parts();
        signals.end_with_input(false);
        if head.uri.path() == "/health" && matches!(head.method, Method::GET | Method::HEAD) {
            return self.health().await;
        }
        let route = Route::parse(&head.uri);
        let authorization = head.headers.get(AUTHORIZATION);
        let operation = route.as_ref().and_then(Route::operation);
        let Some(permit) = authorization.and_then(|it| access.authenticate(it, operation)) else {
            let reason = if authorization.is_some() { "wrong token" } else { "no token" };
            self.audit_entry(access.anonymous(), route.as_ref(), "").refuse(reason);
            let text = "send the header `Authorization: Bearer TOKEN` with a token from the \
                        server's token file; nothing changed";
            let scheme = authorization.and_then(|it| it.as_bytes().get(.."Bearer ".len()));
            let has_token = scheme.is_some_and(|it| it.eq_ignore_ascii_case(b"Bearer "));
            let challenge = if has_token { INVALID_TOKEN } else { CHALLENGE };
            return unauthorized(&Error::new(ErrorKind::NotPermitted, text), challenge);
        };
        let response = self.answer(&head, route, body, &permit, signals).await;
        response::holding(response, permit)
    }

    /// Answers a request that has a valid token.
    async fn answer(
        &self,
        head: &Parts,
        route: Option<Route>,
        body: Incoming,
        permit: &Arc<Permit>,
        signals: &Signals,
    ) -> Response {
        let read = tokio::select! {
            biased;
            read = self.read(body) => read,
            error = permit.revoked() => {
                self.audit_entry(permit.caller(), route.as_ref(), "").refuse(error.message());
                return with_header(failure(&error, permit), CONNECTION, "close");
            }
        };
        let (body, mut reserved) = match read {
            Ok(body) => body,
            Err((status, error)) => return refusal(status, &error),
        };
        let Some(route) = route else {
            let text = "no such route; use POST /v1/NAME/OP, GET /v1 or GET /openapi.json";
            return error_with_status(StatusCode::NOT_FOUND, &invalid(text));
        };
        if let Some(response) = misuse(head, &route) {
            return response;
        }
        match route.operation() {
            Some((_, Verb::Call | Verb::Pub)) => reserved.on_passed_on(),
            _ => reserved.on_received(),
        }
        let text = input::text::decode(&body).ok();
        drop(body);
        let arguments = text.as_deref().unwrap_or("");
        let entry = self.audit_entry(permit.caller(), Some(&route), arguments);
        let verb = route.operation().map(|(_, verb)| verb);
        let client = if verb == Some(Verb::Call) { &self.caller } else { &self.client };
        let client = match verb {
            Some(verb) => {
                idempotency::client_for(client, verb, arguments, permit.name(), &head.headers)
            }
            None => Ok(client.clone()),
        };
        let outcome = tokio::select! {
            biased;
            outcome = self.execute(&route, client.as_ref(), text, permit, signals) => outcome,
            error = after_stop(&route, signals) => Err(error),
            error = after_revocation(&route, permit, signals) => Err(error),
        };
        entry.finish(&outcome);
        let mut response = outcome.unwrap_or_else(|error| failure(&error, permit));
        if client.is_ok_and(|it| it.is_key_ignored()) {
            response = idempotency::without_effect(response);
        }
        let wants_text = head.headers.get(ACCEPT).is_some_and(|accepted| accepted == TEXT);
        if wants_text && response.headers()[CONTENT_TYPE] == JSON_LINES {
            return with_header(response, CONTENT_TYPE, "text/plain; charset=utf-8");
        }
        response
    }

    fn audit_entry(&self, caller: Caller, route: Option<&Route>, arguments: &str) -> AuditEntry {
        match route {
            Some(Route::Operation { name, verb: Ok(verb) }) => {
                self.audit.begin(caller, name, *verb, arguments)
            }
            Some(Route::Operation { name, .. }) => self.audit.begin_other(caller, "unknown", name),
            Some(Route::Names) => self.audit.begin_other(caller, "ls", ""),
            Some(Route::Description) => self.audit.begin_other(caller, "openapi", ""),
            None => self.audit.begin_other(caller, "unknown", ""),
        }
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
                reserved = admitted.map_err(|error| (response::status(error.kind()), error))?;
                // The wait was not the client's fault.
                deadline += began.elapsed();
                bytes.reserve_exact(size - bytes.len());
            }
            bytes.extend_from_slice(&data);
        }
    }

    /// JSON-62: every route passes its token's rights here, before the service hears of it.
    async fn execute(
        &self,
        route: &Route,
        client: Result<&Client, &Error>,
        body: Option<String>,
        permit: &Arc<Permit>,
        signals: &Signals,
    ) -> Result<Response, Error> {
        let names = async || {
            let listing = tokio::select! {
                listing = self.client.list() => listing,
                error = blame::until_shut_out(&self.client) => Err(error),
            };
            match listing {
                Ok(listing) => permit.narrow(listing),
                Err(error) => Err(self.blame.investigate(&self.client, error).await),
            }
        };
        Ok(match route {
            Route::Names => response::json(json!({ "names": names().await? }).to_string()),
            Route::Description => response::json(openapi::describe(&names().await?).to_string()),
            Route::Operation { name, verb } => {
                let arguments = body.ok_or_else(|| invalid("the body is not UTF-8"))?;
                let verb = verb.clone()?;
                // A recorded result answers only the same name, verb and arguments (JSON-40), so
                // this covers the idempotency key of another caller too.
                permit.check(name, verb, &arguments)?;
                let client = client.map_err(Error::clone)?;
                match self.operate(client, name, verb, arguments, permit, signals).await {
                    Ok(response) => response,
                    Err(error) => return Err(self.blame.investigate(client, error).await),
                }
            }
        })
    }

    async fn operate(
        &self,
        client: &Client,
        name: &str,
        verb: Verb,
        arguments: String,
        permit: &Arc<Permit>,
        signals: &Signals,
    ) -> Result<Response, Error> {
        signals.end_with_input(waits(verb, &arguments));
        let forwarder = &self.forwarder;
        let reply = match verb.class() {
            Class::Stream | Class::Follow => {
                let lines = forwarder.stream(client, name, verb, &arguments).await?;
                let revoked =
                    Self::revoked(self.audit.clone(), name.into(), verb, Arc::clone(permit));
                let blame = Arc::clone(&self.blame);
                return Ok(response::lines(lines, signals.clone(), Box::pin(revoked), blame));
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

    /// Resolves with the error that ends an open stream whose token has lost the right, and logs that.
    async fn revoked(audit: Audit, name: String, verb: Verb, permit: Arc<Permit>) -> Error {
        let error = permit.revoked().await;
        audit.begin(permit.caller(), &name, verb, "").refuse(error.message());
        error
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

/// Returns the refusal of a request whose method, URL or headers do not fit its route.
fn misuse(head: &Parts, route: &Route) -> Option<Response> {
    let (is_allowed, allowed) = match route {
        Route::Operation { .. } => (head.method == Method::POST, "POST"),
        _ => (matches!(head.method, Method::GET | Method::HEAD), "GET, HEAD"),
    };
    if !is_allowed {
        let error = invalid(&format!("this route takes only {allowed}"));
        let response = error_with_status(StatusCode::METHOD_NOT_ALLOWED, &error);
        return Some(with_header(response, ALLOW, allowed));
    }
    if head.method != Method::POST {
        return None;
    }
    // A condition must never be ignored.
    if head.uri.query().is_some_and(|query| !query.is_empty()) {
        return Some(response::error(&invalid(
            "arguments belong in the JSON body, not in the URL",
        )));
    }
    let name = PRECONDITIONS.iter().find(|name| head.headers.contains_key(**name))?;
    Some(response::error(&invalid(&format!(
        "the header `{name}` is not supported; use `if`, `if_absent` or `if_version` in the body"
    ))))
}

/// Resolves with the error of a request that is still running when the server has stopped.
async fn after_stop(route: &Route, signals: &Signals) -> Error {
    signals.stopping().await;
    sleep(STOP_GRACE).await;
    if route.writes() { unknown_outcome("the HTTP server has stopped") } else { stopped() }
}

/// Resolves with the error of a request that is still running when its token has lost the right.
async fn after_revocation(route: &Route, permit: &Permit, signals: &Signals) -> Error {
    let error = permit.revoked().await;
    // A `take` or `lock` that is dropped returns what it gets.
    if signals.is_waiting() {
        return error;
    }
    sleep(REVOCATION_GRACE).await;
    if route.writes() { unknown_outcome("the token has lost its right") } else { error }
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
    let first = Kind::ALL.iter().find_map(|kind| verb.of(*kind));
    verb.class() == Class::Follow
        || first.is_some_and(|it| it.arguments.iter().any(may_wait))
            && serde_json::from_str(arguments.trim_start_matches('\u{feff}'))
                .is_ok_and(|Waiting { follow, wait_ms }| follow || wait_ms > 0)
}

/// Responds to a request whose body was not read, so that its connection cannot be used again.
fn refusal(status: StatusCode, error: &Error) -> Response {
    with_header(error_with_status(status, error), CONNECTION, "close")
}

fn unauthorized(error: &Error, challenge: &'static str) -> Response {
    with_header(refusal(StatusCode::UNAUTHORIZED, error), WWW_AUTHENTICATE, challenge)
}

fn failure(error: &Error, permit: &Permit) -> Response {
    if error.kind() != ErrorKind::NotPermitted {
        return response::error(error);
    }
    if permit.is_removed() {
        return unauthorized(error, INVALID_TOKEN);
    }
    let challenge = if permit.lacks_right() { INSUFFICIENT_SCOPE } else { CHALLENGE };
    with_header(response::error(error), WWW_AUTHENTICATE, challenge)
}

fn unknown_outcome(cause: &str) -> Error {
    let text = format_args!("{cause}; the write may or may not have been applied");
    Error::new(ErrorKind::UnknownOutcome, text)
}

fn stopped() -> Error {
    Error::new(ErrorKind::Unavailable, "the HTTP server has stopped; nothing changed")
}

fn invalid(text: &str) -> Error {
    Error::new(ErrorKind::Invalid, format!("{text}; nothing changed"))
}
