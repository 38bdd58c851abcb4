//! Errors of discovery.

use mosaik_proto::discovery::{CommandError, EntryError};

/// The error of a discovery operation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The peer did not respond in time, or the connection was refused. Nothing changed, and the
    /// call can be retried.
    #[error(
        "the peer could not be reached in time, or the connection was refused because of a secret \
         or ticket; the log and `network.why` report refusals"
    )]
    Unreachable,
    /// The connection was lost during the exchange. Some entries may have been merged, and the call
    /// can be retried.
    #[error(
        "the connection to the peer was lost during the catalog exchange; the call can be retried"
    )]
    LinkLost,
    /// The network is shutting down or has shut down.
    #[error("the network has shut down")]
    ShuttingDown,
    /// Too many requests are pending. Nothing changed, and the call can be retried later.
    #[error("too many discovery requests are pending; retry later")]
    Busy,
    /// The change would exceed a size limit of the node's entry. Nothing changed.
    #[error(transparent)]
    Entry(#[from] EntryError),
}

impl From<CommandError> for Error {
    fn from(error: CommandError) -> Self {
        match error {
            CommandError::Unreachable => Self::Unreachable,
            CommandError::LinkLost => Self::LinkLost,
            CommandError::ShuttingDown => Self::ShuttingDown,
            CommandError::Busy => Self::Busy,
        }
    }
}
