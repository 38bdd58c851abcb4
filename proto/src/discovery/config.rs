//! The configuration of a node's peer discovery.

use alloc::vec::Vec;
use core::time::Duration;

use super::EndpointAddr;

/// The configuration of the discovery core.
#[derive(Clone, Debug, Default)]
pub struct Config {
    /// Seed peers, which are dialled at startup and retried indefinitely.
    pub bootstrap: Vec<EndpointAddr>,
    /// The interval at which this node's record is re-signed and gossiped. By default that happens
    /// only when it changes.
    pub announce_interval: Option<Duration>,
    /// The uniform jitter of `announce_interval` in both directions, in millionths of the interval.
    pub announce_jitter_millionths: u32,
    /// Purges a peer whose record has not been updated for this long. By default only failure
    /// detection removes peers.
    pub purge_after: Option<Duration>,
    /// Searches for local peers at startup, instead of after being alone for
    /// [`LONELY_AFTER`](crate::limits::LONELY_AFTER).
    pub local_discovery: bool,
    /// Disables the automatic search for peers.
    pub no_automatic_bootstrap: bool,
    /// Records dated further in the future than this are rejected. Defaults to
    /// [`DRIFT_MAX`](crate::limits::DRIFT_MAX).
    pub max_time_drift: Option<Duration>,
    /// Hides peers whose measured round-trip time exceeds this.
    pub max_rtt: Option<Duration>,
}
