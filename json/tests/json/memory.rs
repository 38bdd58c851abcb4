//! Requests and responses on a node with a memory limit. The simulator estimates the use from the
//! content and the charges.

use std::collections::BTreeMap;

use futures::{StreamExt, future::join_all};
use mosaik::{
    collections::{Map, Store, eventual},
    json::{
        ErrorKind,
        internal::{Forwarder, Pieces, Reply, Verb},
    },
};
use mosaik_sim::{
    Cluster, HostId, Role,
    level2::{Host, World},
};

use crate::support::{Node, SECOND, next, parse, run, script};

const MIB: u64 = 1 << 20;

/// Runs a test on a service and a tool, with these limits in MiB.
fn limited<F: Future<Output = ()>>(limits: [u64; 2], test: impl FnOnce([Node; 2]) -> F) {
    let mut cluster = Cluster::with_world(World::new(1));
    let nodes = limits.map(|limit| {
        let host = cluster.add_node(Role::Client, move |builder| {
            let host = Host::current();
            let builder = builder.with_bootstrap(host.endpoint_of(HostId(0)));
            let builder = builder.with_secret_key(host.key()).with_solo_bootstrap(true);
            builder.with_memory_limit(limit * MIB)
        });
        Node { network: cluster.start(host), host: cluster.world().host(host) }
    });
    run(&mut cluster, test(nodes));
}

fn forwarder(node: &Node) -> Forwarder {
    let host = node.host.clone();
    Forwarder::new(&node.network, move |task| host.spawn(task))
}

fn free_bytes(node: &Node) -> u64 {
    node.network.memory().measure();
    node.network.memory().headroom().unwrap().free
}

/// Returns a map whose JSON has this many megabytes, six times its content, in distinct parts.
async fn served_map(service: &Node, megabytes: u32) -> Map<u32, String> {
    let map = Map::new(&service.network, "map");
    map.when().online().await;
    for key in 0..100 * megabytes {
        map.insert(key, "\0".repeat(1_660)).await.unwrap();
    }
    service.serve(service.api().with("map", map.clone()));
    map
}

async fn line(pieces: &mut Pieces) -> String {
    let mut line = String::new();
    while !line.ends_with('\n') {
        line += &pieces.next().await.unwrap().unwrap();
    }
    line
}

fn digits(count: usize) -> String {
    format!(r#"{{"values":[{}1]}}"#, "1,".repeat(count - 1))
}

#[test]
fn mem_31_a_request_is_refused_before_it_is_converted() {
    limited([16, 16], |[service, tool]| async move {
        let queue = <Store>::new(&service.network, "shop").queue::<u8>("queue").await.unwrap();
        service.serve(service.api().with("queue", queue));
        let client = tool.client();
        client.request_one("queue", "push", &digits(1_000)).await.unwrap();
        // Its first element would be `invalid`.
        let large = digits(50_000).replacen('1', "true", 1);
        let start = tool.now();
        let error = client.request_one("queue", "push", &large).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::TooLarge, "{error}");
        assert!(tool.now() - start < SECOND / 4, "a request that can never fit was repeated");
        assert!(error.message().contains(&service.network.local().id().to_string()), "{error}");
        let ordered = large.replacen('{', &format!(r#"{{"order_key":"{}","#, "k".repeat(200)), 1);
        script(&client, &format!("queue push {ordered} => TooLarge")).await;
        script(&client, r#"queue purge {"state":"all"} => {"count":1000}"#).await;
    });
}

#[test]
fn mem_31_requests_that_fit_one_at_a_time_all_succeed() {
    limited([8, 8], |[service, tool]| async move {
        served_map(&service, 0).await;
        let put = format!(r#"{{"key":1,"value":"{}"}}"#, "x".repeat(200_000));
        let client = tool.client();
        for result in join_all((0..16).map(|_| client.request_one("map", "put", &put))).await {
            result.unwrap();
        }
    });
}

#[test]
fn mem_31_a_large_body_waits_for_another_and_a_small_one_does_not() {
    limited([32, 32], |[service, _]| async move {
        let forwarder = forwarder(&service);
        let error = forwarder.admit(8_000_000, SECOND).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::TooLarge, "{error}");
        let first = forwarder.admit(5_000_000, SECOND).await.unwrap();
        let error = forwarder.admit(5_000_000, SECOND).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
        forwarder.admit(100_000, SECOND).await.unwrap();
        futures::join!(forwarder.admit(5_000_000, SECOND), async { drop(first) }).0.unwrap();
    });
}

#[test]
fn mem_31_a_reservation_holds_up_other_steps_until_it_is_allocated() {
    limited([256, 256], |[service, _]| async move {
        served_map(&service, 0).await;
        let client = service.client().with_timeout(SECOND / 4);
        let put = format!(r#"{{"key":1,"value":"{}"}}"#, "x".repeat(7_500_000));
        let mut body = forwarder(&service).admit(75_000_000, SECOND).await.unwrap();
        let error = client.request_one("map", "put", &put).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
        body.on_received();
        client.request_one("map", "put", &put).await.unwrap();
    });
}

#[test]
fn mem_31_a_body_does_not_pass_one_that_waits_but_passes_a_running_call() {
    limited([256, 256], |[service, _]| async move {
        let forwarder = forwarder(&service);
        let mut call = forwarder.admit(6_000_000, SECOND).await.unwrap();
        let later = async {
            forwarder.admit(1_000_000, SECOND / 2).await.unwrap_err();
            call.on_passed_on();
        };
        futures::join!(forwarder.admit(70_000_000, SECOND), later).0.unwrap();
    });
}

#[test]
fn mem_31_an_element_is_charged_at_the_size_of_its_type() {
    limited([8, 8], |[service, _]| async move {
        let vec = mosaik::collections::Vec::<Option<[[u64; 32]; 4]>>::new(&service.network, "vec");
        service.serve(service.api().with("vec", vec));
        let client = service.client().with_timeout(SECOND);
        let nulls = |count| digits(count).replace('1', "null");
        service.client().request_one("vec", "push", &nulls(100)).await.unwrap();
        script(&client, &format!("vec push {} => TooLarge", nulls(10_000))).await;
    });
}

#[test]
fn mem_31_a_request_is_charged_for_its_shape_and_not_only_for_its_size() {
    limited([16, 16], |[service, _]| async move {
        let store = <Store>::new(&service.network, "shop");
        let api = service.api().with("map", store.map::<u32, u8>("map"));
        let api = api.with("floats", store.cell::<Vec<f64>>("floats"));
        let api = api.with("table", store.cell::<BTreeMap<u32, u8>>("table"));
        service.serve(api.with("jobs", store.queue::<u8>("jobs").await.unwrap()));
        let list =
            |count: u32, item: fn(u32) -> String| Vec::from_iter((0..count).map(item)).join(",");
        let entries = list(10_000, |key| format!(r#"{{"key":{key},"value":0}}"#));
        let jobs = list(8_000, |_| "0".into());
        let steps = format!(
            r#"map put {{"dry_run":true,"entries":[{entries}]}} => {{}}
            map put {{"ttl_ms":1,"entries":[{entries}]}} => TooLarge
            map put {{"\u0074tl_ms":1,"entries":[{entries}]}} => TooLarge
            jobs push {{"dry_run":true,"values":[{jobs}]}} => {{}}
            jobs push {{"delay_ms":1,"values":[{jobs}]}} => TooLarge
            floats put {{"value":[{}]}} => TooLarge
            table put {{"value":{{{}}}}} => TooLarge"#,
            list(200_000, |_| "0".into()),
            list(30_000, |key| format!(r#""{key}":0"#)),
        );
        script(&service.client(), &steps).await;
    });
}

#[test]
fn mem_32_the_watches_of_a_node_share_one_copy_of_a_line() {
    limited([64, 64], |[service, _]| async move {
        let map = served_map(&service, 2).await;
        let forwarder = forwarder(&service);
        let client = service.client();
        let watches = (0..4).map(|_| forwarder.stream(&client, "map", Verb::Watch, ""));
        let mut watches = Vec::from_iter(join_all(watches).await.into_iter().map(Result::unwrap));
        map.clear().await.unwrap();
        let starts = join_all(watches.iter_mut().map(Pieces::next)).await;
        let held = 64 * MIB - free_bytes(&service);
        assert!((MIB..3 * MIB).contains(&held), "{held}");
        for (watch, start) in watches.iter_mut().zip(starts) {
            let line = parse(&(start.unwrap().unwrap() + &line(watch).await));
            assert_eq!(line["changes"].as_array().unwrap().len(), 200);
        }
        assert!(free_bytes(&service) > 63 * MIB);
    });
}

#[test]
fn mem_32_a_version_that_does_not_fit_the_service_or_the_forwarder_is_a_reset() {
    for limits in [[16, 256], [256, 16]] {
        limited(limits, |[service, tool]| async move {
            let map = served_map(&service, 9).await;
            let mut watch =
                forwarder(&tool).stream(&tool.client(), "map", Verb::Watch, "").await.unwrap();
            map.clear().await.unwrap();
            assert_eq!(parse(&line(&mut watch).await)["reset"], "begin");
            assert_eq!(parse(&line(&mut watch).await)["reset"], "end");
            map.insert(7, String::new()).await.unwrap();
            assert_eq!(parse(&line(&mut watch).await)["changes"][0]["key"], 7);
        });
    }
}

#[test]
fn mem_33_only_overwrites_of_its_own_values_end_a_stalled_listing() {
    limited([12, 12], |[service, tool]| async move {
        let store = <Store>::new(&service.network, "shop");
        let [map, other] = ["map", "other"].map(|name| store.map::<usize, String>(name));
        service.serve(service.api().with("map", map.clone()));
        map.when().online().await;
        let value = |byte: &str| byte.repeat(10_000);
        other.insert(0, value("a")).await.unwrap();
        while map.insert(map.len(), value("a")).await.is_ok() {}
        let client = tool.client();
        let [first, second] = [(); 2].map(|()| client.request("map", "list", ""));
        let (first, second) = futures::try_join!(first, second).unwrap();
        let mut watch = client.request("map", "watch", r#"{"reset":true}"#).await.unwrap();
        assert_eq!(next(&mut watch, 1).await, r#"{"reset":"begin"}"#);
        for _ in 0..map.len() {
            other.insert(0, value("b")).await.unwrap();
            map.insert(0, value("c")).await.unwrap();
            map.insert(0, value("d")).await.unwrap();
        }
        service.host.sleep(SECOND).await;
        assert_eq!(first.map(Result::unwrap).count().await, map.len());

        for key in 0..map.len() {
            map.insert(key, value("b")).await.unwrap();
        }
        let error = second.collect::<Vec<_>>().await.pop().unwrap().unwrap_err();
        assert!(error.kind() == ErrorKind::Unavailable && error.message().contains("memory"));
        let mut resets = watch.filter(|line| std::future::ready(line.as_ref().unwrap().len() < 99));
        assert_eq!(resets.next().await.unwrap().unwrap(), r#"{"reset":"begin"}"#);
    });
}

#[test]
fn mem_33_evicted_listings_take_no_share_of_the_charge_from_a_live_one() {
    limited([12, 256], |[service, tool]| async move {
        let map = <Store>::new(&service.network, "shop").map::<usize, String>("map");
        service.serve(service.api().with("map", map.clone()));
        map.when().online().await;
        let value = |byte: &str| byte.repeat(10_000);
        while map.insert(map.len(), value("a")).await.is_ok() {}
        let client = tool.client();
        let evicted = join_all((0..5).map(|_| client.request("map", "list", ""))).await;
        assert!(evicted.iter().all(Result::is_ok));
        for key in 0..map.len() {
            map.insert(key, value("b")).await.unwrap();
        }
        for key in map.len() - 150..map.len() {
            map.remove(&key).await.unwrap();
        }

        let _live = client.request("map", "list", "").await.unwrap();
        for key in 0..50 {
            map.insert(key, value("c")).await.unwrap();
        }
        service.network.memory().measure();
        let charged = service.network.memory().headroom().unwrap().of_readers;
        assert!(charged >= 50 * 10_000, "{charged}");
    });
}

#[test]
fn mem_33_overwrites_end_a_stalled_listing_of_an_eventual_collection() {
    limited([6, 6], |[service, tool]| async move {
        let map = eventual::Map::<usize, String>::open(&service.network, "map").await.unwrap();
        service.serve(service.api().with("map", map.clone()));
        while map.insert(map.len(), "a".repeat(10_000)).await.is_ok() {}
        let listing = tool.client().request("map", "list", "").await.unwrap();
        for key in 0..map.len() {
            map.insert(key, "b".repeat(10_000)).await.unwrap();
        }
        let error = listing.collect::<Vec<_>>().await.pop().unwrap().unwrap_err();
        assert!(error.message().contains("memory"), "{error}");
    });
}

#[test]
fn mem_33_forwarded_watches_whose_clients_stall_end_with_their_version() {
    limited([8, 8], |[service, _]| async move {
        served_map(&service, 0).await;
        let forwarder = forwarder(&service);
        let client = service.client();
        let watches = (0..40).map(|_| forwarder.stream(&client, "map", Verb::Watch, ""));
        let mut watches = Vec::from_iter(join_all(watches).await.into_iter().map(Result::unwrap));
        watches[1..].iter_mut().for_each(Pieces::on_sending);
        service.host.sleep(SECOND).await;
        service.network.memory().measure();
        script(&client, r#"map put {"key":1,"value":""} => {"version":_}"#).await;
        let lines = join_all(watches.iter_mut().map(Pieces::next)).await;
        let ended = Vec::from_iter(lines.into_iter().map(|line| line.unwrap().is_err()));
        assert!(!ended[0] && ended.iter().filter(|it| **it).count() >= 20, "{ended:?}");
        assert!(watches.iter().all(|watch| watch.version().is_some()));
    });
}

#[test]
fn mem_33_the_results_of_writes_are_not_evicted() {
    limited([8, 8], |[service, _]| async move {
        let forwarder = forwarder(&service);
        let mut replies = Vec::new();
        for reply in 0..3 {
            let parts = (0..500).map(|part| format!("{reply}{part:03}").repeat(4_000));
            let Reply::Long(bytes, mut pieces) = forwarder.reply(parts.collect()) else { panic!() };
            replies.push((bytes - pieces.next().await.unwrap().unwrap().len(), pieces));
        }
        service.host.sleep(SECOND).await;
        assert_eq!(free_bytes(&service), 0);
        service.host.sleep(SECOND).await;
        for (rest, mut pieces) in replies {
            assert_eq!(line(&mut pieces).await.len(), rest);
        }
    });
}

#[test]
fn json_43_ids_do_not_take_the_last_memory_and_none_is_forgotten() {
    limited([4, 4], |[service, _]| async move {
        let store = <Store>::new(&service.network, "shop");
        let api = service.api().with("sum", store.counter("sum"));
        service.serve(api.with("map", store.map::<u8, u8>("map")));
        let client = service.client();
        let keyed = |key: u32| client.with_idempotency_key(&key.to_string());
        for key in 0..256 {
            keyed(key).request_one("sum", "add", "").await.unwrap();
        }
        script(&keyed(256).with_timeout(SECOND), "sum add => Unavailable").await;
        script(&keyed(0), r#"sum add => {"version":_,"value":1}"#).await;
        script(&keyed(257), r#"map clear => {"version":_}"#).await;
        script(&keyed(258), r#"map txn {"then":[{"op":"del","key":1}]} => {"version":_}"#).await;
        let put = r#"map txn {"then":[{"op":"put","key":1,"value":1}]} => Unavailable"#;
        script(&keyed(259).with_timeout(SECOND), put).await;
        script(&client.with_random_ids(), r#"sum add => {"version":_,"value":257}"#).await;
    });
}
