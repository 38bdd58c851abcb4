//! Errors of handlers and of calls, and whether the function may have run.

use std::{error::Error, fmt};

use mosaik_proto::{
    discovery::EntryError,
    functions::Failure,
    refusals::{By, Refusal},
    wire::CloseCode,
};

type Cause = Box<dyn Error + Send + Sync>;

/// Why a handler refused or aborted a call. If several refused, the reason of the last one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Rejection {
    /// The code that the handler gave.
    pub error_code: CloseCode,
    may_have_run: bool,
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let refusal = Refusal { by: By::Them, code: self.error_code };
        write!(f, "{refusal}")
    }
}

/// Why a call has no result.
pub enum CallError<E> {
    /// The function returned this error of its own.
    Application(E),
    /// A handler had the call and did not answer in time. It may have run.
    Timeout,
    /// Nobody served the function in time. It did not run.
    Unavailable,
    /// Every handler refused, and it did not run. Or it began and has no response: it panicked, an upload broke off, a
    /// keyed call was stopped, or its response is [no longer cached](Self::already_executed).
    /// [`may_have_run`](Self::may_have_run) tells these apart.
    Rejected(Rejection),
    /// The handler was lost, an upload could not be sent, or this node ended, before the answer came. It may have run.
    Transport(Cause),
    /// The argument has no encoding, or is above [`CALL_BYTES`](mosaik_proto::limits::CALL_BYTES). It did not run.
    Encode(Cause),
    /// The answer is not of the expected type. **It ran.**
    Decode(Cause),
}

impl<E> CallError<E> {
    /// True if the function may have run, or ran. Then look at its effects before you call again.
    #[must_use]
    pub const fn may_have_run(&self) -> bool {
        match self {
            Self::Application(_) | Self::Timeout | Self::Transport(_) | Self::Decode(_) => true,
            Self::Rejected(why) => why.may_have_run,
            Self::Unavailable | Self::Encode(_) => false,
        }
    }

    /// True if an earlier [`call_once`](super::Caller::call_once) with this key ran, and its response is no longer cached.
    #[must_use]
    pub const fn already_executed(&self) -> bool {
        let code = CloseCode::FUNCTION_ALREADY_EXECUTED.code();
        matches!(self, Self::Rejected(why) if why.error_code.code() == code)
    }
}

/// The handler that had the call is gone.
#[derive(Debug, thiserror::Error)]
#[error("the handler was lost before it answered; the function may have run")]
struct HandlerLost;

impl<E> From<Failure> for CallError<E> {
    fn from(failure: Failure) -> Self {
        let rejected =
            |error_code, may_have_run| Self::Rejected(Rejection { error_code, may_have_run });
        match failure {
            Failure::Unavailable => Self::Unavailable,
            Failure::Rejected(code) => rejected(code, code == CloseCode::FUNCTION_FAILED),
            Failure::Aborted(code) => rejected(code, true),
            Failure::Timeout => Self::Timeout,
            Failure::Busy => rejected(CloseCode::BUSY, false),
            _ => Self::Transport(Box::new(HandlerLost)),
        }
    }
}

impl<E: fmt::Debug> fmt::Display for CallError<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Application(error) => write!(f, "the function returned an error: {error:?}"),
            Self::Timeout => f.write_str(
                "a handler had the call and did not answer in time; the function may have run",
            ),
            Self::Unavailable => f.write_str(
                "nobody served the function in time, so it did not run; `when().available()` waits \
                 for a handler, and a handler on this node needs a caller with `with_own(true)`",
            ),
            Self::Rejected(reason) if reason.may_have_run && !self.already_executed() => {
                write!(f, "the call has no result, but the function may have run: {reason}")
            }
            Self::Rejected(reason) => write!(f, "the call has no result: {reason}"),
            Self::Transport(error) => write!(f, "{error}"),
            Self::Encode(error) => write!(f, "the argument cannot be sent: {error}"),
            Self::Decode(error) => {
                write!(f, "the function ran, but its answer is of another type: {error}")
            }
        }
    }
}

impl<E: fmt::Debug> fmt::Debug for CallError<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Application(error) => f.debug_tuple("Application").field(error).finish(),
            Self::Timeout => f.write_str("Timeout"),
            Self::Unavailable => f.write_str("Unavailable"),
            Self::Rejected(reason) => f.debug_tuple("Rejected").field(reason).finish(),
            Self::Transport(error) => f.debug_tuple("Transport").field(error).finish(),
            Self::Encode(error) => f.debug_tuple("Encode").field(error).finish(),
            Self::Decode(error) => f.debug_tuple("Decode").field(error).finish(),
        }
    }
}

impl<E: fmt::Debug> Error for CallError<E> {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        match self {
            Self::Transport(error) | Self::Encode(error) | Self::Decode(error) => Some(&**error),
            _ => None,
        }
    }
}

/// Why a function is not served.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BuilderError {
    /// This node serves the function already. That handler stays as it is.
    #[error(
        "this node serves the function already; drop that handler first, or name the function (`with_function_id`)"
    )]
    AlreadyExists,
    /// This node's entry has no room to advertise another function, so no caller would find it.
    #[error(
        "the function cannot be advertised, so it is not served: {0}; serve fewer functions on this node"
    )]
    NotAdvertised(EntryError),
}
