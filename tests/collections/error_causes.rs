//! Errors and statuses name the cause of a timeout: a refused secret or ticket, or a collection that
//! nobody has (LINK-27, GRP-99, FUN-20).

use std::{fmt::Display, time::Duration};

use mosaik::{
    collections::{CollectionConfig, Error, Map},
    functions::CallError,
    groups::{Blocked, Rejection},
};
use mosaik_sim::{Cluster, Fault};

use crate::common::{
    Pass,
    simulated_nodes::{Node, Nodes, modelled},
};

const SECRET: &str = "f3a1c09b7e6d4258a0b1c2d3e4f59687";
const OTHER_SECRET: &str = "0d9e8c7b6a5f41329f8e7d6c5b4a3021";

fn pass() -> Pass {
    Pass::new("causes")
}

fn non_voting() -> CollectionConfig {
    CollectionConfig::default().non_voting()
}

fn blocked(map: &Map<u32, u32>) -> Option<Blocked> {
    map.admin().status().blocked.clone()
}

#[track_caller]
fn assert_names(error: impl Display, cause: &str) {
    let text = error.to_string();
    assert!(text.contains(cause), "{text}");
    assert!(!text.contains("recover") && !text.contains("solo"), "{text}");
}

fn failed_call(nodes: &mut Cluster, node: &Node, pass: Option<Pass>) -> CallError<()> {
    let caller = node.network.functions().caller::<u32, u32, ()>().with_function_id("echo");
    let caller = pass.into_iter().fold(caller, |it, pass| it.require_ticket(pass)).build();
    nodes.wait(async move { caller.call(1).await }).expect_err("no handler is usable")
}

#[track_caller]
fn assert_map_names(nodes: &mut Cluster, map: &Map<u32, u32>, cause: &str) {
    assert_names(nodes.wait(map.insert(1, 1)).expect_err("no leader"), cause);
    assert_names(nodes.wait(map.sync()).expect_err("no leader"), cause);
    assert_names(blocked(map).expect("offline"), cause);
}

#[test]
fn a_client_that_its_seed_refuses_is_told_why() {
    let cases = [
        (Some(SECRET), None, "requires a network secret"),
        (Some(SECRET), Some(OTHER_SECRET), "different network secrets"),
        (None, Some(SECRET), "has no network secret"),
        (None, None, "no ticket of the required class"),
    ];
    for (theirs, ours, cause) in cases {
        let mut nodes = modelled(1);
        let seed = nodes.start_node(move |it| match (theirs, ours) {
            (None, None) => it.require_ticket(pass()),
            _ => theirs.into_iter().fold(it, |it, secret| it.with_secret(secret)),
        });
        // Two clients with the same mistake connect to each other, so neither is alone.
        let [client, _other] = [seed.addr(), seed.addr()].map(|seed| {
            nodes.start_node(move |it| {
                ours.into_iter().fold(it.with_bootstrap(seed.clone()), |it, s| it.with_secret(s))
            })
        });
        let error = failed_call(&mut nodes, &client, None);
        assert!(!error.may_have_run() && format!("{error:?}").contains(cause), "{error:?}");
        assert_names(error, cause);
        for (name, config) in [("voter", CollectionConfig::default()), ("client", non_voting())] {
            let map = Map::new_with_config(&client.network, name, config);
            assert_map_names(&mut nodes, &map, cause);
        }
    }
}

#[test]
fn a_client_without_seeds_is_told_that_the_only_peer_refuses_it() {
    let mut nodes = modelled(2);
    let server = nodes.start_node(|it| it.with_secret(SECRET));
    let _map = Map::<u32, u32>::new(&server.network, "config");
    let client = nodes.start_node(|it| it);
    assert_names(failed_call(&mut nodes, &client, None), "requires a network secret");
}

#[test]
fn a_refused_voter_is_advised_to_recover_only_once_its_peers_are_gone() {
    let mut nodes = modelled(3);
    let [(a, map), (b, _on_b), (c, _on_c)] = nodes.voters(|it| it.with_secret(SECRET));
    let set_secret = |secret| {
        for secrets in [&[SECRET, OTHER_SECRET][..], &[secret]] {
            a.network.admission().set_secrets(secrets).expect("a step of a rotation");
        }
    };
    let is_refused = || matches!(blocked(&map), Some(Blocked::Refused { .. }));
    set_secret(OTHER_SECRET);
    nodes.wait_until(is_refused);
    assert_map_names(&mut nodes, &map, "different network secrets");
    set_secret(SECRET);
    nodes.wait(map.when().online());

    set_secret(OTHER_SECRET);
    nodes.wait_until(is_refused);
    [b, c].iter().for_each(|node| nodes.world().inject(Fault::Crash(node.host)));
    nodes.wait_until(|| matches!(blocked(&map), Some(Blocked::NoQuorum { .. })));
    assert!(blocked(&map).expect("offline").to_string().contains("`mosaik recover`"));
}

#[test]
fn a_member_without_the_collections_ticket_is_told_whichever_id_is_smaller() {
    for (server, client) in [(0, 1), (1, 0)] {
        for config in [CollectionConfig::default(), non_voting()] {
            let mut nodes = modelled(4);
            let both = [(); 2].map(|()| nodes.start_node(|it| it));
            let (server, client) = (&both[server].network, &both[client].network);
            server.discovery().add_ticket(pass().ticket()).expect("room for a ticket");
            let open = |node, config: CollectionConfig| {
                Map::<u32, u32>::new_with_config(node, "config", config.require_ticket(pass()))
            };
            let served = open(server, CollectionConfig::default());
            nodes.wait(served.insert(0, 0)).expect("committed");
            let map = open(client, config);
            assert_map_names(&mut nodes, &map, "refused by the peer: no ticket");
            client.discovery().add_ticket(pass().ticket()).expect("room for a ticket");
            nodes.wait(map.when().online());
        }
    }
}

#[test]
fn a_caller_is_told_that_it_refuses_the_handlers_ticket() {
    let mut nodes = modelled(5);
    let [server, client] = [(); 2].map(|()| nodes.start_node(|it| it));
    let handler = server.network.functions().handler().with_function_id("echo");
    let _handler = handler.serve(|n: u32, _| async move { Ok::<_, ()>(n) }).expect("served");
    assert_names(failed_call(&mut nodes, &client, Some(pass())), "refused by this node: no ticket");
}

#[test]
fn a_misspelled_name_is_not_blamed_on_a_quorum_or_on_a_refused_stranger() {
    let mut nodes = modelled(6);
    let _voters = nodes.voters(|it| it.with_secret(SECRET));
    let _stranger = nodes.start_node(|it| it.with_secret(OTHER_SECRET));
    let mut clients = Vec::new();
    // The second client finds the first, which does not vote either.
    for _ in 0..2 {
        let client = nodes.start_node(|it| it.with_secret(SECRET));
        let map = Map::<u32, u32>::new_with_config(&client.network, "confg", non_voting());
        let error = nodes.wait(map.insert(1, 1)).expect_err("nobody has it");
        assert!(matches!(error, Error::Refused(_, Rejection::NoMembers)), "{error}");
        assert_map_names(&mut nodes, &map, "check the name");
        assert!(matches!(failed_call(&mut nodes, &client, None), CallError::Unavailable));
        clients.push((client, map));
    }
}

#[test]
fn a_seed_that_is_down_is_no_reason_to_start_alone() {
    let mut nodes = modelled(7);
    let (seed, _stranger) =
        (nodes.start_node(|it| it), nodes.start_node(|it| it.with_secret(SECRET)));
    nodes.world().inject(Fault::Crash(seed.host));
    let node = nodes.start_node(move |it| it.with_bootstrap(seed.addr()));
    let map = Map::<u32, u32>::new(&node.network, "config");
    nodes.pass(Duration::from_secs(20));
    let why = blocked(&map).expect("offline").to_string();
    let (first, last_resort) = why.split_once("permanently gone").expect("a way out");
    assert_names(first, "waiting for seeds");
    assert!(first.contains("start them") && last_resort.contains("mosaik recover"), "{why}");
}
