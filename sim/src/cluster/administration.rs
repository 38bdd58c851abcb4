//! Remote administration: the servers offer it, and the clients have its ticket.

use bytes::Bytes;
use mosaik_driver::Network;
use mosaik_json::{Administration, Audience};
use mosaik_proto::{
    discovery::PeerEntry,
    ids::{TicketClass, UniqueId},
    tickets::{Expiration, InvalidTicket, Ticket, TicketValidator},
};

use super::role::Role;
use crate::executor::Host;

/// Accepts every ticket of its class. Signatures would only cost processor time.
struct AdministratorTickets;

impl TicketValidator for AdministratorTickets {
    fn class(&self) -> TicketClass {
        TicketClass::from("simulated administrator")
    }

    fn signature(&self) -> UniqueId {
        self.class()
    }

    fn validate(&self, _: &[u8], _: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        Ok(Expiration::Never)
    }
}

/// Gives a process that has just started its part.
pub(super) fn start(host: &Host, network: &Network, role: Role) {
    match role {
        Role::Server => {
            let served =
                Administration::serve(network, Audience::with_ticket(AdministratorTickets));
            let served = served.expect("a new node has room for a function");
            host.spawn(async move {
                let _served = served;
                std::future::pending::<()>().await;
            });
        }
        Role::Client => {
            let ticket = Ticket::new(AdministratorTickets.class(), Bytes::from_static(b"admin"));
            network.discovery().add_ticket(ticket).expect("a new node has room for a ticket");
        }
        Role::Outsider => {}
    }
}
