//! A name that has data of other types, on this node or on a peer (COL-53).

use mosaik::{
    collections::{Error, Lock, Map, ReadError, Step, Store},
    groups::{Blocked, Rejection},
};
use mosaik_sim::Role;

use super::server;
use crate::common::simulated_nodes::modelled;

#[track_caller]
fn assert_names_the_stored_type(error: &impl ToString) {
    let text = error.to_string();
    let expected = ["`Map<u8, u64>`", "with_renamed_type", "migrate"];
    assert!(expected.iter().all(|part| text.contains(part)), "{text}");
}

#[test]
fn col_53_a_write_right_after_a_restart_names_the_stored_type() {
    let (mut sim, host, node) = server(1);
    sim.wait(Map::<u8, u64>::new(&node, "stock").insert(1, 5)).expect("committed");
    sim.wait(<Store>::new(&node, "store").map::<u8, u64>("stock").insert(1, 5)).expect("committed");
    sim.stop(host);

    let node = sim.start(host);
    let store = <Store>::new(&node, "store");
    let maps = [Map::<u8, String>::new(&node, "stock"), store.map("stock")];
    let writes = maps.each_ref().map(|map| map.insert(1, String::new()));
    let transaction = store.transact().then(&maps[1], Step::Insert(2, String::new())).commit();
    for (map, write) in maps.iter().zip(writes) {
        let error = sim.wait(write).expect_err("refused");
        assert!(matches!(error, Error::Unavailable(..)), "{error}");
        assert_names_the_stored_type(&error);
        assert_names_the_stored_type(&sim.wait(map.sync()).expect_err("refused"));
        assert_names_the_stored_type(&map.try_get(&1).expect_err("refused"));
    }
    assert_names_the_stored_type(&sim.wait(transaction).expect_err("refused"));
}

#[test]
fn col_53_a_node_without_the_data_creates_nothing_until_that_is_deleted() {
    for roles in [[Role::Server; 2], [Role::Server, Role::Client], [Role::Client; 2]] {
        let mut sim = modelled(2);
        let hosts = roles.map(|role| sim.add_node(role, |builder| builder.with_founders(1)));
        let old = Map::<u8, u64>::new(&sim.start(hosts[0]), "stock");
        sim.wait(old.insert(1, 5)).expect("committed");

        let node = sim.start(hosts[1]);
        let new = Map::<u8, String>::new(&node, "stock");
        let error = sim.wait(new.insert(1, String::new())).expect_err("refused");
        assert!(matches!(error, Error::Refused(_, Rejection::NameTaken)), "{error}");
        assert!(error.to_string().contains("with_renamed_type"));
        assert_eq!(new.try_get(&1), Err(ReadError::Unavailable(Blocked::NameTaken)));
        assert!(sim.wait(new.sync()).is_err());
        drop(sim.wait(<Lock>::new(&node, "stock").lock()).expect("another kind may have the name"));

        sim.wait(old.delete()).expect("deleted");
        sim.wait(new.when().online());
        sim.wait(new.insert(1, String::new())).expect("the name is free");
    }
}

#[test]
fn col_53_a_peer_that_has_restarted_still_has_the_name() {
    for opens_new_types in [false, true] {
        let (mut sim, host, node) = server(3);
        sim.wait(Map::<u8, u64>::new(&node, "stock").insert(1, 5)).expect("committed");
        sim.stop(host);
        let node = sim.start(host);
        let _refused = opens_new_types.then(|| Map::<u8, String>::new(&node, "stock"));

        let fresh = sim.add_node(Role::Server, |builder| builder.with_founders(1));
        let new = Map::<u8, String>::new(&sim.start(fresh), "stock");
        let error = sim.wait(new.insert(1, String::new())).expect_err("refused");
        // The peer claims a store of this name too (GRP-91), which `recover` must not give up.
        assert!(matches!(error, Error::Refused(_, Rejection::NameTaken)), "{error}");
        assert_eq!(new.try_get(&1), Err(ReadError::Unavailable(Blocked::NameTaken)));
    }
}

#[test]
fn col_53_the_copy_of_a_reader_takes_no_name() {
    let mut sim = modelled(2);
    let hosts = [(); 3].map(|()| sim.add_node(Role::Client, |builder| builder.with_founders(1)));
    let old = Map::<u8, u64>::new(&sim.start(hosts[1]), "stock");
    let copy = Map::<u8, u64>::reader(&sim.start(hosts[0]), "stock");
    sim.wait(old.insert(1, 5)).expect("committed");
    sim.wait(copy.sync()).expect("caught up");
    sim.stop(hosts[1]);

    let new = Map::<u8, String>::new(&sim.start(hosts[2]), "stock");
    sim.wait(new.insert(1, String::new())).expect("the name is free");
}
