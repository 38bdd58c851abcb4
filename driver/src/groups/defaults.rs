//! The settings that all groups of a node share.

use std::time::Duration;

use mosaik_proto::groups::ConsensusConfig;

/// The settings of all groups and Raft collections of a node, for
/// [`NetworkBuilder::with_groups`](crate::NetworkBuilder::with_groups).
///
/// # Examples
/// ```no_run
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// use std::time::Duration;
///
/// use mosaik::{Network, groups};
///
/// let slow = groups::ConsensusConfig::builder().with_election_timeout(Duration::from_secs(5)).build()?;
/// let groups = groups::Config::builder().with_consensus_config(slow);
/// let network = Network::builder("my-app").with_groups(groups).build().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct Config {
    pub(crate) timing: ConsensusConfig,
    pub(crate) handshake_timeout: Option<Duration>,
}

impl Config {
    /// Returns the default settings.
    pub fn builder() -> Self {
        Self::default()
    }

    /// Sets the timing of collections, and of groups that do not
    /// [set their own](super::GroupBuilder::with_consensus_config).
    pub const fn with_consensus_config(mut self, timing: ConsensusConfig) -> Self {
        self.timing = timing;
        self
    }

    /// Sets the timeout for the handshake of a connection to another member, from 100 ms to 60 s.
    /// Default: 5 s.
    ///
    /// Two nodes have one connection for everything, so this overrides
    /// [`LinkLimits::handshake_timeout`](mosaik_proto::links::LinkLimits::handshake_timeout).
    pub const fn with_handshake_timeout(mut self, timeout: Duration) -> Self {
        self.handshake_timeout = Some(timeout);
        self
    }
}
