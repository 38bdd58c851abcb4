//! The configuration of discovery.

use std::time::Duration;

use mosaik_proto::{
    discovery::{Config, EndpointAddr},
    ids::Tag,
};

use crate::shared::{one_or_many::OneOrMany, tag_names};

/// An invalid discovery setting. The node was not started.
#[derive(Clone, Copy, Debug, PartialEq, thiserror::Error)]
pub enum ConfigError {
    /// The named duration is zero but must be positive.
    #[error("{0} must be greater than zero")]
    Zero(&'static str),
    /// The announce jitter is not between 0 and 1.
    #[error("the announce jitter must be a number from 0 to 1, not {0}")]
    Jitter(f32),
}

/// A builder for the discovery configuration, created by `discovery::Config::builder()`.
#[derive(Clone, Debug)]
pub struct ConfigBuilder {
    pub(crate) core: Config,
    pub(crate) tags: Vec<Tag>,
    pub(crate) events_backlog: usize,
    jitter: f32,
    /// True if the application has set `with_local_discovery` explicitly.
    local_told: bool,
}

impl Default for ConfigBuilder {
    fn default() -> Self {
        Self {
            core: Config::default(),
            tags: Vec::new(),
            events_backlog: 100,
            jitter: 0.5,
            local_told: false,
        }
    }
}

impl ConfigBuilder {
    /// Adds tags to the node's entry.
    #[must_use]
    pub fn with_tags<V>(mut self, tags: impl OneOrMany<Tag, V>) -> Self {
        self.tags.extend(tag_names::declare(tags));
        self
    }

    /// Adds bootstrap peers (seeds), by id or by address. They are dialled at startup and never
    /// forgotten.
    #[must_use]
    pub fn with_bootstrap<V>(mut self, peers: impl OneOrMany<EndpointAddr, V>) -> Self {
        self.core.bootstrap.extend(peers.into_items());
        self
    }

    /// Removes a peer whose entry has not been updated for this long. By default, only the failure
    /// detector removes peers.
    #[must_use]
    pub const fn with_purge_after(mut self, after: Duration) -> Self {
        self.core.purge_after = Some(after);
        self
    }

    /// Signs and announces the node's entry again at this interval. By default, it is announced
    /// only when it changes.
    #[must_use]
    pub const fn with_announce_interval(mut self, interval: Duration) -> Self {
        self.core.announce_interval = Some(interval);
        self
    }

    /// Sets the random variation of the announce interval, as a fraction from 0 to 1. Default: 0.5.
    #[must_use]
    pub const fn with_announce_jitter(mut self, jitter: f32) -> Self {
        self.jitter = jitter;
        self
    }

    /// Rejects entries whose timestamp is further in the future than this. Default: 50 s.
    #[must_use]
    pub const fn with_max_time_drift(mut self, drift: Duration) -> Self {
        self.core.max_time_drift = Some(drift);
        self
    }

    /// Hides peers from the catalog whose round-trip time is known to exceed `rtt`.
    #[must_use]
    pub const fn with_max_rtt(mut self, rtt: Duration) -> Self {
        self.core.max_rtt = Some(rtt);
        self
    }

    /// Sets how many events are buffered for slow receivers, at least 1. Default: 100.
    #[must_use]
    pub const fn with_events_backlog(mut self, events: usize) -> Self {
        self.events_backlog = if events == 0 { 1 } else { events };
        self
    }

    /// Sets whether the node searches for local peers at startup. Otherwise it searches once the
    /// application creates a handle, or after 8 s without peers. A caller counts once it is used.
    /// By default, only a node with a data directory searches at startup.
    #[must_use]
    pub const fn with_local_discovery(mut self, yes: bool) -> Self {
        self.core.local_discovery = yes;
        self.local_told = true;
        self
    }

    /// Enables the search at startup, unless the application has set it explicitly.
    pub(crate) const fn search_at_start(&mut self) {
        self.core.local_discovery |= !self.local_told;
    }

    /// Disables automatic peer search. Only explicitly given peers are dialled.
    #[must_use]
    pub const fn no_auto_bootstrap(mut self) -> Self {
        self.core.no_automatic_bootstrap = true;
        self
    }

    /// Does nothing, because the Mainline DHT is disabled by default. Provided for compatibility.
    #[must_use]
    #[deprecated(
        note = "has no effect: the DHT is off unless you call `with_dht`; remove the call"
    )]
    pub const fn no_dht_bootstrap(self) -> Self {
        self
    }

    pub(crate) fn check(&mut self) -> Result<(), ConfigError> {
        let periods = [
            ("announce_interval", self.core.announce_interval),
            ("purge_after", self.core.purge_after),
        ];
        if let Some((name, _)) = periods.iter().find(|(_, p)| *p == Some(Duration::ZERO)) {
            return Err(ConfigError::Zero(name));
        }
        (0.0..=1.0).contains(&self.jitter).ok_or(ConfigError::Jitter(self.jitter))?;
        self.core.announce_jitter_millionths = (self.jitter * 1_000_000.0) as u32;
        Ok(())
    }
}
