//! Distributed tracing of items, calls and commands (feature `otel`). See `docs/guides/traces.md`.
//!
//! Without the feature, the same types exist as zero-sized no-ops, so callers need no `cfg`.

#[cfg(not(feature = "otel"))]
mod disabled;
#[cfg(feature = "otel")]
mod otel;

#[cfg(not(feature = "otel"))]
pub(crate) use self::disabled::{Entered, Span, Tracer};
#[cfg(feature = "otel")]
pub(crate) use self::otel::{Entered, Span, Tracer};

/// True if the `otel` feature is enabled.
pub(crate) const ENABLED: bool = cfg!(feature = "otel");

/// The kind of operation that a span covers.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Operation {
    /// A consumer receives an item.
    Receive,
    /// A worker processes a job.
    Process,
    /// A caller waits for an RPC response.
    Call,
    /// A handler runs an RPC function.
    Serve,
    /// A caller waits for the outcome of commands.
    Execute,
    /// A state machine applies a command.
    Apply,
}
