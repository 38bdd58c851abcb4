//! The frames of a channel for calls. It is a stream channel whose first frame is `CALLS`.
//!
//! | kind | from | payload |
//! |---|---|---|
//! | 32 `CALLS` | caller | nothing: calls follow, in place of a subscription |
//! | 33 `CALL` | caller | number, function, time left in ms, key, size of the argument; then its first bytes |
//! | 34 `PART` | both | number (u64), further bytes |
//! | 35 `CANCEL` | caller | number: the call is cancelled |
//! | 36 `ANSWER` | handler | number, whether it is the function's own error, size; then the first bytes |
//! | 37 `REFUSED` | handler | number, code |
//! | 38 `STREAM` | caller | as `CALL`, then what is a stream, and the bytes that the handler may send |
//! | 39 `FLOW` | both | number (u64), bytes of a stream; without any, the end of a streamed argument |
//! | 40 `GRANT` | both | number, bytes of a stream that may be sent in all |
//! | 41 `SPAN` | caller | number, span of the call that follows (TRC-03) |
//! | 42 `OPTIONS` | caller | tail of the key, timeout, whether to queue, kind; then a `CALL` or `STREAM` payload |
//! | 43 `DENIED` | both | number, code: the receiver has lost access, and the call may have run |
//! | 44 `LAYOUTS` | both | function, the layouts of its types at the sender (FUN-25) |

use bytes::{Buf as _, Bytes};
use serde::{Deserialize, Serialize};

use super::Form;
use crate::{
    ids::FunctionId,
    limits,
    trace::SpanContext,
    wire::{self, CloseCode, DecodeError},
};

pub(super) const CALLS: u8 = 32;
pub(super) const CALL: u8 = 33;
pub(super) const PART: u8 = 34;
pub(super) const CANCEL: u8 = 35;
pub(super) const ANSWER: u8 = 36;
pub(super) const REFUSED: u8 = 37;
pub(super) const STREAM: u8 = 38;
pub(super) const FLOW: u8 = 39;
pub(super) const GRANT: u8 = 40;
pub(super) const SPAN: u8 = 41;
pub(super) const OPTIONS: u8 = 42;
pub(super) const DENIED: u8 = 43;
pub(super) const LAYOUTS: u8 = 44;

/// The reserved call number in a `REFUSED` frame that refuses all pending calls of the channel
/// (FUN-13).
pub(super) const ALL_CALLS: u64 = 0;

/// The function that probes call, and that no node serves (FUN-15).
pub(super) const PROBE_FUNCTION: FunctionId =
    FunctionId::from_bytes(*b"mosaik: is this node responding?");

/// The size in bytes of the call number that starts a `PART` or `FLOW` frame.
pub(super) const NUMBER_BYTES: usize = 8;
/// The maximum size in bytes of a message header.
const HEADER_MAX: usize = 80;

/// Returns the maximum payload size of a channel's first frame (WIRE-03).
pub(crate) const fn first_limit(kind: u8) -> Option<u32> {
    if kind == CALLS { Some(0) } else { None }
}

/// Returns the maximum payload size for a frame kind (WIRE-03).
pub(super) const fn limit(kind: u8) -> Option<u32> {
    match kind {
        CALL | ANSWER => Some((HEADER_MAX + limits::CALL_PART) as u32),
        STREAM => Some((HEADER_MAX + 12 + limits::CALL_PART) as u32),
        OPTIONS => Some((HEADER_MAX + 12 + 24 + limits::CALL_PART) as u32),
        PART | FLOW => Some((NUMBER_BYTES + limits::CALL_PART) as u32),
        CANCEL => Some(10),
        REFUSED | DENIED => Some(15),
        GRANT => Some(20),
        SPAN => Some(34),
        LAYOUTS => Some(32 + 3 * limits::LAYOUT_BYTES as u32),
        _ => None,
    }
}

/// The header of a `CALL` frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Call {
    pub(super) number: u64,
    pub(super) function: FunctionId,
    /// Milliseconds that the caller will wait.
    pub(super) left: u32,
    pub(super) key: Option<[u8; 16]>,
    pub(super) size: u32,
    /// The call's tracing span, which is sent in a separate `SPAN` frame.
    #[serde(skip)]
    pub(super) span: Option<SpanContext>,
    /// The call's options. Unless they are the defaults, the call is wrapped in an `OPTIONS` frame.
    #[serde(skip)]
    pub(super) options: Options,
}

/// The parts of a call that the `OPTIONS` frame carries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Options {
    /// The last 16 bytes of the idempotency key.
    pub(super) tail: Option<[u8; 16]>,
    /// The whole timeout of a keyed call in milliseconds.
    pub(super) timeout: u32,
    /// True if the call should wait for a slot, because the caller found all handlers full.
    pub(super) queue: bool,
}

/// The header of a `STREAM` frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Streamed {
    pub(super) call: Call,
    pub(super) form: Form,
    /// The initial credit in bytes for the handler's response stream.
    pub(super) window: u64,
}

/// The header of an `ANSWER` frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Answer {
    pub(super) number: u64,
    /// True if the payload is an application error.
    pub(super) failed: bool,
    pub(super) size: u32,
}

/// A decoded frame of an RPC channel.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Message {
    Call(Call, Bytes),
    Part(u64, Bytes),
    Cancel(u64),
    Answer(Answer, Bytes),
    Refused(u64, CloseCode),
    Denied(u64, CloseCode),
    Stream(Streamed, Bytes),
    Flow(u64, Bytes),
    Grant(u64, u64),
    Span(u64, SpanContext),
}

impl Message {
    pub(super) fn read(kind: u8, mut payload: Bytes) -> Result<Self, DecodeError> {
        let behind = |payload: &Bytes, rest: usize| payload.slice(payload.len() - rest..);
        match kind {
            CALL => {
                let (call, rest) = wire::decode_first(&payload)?;
                Ok(Self::Call(call, behind(&payload, rest.len())))
            }
            ANSWER => {
                let (answer, rest) = wire::decode_first(&payload)?;
                Ok(Self::Answer(answer, behind(&payload, rest.len())))
            }
            STREAM => {
                let (streamed, rest) = wire::decode_first(&payload)?;
                Ok(Self::Stream(streamed, behind(&payload, rest.len())))
            }
            OPTIONS => {
                let ((options, kind), rest): ((Options, u8), _) = wire::decode_first(&payload)?;
                matches!(kind, CALL | STREAM).ok_or(DecodeError)?;
                let mut message = Self::read(kind, behind(&payload, rest.len()))?;
                if let Self::Call(call, _) | Self::Stream(Streamed { call, .. }, _) = &mut message {
                    call.options = options;
                }
                Ok(message)
            }
            FLOW if payload.len() >= NUMBER_BYTES => Ok(Self::Flow(payload.get_u64(), payload)),
            GRANT => wire::decode(&payload).map(|(number, bytes)| Self::Grant(number, bytes)),
            PART if payload.len() > NUMBER_BYTES => Ok(Self::Part(payload.get_u64(), payload)),
            SPAN => wire::decode(&payload).map(|(number, span)| Self::Span(number, span)),
            CANCEL => wire::decode(&payload).map(Self::Cancel),
            REFUSED => wire::decode(&payload).map(|(number, code)| Self::Refused(number, code)),
            DENIED => wire::decode(&payload).map(|(number, code)| Self::Denied(number, code)),
            _ => Err(DecodeError),
        }
    }
}

/// The error returned when the peer violates the protocol.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Violation;
