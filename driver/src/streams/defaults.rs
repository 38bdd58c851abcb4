//! The settings that all streams of a node share.

use mosaik_proto::streams::Backoff;

/// The settings of all streams of a node, for
/// [`NetworkBuilder::with_streams`](crate::NetworkBuilder::with_streams).
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct Config {
    pub(crate) backoff: Backoff,
}

impl Config {
    /// Returns the default settings.
    pub fn builder() -> Self {
        Self::default()
    }

    /// Sets the backoff for retrying a producer that refused a subscription, for consumers and
    /// workers that do not set their own.
    pub const fn with_backoff(mut self, backoff: Backoff) -> Self {
        self.backoff = backoff;
        self
    }
}
