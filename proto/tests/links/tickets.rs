//! Tests the periodic check of tickets while a peer is in its handshake.

use mosaik_proto::{
    discovery::PeerEntry,
    ids::{ChannelId, TicketClass, UniqueId},
    links::{Input, Policy},
    tickets::{Expiration, InvalidTicket, Ticket, TicketValidator},
    time::UnixMillis,
    wire::PROTOCOL_VERSION,
};

use crate::common::{
    WALL, class, edited, id,
    links::{Bench, HELLO, READY, frame, hello},
    local, network,
};

/// Accepts tickets that hold their expiration.
struct Until;

impl TicketValidator for Until {
    fn class(&self) -> TicketClass {
        class()
    }

    fn signature(&self) -> UniqueId {
        class()
    }

    fn validate(&self, ticket: &[u8], _: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        let millis = u64::from_be_bytes(ticket.try_into().or(Err(InvalidTicket))?);
        Ok(Expiration::at(UnixMillis(millis)))
    }
}

/// Runs a handshake in which `READY` arrives two seconds after the hello, so that a periodic check
/// falls between them. The peer's ticket expires `valid_ms` after the hello.
fn slow_handshake(valid_ms: u64) -> Bench {
    let mut policy = Policy::everybody();
    policy.require_ticket(Until);
    let mut bench = Bench::new();
    bench.step(Input::Policy(policy));
    let record = edited(&mut local("x", network(), WALL), |draft| {
        draft.add_ticket(Ticket::new(class(), (WALL + valid_ms).to_be_bytes().to_vec().into()));
    });
    bench.run("up 1 x listener");
    bench.run("channel 1 3 data=01");
    let chunk = frame(HELLO, &hello(PROTOCOL_VERSION, network(), 0, &record));
    bench.step(Input::Data { channel: ChannelId(3), chunk });
    assert!(bench.is_up(1), "the ticket is valid at the hello");
    bench.run("advance 2s");
    bench.step(Input::Data { channel: ChannelId(3), chunk: frame(READY, &[]) });
    bench
}

fn is_admitted(bench: &Bench) -> bool {
    bench.core.paths().get(&id("x")).is_some()
}

#[test]
fn tkt_22_only_an_admitted_peer_needs_a_record_in_the_catalog() {
    let mut bench = slow_handshake(60_000);
    assert!(is_admitted(&bench));
    // The admission has scheduled the next check, and the catalog still lacks the peer.
    bench.run("advance 1s");
    assert!(!is_admitted(&bench));
    assert!(!bench.is_up(1));
}

#[test]
fn tkt_20_a_ticket_that_expires_during_the_handshake_is_refused() {
    let bench = slow_handshake(1_500);
    assert!(!is_admitted(&bench));
    assert!(!bench.is_up(1));
}
