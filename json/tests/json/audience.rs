//! The check of a peer's record against an audience.

use mosaik::{
    UniqueId,
    discovery::PeerEntry,
    json::Audience,
    proto::time::UnixMillis,
    tickets::{Expiration, InvalidTicket, Ticket, TicketValidator},
};

use crate::support::simulate;

const CLASS: &str = "pass";

/// Accepts every ticket with this expiration, and leaves its check to the caller.
struct Until(Expiration);

impl TicketValidator for Until {
    fn class(&self) -> UniqueId {
        CLASS.into()
    }

    fn signature(&self) -> UniqueId {
        CLASS.into()
    }

    fn validate(&self, _: &[u8], _: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        Ok(self.0)
    }
}

#[test]
fn json_01_an_audience_includes_no_peer_whose_ticket_has_expired() {
    simulate(|[node]| async move {
        let discovery = node.network.discovery();
        let includes = |until| Audience::with_ticket(Until(until)).includes(&discovery.me());
        assert!(!includes(Expiration::Never), "the peer has no ticket");
        discovery.add_ticket(Ticket::new(CLASS.into(), "any".into())).unwrap();
        assert!(includes(Expiration::Never));
        assert!(includes(Expiration::in_24h()));
        assert!(!includes(Expiration::at(UnixMillis(1))));
    });
}
