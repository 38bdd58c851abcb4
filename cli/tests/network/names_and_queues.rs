//! Job queues in `top` and `why`, and the names by which `why` finds a topic.

use mosaik::collections::{Map, Store, StoreReader};
use mosaik_testkit::soon;

use crate::{
    host::Host,
    network::{
        diagnosis::{Order, shop},
        mistakes::scenes::Ledger,
    },
};

#[tokio::test]
async fn a_job_queue_is_shown_with_its_jobs_and_workers() {
    let host = Host::new();
    let till = host.node("till", &[]).await;
    let stock = host.node("stock", &[&till]).await;
    let jobs = till.streams().producer::<u8>().with_stream_id("shop.jobs");
    let jobs = jobs.with_max_deliveries(1).build().unwrap();
    let worker = stock.streams().consumer::<u8>().with_stream_id("shop.jobs");
    let mut worker = worker.with_window(2, 1 << 10).shared("packers").build();
    for job in 0..10 {
        soon(jobs.send(job)).await.unwrap();
    }
    drop(soon(worker.next()).await);
    let _running = [soon(worker.next()).await, soon(worker.next()).await];

    let counts = "consumer group packers: 1 worker, 7 waiting, 2 unacknowledged, oldest";
    let texts = [counts, "1 dead letter"];
    let (top, json, _) = tokio::join!(
        host.expect_output("top --once", 0, &["QUEUES"]),
        host.expect_output("top --once --json", 0, &["oldest_ms"]),
        host.expect_output("why packers", 0, &texts),
    );
    let mut table = top.out.lines().skip_while(|line| !line.starts_with("QUEUES"));
    let mut cells = || Vec::from_iter(table.next().expect(&top.out).split_whitespace().skip(2));
    assert_eq!(cells(), ["GROUP", "BACKLOG", "UNACKED", "OLDEST", "WORKERS", "DEAD"]);
    assert!(matches!(cells()[..], ["packers", "7", "2", _, "1", "1"]), "{}", top.out);
    let queue = &json.json()["queues"][0];
    assert!(queue["topic"] == "shop.jobs" && queue["oldest_ms"].as_u64() > Some(0), "{queue}");
}

#[tokio::test]
async fn why_finds_the_collections_of_a_store_and_their_types() {
    let host = Host::new();
    let till = host.node("till", &[]).await;
    let stock = host.node("stock", &[&till]).await;
    let store = Store::new(&till, "depot");
    let (_copy, _unwritten) = (StoreReader::reader(&stock, "depot"), store.counter("sales"));
    let _others = ["a", "b", "c", "d", "shop.jobs"].map(|name| Map::<u8, i8>::new(&till, name));
    soon(store.when().online()).await;
    soon(store.map::<u64, Order>("orders").insert(1, Order(1))).await.unwrap();

    let in_store = ["orders is a Map<u64,Order> in the store depot", "collections: orders, sales"];
    tokio::join!(
        host.expect_output("why orders --from stock", 0, &in_store),
        host.expect_output("why Order", 0, &in_store),
        host.expect_output("why sales", 0, &["sales is a Counter"]),
        host.expect_output("why i8", 0, &["collection shop.jobs"]),
        host.expect_output("why jobs", 1, &["Known names: shop.jobs, a, b, c, d, depot, orders"]),
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn top_shows_clients_as_workers_and_hides_the_functions_of_json_access() {
    use mosaik::json::{Api, Audience, Client};

    let host = Host::new();
    let service = host.node("service", &[]).await;
    let mails = mosaik::collections::Queue::<u8>::new(&service, "mails");
    let api = Api::new(&service).writers(Audience::anybody()).with("mails", mails);
    tokio::spawn(api.serve().unwrap());
    let mails = Client::new(&service).queue::<u8>("mails");
    let minute = std::time::Duration::from_secs(60);
    // A wait that ends without a job is cancelled.
    assert!(mails.take(minute, minute / 600).await.unwrap().is_none());
    tokio::spawn(async move { mails.take(minute, 5 * minute).await.map(drop) });
    let json = host.expect_output("top --once --json", 0, &[r#""workers":1"#]).await;
    let overview: serde_json::Value = serde_json::from_str(&json.out).unwrap();
    let calls = overview["calls"].as_array().unwrap();
    let waits = calls.iter().find(|call| call["name"] == "mosaik.json/wait/mails").unwrap();
    assert_eq!(waits["failed"], 0);
    let top = host.expect_output("top --once", 0, &["QUEUES"]).await;
    assert!(!top.out.contains("mosaik.json/"), "{}", top.out);
}

#[tokio::test(flavor = "multi_thread")]
async fn busy_clients_are_not_shown_as_no_workers() {
    use mosaik::json::{Api, Audience, Client};

    let (host, till, stock) = shop().await;
    let mails = mosaik::collections::Queue::<u8>::new(&till, "mails");
    soon(mails.push_many([1, 2])).await.unwrap();
    let api = Api::new(&till).writers(Audience::anybody()).with("mails", mails);
    tokio::spawn(api.serve().unwrap());
    let mails = Client::new(&stock).queue::<u8>("mails");
    let mut first = mails.worker(1);
    let _running = soon(first.next()).await;
    tokio::join!(
        host.expect_output("why mails", 0, &["an unknown number of busy workers, 1 waiting"]),
        host.expect_output("top --once", 0, &[" busy "]),
        host.expect_output("top --once --json", 0, &[r#""more_workers":true"#]),
    );

    let mut second = mails.worker(2);
    let _running = soon(second.next()).await;
    tokio::join!(
        host.expect_output("why mails", 0, &["at least 1 worker, 0 waiting, 2 unacknowledged"]),
        host.expect_output("top --once", 0, &[" 1+ "]),
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn ins_12_members_and_groups_have_names_also_while_they_are_down() {
    let host = Host::new();
    let start = async |name: &str, dir: &str, seeds: Vec<_>| -> mosaik::Network {
        let builder = host.builder(name).with_data_dir(host.0.join(dir)).with_founders(3);
        // Without automatic bootstrap, a node saves no members.
        let builder = builder.with_discovery(mosaik::discovery::Config::builder());
        builder.with_bootstrap(seeds).build().await.unwrap()
    };
    let first = start("a name that takes two fragments", "a", Vec::new()).await;
    let second = start("db-2", "b", vec![first.local().addr()]).await;
    let third = start("db-3 # 1\nname", "c", vec![first.local().addr()]).await;
    let key = mosaik::GroupKey::from_secret("hush");
    let groups = [&first, &second, &third].map(|node| {
        let groups = node.groups().clone();
        tokio::spawn(async move { groups.singleton(key, |_| std::future::pending::<()>()).await });
        node.groups().with_key(key).with_state_machine(Ledger(0)).join()
    });
    soon(groups[0].when().online()).await;
    soon(groups[0].execute(true)).await.unwrap();
    soon(groups[0].when().redundant()).await;
    let names = ["a_name_that_takes_two_fragments", "db-2", "db-3_#_1", "Ledger#", "Singleton#"];
    assert!(!host.expect_output("members a", 0, &names).await.out.contains("hush"));

    soon(third.shutdown()).await;
    host.expect_output("members a", 0, &["unreachable  db-3_#_1_name"]).await;
    // A clean stop becomes a problem after a minute.
    host.expect_output("why Ledger", 1, &["cannot reach db-3_#_1_name ("]).await;
}
