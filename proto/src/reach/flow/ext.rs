//! The methods of a flow that only the other crates of the workspace need.

use super::Flow;

/// The internal methods of [`Flow`].
pub trait FlowExt {
    /// Tracks a link over TCP, whose connection may be dropped silently (TCP-22). It waits longer,
    /// so that the probes which an idle leader receives count as traffic that has not stopped.
    #[must_use]
    fn over_tcp() -> Self;
}

impl FlowExt for Flow {
    fn over_tcp() -> Self {
        Self { is_over_tcp: true, ..Self::default() }
    }
}
