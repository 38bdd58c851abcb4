//! The settings that apply to all groups of a node.

use super::{Launch, NetworkBuilder};
use crate::{groups::FoundersArg, network::failure_domain};

impl<L: Launch> NetworkBuilder<L> {
    /// Sets the defaults for all groups and Raft collections of the node.
    pub fn with_groups(mut self, groups: crate::groups::Config) -> Self {
        self.config.groups = groups;
        self
    }

    /// Allows new groups and collections to bootstrap while the [seeds](Self::with_bootstrap), or
    /// other processes of this host, do not answer. Default: `false`.
    ///
    /// If the group already exists on the seeds' side, this creates a second cluster (split brain),
    /// and one of the two becomes read-only when they connect.
    pub fn with_solo_bootstrap(mut self, allowed: bool) -> Self {
        self.config.peer_sources.solo = allowed;
        self
    }

    /// Sets the default founders (initial members) for the groups and collections on this node; see
    /// [`GroupBuilder::with_founders`](crate::groups::GroupBuilder::with_founders). Default: the
    /// number in the environment variable `MOSAIK_FOUNDERS`, if that is set.
    ///
    /// A node that may meet other hosts, but has neither seeds nor a fixed port, starts no group
    /// without founders.
    pub fn with_founders(mut self, founders: impl Into<FoundersArg>) -> Self {
        self.config.founders = founders.into().0;
        self
    }

    /// Requests autopilot, which is the default: groups and Raft collections move their votes without
    /// an operator. See [`without_autopilot`](Self::without_autopilot) for what that covers.
    ///
    /// The call makes one difference. The indexes of a new group start at the time in microseconds,
    /// so that they keep rising even if all copies of its data were lost. On a node that is confined
    /// to its host, a group with your own state machine counts from 1 instead, unless you call this.
    pub fn with_autopilot(mut self) -> Self {
        self.config.member_options.autopilot = true;
        self.config.member_options.begins_with_gap = true;
        self
    }

    /// Stops the automatic moving of votes. Set it on all nodes.
    ///
    /// - A group may have an even number of voters.
    /// - Votes do not spread to members that join later.
    /// - A durable voter that [shuts down](crate::network::Network::shutdown) keeps its vote unless another
    ///   member takes it, so [retire](crate::groups::Admin::retire) a host before you remove it.
    ///
    /// The rules that protect data still hold: durable members take the votes of diskless ones, and
    /// unreachable voters are replaced.
    pub fn without_autopilot(mut self) -> Self {
        self.config.member_options.autopilot = false;
        self
    }

    /// Declares that the network already exists, so that this node never founds it.
    ///
    /// The node then creates no group or Raft collection until it or one of its peers has stored a
    /// write of any group. It still joins those that exist. Meanwhile their status is
    /// [`AwaitingNetwork`](mosaik_proto::groups::Blocked::AwaitingNetwork), without a timeout. If all
    /// data is lost, restore a backup, or call [`recover`](crate::groups::Admin::recover) to start empty.
    ///
    /// Without it, a network whose seeds are all empty is founded again, even if other nodes with data are
    /// unreachable. [`with_env`](Self::with_env) sets it from `MOSAIK_EXISTING`.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let network = mosaik::Network::builder("my-app").with_existing_network().build().await?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias("initial_cluster_state", "join_only"))]
    pub fn with_existing_network(mut self) -> Self {
        self.config.member_options.existing_network = true;
        self
    }

    /// Names the set of hosts that may fail together with this one, such as an availability zone or
    /// a rack. Groups spread their voters over the domains, and need three to survive the loss of any.
    ///
    /// Case and surrounding white space are ignored. An empty name means no domain, which is the
    /// default. A domain is unrelated to a [`Zone`](mosaik_proto::tickets::Zone), which controls access.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let zone = std::env::var("MOSAIK_FAILURE_DOMAIN").unwrap_or_default();
    /// let builder = mosaik::Network::builder("my-app");
    /// let network = builder.with_failure_domain(zone).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias("availability_zone", "rack"))]
    pub fn with_failure_domain(mut self, name: impl AsRef<str>) -> Self {
        self.config.member_options.failure_domain = failure_domain::id(name.as_ref());
        self
    }

    /// Sets the default log storage for groups that do not configure their own, for tests.
    #[cfg(feature = "conformance")]
    pub fn with_stores(
        mut self,
        stores: std::sync::Arc<dyn crate::storage::store_factory::Stores>,
    ) -> Self {
        self.config.stores = Some(stores);
        self
    }

    /// Makes all groups and eventual collections take a snapshot after `after` bytes of log, and
    /// keep `tail` bytes of it. For simulations, which are too short to reach the defaults.
    #[doc(hidden)]
    pub fn with_log_bytes(mut self, after: u64, tail: u64) -> Self {
        self.config.log_bytes = Some((after, tail));
        self
    }
}
