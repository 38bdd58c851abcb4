//! The codes that say why a channel or connection was closed.

use core::fmt;

use serde::{Deserialize, Serialize};

use crate::tickets::Refusal;

/// A close code: sent as the QUIC application error of a connection, or as the reset/stop code of
/// a channel. Compared by number.
#[derive(
    Clone, Copy, derive_more::Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[debug("{self}")]
#[derive(derive_more::From)]
pub struct CloseCode(u32);

macro_rules! codes {
    ($($(#[$doc:meta])* $name:ident = $code:literal;)*) => {
        impl CloseCode {
            $($(#[$doc])* pub const $name: Self = Self($code);)*

            /// Returns the name of the code, if this version knows it.
            #[must_use]
            pub const fn name(self) -> Option<&'static str> {
                match self.0 {
                    $($code => Some(stringify!($name)),)*
                    _ => None,
                }
            }
        }
    };
}

codes! {
    /// The two sides use different protocol versions, or one runs a release before 0.2.0.
    VERSION_MISMATCH = 100;
    /// The two ends belong to different networks.
    DIFFERENT_NETWORK = 101;
    /// The application cancelled the operation, or the node shut down without waiting.
    CANCELLED = 102;
    /// The transport failed or the process died.
    UNEXPECTED = 103;
    /// Both sides dialled each other, and the other connection is kept.
    DUPLICATE = 104;
    /// A newer connection to the same peer replaced this one.
    REPLACED = 105;
    /// A limit on connections, channels or pending handshakes was reached. Try again later.
    BUSY = 106;
    /// The connection is no longer needed.
    IDLE = 107;
    /// The peer did not complete the handshake in time.
    TIMEOUT = 108;
    /// The connection is migrating to another path between the same two processes.
    MOVED = 109;
    /// The exchange completed successfully.
    SUCCESS = 200;
    /// The node or the stream shut down gracefully.
    GRACEFUL_SHUTDOWN = 204;
    /// The peer sent something that the protocol does not allow.
    PROTOCOL_VIOLATION = 400;
    /// The peer is not known here.
    UNKNOWN_PEER = 401;
    /// The peer is not admitted to this node.
    NOT_ADMITTED = 403;
    /// This node has a network secret, and the peer has none.
    SECRET_REQUIRED = 410;
    /// The two nodes have no network secret in common.
    SECRET_MISMATCH = 411;
    /// The peer has a network secret, and this node has none.
    SECRET_UNEXPECTED = 412;
    /// The predicate or the tickets of a stream refused the peer, or a ticket expired.
    STREAM_NOT_ALLOWED = 10403;
    /// No such stream is produced here.
    STREAM_NOT_FOUND = 10404;
    /// The consumer's item type would read the producer's items as different values.
    STREAM_OTHER_TYPE = 10415;
    /// The consumer's window stayed full for longer than the producer's `lag_timeout`.
    STREAM_TOO_SLOW = 10413;
    /// The producer has reached its maximum number of consumers or consumer groups.
    STREAM_NO_CAPACITY = 10509;
    /// The predicate or the tickets of a function refused the caller.
    FUNCTION_NOT_ALLOWED = 11403;
    /// The function is not, or no longer, served on this node.
    FUNCTION_NOT_FOUND = 11404;
    /// One side expects a stream as the argument or response where the other expects a single
    /// value.
    FUNCTION_OTHER_FORM = 11406;
    /// A keyed call exceeded its run time limit and was stopped.
    FUNCTION_TIMED_OUT = 11408;
    /// A call with this key was already executed, and its response is no longer cached.
    FUNCTION_ALREADY_EXECUTED = 11409;
    /// The function's handler was stopped while the call was running.
    FUNCTION_STOPPED = 11410;
    /// One side would read the other's request, response or error as a different value.
    FUNCTION_OTHER_TYPE = 11415;
    /// The function panicked, or its result cannot be encoded.
    FUNCTION_FAILED = 11500;
    /// The argument cannot be decoded as the function's argument type.
    FUNCTION_BAD_ARGUMENT = 11400;
    /// The handler's node is shutting down and accepts no new calls.
    FUNCTION_DRAINING = 11503;
    /// The node has no memory left for a new idempotency key.
    FUNCTION_NO_KEY_ROOM = 11507;
    /// The handler has reached its limit of concurrent calls.
    FUNCTION_NO_CAPACITY = 11509;
    /// The predicate or the tickets of a group refused the peer, or a ticket expired.
    GROUP_NOT_ALLOWED = 30403;
    /// This node is not in the group, or the peer's proof of the key is invalid. The two are
    /// deliberately indistinguishable.
    GROUP_NOT_FOUND = 30404;
    /// The members of an eventual collection, or the commands of a group's members, have incompatible
    /// types.
    GROUP_OTHER_TYPE = 30406;
    /// A delta of an eventual collection exceeds the receiver's limits.
    GROUP_TOO_LARGE = 30413;
    /// A member did not respond in time, or does not read what is sent to it.
    GROUP_TIMEOUT = 30408;
    /// A newer channel already carries the bond between these two members.
    GROUP_ALREADY_BONDED = 30429;
}

impl CloseCode {
    /// Returns the numeric code that is sent on the wire.
    #[must_use]
    pub const fn code(self) -> u32 {
        self.0
    }

    /// Returns true if the code says that the two nodes share no network secret.
    pub(crate) const fn is_about_secret(self) -> bool {
        matches!(self, Self::SECRET_REQUIRED | Self::SECRET_MISMATCH | Self::SECRET_UNEXPECTED)
    }

    /// Returns true if the code says that the layouts of two types misread each other.
    pub(crate) const fn is_about_layout(self) -> bool {
        matches!(self, Self::STREAM_OTHER_TYPE | Self::FUNCTION_OTHER_TYPE)
    }

    /// Returns true if the code says that one side is not authorized by the other.
    pub(crate) const fn denies_access(self) -> bool {
        self.is_about_secret()
            || Refusal::of(self).is_some()
            || matches!(self, Self::NOT_ADMITTED | Self::FUNCTION_NOT_ALLOWED)
            || matches!(self, Self::STREAM_NOT_ALLOWED | Self::GROUP_NOT_ALLOWED)
    }
}

impl From<CloseCode> for u32 {
    fn from(code: CloseCode) -> Self {
        code.0
    }
}

impl fmt::Display for CloseCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name() {
            Some(name) => write!(f, "{} ({})", self.0, name),
            None => match Refusal::of(*self) {
                Some(refusal) => write!(f, "{} (TICKET: {})", self.0, refusal.label()),
                None => write!(f, "{}", self.0),
            },
        }
    }
}
