//! Errors of handlers and of calls, and whether the function may have run.

use std::{error::Error, fmt};

use mosaik_proto::{
    Digest,
    discovery::EntryError,
    functions::Failure,
    refusals::{By, Refusal},
    wire::CloseCode,
};

use super::differences;

type Cause = Box<dyn Error + Send + Sync>;

/// Why a call was refused or aborted. If several handlers refused, the reason of the last one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Rejection {
    /// The code with which the call or the connection was refused.
    pub error_code: CloseCode,
    by: By,
    may_have_run: bool,
    /// The hash of the difference, if the types are the reason.
    difference: Option<Digest>,
}

impl Rejection {
    /// Returns true if the caller has refused the handler, and not the other way round.
    #[doc(hidden)]
    #[must_use]
    pub const fn is_by_caller(&self) -> bool {
        matches!(self.by, By::Us)
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let refusal = Refusal { by: self.by, code: self.error_code };
        match self.difference.and_then(differences::find) {
            Some(difference) => write!(f, "the function did not run, because of an {difference}")?,
            None => write!(f, "{refusal}")?,
        }
        refusal.remedy().map_or(Ok(()), |remedy| write!(f, "; {remedy}"))
    }
}

/// The error returned when a call fails.
#[derive(derive_more::Debug)]
pub enum CallError<E> {
    /// The function returned this application error.
    Application(E),
    /// A handler received the call but did not respond in time. The function may have run.
    Timeout,
    /// No handler was available before the timeout. The function did not run.
    Unavailable,
    /// Every handler rejected the call, or a refused secret or ticket kept this node from them until
    /// the timeout, and the function did not run. Or it started and has no
    /// response: it panicked, one side lost access, an upload was aborted, a keyed call was stopped, or its response is
    /// [no longer cached](Self::already_executed). [`may_have_run`](Self::may_have_run)
    /// distinguishes these cases.
    // `unwrap` and `main` print this, and a close code alone explains nothing.
    #[debug("Rejected({_0})")]
    Rejected(Rejection),
    /// The handler stopped or disconnected, an upload could not be sent, or this node shut down before the
    /// response arrived. The function may have run.
    Transport(Cause),
    /// The request could not be encoded, or exceeds
    /// [`CALL_BYTES`](mosaik_proto::limits::CALL_BYTES). The function did not run.
    Encode(Cause),
    /// The response could not be decoded. **The function ran.**
    Decode(Cause),
}

impl<E> CallError<E> {
    /// Returns `true` if the function ran or may have run. Check its effects before retrying.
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

/// The error for a handler that disconnected while it had the call.
#[derive(Debug, thiserror::Error)]
#[error(
    "the handler has stopped, or the connection to it was lost, before it responded; the function \
     may have run, so check its effects before retrying, or declare it idempotent"
)]
struct HandlerLost;

impl<E> From<Failure> for CallError<E> {
    fn from(failure: Failure) -> Self {
        let rejected = |Refusal { by, code }, may_have_run, difference| {
            Self::Rejected(Rejection { error_code: code, by, may_have_run, difference })
        };
        let theirs = |code| Refusal { by: By::Them, code };
        match failure {
            Failure::Unavailable => Self::Unavailable,
            Failure::Rejected(code) => {
                rejected(theirs(code), code == CloseCode::FUNCTION_FAILED, None)
            }
            Failure::NotAdmitted(refusal) => rejected(refusal, false, None),
            Failure::Denied(refusal) => rejected(refusal, true, None),
            Failure::OtherType(difference) => {
                rejected(theirs(CloseCode::FUNCTION_OTHER_TYPE), false, Some(difference))
            }
            Failure::Aborted(code) => rejected(theirs(code), true, None),
            Failure::Timeout => Self::Timeout,
            Failure::Busy => rejected(theirs(CloseCode::BUSY), false, None),
            _ => Self::Transport(Box::new(HandlerLost)),
        }
    }
}

impl<E: fmt::Debug> fmt::Display for CallError<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Application(error) => write!(f, "the function returned an error: {error:?}"),
            Self::Timeout => f.write_str(
                "the call timed out waiting for the handler's response; the function may have run",
            ),
            Self::Unavailable => f.write_str(
                "no handler was available before the timeout, so the function did not run; start \
                 one, or ask `mosaik why NAME` or `network.why(name)` why none is found. A handler \
                 on this node is used only with `with_own(true)`",
            ),
            Self::Rejected(reason) if reason.may_have_run && !self.already_executed() => {
                write!(f, "the call failed, but the function may have run: {reason}")
            }
            Self::Rejected(reason) => write!(f, "the call was rejected: {reason}"),
            Self::Transport(error) => write!(f, "{error}"),
            Self::Encode(error) => {
                write!(f, "the request cannot be sent, so the function did not run: {error}")
            }
            Self::Decode(error) => {
                write!(
                    f,
                    "the function ran, but its response could not be decoded as the expected type: \
                 {error}"
                )
            }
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

/// The error returned when a handler cannot be started.
#[derive(Clone, Copy, derive_more::Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BuilderError {
    /// This node already serves the function. The existing handler is unchanged.
    #[error(
        "this node already serves the function; drop the existing handler first, or choose a \
         different id with `with_function_id`"
    )]
    AlreadyExists,
    /// This node's entry has no room to advertise another function, so no caller would find it.
    #[error(
        "the function cannot be advertised, so it is not served: {0}; serve fewer functions on this node"
    )]
    NotAdvertised(EntryError),
    /// The function has no id, and its request and response consist of primitives and types of `std` or
    /// `bytes`. It would share its calls with every unrelated function of those types.
    // `unwrap` and `main` print the `Debug` form, so that has the remedy too.
    #[debug("Unnamed({self})")]
    #[error(
        "the function `{request} -> {response}` needs a name, because any other function of these \
         types would get its calls; add `with_function_id(\"{request}{response}\")` to keep the id \
         that running nodes use, or in a new program a name that says what it does, on its handlers \
         and callers"
    )]
    #[non_exhaustive]
    Unnamed {
        /// The name of the request type.
        request: &'static str,
        /// The name of the response type.
        response: &'static str,
    },
}
