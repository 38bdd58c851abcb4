//! The admission policy, which decides which peers may connect to this node.

use alloc::{collections::BTreeSet, sync::Arc, vec::Vec};
use core::fmt;

use super::Secrets;
use crate::{
    authorization::{Predicate, Requirements},
    discovery::{PeerEntry, PeerInfo},
    ids::{NetworkId, PeerId},
    tickets::TicketValidator,
};

/// The admission policy of a node: network secrets, a deny list, a predicate on the peer's record,
/// and required tickets.
///
/// The policy applies to the authenticated key of incoming and outgoing connections, before
/// anything except the hello is parsed. The deny list and the secrets apply even before the hello.
/// The policy can be changed at run time.
#[derive(Clone, Default)]
pub struct Policy {
    secrets: Option<Secrets>,
    /// True if the secrets are those of the user's runtime directories.
    is_private: bool,
    denied: BTreeSet<PeerId>,
    test: Option<Predicate>,
    validators: Vec<Arc<dyn TicketValidator>>,
}

impl Policy {
    /// Creates a policy that admits every peer.
    #[must_use]
    pub fn everybody() -> Self {
        Self::default()
    }

    /// Admits only peers that prove one of these secrets, which replace any previous ones.
    ///
    /// Pass the policy to the node before its first connection. The proof is only as strong as the
    /// channel binding that the transport reports with each connection.
    pub fn require_secret(&mut self, secrets: Secrets) {
        self.secrets = Some(secrets);
        self.is_private = false;
    }

    /// Like [`require_secret`](Self::require_secret), for secrets that the driver reads again for each
    /// new connection (LINK-50). A change of them revokes nothing.
    #[doc(hidden)]
    pub fn require_host_secrets(&mut self, secrets: Secrets) {
        self.secrets = Some(secrets);
        self.is_private = true;
    }

    /// Returns true if the node has no secret of its own, and admits only its user's processes.
    #[doc(hidden)]
    #[must_use]
    pub const fn is_private(&self) -> bool {
        self.is_private
    }

    /// Returns true if the policy has a predicate.
    #[doc(hidden)]
    #[must_use]
    pub const fn has_predicate(&self) -> bool {
        self.test.is_some()
    }

    /// Returns the network secrets, or `None` if peers need none.
    #[must_use]
    pub const fn secrets(&self) -> Option<&Secrets> {
        self.secrets.as_ref()
    }

    /// Returns true if peers need neither a secret nor a ticket.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.secrets.is_none() && self.validators.is_empty()
    }

    /// Returns the ids under which a node announces itself and searches in public discovery
    /// sources, such as mDNS and the DHT: one for each secret, or else the network id (LINK-24).
    #[must_use]
    pub fn discovery_ids(&self, network: &NetworkId) -> BTreeSet<NetworkId> {
        let derived = self.secrets.as_ref().map(|it| it.discovery_ids(network).collect());
        derived.unwrap_or_else(|| [*network].into())
    }

    /// Returns the deny list: the peers that are never admitted.
    pub fn denied(&mut self) -> &mut BTreeSet<PeerId> {
        &mut self.denied
    }

    /// Admits only peers whose record passes `test`, replacing any previous predicate. It runs in
    /// the event loop, when a record changes and once a second.
    pub fn require(&mut self, test: impl Fn(&PeerEntry) -> bool + Send + Sync + 'static) {
        self.test = Some(Predicate::new(move |peer| test(peer)));
    }

    /// Requires a ticket that `validator` accepts. If this is called several times, all validators
    /// must pass.
    pub fn require_ticket(&mut self, validator: impl TicketValidator) {
        self.validators.push(Arc::new(validator));
    }

    /// Removes all ticket requirements.
    #[doc(hidden)]
    pub fn forget_tickets(&mut self) {
        self.validators.clear();
    }

    /// Returns the validators for the tickets that a peer must present.
    #[must_use]
    pub fn validators(&self) -> &[Arc<dyn TicketValidator>] {
        &self.validators
    }

    /// True unless the peer is on the deny list.
    #[doc(hidden)]
    #[must_use]
    pub fn may_try(&self, peer: &PeerId) -> bool {
        !self.denied.contains(peer)
    }

    /// Returns true if the peer passes the deny list and the predicate. Tickets are not checked.
    #[must_use]
    pub fn admits(&self, entry: &PeerEntry) -> bool {
        let peer = PeerInfo::new(entry.as_authorized().clone(), None);
        self.may_try(&entry.id())
            && self.may_try(&peer.id())
            && self.requirements().predicate.accepts(&peer)
    }

    pub(super) fn requirements(&self) -> Requirements<'_> {
        static EVERYBODY: Predicate = Predicate::everybody();
        let predicate = self.test.as_ref().unwrap_or(&EVERYBODY);
        Requirements { predicate, validators: &self.validators }
    }
}

impl fmt::Debug for Policy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Policy")
            .field("secrets", &self.secrets.as_ref().map_or(0, Secrets::count))
            .field("denied", &self.denied.len())
            .field("test", &self.test.is_some())
            .field("validators", &self.validators.len())
            .finish()
    }
}
