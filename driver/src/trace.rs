//! Traces that cross nodes (feature `otel`): the spans of items, calls and commands. See `docs/traces.md`.
//!
//! Without the feature the same names stand for types without content and functions without code, so those who use them
//! need no conditions.

#[cfg(not(feature = "otel"))]
mod disabled;
#[cfg(feature = "otel")]
mod otel;

#[cfg(not(feature = "otel"))]
pub(crate) use self::disabled::{Entered, Span, Tracer};
#[cfg(feature = "otel")]
pub(crate) use self::otel::{Entered, Span, Tracer};

/// True if this build traces.
pub(crate) const ENABLED: bool = cfg!(feature = "otel");

/// The work that a span stands for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Operation {
    /// A consumer takes an item.
    Receive,
    /// A worker holds a job.
    Process,
    /// A caller waits for an answer.
    Call,
    /// A function runs.
    Serve,
    /// A caller waits for the outcome of commands.
    Execute,
    /// A state machine applies a command.
    Apply,
}
