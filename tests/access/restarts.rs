//! TKT-26: a restart does not bring a revoked ticket back.

use std::{path::PathBuf, time::Duration};

use futures::FutureExt as _;
use mosaik::{
    collections::{Map, Set},
    driver::Network,
    json::{Api, Audience, Client},
    tickets::{Hs256, Jwt, JwtTicketBuilder, KeySet, Revocation, Revocations},
    *,
};
use mosaik_sim::{Cluster, HostId, Role};

use crate::common::{
    log,
    simulated_nodes::{Nodes, modelled},
};

const KEY: Hs256 = Hs256::new([7; 32]);
const A_WHILE: Duration = Duration::from_secs(20);

fn issued() -> Jwt {
    Jwt::with_key(KEY).allow_non_expiring()
}

fn token(id: &str) -> Revocation {
    Revocation::TokenId(id.into())
}

fn is_subscribed<D: Datum>(consumer: &streams::Consumer<D>) -> bool {
    consumer.when().subscribed().now_or_never().is_some()
}

/// A server, and two clients whose tickets have the ids "a" and "b".
struct Site {
    sim: Cluster,
    host: HostId,
    clients: [Network; 2],
}

impl Site {
    fn new(role: Role) -> Self {
        let mut sim = modelled(1);
        let clients: [_; 2] = sim.connected();
        for (client, id) in clients.iter().zip(["a", "b"]) {
            let tickets = JwtTicketBuilder::new(KEY).token_id(id).claim("read", "*");
            client
                .discovery()
                .add_ticket(tickets.build(&client.local().id()))
                .expect("the ticket fits");
        }
        let host = sim.add_node(role, |builder| builder);
        Self { sim, host, clients }
    }

    /// Returns which clients may consume a stream of the server that has this validator.
    fn admitted(&mut self, validator: Jwt) -> [bool; 2] {
        let server = self.sim.start(self.host);
        let _producer = server
            .streams()
            .producer::<u8>()
            .require_ticket(validator)
            .build()
            .expect("a new producer");
        let consumers = self.clients.each_ref().map(|it| it.streams().consume::<u8>());
        self.sim.pass(A_WHILE);
        consumers.each_ref().map(is_subscribed)
    }

    fn file(&mut self) -> PathBuf {
        let files = self.sim.world().volume(self.host).files();
        files.into_iter().find(|it| it.ends_with("revocations")).expect("the file exists")
    }
}

#[test]
fn revocations_outlast_a_crash_and_a_stop_until_they_are_cleared() {
    let keys = KeySet::new("issuer");
    keys.add(KEY);
    for issued in [issued(), Jwt::with_keys(&keys).allow_non_expiring()] {
        let mut site = Site::new(Role::Server);
        let list = Revocations::new();
        assert_eq!(site.admitted(issued.clone().revocations(&list)), [true; 2]);
        list.revoke(token("a")).unwrap();
        site.sim.pass(Duration::from_secs(1));
        site.sim.crash(site.host);

        let list = Revocations::new();
        let changed = issued.clone().require_claim("read", "*");
        assert_eq!(site.admitted(changed.revocations(&list)), [false, true]);
        list.revoke(Revocation::Before(proto::time::UnixMillis(u64::MAX))).unwrap();
        site.sim.stop(site.host);

        let list = Revocations::new();
        assert_eq!(site.admitted(issued.clone().revocations(&list)), [false; 2]);
        list.clear();
        site.sim.stop(site.host);
        assert_eq!(site.admitted(issued.revocations(&Revocations::new())), [true; 2]);
    }
}

#[test]
fn the_revocations_of_another_issuer_do_not_apply() {
    let mut site = Site::new(Role::Server);
    let other = Revocations::new();
    other.revoke(token("a")).unwrap();
    site.admitted(Jwt::with_key(Hs256::new([8; 32])).revocations(&other));
    site.file();
    site.sim.stop(site.host);
    assert_eq!(site.admitted(issued().revocations(&Revocations::new())), [true; 2]);
}

#[test]
fn revocations_outlast_a_rotation_of_the_issuers_key() {
    let old = Hs256::new([8; 32]);
    let mut site = Site::new(Role::Server);
    let list = Revocations::new();
    list.revoke(token("a")).unwrap();
    assert_eq!(site.admitted(Jwt::with_key(old.clone()).revocations(&list)), [false; 2]);
    for validator in [issued().add_key(old), issued()] {
        site.sim.stop(site.host);
        assert_eq!(site.admitted(validator.revocations(&Revocations::new())), [false, true]);
    }
}

#[test]
fn a_validator_of_the_network_has_its_revocations_before_the_first_connection() {
    let mut site = Site::new(Role::Server);
    let is_first = std::cell::Cell::new(true);
    site.host = site.sim.add_node(Role::Server, move |builder| {
        let list = Revocations::new();
        if is_first.replace(false) {
            list.revoke(token("a")).unwrap();
        }
        builder.require_ticket(issued().revocations(&list))
    });
    for _ in 0..2 {
        assert_eq!(site.admitted(issued()), [false, true]);
        site.sim.crash(site.host);
    }
}

#[test]
fn a_revoked_ticket_grants_no_rights_after_a_restart() {
    let mut site = Site::new(Role::Server);
    for is_first in [true, false] {
        let (server, list) = (site.sim.start(site.host), Revocations::new());
        if is_first {
            list.revoke(token("a")).unwrap();
        }
        let api =
            Api::new(&server).readers(Audience::anybody()).rights(issued().revocations(&list));
        let _api =
            site.sim.spawn(api.with("map", Map::<u8, u8>::new(&server, "map")).serve().unwrap());
        site.sim.pass(A_WHILE);
        let has_names = |it| site.sim.wait(Client::new(it).list()).is_ok_and(|it| !it.is_empty());
        assert_eq!(site.clients.each_ref().map(has_names), [false, true]);
        site.sim.crash(site.host);
    }
}

#[test]
fn nobody_is_admitted_while_the_list_cannot_be_written() {
    let mut site = Site::new(Role::Server);
    let list = Revocations::new();
    let server = site.sim.start(site.host);
    let producer = server.streams().producer::<u16>().require_ticket(issued().revocations(&list));
    let _producer = producer.build().unwrap();
    let consumers = site.clients.each_ref().map(|it| it.streams().consume::<u16>());
    let volume = site.sim.world().volume(site.host);
    volume.set_capacity(Some(0));
    list.revoke(token("a")).unwrap();
    site.sim.pass(A_WHILE);
    assert_eq!(consumers.each_ref().map(is_subscribed), [false; 2]);
    assert_eq!(log::lines("cannot write the file `revocations`"), 1);

    volume.set_capacity(None);
    site.sim.wait(consumers[1].when().subscribed());
    site.sim.crash(site.host);
    assert_eq!(site.admitted(issued().revocations(&Revocations::new())), [false, true]);
}

#[test]
#[should_panic(expected = "cannot read `revocations`")]
fn a_node_does_not_start_with_a_damaged_list() {
    let mut site = Site::new(Role::Server);
    let list = Revocations::new();
    list.revoke(token("a")).unwrap();
    site.admitted(issued().revocations(&list));
    site.sim.stop(site.host);
    let file = site.file();
    site.sim.world().volume(site.host).write(file, [7; 64]).unwrap();
    site.sim.start(site.host);
}

/// The recipe of the guide on tickets.
#[test]
fn a_diskless_node_loads_the_list_before_it_serves() {
    let mut site = Site::new(Role::Client);
    let keeper = site.sim.add_node(Role::Server, |builder| builder);
    let set = Set::<String>::new(&site.sim.start(keeper), "revoked");
    site.sim.wait(set.insert("a".to_owned())).unwrap();
    for is_cut_off in [false, false, true] {
        let server = site.sim.start(site.host);
        if is_cut_off {
            site.sim.isolate(keeper);
        }
        let revoked = Set::<String>::reader(&server, "revoked");
        let loaded = site.sim.wait(revoked.sync());
        assert_eq!(loaded.is_err(), is_cut_off, "an empty replica does not pass for the list");
        if loaded.is_ok() {
            let list = Revocations::new();
            revoked.iter().for_each(|id| list.revoke(token(&id)).unwrap());
            assert_eq!(site.admitted(issued().revocations(&list)), [false, true]);
        }
        site.sim.crash(site.host);
    }
}
