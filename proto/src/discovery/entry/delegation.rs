//! Delegates: guests that connect under a key of their own, and call functions on behalf of another key,
//! their principal (LINK-45). Processes that share a principal do not replace each other's connections.

use alloc::{sync::Arc, vec::Vec};

use super::{Fields, PeerEntry};
use crate::{
    crypto::{SecretKey, Signature},
    ids::{Digest, NetworkId, PeerId, TicketClass},
    tickets::Ticket,
};

const CLASS: TicketClass = Digest::from_bytes(*b"mosaik ticket: acts for this key");
const DOMAIN: &str = "mosaik v1 delegation";

/// The record of a delegate under the id of its principal. Only signing and verifying set it.
#[derive(Clone, Debug, Default)]
pub(in crate::discovery) struct Principal(Option<PeerEntry>);

/// It follows from the signed fields, and a record must equal its unverified form (DISC-05).
impl PartialEq for Principal {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Principal {}

/// Returns the key of a delegate, and the ticket that it presents. Each `slot` gives another key.
///
/// The ticket is public and does not expire, so the key is one that only the principal can compute.
#[must_use]
pub fn delegate(principal: &SecretKey, network: &NetworkId, slot: &[u8]) -> (SecretKey, Ticket) {
    let seed = blake3::derive_key("mosaik delegate 1 key", &[&principal.to_bytes(), slot].concat());
    let key = SecretKey::from_bytes(&seed);
    let signature = principal.sign(DOMAIN, &statement(network, &key.public()));
    let data = [&principal.public().as_bytes()[..], &signature.to_bytes()].concat();
    (key, Ticket::new(CLASS, data.into()))
}

/// Returns the id under which a peer is authorized: that of its principal, or else its own.
#[must_use]
pub fn authorized_id(peer: &PeerEntry) -> PeerId {
    peer.as_authorized().id()
}

impl PeerEntry {
    /// Returns true if the record has a valid delegation.
    pub(crate) fn is_delegate(&self) -> bool {
        self.0.principal.0.is_some()
    }

    /// Returns the record by which connections and calls are authorized. That of a delegate has the id
    /// of its principal.
    pub(crate) fn as_authorized(&self) -> &Self {
        self.0.principal.0.as_ref().unwrap_or(self)
    }

    /// Records the principal, if the first delegation is valid. An invalid one is ignored: the
    /// record stays valid, and is forwarded.
    pub(super) fn verify_delegation(&mut self) {
        let Some(principal) = signer(&self.0).filter(|_| self.is_guest()) else { return };
        let mut fields = Fields { principal: Principal(None), ..Fields::clone(&self.0) };
        fields.address.id = principal;
        Arc::make_mut(&mut self.0).principal = Principal(Some(Self::public(fields)));
    }
}

fn signer(fields: &Fields) -> Option<PeerId> {
    let ticket = fields.tickets.values().find(|ticket| ticket.class == CLASS)?;
    let (principal, signature) = ticket.data.split_first_chunk()?;
    let principal = PeerId::from_bytes(*principal);
    let signature = Signature::from_bytes(signature.try_into().ok()?);
    let statement = statement(&fields.network, &fields.address.id);
    signature.verify(&principal, DOMAIN, &statement).then_some(principal)
}

fn statement(network: &NetworkId, delegate: &PeerId) -> Vec<u8> {
    [*network.as_bytes(), *delegate.as_bytes()].concat()
}
