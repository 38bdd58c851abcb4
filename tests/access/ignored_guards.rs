//! A guard of a function or group that has no effect causes a warning.

use mosaik::{
    GroupKey,
    tickets::{EdDsaSigningKey, Jwt},
};

use crate::common::{
    log,
    simulated_nodes::{Nodes, modelled},
};

fn validator() -> Jwt {
    Jwt::with_key(EdDsaSigningKey::random().verifying_key())
}

#[test]
fn a_ticket_requirement_on_the_wrong_side_of_a_function_warns() {
    let mut sim = modelled(1);
    let [node] = sim.isolated();
    let functions = node.functions();
    #[expect(deprecated, reason = "the compiler must warn too")]
    let _handler = functions.handler::<u8, u8, ()>().require_handler_ticket(validator());
    #[expect(deprecated, reason = "the compiler must warn too")]
    let _caller = functions.caller::<u8, u8, ()>().require_caller_ticket(validator());
    assert!(log::lines("`require_handler_ticket` has no effect on a handler") > 0);
    assert!(log::lines("`require_caller_ticket` has no effect on a caller") > 0);
}

#[test]
fn a_second_join_warns_only_of_the_guards_that_the_first_lacks() {
    let mut sim = modelled(1);
    let [node] = sim.isolated();
    let groups = node.groups();
    let tickets = validator();
    let guarded = || {
        let builder = groups.with_key(GroupKey::from_secret("key")).with_name("joined twice");
        builder.require(|_| true).require_ticket(tickets.clone()).with_founders(3)
    };
    let warnings = || log::lines("first opened group=\"joined twice\"");
    let _same = [guarded().join(), guarded().join()];
    assert_eq!(warnings(), 0);
    let _stricter =
        guarded().require(|_| false).require_ticket(validator()).with_founders(5).join();
    assert_eq!(warnings(), 3);
}
