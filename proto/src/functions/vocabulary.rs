//! Requests, reports and actions of functions.

use alloc::{sync::Arc, vec::Vec};
use core::{fmt, time::Duration};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{
    channels::{Forwarded, News, Opened},
    discovery::{PeerEntry, PeerInfo},
    ids::{CallId, CallerId, ChannelId, Digest, FunctionId, InvocationId, LinkId, PeerId},
    streams::Predicate,
    tickets::TicketValidator,
    trace::SpanContext,
    wire::{CloseCode, Head},
};

pub use crate::streams::Env;

/// Whom one end of a function accepts at the other.
#[derive(Clone)]
pub struct Demands {
    /// A test of the other end.
    pub require: Predicate,
    /// Validators of the tickets that the other end needs.
    pub validators: Vec<Arc<dyn TicketValidator>>,
}

impl Default for Demands {
    fn default() -> Self {
        Self { require: Predicate::everybody(), validators: Vec::new() }
    }
}

impl fmt::Debug for Demands {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Demands({} validators)", self.validators.len())
    }
}

/// An order of handlers: those with the lowest number are called first.
#[derive(Clone)]
pub struct Ranking(Arc<dyn Fn(&PeerInfo) -> u32 + Send + Sync>);

impl Ranking {
    /// An order by this function. Called inside a step; must be quick and must not block.
    pub fn new(rank: impl Fn(&PeerInfo) -> u32 + Send + Sync + 'static) -> Self {
        Self(Arc::new(rank))
    }

    /// The rank of one handler.
    #[must_use]
    pub fn of(&self, peer: &PeerInfo) -> u32 {
        (self.0)(peer)
    }
}

impl Default for Ranking {
    /// All handlers are equal.
    fn default() -> Self {
        Self::new(|_| 0)
    }
}

impl fmt::Debug for Ranking {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Ranking")
    }
}

/// Which handlers a call may go to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Target {
    /// The best one, and others if it fails.
    #[default]
    Best,
    /// This peer and nobody else.
    Peer(PeerId),
}

/// What of a call is a stream. Both ends of a function have to say the same.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Form {
    /// The argument is a stream.
    pub fed: bool,
    /// The answer is a stream.
    pub streamed: bool,
}

impl Form {
    /// One argument, one answer.
    pub const PLAIN: Self = Self { fed: false, streamed: false };
}

/// One end of a call with streams: bytes for the other end go in, and its bytes come out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Flow {
    /// The caller's end.
    Call(CallId),
    /// The handler's end.
    Invocation(InvocationId),
}

/// The terms of one call.
#[derive(Clone, Copy, Debug)]
pub struct Terms {
    /// What of it is a stream.
    pub form: Form,
    /// Time for all of it; with streams, for a handler to begin.
    pub timeout: Duration,
    /// Which handlers it may go to.
    pub target: Target,
    /// A 16-byte idempotency key. [`Request::CallOnce`] takes one of 32 bytes.
    pub key: Option<[u8; 16]>,
    /// Time after which a second handler is asked as well; the first answer counts.
    pub hedge: Option<Duration>,
    /// The span of the call, if it is traced.
    pub span: Option<SpanContext>,
}

/// A request of the host.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Request {
    /// Serve a function; calls come as [`Report::Invoke`].
    Serve {
        /// The function.
        function: FunctionId,
        /// What of its calls is a stream.
        form: Form,
        /// Who may call it.
        demands: Demands,
        /// Calls that may run at once.
        max_concurrent: usize,
    },
    /// Serve a function no more: calls that run are given back to their callers.
    Withdraw(FunctionId),
    /// Look for handlers of a function.
    OpenCaller {
        /// The caller's id, allocated by the host and never reused.
        caller: CallerId,
        /// The function.
        function: FunctionId,
        /// Which handlers will do.
        demands: Demands,
        /// Which of them are called first.
        ranking: Ranking,
    },
    /// A caller's handle is gone; its calls end without an answer.
    CloseCaller(CallerId),
    /// Call a function; answered by one [`Report::Answered`].
    Call {
        /// The call's id, allocated by the host and never reused.
        call: CallId,
        /// The caller.
        caller: CallerId,
        /// The encoded argument.
        argument: Bytes,
        /// The terms.
        terms: Terms,
    },
    /// The host does not wait for this answer any more: its handler is told to stop.
    GiveUp(CallId),
    /// What came of an invocation.
    Answer {
        /// The invocation.
        invocation: InvocationId,
        /// What the function returned, encoded, or why it returned nothing. Goes out behind its stream.
        outcome: Result<Returned, CloseCode>,
    },
    /// Send bytes on a stream. To be given once [`Report::Room`] allows more than was given before, in chunks of any size:
    /// what is above waits here. None end a streamed argument.
    Send(Flow, Bytes),
    /// The application took so many bytes of a stream: the other end may send more.
    Took(Flow, u64),
    /// As [`Call`](Self::Call), with a 32-byte idempotency key in place of [`Terms::key`].
    CallOnce {
        /// The call's id, allocated by the host and never reused.
        call: CallId,
        /// The caller.
        caller: CallerId,
        /// The encoded argument.
        argument: Bytes,
        /// The terms.
        terms: Terms,
        /// The key.
        key: Digest,
    },
    /// Let an open caller use the handler on this node too.
    IncludeOwn(CallerId),
    /// Set how long the keyed calls of a served function may run.
    KeyedTimeout(FunctionId, Duration),
    /// Refuse new calls from now on and finish those in flight; answered by [`Report::Drained`].
    Drain,
}

/// What a function returned, encoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Returned {
    /// Its result.
    Ok(Bytes),
    /// Its own error.
    Err(Bytes),
}

/// A report to the host.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Report {
    /// Run a function, and say what came of it with [`Request::Answer`].
    Invoke {
        /// The invocation.
        invocation: InvocationId,
        /// The function.
        function: FunctionId,
        /// Who calls.
        peer: PeerEntry,
        /// The encoded argument.
        argument: Bytes,
        /// Time that the caller will wait.
        left: Duration,
        /// The caller's span, if the call is traced.
        span: Option<SpanContext>,
    },
    /// Bytes of a stream came; none at the end of a streamed argument. The end of a streamed answer is
    /// [`Answered`](Self::Answered).
    Came(Flow, Bytes),
    /// So many bytes in all may be sent on a stream. The first such report of a call says that a handler has begun.
    Room(Flow, u64),
    /// Nobody waits for this invocation any more. It needs no answer.
    Abandoned(InvocationId),
    /// A call has ended.
    Answered {
        /// The call.
        call: CallId,
        /// What the function returned, or what went wrong.
        result: Result<Returned, Failure>,
        /// The time since the call.
        took: Duration,
    },
    /// The handlers that a caller can call are others than before.
    Handlers {
        /// The caller.
        caller: CallerId,
        /// The handlers, in the order of their ids.
        peers: Vec<PeerEntry>,
    },
    /// All calls that were in flight at [`Request::Drain`] have ended, and their responses were written.
    Drained,
}

/// Why a call has no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Failure {
    /// Nobody served the function in time. It did not run.
    Unavailable,
    /// Every handler refused; this was the last reason. It did not run.
    Rejected(CloseCode),
    /// A handler had the call and did not answer in time. It may have run, or still run.
    Timeout,
    /// The handler was lost, and the call must not run twice. It may have run.
    Lost,
    /// Too many calls wait on this node already. It did not run.
    Busy,
    /// The call ended for this reason after a handler had begun it, or an earlier call with its key. It may have run.
    Aborted(CloseCode),
}

/// An event for functions.
#[derive(Debug)]
pub(crate) enum Event {
    /// A deadline may have passed.
    Timeout,
    /// A link with a peer was admitted.
    Connected(PeerId),
    /// The visible entry of a peer changed, appeared or went.
    PeerChanged(PeerId),
    /// A peer opened a channel for calls.
    Opened(Opened),
    /// News of a channel for calls.
    Channel(ChannelId, News),
    /// A request of the host.
    Request(Request),
    /// The node ends.
    Shutdown,
}

impl From<Forwarded> for Event {
    fn from(event: Forwarded) -> Self {
        match event {
            Forwarded::Opened(opened) => Self::Opened(opened),
            Forwarded::Channel(channel, news) => Self::Channel(channel, news),
        }
    }
}

/// A request to links.
#[derive(Clone, Debug)]
pub(crate) enum Action {
    /// Keep a link to this peer.
    Want(PeerId),
    /// No link to this peer is needed any more.
    Unwant(PeerId),
    /// Open a channel.
    Open { link: LinkId, channel: ChannelId },
    /// Append to a channel.
    Write { channel: ChannelId, head: Head, body: Bytes },
    /// End a channel.
    Close { channel: ChannelId, code: CloseCode },
}
