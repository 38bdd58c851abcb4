//! Requests, reports and actions of functions.

use alloc::{sync::Arc, vec::Vec};
use core::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{
    admission::NodeRoom,
    authorization::{Predicate, Requirements},
    discovery::PeerEntry,
    ids::{CallId, CallerId, ChannelId, Digest, FunctionId, InvocationId, LinkId, PeerId},
    preference::Ranking,
    schema::layouts::Layouts,
    support::{channels::ChannelEvent, paths::DownReason, refusals::Refusal},
    tickets::TicketValidator,
    trace::SpanContext,
    wire::{CloseCode, Head},
};

pub use crate::streams::Env;

/// The requirements that a caller or handler has for its peers.
#[derive(Clone, derive_more::Debug)]
#[debug("Demands({} validators)", self.validators.len())]
pub struct Demands {
    /// The predicate that a peer must satisfy.
    pub require: Predicate,
    /// The validators that must accept the peer's tickets.
    pub validators: Vec<Arc<dyn TicketValidator>>,
}

impl Demands {
    pub(super) fn requirements(&self) -> Requirements<'_> {
        Requirements { predicate: &self.require, validators: &self.validators }
    }

    /// Returns `true` if some peer may fail these requirements.
    pub(super) const fn can_refuse(&self) -> bool {
        self.require.can_refuse() || !self.validators.is_empty()
    }
}

impl Default for Demands {
    fn default() -> Self {
        Self { require: Predicate::everybody(), validators: Vec::new() }
    }
}

/// Settings of one local handler.
#[derive(Clone, Debug)]
pub struct HandlerConfig {
    /// The id of the function to serve.
    pub function: FunctionId,
    /// Whether its requests and responses are streams.
    pub form: Form,
    /// The requirements for its callers.
    pub demands: Demands,
    /// The maximum number of concurrent calls.
    pub max_concurrent: usize,
    /// How long a keyed call may run, if not for a multiple of its timeout (FUN-10).
    pub keyed_timeout: Option<Duration>,
    /// The function's types. Callers that would misread them are refused (FUN-25).
    #[doc(hidden)]
    pub layouts: Option<Arc<Layouts>>,
}

impl HandlerConfig {
    /// Returns the default configuration: any peer may make any number of unary calls.
    #[must_use]
    pub fn new(function: FunctionId) -> Self {
        Self {
            function,
            form: Form::PLAIN,
            demands: Demands::default(),
            max_concurrent: usize::MAX,
            keyed_timeout: None,
            layouts: None,
        }
    }
}

/// Settings of one local caller.
#[derive(Clone, Debug)]
pub struct CallerConfig {
    /// The id of the function to call.
    pub function: FunctionId,
    /// The requirements for its handlers.
    pub demands: Demands,
    /// The order of preference among its handlers.
    pub ranking: Ranking,
    /// Whether the handler on this node may be called too (FUN-14).
    pub own: bool,
    /// The function's types, which handlers compare with theirs (FUN-25).
    #[doc(hidden)]
    pub layouts: Option<Arc<Layouts>>,
}

impl CallerConfig {
    /// Returns the default configuration: the handlers on all other nodes rank alike.
    #[must_use]
    pub fn new(function: FunctionId) -> Self {
        Self {
            function,
            demands: Demands::default(),
            ranking: Ranking::default(),
            own: false,
            layouts: None,
        }
    }
}

/// Which handlers a call may go to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Target {
    /// The best available handler, with failover to others.
    #[default]
    Best,
    /// Only this peer, without failover.
    Peer(PeerId),
}

/// Whether the request and the response of a call are streams. Caller and handler must agree.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Form {
    /// True if the request is a stream (an upload).
    pub fed: bool,
    /// True if the response is a stream.
    pub streamed: bool,
}

impl Form {
    /// A unary call: one request and one response.
    pub const PLAIN: Self = Self { fed: false, streamed: false };
}

/// Identifies the caller's or the handler's end of a streaming call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Flow {
    /// The caller's end.
    Call(CallId),
    /// The handler's end.
    Invocation(InvocationId),
}

/// The options of one call.
#[derive(Clone, Copy, Debug)]
pub struct Terms {
    /// Whether the request and the response are streams.
    pub form: Form,
    /// The timeout for the whole call or, for a streaming call, until a handler starts it.
    pub timeout: Duration,
    /// The handlers that the call may be sent to.
    pub target: Target,
    /// The idempotency key (FUN-09).
    pub key: Option<Digest>,
    /// The delay after which the call is also sent to a second handler; the first response wins.
    pub hedge: Option<Duration>,
    /// True if a unary call without a key may run more than once, so that it can fail over.
    pub is_idempotent: bool,
    /// The span of the call, if it is traced.
    pub span: Option<SpanContext>,
    /// A streaming call fails if its node falls silent before it has made this progress (FUN-22).
    #[doc(hidden)]
    pub probed_until: Progress,
}

impl Terms {
    /// Returns the options of a unary call to the best handler, which runs at most once.
    #[must_use]
    pub const fn new(timeout: Duration) -> Self {
        Self {
            form: Form::PLAIN,
            timeout,
            target: Target::Best,
            key: None,
            hedge: None,
            is_idempotent: false,
            span: None,
            probed_until: Progress::Pending,
        }
    }
}

/// How far a streaming call has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Progress {
    /// No handler has started the call.
    Pending,
    /// A handler has started the call.
    Started,
    /// Data of the response stream has arrived.
    Responding,
}

/// A request from the host (the driver) to this core.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Request {
    /// Serve a function; calls come as [`Report::Invoke`].
    Serve(HandlerConfig),
    /// Stop serving a function. Running calls are stopped, and queued ones are refused.
    Withdraw(FunctionId),
    /// Create a caller, which tracks the handlers of a function. The host never reuses its id.
    OpenCaller(CallerId, CallerConfig),
    /// Remove a caller whose handle was dropped. Its calls are cancelled without a report.
    CloseCaller(CallerId),
    /// Call a function; answered by one [`Report::Answered`].
    Call {
        /// The call's id, allocated by the host and never reused.
        call: CallId,
        /// The caller that makes the call.
        caller: CallerId,
        /// The encoded argument.
        argument: Bytes,
        /// The options of the call.
        terms: Terms,
    },
    /// Cancel a call, and tell its handler to stop.
    GiveUp(CallId),
    /// Send the result of an invocation to its caller.
    Answer {
        /// The invocation that has finished.
        invocation: InvocationId,
        /// The encoded result, or the code for why there is none. It is sent after the response
        /// stream.
        outcome: Result<Returned, CloseCode>,
    },
    /// Send bytes on a call's stream, in chunks of any size, once [`Report::Room`] allows more than
    /// was sent so far. Bytes beyond the credit are queued. An empty chunk ends a request stream.
    Send(Flow, Bytes),
    /// The application consumed this many bytes of a stream, so the peer can get more credit.
    Took(Flow, u64),
    /// Refuse new calls from now on and finish those in flight; answered by [`Report::Drained`].
    Drain,
    /// Set whether a draining node accepts the calls of its own callers (FUN-13).
    #[doc(hidden)]
    ServeOwn(bool),
    /// Repeat a call with a response stream on another node (FUN-28); answered by one [`Report::Answered`].
    #[doc(hidden)]
    Hedge {
        /// The id of the new call, allocated by the host and never reused.
        call: CallId,
        /// The call that it repeats, and that continues.
        first: CallId,
    },
    /// The memory that the node has left has changed; `None` without a limit (FUN-09).
    #[doc(hidden)]
    MemoryRoom(Option<NodeRoom>),
}

/// The encoded return value of a function.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Returned {
    /// The successful response.
    Ok(Bytes),
    /// The application error.
    Err(Bytes),
}

/// A report from this core to its host (the driver).
#[derive(Clone, Debug)]
pub enum Report {
    /// Run a function, and return its result with [`Request::Answer`].
    Invoke {
        /// The id of the new invocation.
        invocation: InvocationId,
        /// The function to run.
        function: FunctionId,
        /// The entry of the calling peer.
        peer: PeerEntry,
        /// The encoded argument.
        argument: Bytes,
        /// The caller's remaining timeout.
        left: Duration,
        /// The caller's span, if the call is traced.
        span: Option<SpanContext>,
    },
    /// Bytes of a call's stream arrived. An empty chunk ends a request stream; a response stream
    /// ends with [`Answered`](Self::Answered).
    Came(Flow, Bytes),
    /// The total bytes that may be sent on a call's stream. The first such report also means that a
    /// handler has started the call.
    Room(Flow, u64),
    /// The invocation was cancelled and needs no answer.
    Abandoned(InvocationId),
    /// A call has ended.
    Answered {
        /// The call that has ended.
        call: CallId,
        /// The function's return value, or the reason why the call failed.
        result: Result<Returned, Failure>,
        /// The duration of the call.
        took: Duration,
    },
    /// The set of handlers available to a caller has changed.
    Handlers {
        /// The caller whose handlers changed.
        caller: CallerId,
        /// The handlers, in the order of their ids.
        peers: Vec<PeerEntry>,
    },
    /// All calls that were in flight at [`Request::Drain`] have ended, and their responses were written.
    Drained,
    /// The node is probing this link. A transport that can should ping it, and report the next packet
    /// that it receives as the end of a [silence](crate::node::Event::LinkSilent). A congested link
    /// is then not mistaken for a dead one.
    Probing(LinkId),
    /// The description to which the next [`Failure::OtherType`] refers.
    #[doc(hidden)]
    Difference(Arc<str>),
}

/// Why a call failed without a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Failure {
    /// No handler was available before the timeout. The function did not run.
    Unavailable,
    /// Every handler refused the call, the last one with this code. The function did not run.
    Rejected(CloseCode),
    /// A handler received the call but did not respond in time. The function may have run, or may
    /// still be running.
    Timeout,
    /// The handler disconnected, and the call cannot be retried safely. The function may have run.
    Lost,
    /// This node has too many pending calls. The function did not run.
    Busy,
    /// The call failed with this code after a handler had started it, or had started an earlier
    /// call with the same key. The function may have run.
    Aborted(CloseCode),
    /// No handler was available before the timeout, because of this refusal of a connection or of a
    /// handler's ticket; or this node has no room for a new key. The function did not run.
    NotAdmitted(Refusal),
    /// One side lost the other's authorization after a handler had received the call, or an earlier
    /// call with the same key. The function may have run.
    Denied(Refusal),
    /// Every handler refused the call, the last one because of its types. The function did not run.
    /// Holds the hash of the [`Report::Difference`] before it.
    #[doc(hidden)]
    OtherType(Digest),
}

/// An input event for the functions core.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Input {
    /// A deadline may have passed.
    Timeout,
    /// A connection to a peer was established and admitted.
    Connected(PeerId),
    /// An admitted connection ended.
    Disconnected(PeerId, DownReason),
    /// The transport received a packet on a link that was probed or silent.
    Packet(LinkId),
    /// A peer's record was added, changed or removed.
    PeerChanged(PeerId),
    /// An event of an RPC channel.
    Channel(ChannelId, ChannelEvent),
    /// A request from the host (the driver) to this core.
    Request(Request),
    /// The node is shutting down.
    Shutdown,
    /// Measure the round-trip time to a peer, if it is connected.
    Measure(PeerId),
}

/// An output of the functions core, for the links core or the host.
#[derive(Clone, Debug)]
pub enum Output {
    /// Keep a link to this peer.
    Want(PeerId),
    /// No link to this peer is needed any more.
    Unwant(PeerId),
    /// Open a channel on a connection.
    Open(LinkId, ChannelId),
    /// Append a header and a payload to a channel.
    Write(ChannelId, Head, Bytes),
    /// Close a channel.
    Close(ChannelId, CloseCode),
    /// A report for the host.
    Report(Report),
    /// A probe has measured the round-trip time of a connection.
    Measured(LinkId, Duration),
}
