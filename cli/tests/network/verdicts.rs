//! `why` and `top` judge each collection and queue by itself, and their advice fits the mistake (CLI-13).

use mosaik::{
    Cbor, Network,
    collections::{CollectionConfig, Map, Store},
    json::{Api, Audience, Client},
};
use mosaik_testkit::{CommandOutput, eventually, soon};
use serde::{Deserialize, Serialize};

use super::diagnosis::shop;
use crate::host::Host;

/// Opens the store `depot` on both nodes, and writes the map `stock`.
async fn depots(nodes: [&Network; 2]) -> [Store; 2] {
    let first = <Store>::new(nodes[0], "depot");
    soon(first.map::<u64, u64>("stock").insert(1, 1)).await.expect("committed");
    let second = <Store>::new(nodes[1], "depot");
    soon(second.when().online()).await;
    [first, second]
}

#[tokio::test(flavor = "multi_thread")]
async fn cli_13_a_queue_without_workers_does_not_work_but_its_neighbour_does() {
    let (host, till, stock) = shop().await;
    let [first, second] = depots([&till, &stock]).await;
    let jobs = soon(first.queue::<u8>("invoices")).await.unwrap();
    let mut idle = soon(second.queue::<u8>("invoice")).await.unwrap().worker(1);
    tokio::spawn(async move { idle.next().await.map(drop) });
    let _stock = first.map::<u64, u64>("stock");
    soon(jobs.push(1)).await.unwrap();
    let named = ["`invoices` does not work", "no worker", "`invoice` has an idle worker"];
    let (_, _, _, healthy) = tokio::join!(
        host.expect_output("why invoices", 1, &named),
        host.expect_output("why depot", 1, &["`depot` has 1 warning", "queue invoices"]),
        host.expect_output("top --once", 0, &["WARNINGS", "`invoice` has an idle", "CONTENTS"]),
        host.expect_output("why stock", 0, &["`stock` works", "Entries: 1, size: "]),
    );
    assert!(!healthy.out.contains("no worker"), "{}", healthy.out);

    soon(jobs.pause()).await.unwrap();
    let _other: Network = host.builder("other").with_network_id("blog").build().await.unwrap();
    let named = [
        "`invoices` in the network shop does not work: it is paused",
        "1 job waiting (network shop)",
        "`mosaik resume invoices -n shop`",
    ];
    host.expect_output("why invoices", 1, &named).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cli_13_a_mistyped_name_gets_the_near_one_and_no_recovery() {
    let (host, till, stock) = shop().await;
    let [first, second] = depots([&till, &stock]).await;
    let _maps = (first.map::<u64, u64>("stock"), second.map::<u64, u64>("stok"));
    let office = host.builder("office").with_founders(2).with_bootstrap(till.local().addr());
    let office: Network = office.build().await.unwrap();
    let _stores = (<Store>::new(&office, "depto"), <Store>::new(&office, "archive"));
    let ran = tokio::join!(
        host.expect_output(
            "why depto",
            1,
            &["blocked: store depto", "Did you mean `depot`? If so"]
        ),
        host.expect_output("why archive", 1, &["blocked: store archive", "MOSAIK_FOUNDERS"]),
        host.expect_output("why stok", 0, &["Did you mean `stock`?", "Entries: 0"]),
    );
    for CommandOutput { out, .. } in <[_; 3]>::from(ran) {
        assert!(!out.contains("recover"), "{out}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cli_13_an_empty_queue_is_suggested_and_so_is_that_of_a_worker_without_a_replica() {
    let (host, till, stock) = shop().await;
    let [depot, _copy] = depots([&till, &stock]).await;
    let jobs = soon(depot.queue::<u8>("invoices")).await.unwrap();
    host.expect_output("why invoces", 1, &["was not found", "Did you mean `invoices`?"]).await;

    let api = Api::new(&till).writers(Audience::anybody()).with("invoices", jobs.clone());
    tokio::spawn(api.serve().unwrap());
    let mut worker = Client::new(&stock).queue::<u8>("invoice").worker(1);
    tokio::spawn(async move { worker.next().await.map(drop) });
    soon(jobs.push(1)).await.unwrap();
    tokio::join!(
        host.expect_output("why invoices", 1, &["no worker", "`invoice` has an idle worker"]),
        host.expect_output("top --once", 1, &["no provider", "`invoice` has an idle worker"]),
        host.expect_output("why invoice", 1, &["Did you mean `invoices`?"]),
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn cli_13_dead_letters_are_a_warning_until_they_are_removed() {
    let (host, till, stock) = shop().await;
    let [depot, _copy] = depots([&till, &stock]).await;
    let jobs = soon(depot.queue::<u8>("invoices")).await.unwrap();
    let id = soon(jobs.push(1)).await.unwrap();
    let mut worker = jobs.worker(1);
    soon(soon(worker.next()).await.unwrap().reject("no such customer")).await.unwrap();
    let named = [
        "dead letters: queue invoices in the store depot: 1 dead letter",
        "`mosaik jobs invoices -n shop --state dead`",
    ];
    tokio::join!(
        host.expect_output("why invoices", 0, &named),
        host.expect_output("top --once", 0, &named)
    );

    soon(jobs.remove(id)).await.unwrap();
    let why = host.expect_output("why invoices", 0, &["0 dead letters"]).await;
    assert!(!why.out.contains("dead letters:"), "{}", why.out);
}

#[tokio::test(flavor = "multi_thread")]
async fn cli_13_a_collection_with_other_types_names_them() {
    let (host, till, stock) = shop().await;
    let [first, second] = depots([&till, &stock]).await;
    let _twin = second.map::<u64, Cbor<u64>>("stock");
    let orders = {
        #[derive(Clone, Serialize, Deserialize)]
        struct Order(u64);
        soon(first.map::<u8, Order>("orders").insert(1, Order(1))).await.unwrap();
        first.map::<u8, Order>("orders")
    };
    #[derive(Clone, Serialize, Deserialize)]
    struct Order(String);
    let changed = second.map::<u8, Order>("orders");
    eventually(|| orders.len() == 1 && changed.try_get(&1).is_err()).await;
    let _standalone = (Map::<u8, u8>::new(&till, "sales"), Map::<u8, i8>::new(&stock, "sales"));
    let twin =
        ["map stock: at stock", "opened as a Map<u64,Cbor<u64>>, but its data is a Map<u64,u64>"];
    tokio::join!(
        host.expect_output("why stock", 1, &twin),
        host.expect_output(
            "why orders",
            1,
            &["has 1 problem", "type mismatch: map orders: at stock"]
        ),
        host.expect_output("why sales", 1, &["stock has a Map<u8,i8>, not a Map<u8,u8>"]),
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn cli_13_a_handler_on_the_node_of_its_caller_needs_with_own() {
    let host = Host::new();
    let till = host.node("till", &[]).await;
    let handler = till.functions().handler().with_function_id("price");
    let _handler = handler.serve(|n: u8, _| async move { Ok::<_, ()>(n) }).unwrap();
    let caller = till.functions().caller::<u8, u8, ()>().with_function_id("price");
    let caller = caller.with_call_timeout(mosaik_testkit::long_timeout()).build();
    host.expect_output("why price", 1, &["on one node", "`with_own(true)`"]).await;
    tokio::spawn(async move { caller.call(1).await });
    host.expect_output("why price", 1, &["has pending calls", "`with_own(true)`"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cli_13_another_network_is_no_problem_of_what_works() {
    let host = Host::new();
    let till = host.node("till", &[]).await;
    let other = host.builder("other").with_network_id("shop2").with_bootstrap(till.local().addr());
    let other: Network = other.build().await.unwrap();
    let maps = [&till, &other].map(|node| Map::<u8, u8>::new(node, "stock"));
    soon(maps[0].insert(1, 1)).await.unwrap();
    let (top, _, _) = tokio::join!(
        host.expect_output("top --once -n shop", 0, &["till"]),
        host.expect_output("why stock -n shop", 0, &["`stock` works"]),
        host.expect_output("why other", 1, &["wrong network", "Correct the seed's address"]),
    );
    assert!(!top.out.contains("WARNINGS"), "{}", top.out);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_collections_of_json_access_stay_hidden() {
    let (host, till, stock) = shop().await;
    let [depot, _copy] = depots([&till, &stock]).await;
    let api = Api::new(&till).readers(Audience::anybody()).writers(Audience::anybody());
    let api = api.creators(Audience::anybody());
    tokio::spawn(
        api.with("stock", depot.map::<u64, u64>("stock")).with_store(&depot).serve().unwrap(),
    );
    host.expect_output("create topic news", 0, &[]).await;
    let mut import = host.command("put stock");
    let import = move || CommandOutput::with_input(&mut import, r#"{"key":2,"value":2}"#).success();
    tokio::task::spawn_blocking(import).await.unwrap();
    let (_, _, missing) = tokio::join!(
        host.expect_output("why stock", 0, &["collections: stock\n", "Entries: 2"]),
        host.expect_output("why news", 0, &["`news` works", "topic news in the network shop: ok"]),
        host.expect_output("why unknown", 1, &["Known names: depot, news, stock."]),
    );
    assert!(!missing.out.contains("mosaik.json"), "{}", missing.out);
}

#[tokio::test(flavor = "multi_thread")]
async fn cli_13_a_refused_handle_and_a_taken_name_get_their_own_advice() {
    let (host, till, stock) = shop().await;
    let open = Map::<u8, u8>::new(&till, "sales");
    soon(open.insert(1, 1)).await.unwrap();
    let config = CollectionConfig::default().require(|peer| peer.has_tag("eu"));
    let _refused = Map::<u8, u8>::new_with_config(&till, "sales", config);
    let named = ["at till: a handle was closed", "Give the first handle the same requirements"];
    host.expect_output("why sales", 1, &named).await;

    let _taken = Map::<u8, i8>::new(&stock, "sales");
    let named = ["till has a Map<u8,u8>", "with_renamed_type"];
    assert!(!host.expect_output("why sales", 1, &named).await.out.contains("recover"));
}
