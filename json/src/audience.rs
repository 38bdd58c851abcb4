//! The peers that may read, write or administer.

use std::{collections::BTreeSet, fmt, slice, sync::Arc};

use mosaik_driver::{
    Datum, OneOrMany,
    functions::{caller, handler::Builder},
};
use mosaik_operator::internal::remote::Administrators;
use mosaik_proto::{
    PeerId, discovery::PeerEntry, internal::validators::applies_all, tickets::TicketValidator,
    time::UnixMillis,
};

/// The peers that may read or write through an [`Api`](crate::Api), or use
/// [`Administration`](crate::Administration), or that a [`Client`](crate::Client::with_members) trusts. The default is nobody.
#[derive(Clone, Default)]
pub struct Audience(Rule);

#[derive(Clone, Default)]
enum Rule {
    #[default]
    Nobody,
    Anybody,
    Peers(Arc<BTreeSet<PeerId>>),
    Ticket(Arc<dyn TicketValidator>),
}

impl Audience {
    /// No peer.
    pub const fn nobody() -> Self {
        Self(Rule::Nobody)
    }

    /// Every peer that the node admits. On a network without a secret or required tickets, that is
    /// anyone who can reach the node.
    pub const fn anybody() -> Self {
        Self(Rule::Anybody)
    }

    /// Only these peers.
    pub fn only<V>(peers: impl OneOrMany<PeerId, V>) -> Self {
        Self(Rule::Peers(Arc::new(peers.into_items().collect())))
    }

    /// Peers with a ticket that `validator` accepts. Their open requests end when the ticket expires
    /// or is revoked.
    pub fn with_ticket(validator: impl TicketValidator) -> Self {
        Self(Rule::Ticket(Arc::new(validator)))
    }

    /// Replaces this audience. Returns false if that may admit a peer that it had excluded by name or
    /// by ticket: the program could mean both audiences or either one.
    pub(crate) fn narrow(&mut self, new: Self) -> bool {
        match (std::mem::replace(self, new).0, &self.0) {
            (Rule::Nobody | Rule::Anybody, _) | (_, Rule::Nobody) => true,
            (Rule::Peers(old), Rule::Peers(new)) => new.is_subset(&old),
            (Rule::Ticket(old), Rule::Ticket(new)) => applies_all(slice::from_ref(new), &[old]),
            _ => false,
        }
    }

    pub(crate) const fn is_nobody(&self) -> bool {
        matches!(self.0, Rule::Nobody)
    }

    pub(crate) const fn is_anybody(&self) -> bool {
        matches!(self.0, Rule::Anybody)
    }

    /// Checks a peer's record as the functions do at this time.
    pub(crate) fn includes_at(&self, peer: &PeerEntry, now: UnixMillis) -> bool {
        match &self.0 {
            Rule::Ticket(validator) => {
                peer.validate_tickets(slice::from_ref(validator), now).is_ok()
            }
            Rule::Nobody | Rule::Anybody | Rule::Peers(_) => self.includes(peer),
        }
    }

    pub(crate) fn validator(&self) -> Option<&dyn TicketValidator> {
        match &self.0 {
            Rule::Ticket(validator) => Some(&**validator),
            Rule::Nobody | Rule::Anybody | Rule::Peers(_) => None,
        }
    }

    /// Returns `None` for nobody, and for anybody, who must not administer a node.
    pub(crate) fn administrators(&self) -> Option<Administrators> {
        match self.0.clone() {
            Rule::Nobody | Rule::Anybody => None,
            Rule::Peers(peers) => Some(Administrators::Peers(peers)),
            Rule::Ticket(validator) => Some(Administrators::Ticket(validator)),
        }
    }

    pub(crate) fn restrict<'a, Req: Datum, Res: Datum, E: Datum>(
        &self,
        handler: Builder<'a, Req, Res, E>,
    ) -> Builder<'a, Req, Res, E> {
        match self.0.clone() {
            Rule::Nobody => handler.require(|_| false),
            Rule::Anybody => handler,
            Rule::Peers(peers) => handler.require(move |peer| peers.contains(&peer.id())),
            Rule::Ticket(validator) => handler.require_ticket(validator),
        }
    }

    pub(crate) fn restrict_caller<'a, Req: Datum, Res: Datum, E: Datum>(
        &self,
        caller: caller::Builder<'a, Req, Res, E>,
    ) -> caller::Builder<'a, Req, Res, E> {
        match self.0.clone() {
            Rule::Nobody => caller.require(|_| false),
            Rule::Anybody => caller,
            Rule::Peers(peers) => caller.require(move |peer| peers.contains(&peer.id())),
            Rule::Ticket(validator) => caller.require_ticket(validator),
        }
    }

    /// Checks a peer's record once, as for a listing. Access to a function is checked
    /// by the handlers and callers.
    #[doc(hidden)]
    pub fn includes(&self, peer: &PeerEntry) -> bool {
        match &self.0 {
            Rule::Nobody => false,
            Rule::Anybody => true,
            Rule::Peers(peers) => peers.contains(&peer.id()),
            Rule::Ticket(validator) => {
                peer.validate_ticket(&**validator).is_ok_and(|until| !until.is_expired())
            }
        }
    }
}

impl fmt::Debug for Audience {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Rule::Nobody => f.write_str("Nobody"),
            Rule::Anybody => f.write_str("Anybody"),
            Rule::Peers(peers) => f.debug_tuple("Only").field(peers).finish(),
            Rule::Ticket(_) => f.write_str("WithTicket"),
        }
    }
}
