//! TKT-24: the requirements of a later handle apply, or the handle is refused.

use std::time::Duration;

use mosaik::{
    collections::{CollectionConfig, CollectionDef, Error, Lock, Map, Store, eventual},
    declare::{collection, stream},
    groups::Rejection,
    streams::producer::BuilderError,
    tickets::{Hs256, Jwt, Revocations, Zone},
    *,
};

use crate::common::{
    Pass, log,
    simulated_nodes::{Nodes, modelled},
};

const A_WHILE: Duration = Duration::from_secs(20);

fn open() -> CollectionConfig {
    CollectionConfig::default()
}

fn staff() -> CollectionConfig {
    open().require(|peer| peer.has_tag("staff"))
}

/// The same closure each time, with other captures.
fn without(tag: &'static str) -> CollectionConfig {
    open().require(move |peer| !peer.has_tag(tag))
}

#[track_caller]
fn is_refused<T, V: std::fmt::Debug>(result: Result<T, Error<V>>) -> bool {
    match result {
        Ok(_) => false,
        Err(Error::Refused(_, Rejection::OtherRequirements)) => true,
        Err(error) => panic!("{error}"),
    }
}

/// Returns the configurations of two handles, and whether the second is refused.
fn pairs() -> Vec<(CollectionConfig, CollectionConfig, bool)> {
    let ticket = |class| open().require_ticket(Pass::new(class));
    let zone = |class| open().in_zone(&Zone::new("zone", Pass::new(class)));
    let jwt = Jwt::with_key(Hs256::new([7; 32]));
    let listed = jwt.clone().revocations(&Revocations::new());
    let [jwt, listed, listed_too] =
        [jwt, listed.clone(), listed].map(|validator| open().require_ticket(validator));
    let cloned = without("a");
    vec![
        (open(), staff(), true),
        (open(), ticket("a"), true),
        (staff(), open().require(|_| false), true),
        (ticket("a"), ticket("b"), true),
        (zone("a"), zone("b"), true),
        (jwt.clone(), listed.clone(), true),
        (listed.clone(), listed_too, false),
        (listed, jwt, false),
        (staff(), staff(), false),
        (staff(), open(), false),
        (cloned.clone(), cloned, false),
        (without("a"), without("a"), false),
        (ticket("a").require_ticket(Pass::new("b")), ticket("b"), false),
        (zone("a"), zone("a"), false),
    ]
}

#[test]
fn a_later_handle_of_a_collection_is_refused_unless_its_requirements_apply() {
    let mut sim = modelled(1);
    let [node] = &sim.isolated();
    for (at, (first, second, refused)) in pairs().into_iter().enumerate() {
        let configs = [first, second];
        let [first, second] =
            configs.clone().map(|it| Map::<u8, u8>::new_with_config(node, format!("map {at}"), it));
        sim.wait(first.insert(1, 1)).unwrap();
        assert_eq!(is_refused(sim.wait(second.insert(2, 2))), refused, "map {at}");
        assert_eq!(second.try_get(&1).ok(), (!refused).then_some(Some(1)));
        assert_eq!(sim.wait(second.sync()).is_err(), refused);
        drop(second);
        sim.wait(first.insert(3, 3)).expect("the first handle is unaffected");

        let [first, second] = configs
            .clone()
            .map(|it| eventual::Set::<u8>::new_with_config(node, format!("set {at}"), it));
        sim.wait(first.insert(1)).unwrap();
        assert_eq!(is_refused(sim.wait(second.insert(2))), refused, "set {at}");
        assert_eq!(second.try_contains(&1).ok(), (!refused).then_some(true));
        drop(second);
        sim.wait(first.insert(3)).expect("the first handle is unaffected");

        let [_first, second] =
            configs.map(|it| <Store>::writer_with_config(node, format!("store {at}"), it));
        assert_eq!(is_refused(sim.wait(second.map::<u8, u8>("map").insert(1, 1))), refused);
    }
    assert!(log::lines("without this handle's `require`") > 0);
}

#[test]
fn a_refused_handle_takes_no_lock_and_deletes_nothing() {
    let mut sim = modelled(2);
    let [node] = &sim.isolated();
    let (_lock, map) = (<Lock>::new(node, "lock"), Map::<u8, u8>::new(node, "map"));
    sim.wait(map.insert(1, 1)).unwrap();
    assert!(sim.wait(<Lock>::new_with_config(node, "lock", staff()).try_lock()).is_err());
    assert!(sim.wait(Map::<u8, u8>::new_with_config(node, "map", staff()).delete()).is_err());
    sim.wait(map.insert(2, 2)).unwrap();
    assert_eq!(map.len(), 2);
}

#[test]
fn the_requirements_of_the_first_handle_outlast_it() {
    let mut sim = modelled(3);
    let [node, outsider] = &sim.connected();
    let first = Map::<u8, u8>::new_with_config(node, "map", staff());
    let second = Map::<u8, u8>::new(node, "map");
    drop(first);
    sim.wait(second.insert(1, 1)).unwrap();
    let reader = Map::<u8, u8>::reader(outsider, "map");
    sim.pass(A_WHILE);
    assert!(reader.try_get(&1).is_err());
    outsider.discovery().add_tags("staff").unwrap();
    sim.wait_until(|| reader.try_get(&1) == Ok(Some(1)));
}

#[test]
fn a_closure_with_other_captures_is_applied_or_refused() {
    let mut sim = modelled(4);
    let [node, guest, later] = &sim.connected();
    guest.discovery().add_tags("guest").unwrap();
    sim.pass(A_WHILE);
    let map = |tag| Map::<u8, u8>::new_with_config(node, "map", without(tag));
    let _first = map("banned");
    assert!(is_refused(sim.wait(map("guest").insert(1, 1))), "the guest is admitted already");
    sim.wait(map("later").insert(2, 2)).expect("no known peer is excluded");

    later.discovery().add_tags("later").unwrap();
    sim.pass(A_WHILE);
    let readers = [guest, later].map(|it| Map::<u8, u8>::reader(it, "map"));
    sim.pass(A_WHILE);
    assert_eq!(readers.map(|it| it.try_len().ok()), [Some(1), None]);
}

#[test]
fn handles_add_a_bounded_number_of_predicates_and_clones_add_none() {
    let mut sim = modelled(5);
    let [node] = &sim.isolated();
    let set = |config| eventual::Set::<u8>::new_with_config(node, "set", config);
    let config = without("a");
    let _first = set(config.clone());
    (0..1_022).for_each(|_| drop([set(without("a")), set(config.clone())]));
    assert!(!is_refused(sim.wait(set(without("a")).insert(1))));
    assert!(is_refused(sim.wait(set(without("a")).insert(2))));
    assert!(!is_refused(sim.wait(set(config).insert(3))));
}

#[test]
fn a_collection_reopens_with_other_requirements_after_its_last_handle() {
    let mut sim = modelled(6);
    let host = sim.add_node(mosaik_sim::Role::Server, |builder| builder);
    let (node, [outsider]) = (sim.start(host), sim.unconnected());
    let earlier = Map::<u8, u8>::new(&node, "map");
    sim.wait(earlier.insert(1, 1)).unwrap();
    drop(earlier);
    let map = Map::<u8, u8>::new_with_config(&node, "map", staff());
    sim.wait(map.insert(2, 2)).unwrap();
    let reader = Map::<u8, u8>::reader(&outsider, "map");
    sim.pass(A_WHILE);
    assert_eq!((map.len(), reader.try_len().ok()), (2, None));
}

#[test]
fn a_replica_that_is_kept_in_memory_does_not_give_way() {
    let mut sim = modelled(7);
    let node = sim.start_node(|builder| builder).network;
    let map = |config| Map::<u8, u8>::new_with_config(&node, "map", config);
    let earlier = map(without("a"));
    sim.wait(earlier.insert(1, 1)).unwrap();
    drop(earlier);
    for pause in [Duration::ZERO, A_WHILE] {
        sim.pass(pause);
        assert!(is_refused(sim.wait(map(staff()).insert(2, 2))));
    }
    let again = map(without("a"));
    sim.wait(again.insert(3, 3)).unwrap();
    assert_eq!(again.len(), 2);
}

#[test]
fn declared_collections_open_repeatedly_but_not_after_an_open_handle() {
    const DEFINED: CollectionDef<Map<u8, u8>> =
        CollectionDef::new(UniqueId::from_u64(7)).with_config(|| without("a"));
    collection!(Declared = Map<u8, u8>, "declared", require_ticket: Pass::new("a"));
    let mut sim = modelled(8);
    let [careful, careless] = &sim.isolated();
    let _earlier = [DEFINED.reader(careful), Declared::reader(careful)];
    let _open = [DEFINED.store_id, "declared".into()].map(|id| Map::<u8, u8>::reader(careless, id));
    for (node, refused) in [(careful, false), (careless, true)] {
        for map in [DEFINED.writer(node), Declared::writer(node)] {
            assert_eq!(is_refused(sim.wait(map.insert(1, 1))), refused);
        }
    }
}

#[test]
fn a_later_join_of_a_group_is_refused_unless_its_requirements_apply() {
    let mut sim = modelled(9);
    let [node] = sim.isolated();
    let groups = node.groups();
    let guarded = || {
        let builder = groups.with_key(GroupKey::from_secret("key")).with_name("joined twice");
        builder.require(|_| true).require_ticket(Pass::new("a"))
    };
    let same = [guarded().join(), guarded().join(), guarded().with_founders(5).join()];
    let stricter =
        [guarded().require(|_| false).join(), guarded().require_ticket(Pass::new("b")).join()];
    sim.pass(A_WHILE);
    assert!(same.iter().all(|group| group.is_online()));
    assert!(!stricter.iter().any(|group| group.is_online()));
    assert_eq!(log::lines("first opened group=\"joined twice\""), 1, "only the founders warn");
}

#[test]
fn a_later_producer_is_closed_unless_its_requirements_apply() {
    stream!(producer Guarded = u8, "twice", consumer require: |peer| peer.has_tag("staff"));
    let mut sim = modelled(10);
    let [careful, careless, outsider] = &sim.connected();
    let _first = Guarded::producer(careful);
    let again = Guarded::producer(careful);
    let builder = || careless.streams().producer::<u8>().with_stream_id("twice");
    let open = builder().build().unwrap();
    let mut consumer = outsider.streams().consumer::<u8>().with_stream_id("twice").build();
    sim.wait(open.when().online());

    let Err(BuilderError::AlreadyExists(built)) = builder().require_ticket(Pass::new("a")).build()
    else {
        panic!("the producer exists")
    };
    for refused in [Guarded::producer(careless), built.clone(), built] {
        assert_eq!(refused.stream_id(), open.stream_id());
        assert!(matches!(sim.wait(refused.send(1)), Err(streams::producer::Error::Closed(_))));
    }
    assert_eq!(log::lines(&open.stream_id().to_string()), 2);
    sim.wait(open.send(2)).expect("the first producer is unaffected");
    assert_eq!(sim.wait(consumer.next()), Some(2));

    assert!(!again.is_online());
    outsider.discovery().add_tags("staff").unwrap();
    sim.wait(again.send(3)).unwrap();
    assert_eq!(sim.wait(consumer.next()), Some(3));
}

/// JSON-34: an `Api` guards its topics with these.
#[test]
fn a_later_handle_of_a_store_has_all_requirements_of_the_first() {
    let mut sim = modelled(11);
    let [node] = &sim.isolated();
    let fewer = staff().require_ticket(Pass::new("a"));
    let all = fewer.clone().require(|_| true).require_ticket(Pass::new("b"));
    let stores = [all, fewer, open()].map(|it| <Store>::writer_with_config(node, "data", it));
    for store in stores {
        assert_eq!((store.member_checks().len(), store.member_validators().count()), (2, 2));
    }
}
