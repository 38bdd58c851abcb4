//! Nodes that come and go, and tickets that are renewed.

use std::time::Duration;

use mosaik::{
    collections::{CollectionConfig, Map},
    tickets::{Hs256, Jwt, JwtTicketBuilder},
};
use mosaik_sim::HostId;

use super::{
    functions::{caller, serve},
    row::Operation,
    site::Site,
    streams::{consumer, pass, producer},
};
use crate::common::simulated_nodes::Nodes as _;

const ISSUER: Hs256 = Hs256::new([7; 32]);

pub(super) fn tickets(site: &mut Site) -> Operation {
    let [a, b] = [site.node(), site.node()];
    let producer = producer(&a, "stream").require_ticket(Jwt::with_key(ISSUER));
    let producer = producer.build().expect("the only one");
    let mut consumer = consumer(&b, "stream").build();
    Box::new(move |site, number| {
        let (_node, now) = (&a, site.cluster.world().host(HostId(0)).now().wall);
        let ticket = JwtTicketBuilder::new(ISSUER).token_id(number.to_string());
        let ticket = ticket.expires_in(Duration::from_secs(10)).build_at(&b.local().id(), now);
        b.discovery().replace_ticket(ticket).expect("there is room");
        pass(site, &producer, &mut consumer);
        site.cluster.pass(Duration::from_secs(1));
    })
}

pub(super) fn leaving(site: &mut Site) -> Operation {
    clients(site, true)
}

pub(super) fn crashing(site: &mut Site) -> Operation {
    clients(site, false)
}

/// Each client consumes, produces, calls and writes an ephemeral entry.
fn clients(site: &mut Site, shuts_down: bool) -> Operation {
    let server = site.durable_node();
    let (map, handler) = (Map::<u8, u8>::new(&server, "map"), serve(&server, "echo"));
    let down = producer(&server, "down").build().expect("the only one");
    let mut up = consumer(&server, "up").build();
    site.cluster.wait(map.insert(0, 0)).expect("committed");
    let clients = site.client_host();
    Box::new(move |site, number| {
        let _open = (&server, &handler);
        let client = site.cluster.start(clients);
        let (mut consumer, caller) = (consumer(&client, "down").build(), caller(&client, "echo"));
        let producer = producer(&client, "up").build().expect("the only one");
        let config = CollectionConfig::default().non_voting();
        let replica = Map::<u8, u8>::new_with_config(&client, "map", config);
        pass(site, &down, &mut consumer);
        pass(site, &producer, &mut up);
        site.cluster.wait(caller.call(number)).expect("answered");
        site.cluster.wait(replica.insert_ephemeral(1, 0)).expect("committed");
        if shuts_down {
            site.cluster.wait(client.shutdown());
        }
        site.cluster.crash(clients);
        site.cluster.wait_until(|| map.try_len() == Ok(1));
    })
}

/// One client every hour and a half, so that a few fill the day for which a tombstone is kept.
pub(super) fn over_days(site: &mut Site) -> Operation {
    let server = site.node();
    let (handler, clients) = (serve(&server, "echo"), site.client_host());
    Box::new(move |site, number| {
        let _open = (&server, &handler);
        let client = site.cluster.start(clients);
        site.cluster.wait(caller(&client, "echo").call(number)).expect("answered");
        site.cluster.wait(client.shutdown());
        site.cluster.crash(clients);
        site.cluster.pass(Duration::from_secs(92 * 60));
    })
}
