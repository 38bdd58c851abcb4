//! Tests that the room for the keys of `call_once` follows the memory limit.

use std::time::Duration;

use mosaik::{Digest, proto::limits};
use mosaik_sim::Cluster;

use crate::common::simulated_nodes::Nodes;

#[test]
fn fun_09_a_node_at_its_memory_limit_refuses_new_keys_and_answers_retries() {
    const LIMIT: u64 = 1 << 20;
    let mut sim = Cluster::empty(1);
    let node = sim.start_node(|builder| builder.with_memory_limit(LIMIT)).network;
    let handler = node.functions().handler().with_function_id("echo");
    let _handler = handler.serve(|n: u64, _| async move { Ok::<_, ()>(n) }).expect("new");
    let caller = node.functions().caller::<u64, u64, ()>();
    let caller = caller.with_function_id("echo").with_own(true).build();
    sim.pass(Duration::from_secs(10));

    let mut keys = 0..=LIMIT / limits::CALL_KEY_BYTES;
    let refused = keys.find_map(|n| sim.wait(caller.call_once(Digest::from_u64(n), n)).err());
    let refused = refused.expect("the room ends");
    assert!(!refused.may_have_run() && refused.to_string().contains("memory"), "{refused}");
    let retry = sim.wait(caller.call_once(Digest::from_u64(0), 7));
    assert_eq!(retry.expect("the first response"), 0);
    assert_eq!(sim.wait(caller.call(7)).expect("a call without a key"), 7);
}
