//! The functions of a node that retires.

use mosaik::{Network, collections::Map, functions::Handler};
use mosaik_testkit::{eventually, eventually_async, soon};

use crate::host::Host;

/// Serves a function that writes to the node's map, and responds with `name`.
fn serve(node: &Network, name: u8) -> (Map<u8, u8>, Handler<u8, u8>) {
    let map = Map::<u8, u8>::new(node, "orders");
    let own = map.clone();
    let handler = node.functions().handler().with_function_id("put").serve(move |key, _| {
        let written = own.insert(key, name);
        async move { written.await.map(|_| name).map_err(drop) }
    });
    (map, handler.expect("the function is new"))
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_move_to_other_nodes_once_a_node_has_retired() {
    let host = Host::new();
    let a: Network = host.builder("a").with_data_dir(host.0.join("a")).build().await.unwrap();
    let client = host.node("client", &[&a]).await;
    let put = client.functions().caller::<u8, u8, ()>().with_function_id("put").build();
    let (map, _handler) = serve(&a, 1);
    soon(map.when().online()).await;
    assert_eq!(soon(put.call(0)).await.ok(), Some(1));

    // The only voter cannot retire, and resumes serving.
    assert!(soon(a.retire()).await.is_err());
    assert_eq!(soon(put.call(0)).await.ok(), Some(1));

    let server = async |name| -> Network {
        let builder = host.builder(name).with_data_dir(host.0.join(name));
        builder.with_bootstrap(a.local().addr()).build().await.unwrap()
    };
    let b = server("b").await;
    let c = server("c").await;
    let others = [serve(&b, 2), serve(&c, 3)];
    soon(others[0].0.admin().when().redundant()).await;
    let retire = async {
        host.expect_output("retire a --yes", 0, &["retired"]).await;
        eventually_async(async || b.retire().await.is_ok()).await;
        eventually(|| put.handlers().iter().map(|it| it.id()).eq([c.local().id()])).await;
    };
    let call = async {
        loop {
            soon(put.call(0)).await.expect("no call reaches a closed map");
        }
    };
    tokio::select! { () = soon(retire) => {}, () = call => {} }
    assert_eq!(soon(put.call(0)).await.ok(), Some(3));
}
