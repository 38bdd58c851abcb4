//! What the driver says about its commands, beyond [`Input::Execute`](super::Input::Execute).

use alloc::vec::Vec;

use crate::{groups::commands::hold::Hold, time::Instant, trace::Spans};

/// An input about local commands, which a driver may omit.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CommandInput {
    /// Attaches tracing spans to local commands (TRC-04). Report this before their
    /// [`Input::Execute`](super::Input::Execute).
    Spans {
        /// The spans, keyed by the driver's command sequence numbers.
        spans: Spans,
    },
    /// Gives local commands earlier deadlines than `command_timeout`, after which no leader appends
    /// them (GRP-159). Report this just before their [`Input::Execute`](super::Input::Execute).
    Deadlines {
        /// The driver's sequence number of each command, and its deadline.
        deadlines: Vec<(u64, Instant)>,
    },
    /// The caller of a local command has left, so its deadline is now (GRP-159). Report this after
    /// its [`Input::Execute`](super::Input::Execute).
    Abandoned {
        /// The driver's sequence number of the command.
        command: u64,
    },
    /// The caller of local commands has stopped waiting, so they wait for no leader and are not sent
    /// again (GRP-199). This may precede their [`Input::Execute`](super::Input::Execute).
    Dropped {
        /// The driver's sequence numbers of the commands.
        commands: Vec<u64>,
    },
    /// Holds, revises or releases local commands (COL-55).
    #[doc(hidden)]
    Hold(Hold),
}
