//! The ticket that `mosaik serve --members claim:NAME=VALUE` requires of members.

use bytes::Bytes;
use mosaik_proto::{
    discovery::PeerEntry,
    ids::{TicketClass, UniqueId},
    tickets::{Expiration, InvalidTicket, Ticket, TicketValidator},
};

/// Accepts every ticket of its class. Only servers take one.
pub(super) struct Membership;

impl Membership {
    pub(super) fn ticket() -> Ticket {
        Ticket::new(Self.class(), Bytes::from_static(b"member"))
    }
}

impl TicketValidator for Membership {
    fn class(&self) -> TicketClass {
        TicketClass::from("simulated membership")
    }

    fn signature(&self) -> UniqueId {
        self.class()
    }

    fn validate(&self, _: &[u8], _: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        Ok(Expiration::Never)
    }
}
