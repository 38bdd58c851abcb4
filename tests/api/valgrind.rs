//! Tests that a program with a node can be profiled with Valgrind.

use mosaik::{Network, NetworkId};
use mosaik_testkit::alone::under_valgrind;

use crate::common::no_auto_bootstrap;

#[tokio::test]
async fn a_node_starts_under_valgrind() {
    if !under_valgrind(module_path!(), "a_node_starts_under_valgrind") {
        return;
    }
    let builder = Network::builder(NetworkId::random()).with_discovery(no_auto_bootstrap());
    let node = builder.with_addresses(([127, 0, 0, 1], 0)).build().await.expect("the node starts");
    node.inspect().await.expect("its event loop responds");
}
