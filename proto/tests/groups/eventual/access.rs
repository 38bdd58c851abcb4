//! Keys, tickets and schemas.

use std::sync::Arc;

use mosaik_proto::{
    Digest,
    discovery::PeerEntry,
    eventual::{Config, WriteError},
    groups::{GroupKey, Schema, Shape},
    ids::{TicketClass, UniqueId},
    tickets::{Expiration, InvalidTicket, Refusal, Ticket, TicketValidator},
    time::UnixMillis,
    wire::CloseCode,
};
use mosaik_testkit::peers::WALL;

use super::{
    cluster::{Cluster, config},
    insert,
};
use crate::SECOND;

/// Accepts tickets that hold their expiration.
struct Until;

impl TicketValidator for Until {
    fn class(&self) -> TicketClass {
        Digest::zero()
    }

    fn signature(&self) -> UniqueId {
        Digest::zero()
    }

    fn validate(&self, ticket: &[u8], _: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        let millis = u64::from_be_bytes(ticket.try_into().or(Err(InvalidTicket))?);
        Ok(Expiration::at(UnixMillis(millis)))
    }
}

/// Writes on both replicas, and returns true if either got the other's write.
fn exchange(cluster: &mut Cluster) -> bool {
    let dots = [0, 1].map(|at| cluster.write(at, insert("key", "value")));
    cluster.run(3 * SECOND);
    (0..2).any(|at| cluster.content(at).seen().contains(dots[1 - at]))
}

fn with_type(name: &str) -> Config {
    let (mut config, mut schema) = (config(false), Schema::default());
    schema.insert("value".into(), Shape::Other(name.into()));
    config.schema = Some(Arc::new(schema));
    config
}

#[test]
fn evt_30_a_peer_without_the_key_learns_nothing() {
    let mut cluster =
        Cluster::connected([config(false), Config::new(GroupKey::from_secret("guess"))]);
    assert!(!exchange(&mut cluster));
    let closed = &cluster.hosts[0].closed;
    assert!(!closed.is_empty() && closed.iter().all(|code| *code == CloseCode::GROUP_NOT_FOUND));
}

#[test]
fn evt_31_either_end_checks_tickets_until_they_expire() {
    for (guard, guest) in [(0, 1), (1, 0)] {
        let mut configs = [config(false), config(false)];
        configs[guard].validators.push(Arc::new(Until));
        let mut cluster = Cluster::connected(configs);
        assert!(!exchange(&mut cluster));
        let ticket = Ticket::new(Digest::zero(), (WALL + 10_000).to_be_bytes().to_vec().into());
        cluster.edit(guest, |draft| draft.add_ticket(ticket));
        assert!(exchange(&mut cluster));
        cluster.hosts[guard].closed.clear();
        cluster.run(4 * SECOND);
        assert_eq!(Refusal::of(cluster.hosts[guard].closed[0]), Some(Refusal::Expired));
        assert!(!exchange(&mut cluster));
    }
}

#[test]
fn evt_32_members_with_incompatible_types_exchange_nothing() {
    let mut cluster = Cluster::connected([with_type("u64"), with_type("String\x1b")]);
    (0..2).for_each(|at| _ = cluster.write(at, insert("key", "value")));
    assert!(!exchange(&mut cluster));
    for status in [cluster.status(0), cluster.status(1)] {
        let problem = status.problem.unwrap();
        assert!(problem.contains("incompatible type change") && !problem.contains('\x1b'));
        assert_eq!(status.fenced, None);
    }
}

#[test]
fn evt_32_a_member_without_data_withdraws() {
    for (old, new) in [(0, 1), (1, 0)] {
        let mut cluster = Cluster::new(0, [with_type("u64"), with_type("String")]);
        cluster.write(old, insert("key", "value"));
        cluster.link(0, 1);
        cluster.run(3 * SECOND);
        let why = cluster.status(new).fenced.unwrap();
        assert_eq!(cluster.try_write(new, insert("a", "")), Err(WriteError::Incompatible(why)));
        assert!(cluster.content(new).is_empty() && cluster.status(old).fenced.is_none());
    }
}
