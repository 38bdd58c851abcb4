//! Responses: one JSON value, an error, or a stream of lines.

use std::{
    io,
    sync::{Arc, atomic::Ordering},
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use futures::{FutureExt as _, future::BoxFuture, stream};
use http_body_util::{BodyExt as _, Full, StreamBody, combinators::UnsyncBoxBody};
use hyper::{
    StatusCode,
    body::Frame,
    header::{CONTENT_LENGTH, CONTENT_TYPE, HeaderName, HeaderValue, RETRY_AFTER},
};
use mosaik::json::{
    Error, ErrorKind,
    internal::{Pieces, Reply},
};
use tokio::{sync::watch, time::timeout};

use super::{blame::Blame, socket};

pub(super) const JSON: &str = "application/json";
pub(super) const JSON_LINES: &str = "application/x-ndjson";
pub(super) const TEXT: &str = "text/plain";
/// The header with the version after which a watch starts.
const SINCE: &str = "mosaik-since";
/// The seconds after which a client should repeat a request that got 503.
const RETRY_SECONDS: &str = "1";
/// The interval of the empty lines that keep an idle stream open through proxies.
const HEARTBEAT: Duration = Duration::from_secs(15);
/// The size up to which lines that are already waiting are sent together.
const CHUNK_BYTES: usize = 32 * 1_024;

pub(super) type Response = hyper::Response<UnsyncBoxBody<Bytes, io::Error>>;

/// The events of a connection that its responses wait for.
#[derive(Clone)]
pub(super) struct Signals {
    stopping: watch::Receiver<bool>,
    socket: Arc<socket::Shared>,
}

impl Signals {
    pub(super) const fn new(stopping: watch::Receiver<bool>, socket: Arc<socket::Shared>) -> Self {
        Self { stopping, socket }
    }

    /// Sets whether the current request is cancelled if the client closes its sending side.
    pub(super) fn end_with_input(&self, yes: bool) {
        self.socket.ends_with_input.store(yes, Ordering::Relaxed);
    }

    /// Returns true if the current request waits for events.
    pub(super) fn is_waiting(&self) -> bool {
        self.socket.ends_with_input.load(Ordering::Relaxed)
    }

    pub(super) fn is_stopping(&self) -> bool {
        *self.stopping.borrow()
    }

    /// Resolves when the server begins to stop.
    pub(super) async fn stopping(&self) {
        _ = self.stopping.clone().wait_for(|stopping| *stopping).await;
    }
}

pub(super) fn json(mut text: String) -> Response {
    text.push('\n');
    let body = Full::new(Bytes::from(text)).map_err(|never| match never {}).boxed_unsync();
    with_header(Response::new(body), CONTENT_TYPE, JSON)
}

/// Sends one line. If a long one is evicted, the body is shorter than its announced length.
pub(super) fn reply(reply: Reply) -> Response {
    let (bytes, pieces) = match reply {
        Reply::Short(line) => return json(line),
        Reply::Long(bytes, pieces) => (bytes, pieces),
    };
    let frames = stream::unfold(Some(pieces), |pieces| async move {
        let mut pieces = pieces?;
        let frame = pieces.next().await?.map(|text| Frame::data(Bytes::from(text)));
        Some((frame.map_err(io::Error::other), pieces.is_within_line().then_some(pieces)))
    });
    let mut response = Response::new(StreamBody::new(frames).boxed_unsync());
    response.headers_mut().insert(CONTENT_LENGTH, bytes.into());
    with_header(response, CONTENT_TYPE, JSON)
}

pub(super) fn error(error: &Error) -> Response {
    error_with_status(status(error.kind()), error)
}

pub(super) const fn status(kind: ErrorKind) -> StatusCode {
    match kind {
        ErrorKind::Invalid => StatusCode::BAD_REQUEST,
        ErrorKind::NotPermitted => StatusCode::FORBIDDEN,
        ErrorKind::NotFound | ErrorKind::UnknownName => StatusCode::NOT_FOUND,
        ErrorKind::Conflict => StatusCode::CONFLICT,
        ErrorKind::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        ErrorKind::Application => StatusCode::UNPROCESSABLE_ENTITY,
        ErrorKind::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        ErrorKind::UnknownOutcome => StatusCode::GATEWAY_TIMEOUT,
        ErrorKind::Full => StatusCode::INSUFFICIENT_STORAGE,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

pub(super) fn error_with_status(status: StatusCode, error: &Error) -> Response {
    let mut response = json(error.to_json());
    *response.status_mut() = status;
    if status == StatusCode::SERVICE_UNAVAILABLE {
        return with_header(response, RETRY_AFTER, RETRY_SECONDS);
    }
    response
}

/// Formats the last response of a connection that hyper does not serve. `first` is the first byte
/// of the request, if that is known.
pub(super) fn raw(status: StatusCode, error: &Error, first: Option<u8>) -> String {
    let body = error.to_json() + "\n";
    let date = httpdate::fmt_http_date(SystemTime::now());
    let mut headers =
        format!("date: {date}\r\ncontent-type: {JSON}\r\ncontent-length: {}", body.len());
    if status == StatusCode::SERVICE_UNAVAILABLE {
        headers = format!("{headers}\r\nretry-after: {RETRY_SECONDS}");
    }
    // No method but `HEAD` begins with this letter.
    let body = if first == Some(b'H') { "" } else { &body };
    format!("HTTP/1.1 {status}\r\n{headers}\r\nconnection: close\r\n\r\n{body}")
}

pub(super) fn with_header(mut to: Response, name: HeaderName, value: &'static str) -> Response {
    to.headers_mut().insert(name, HeaderValue::from_static(value));
    to
}

/// Keeps `value` until the body has ended.
pub(super) fn holding(response: Response, value: impl Send + 'static) -> Response {
    let hold = move |error| {
        let _held = &value;
        error
    };
    response.map(|body| body.map_err(hold).boxed_unsync())
}

/// Streams the lines until `revoked` resolves. An error becomes a line too, and the body then lacks its
/// last chunk, so that even a client that only saves the body notices.
pub(super) fn lines(
    lines: Pieces,
    signals: Signals,
    revoked: BoxFuture<'static, Error>,
    blame: Arc<Blame>,
) -> Response {
    let since = lines.version();
    let chunks = Chunks { lines: Some(lines), has_failed: false, signals, revoked, blame };
    let frames = stream::unfold(chunks, |mut chunks| async move {
        let chunk = chunks.next().await?;
        Some((chunk.map(|text| Frame::data(Bytes::from(text))), chunks))
    });
    let mut response = Response::new(StreamBody::new(frames).boxed_unsync());
    if let Some(version) = since {
        response.headers_mut().insert(SINCE, version.into());
    }
    // nginx holds lines back without this header.
    let response = with_header(response, HeaderName::from_static("x-accel-buffering"), "no");
    with_header(response, CONTENT_TYPE, JSON_LINES)
}

/// The body of a streamed response.
struct Chunks {
    /// `None` after the last line.
    lines: Option<Pieces>,
    has_failed: bool,
    signals: Signals,
    revoked: BoxFuture<'static, Error>,
    blame: Arc<Blame>,
}

impl Chunks {
    async fn next(&mut self) -> Option<io::Result<String>> {
        let mut chunk = String::new();
        // The rest of a line is ready, and is sent even if the server stops.
        if let Some(lines) = self.lines.as_mut().filter(|lines| !lines.is_within_line()) {
            tokio::select! {
                biased;
                error = &mut self.revoked => {
                    self.append(&mut chunk, Some(Err(error)));
                    self.lines = None;
                }
                () = self.signals.stopping() => {
                    let text = "the HTTP server is stopping; repeat the request after its restart";
                    self.append(&mut chunk, Some(Err(Error::new(ErrorKind::Unavailable, text))));
                    self.lines = None;
                }
                line = timeout(HEARTBEAT, lines.next()) => match line {
                    Ok(line) => self.append(&mut chunk, line),
                    Err(_) => chunk.push('\n'),
                },
            }
        }
        while chunk.len() < CHUNK_BYTES
            && let Some(line) = self.lines.as_mut().and_then(|lines| lines.next().now_or_never())
        {
            self.append(&mut chunk, line);
        }
        if !chunk.is_empty() {
            if let Some(lines) = &mut self.lines {
                lines.on_sending();
            }
            return Some(Ok(chunk));
        }
        if !self.has_failed {
            return None;
        }
        // When a body fails, hyper discards what it has not written yet.
        self.signals.socket.flushed.notified().await;
        Some(Err(io::Error::other("the stream has failed")))
    }

    fn append(&mut self, chunk: &mut String, piece: Option<Result<String, Error>>) {
        self.has_failed |= matches!(piece, Some(Err(_)));
        match piece {
            Some(Ok(text)) => chunk.push_str(&text),
            // MEM-33: a newline would pass the start of an evicted line off as a whole one.
            Some(Err(error)) if !self.lines.as_ref().is_some_and(Pieces::is_within_line) => {
                chunk.push_str(&self.error_line(&self.blame.assign(error)));
                chunk.push('\n');
            }
            Some(Err(_)) | None => self.lines = None,
        }
    }

    /// JSON-26: the last line of a watch has the version to resume from, which for a quiet key is far
    /// ahead of its last change.
    fn error_line(&self, error: &Error) -> String {
        let line = error.to_json();
        let is_last = error.kind() != ErrorKind::Unconvertible;
        let version = self.lines.as_ref().filter(|_| is_last).and_then(Pieces::version);
        match (line.strip_suffix('}'), version) {
            (Some(fields), Some(version)) => format!("{fields},\"version\":{version}}}"),
            _ => line,
        }
    }
}
