//! TKT-25: a builder combines its restrictions or refuses them.

use std::time::Duration;

use mosaik::{
    collections::{CollectionConfig, Map, Store},
    json::{Api, Audience, Client, ServeError},
    tickets::{Hs256, Jwt, JwtTicketBuilder, Zone},
    *,
};

use crate::common::{
    Pass, log,
    simulated_nodes::{Nodes, modelled},
};

type Setter = fn(Api, Audience) -> Api;

const A_WHILE: Duration = Duration::from_secs(20);

#[test]
fn a_ticket_requirement_on_the_wrong_side_of_a_function_warns() {
    let mut sim = modelled(1);
    let [node] = sim.isolated();
    let functions = node.functions();
    #[expect(deprecated, reason = "the compiler must warn too")]
    let _handler = functions.handler::<u8, u8, ()>().require_handler_ticket(Pass::new("a"));
    #[expect(deprecated, reason = "the compiler must warn too")]
    let _caller = functions.caller::<u8, u8, ()>().require_caller_ticket(Pass::new("a"));
    assert!(log::lines("`require_handler_ticket` has no effect on a handler") > 0);
    assert!(log::lines("`require_caller_ticket` has no effect on a caller") > 0);
}

#[test]
fn two_zones_require_the_tickets_of_both() {
    let mut sim = modelled(2);
    let [owner, both, last] = &sim.connected();
    let [a, b] = &["a", "b"].map(|name| Zone::new(name, Pass::new(name)));
    Pass::new("a").grant([owner, both]);
    Pass::new("b").grant([owner, both, last]);

    let config = CollectionConfig::default().in_zone(a).in_zone(b);
    let map = Map::<u8, u8>::new_with_config(owner, "map", config);
    sim.wait(map.insert(1, 1)).unwrap();
    let _group = owner.groups().with_key(GroupKey::from_secret("key")).in_zone(a).in_zone(b).join();
    let _producer = owner.streams().producer::<u8>().in_zone(a).in_zone(b).build().unwrap();
    let handler =
        owner.functions().handler::<u8, u8, ()>().with_function_id("echo").in_zone(a).in_zone(b);
    let _handler = handler.serve(|n, _| async move { Ok(n) }).unwrap();
    let api = Api::new(owner).readers(Audience::anybody()).in_zone(a).in_zone(b);
    let _api = sim.spawn(api.with("map", map).serve().unwrap());

    for (node, is_admitted) in [(both, true), (last, false)] {
        let config = CollectionConfig::default().in_zone(b);
        let map = Map::<u8, u8>::reader_with_config(node, "map", config);
        let group = node.groups().with_key(GroupKey::from_secret("key")).in_zone(b).join();
        let consumer = node.streams().consumer::<u8>().in_zone(b).build();
        let caller =
            node.functions().caller::<u8, u8, ()>().with_function_id("echo").in_zone(b).build();
        sim.pass(A_WHILE);
        assert_eq!(matches!(map.try_get(&1), Ok(Some(_))), is_admitted);
        assert_eq!(group.bonds().iter().count() > 0, is_admitted);
        assert_eq!(consumer.producers().next().is_some(), is_admitted);
        assert_eq!(sim.wait(caller.call(1)).is_ok(), is_admitted);
        assert_eq!(sim.wait(Client::new(node).in_zone(b).list()).is_ok(), is_admitted);
    }
}

#[test]
fn a_client_in_two_zones_uses_only_nodes_with_the_tickets_of_both() {
    let mut sim = modelled(3);
    let [service, user] = &sim.connected();
    let [a, b] = &["a", "b"].map(|name| Zone::new(name, Pass::new(name)));
    Pass::new("a").grant([user]);
    Pass::new("b").grant([service, user]);
    let api = Api::new(service).readers(Audience::anybody()).in_zone(b);
    let _api = sim.spawn(api.with("map", Map::<u8, u8>::new(service, "map")).serve().unwrap());
    sim.pass(A_WHILE);
    assert!(sim.wait(Client::new(user).in_zone(b).in_zone(b).list()).is_ok());
    assert!(sim.wait(Client::new(user).in_zone(a).in_zone(b).list()).is_err());
}

#[test]
fn an_api_is_not_served_with_a_dropped_restriction() {
    let mut sim = modelled(4);
    let [node, other] = &sim.isolated();
    let ids = [node, other].map(|it| it.local().id());
    let ticket = |class| Audience::with_ticket(Pass::new(class));
    let api = || Api::new(node).with_store(&Store::new(node, "store"));
    let repeated = |api: Api| match api.serve() {
        Ok(_) => None,
        Err(ServeError::Repeated(method)) => Some(method),
        Err(error) => panic!("{error}"),
    };
    for (first, second, is_refused) in [
        (ticket("a"), Audience::anybody(), true),
        (ticket("a"), ticket("b"), true),
        (ticket("a"), Audience::only(ids), true),
        (Audience::only(ids[0]), Audience::only(ids), true),
        (ticket("a"), ticket("a"), false),
        (ticket("a"), Audience::nobody(), false),
        (Audience::only(ids), Audience::only(ids[0]), false),
        (Audience::anybody(), ticket("a"), false),
    ] {
        let methods: [(_, Setter); 3] =
            [("readers", Api::readers), ("writers", Api::writers), ("creators", Api::creators)];
        for (name, set) in methods {
            let found = repeated(set(set(api(), first.clone()), second.clone()));
            assert_eq!(found, is_refused.then_some(name), "{first:?}, then {second:?}");
            sim.pass(Duration::from_secs(1));
        }
    }
    assert_eq!(repeated(api().rights(Pass::new("a")).rights(Pass::new("b"))), Some("rights"));
    assert!(matches!(Api::new(node).creators(ticket("a")).serve(), Err(ServeError::NoStore)));
}

#[test]
fn a_client_whose_members_were_widened_uses_no_node() {
    let mut sim = modelled(5);
    let [service, user] = &sim.connected();
    let api = Api::new(service).readers(Audience::anybody());
    let _api = sim.spawn(api.with("map", Map::<u8, u8>::new(service, "map")).serve().unwrap());
    let [right, wrong] = [service, user].map(|it| Audience::only(it.local().id()));
    let twice = |first: &Audience| {
        Client::new(user).with_members(first.clone()).with_members(right.clone())
    };
    sim.pass(A_WHILE);
    assert!(sim.wait(twice(&right).list()).is_ok());
    assert!(sim.wait(twice(&wrong).list()).is_err());
    assert!(sim.wait(twice(&wrong).with_members(right.clone()).list()).is_err());
    assert!(log::lines("`with_members` was called twice") > 0);
}

#[test]
fn a_contradictory_validator_admits_nobody() {
    const KEY: Hs256 = Hs256::new([7; 32]);
    let mut sim = modelled(6);
    let [owner, reader] = &sim.connected();
    let ticket = JwtTicketBuilder::new(KEY).subject("b").build(&reader.local().id());
    reader.discovery().add_ticket(ticket).unwrap();
    for (first, is_admitted) in [("b", true), ("a", false)] {
        let jwt = Jwt::with_key(KEY).allow_non_expiring().require_subject(first);
        let producer = owner.streams().producer::<u8>().with_stream_id(first);
        let _producer = producer.require_ticket(jwt.require_subject("b")).build().unwrap();
        let consumer = reader.streams().consumer::<u8>().with_stream_id(first).build();
        sim.pass(A_WHILE);
        assert_eq!(consumer.producers().next().is_some(), is_admitted);
    }
    assert!(log::lines(r#"`Jwt::require_subject` was given both "a" and "b""#) > 0);
}

#[cfg(feature = "tdx")]
#[test]
fn two_values_of_a_measurement_make_a_validator_that_is_refused() {
    use mosaik::{
        tdx::{MeasurementsCriteria, Tdx},
        tickets::{TicketValidator as _, Weakness},
    };

    let twice = |second| MeasurementsCriteria::new().require_mrtd([1; 48]).require_mrtd(second);
    assert_eq!(Tdx::baseline(twice([1; 48])).weakness(), None);
    for validator in [
        Tdx::baseline(twice([2; 48])),
        Tdx::new().allow_variant(twice([2; 48])),
        Tdx::new().require_rtmr1([1; 48]).require_rtmr1([2; 48]),
        Tdx::new().require_mrconfigid([1; 48]).require_mrconfigid([2; 48]),
    ] {
        assert!(matches!(validator.weakness(), Some(Weakness::Open(_))));
    }
}
