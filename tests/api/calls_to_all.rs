//! Tests which handlers `call_all` reaches.

use std::time::Duration;

use futures::StreamExt as _;
use mosaik::{
    driver::Network,
    functions::{Caller, Handler, caller::Builder},
};
use mosaik_sim::Cluster;

use crate::common::simulated_nodes::Nodes;

const SECOND: Duration = Duration::from_secs(1);

fn serve(node: &Network, number: u8) -> Handler<(), u8> {
    let handler = node.functions().handler().with_function_id("number");
    handler.serve(move |(): (), _| async move { Ok(number) }).expect("a new function")
}

fn caller(node: &Network) -> Builder<'_, (), u8> {
    node.functions().caller().with_function_id("number")
}

fn numbers(sim: &mut Cluster, caller: &Caller<(), u8>) -> Vec<u8> {
    let responses = caller.call_all(&()).map(|(_, number)| number.expect("a response"));
    let mut numbers = sim.within(SECOND, responses.collect::<Vec<_>>()).expect("no call waits");
    numbers.sort_unstable();
    numbers
}

#[test]
fn fun_30_call_all_includes_the_own_handler_unless_the_caller_excludes_it() {
    let mut sim = Cluster::empty(1);
    let [ours, theirs] = sim.connected();
    let _handlers = [serve(&ours, 0), serve(&theirs, 1)];
    let me = ours.local().id();
    let default = caller(&ours).build();
    let including = caller(&ours).with_own(true).build();
    let excluding = caller(&ours).with_own(false).build();
    let demanding = caller(&ours).require(move |peer| peer.id() != me).build();
    sim.pass(5 * SECOND);
    assert_eq!(numbers(&mut sim, &default), [0, 1]);
    assert_eq!(numbers(&mut sim, &including), [0, 1]);
    assert_eq!(numbers(&mut sim, &excluding), [1]);
    assert_eq!(numbers(&mut sim, &demanding), [1]);
    for _ in 0..10 {
        assert_eq!(sim.wait(default.call(())).expect("a response"), 1, "only `call_all` does");
    }
}

#[test]
fn fun_30_call_all_follows_the_handler_of_a_lone_node_at_once() {
    let mut sim = Cluster::empty(1);
    let [node] = sim.connected();
    let caller = caller(&node).build();
    for number in 0..2 {
        assert!(numbers(&mut sim, &caller).is_empty());
        let _handler = serve(&node, number);
        assert_eq!(numbers(&mut sim, &caller), [number]);
    }
}
