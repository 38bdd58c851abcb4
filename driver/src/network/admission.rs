//! `network.admission()`: the rules that decide which peers may connect to this node.

use std::sync::Arc;

use mosaik_proto::{
    PeerId,
    discovery::PeerEntry,
    links::{LimitsError, LinkLimits, Policy, SecretError},
    tickets::TicketValidator,
};

use super::secrets::{merge, replace, review};
use crate::shared::{
    Shared,
    access_settings::AccessSettings,
    catch_panics::{Guarded, guard},
    one_or_many::OneOrMany,
};

/// The rules that decide which peers may connect to this node. Returned by `network.admission()`.
///
/// The rules apply to incoming and outgoing connections. They are checked against the peer's
/// authenticated key before anything but its hello message is parsed. Changes take effect
/// immediately: a connected peer that no longer qualifies is disconnected with
/// [`NOT_ADMITTED`](mosaik_proto::wire::CloseCode::NOT_ADMITTED). A peer that is not admitted may
/// still be discovered through gossip.
#[derive(Clone, Debug)]
pub struct Admission {
    pub(crate) shared: Arc<Shared>,
}

impl Admission {
    /// Replaces the [network secrets](crate::NetworkBuilder::with_secret) of the running node.
    ///
    /// Connected peers prove their secrets again without reconnecting. A connection whose ends no
    /// longer share a secret is closed after [five seconds](mosaik_proto::limits::SECRET_GRACE).
    /// If the node was open, all its connections close immediately, and peers that have the secret
    /// reconnect. A node that was started without credentials stays on its host.
    ///
    /// The change lasts until the node restarts or its secret file changes.
    ///
    /// # Errors
    /// Returns [`SecretError`] if there is no secret, if one is too weak, a key file or probably a
    /// mistake, or if the change keeps no previous secret. The previous secrets then stay in effect.
    ///
    /// # Examples
    /// ```
    /// # fn rotate(network: &mosaik_driver::Network, old: &str, new: &str) -> Result<(), Box<dyn std::error::Error>> {
    /// network.admission().set_secrets([old, new])?;
    /// // Once every node has both:
    /// network.admission().set_secrets([new])?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn set_secrets(
        &self,
        secrets: impl IntoIterator<Item: AsRef<str>>,
    ) -> Result<(), SecretError> {
        let secrets = merge(secrets.into_iter().map(|it| review(it.as_ref().parse()?)))?;
        replace(&self.shared, &secrets)?;
        let fingerprints = secrets.fingerprints(&self.shared.network).join(",");
        tracing::info!(count = secrets.count(), %fingerprints, "replaced the network secrets");
        Ok(())
    }

    /// Returns true if the node has [strict access](crate::NetworkBuilder::with_strict_access).
    #[must_use]
    pub fn is_strict(&self) -> bool {
        self.shared.access.is_strict
    }

    /// Returns true if the node admits only its user's processes on this host.
    #[doc(hidden)]
    #[must_use]
    pub fn is_private(&self) -> bool {
        self.shared.policy(Policy::is_private)
    }

    /// Adds peers to the deny list. They are never admitted, whatever other rules they satisfy.
    ///
    /// A node with a data directory stores the change, so it outlasts a restart. The file is written
    /// in the background, and at the latest during the shutdown; a crash before that loses the
    /// change. A write that fails is logged and retried. Other nodes forget the list when they stop.
    pub fn deny<V>(&self, peers: impl OneOrMany<PeerId, V>) {
        let peers: Vec<_> = peers.into_items().collect();
        self.shared.set_denied(&peers, true);
    }

    /// Takes peers off the deny list, including the one that [`deny`](Self::deny) has stored.
    ///
    /// A peer that the node's settings deny, as `--deny` does, is admitted only until the node
    /// stops. It is denied again at each start, until it is removed from those settings.
    pub fn forgive<V>(&self, peers: impl OneOrMany<PeerId, V>) {
        let peers: Vec<_> = peers.into_items().collect();
        self.shared.set_denied(&peers, false);
    }

    /// Admits only peers whose entry satisfies this predicate, which replaces the previous one.
    ///
    /// The predicate runs in the event loop whenever an entry changes and once a second, so it must
    /// be fast and must not block. If it panics, the peer is refused.
    pub fn require(&self, test: impl Fn(&PeerEntry) -> bool + Send + Sync + 'static) {
        let guarded = guard(test);
        self.shared.change_policy(|policy| policy.require(guarded));
    }

    /// Admits only peers with a ticket that this validator accepts. If called repeatedly, every
    /// validator must accept.
    ///
    /// The tickets of connected peers are checked immediately and then every second. An expired
    /// ticket closes the connection, unless the peer's entry contains a renewed one.
    pub fn require_ticket(&self, validator: impl TicketValidator) {
        let guarded = Guarded::new(validator, &self.shared);
        self.shared.change_policy(|policy| policy.require_ticket(guarded));
    }

    /// Removes all ticket validators, so that peers no longer need a ticket.
    ///
    /// A node that has left its host on the strength of its validators alone would become open, so
    /// it keeps them and logs an error. So does a [strict](Self::is_strict) node without a secret.
    pub fn forget_tickets(&self) {
        let AccessSettings { is_strict, is_open, .. } = self.shared.access;
        let may_forget = |policy: &Policy| {
            policy.secrets().is_some() || !is_strict && (is_open || policy.has_predicate())
        };
        if !self.shared.policy(may_forget) {
            tracing::error!(
                "the network would become open; keeping the ticket requirements until the node has a secret and `forget_tickets` is called again"
            );
            return;
        }
        self.shared.change_policy(Policy::forget_tickets);
    }

    /// Returns the limits on the connections and other resources that peers can use on this node.
    #[must_use]
    pub fn limits(&self) -> LinkLimits {
        self.shared.limits()
    }

    /// Replaces the limits on the connections and other resources that peers can use on this node.
    /// Lower limits refuse new connections; existing ones stay open.
    ///
    /// # Errors
    /// Returns [`LimitsError`] if the limits are invalid. The previous limits then stay in effect.
    pub fn set_limits(&self, limits: LinkLimits) -> Result<(), LimitsError> {
        limits.check()?;
        self.shared.change_limits(limits);
        Ok(())
    }
}
