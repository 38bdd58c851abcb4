//! What the event loop and the workers that have no replica share during a shutdown (JSON-82).

use mosaik_proto::time::Instant;

/// The workers of a node whose queues are on other nodes.
#[derive(Debug, Default)]
pub(crate) struct RemoteWorkers {
    /// The number of their tasks that still run.
    pub(crate) tasks: usize,
    /// When running jobs are told to stop. It is `None` until the shutdown begins.
    pub(crate) cancel_at: Option<Instant>,
    /// When they are returned to their queues. It is `None` until the shutdown begins.
    pub(crate) release_at: Option<Instant>,
}
