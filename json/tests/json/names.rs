//! Names that are created and dropped at run time.

use std::collections::BTreeMap;

use futures::{
    StreamExt,
    future::{Either, join_all, select},
};
use mosaik::{
    Cbor, CollectionConfig,
    collections::{Counter, Store},
    json::{Api, Audience, Client, Document, ErrorKind, Kind, internal::MAX_NAMES},
};
use mosaik_sim::{Cluster, Fault, level2::World};
use serde::{Deserialize, Serialize};

use crate::support::{Node, SECOND, next, run, script, simulate, start};

const KINDS: [Kind; 5] = [Kind::Map, Kind::Queue, Kind::Log, Kind::Lock, Kind::Stream];

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Entry {
    kind: String,
    stamp: u64,
    is_dropping: bool,
}

/// Does what `mosaik serve` does.
fn serve(node: &Node) -> Store {
    let store = Store::new(&node.network, "data");
    node.serve(node.api().creators(Audience::anybody()).with_store(&store));
    store
}

/// Starts three members, and waits until any one can stop.
async fn serve_all(members: &[Node]) -> Vec<Store> {
    let stores: Vec<_> = members.iter().map(serve).collect();
    members[0].client().create(Kind::Map, "first").await.unwrap();
    stores[0].admin().redundant().await;
    stores
}

fn through(client: &Node, member: &Node) -> Client {
    client.client().with_node(member.host.peer_id())
}

async fn names(client: &Client) -> Vec<String> {
    client.list().await.unwrap().into_iter().map(|listed| listed.name).collect()
}

#[test]
fn json_30_a_created_name_works_through_every_member_at_once() {
    simulate(|[a, b, c, client]| async move {
        let members = [a, b, c];
        serve_all(&members).await;
        let steps = r#"
            _names create {"name":"map","kind":"map"} => {"created":true}
            _names create {"name":"map","kind":"map"} => {"created":false}
            _names create {"name":"map","kind":"queue"} => Conflict
            _names create {"name":"queue","kind":"queue"} => {"created":true}
            _names create {"name":"log","kind":"log"} => {"created":true}
            _names create {"name":"lock","kind":"lock"} => {"created":true}
            _names create {"name":"topic","kind":"topic"} => {"created":true}"#;
        script(&client.client(), steps).await;
        for member in &members {
            let client = through(&client, member);
            assert_eq!(names(&client).await.join(" "), "_names first lock log map queue topic");
            let steps = r#"
                map put {"key":"k","value":[1]} => {"version":_}
                map get {"key":"k"} => {"value":[1],"version":_}
                queue push {"value":null} => {"id":_}
                queue pause => {"version":_}
                log append {"value":"x"} => {"offset":_}
                topic pub {"value":1} => {}"#;
            script(&client, steps).await;
            assert_eq!(client.kind("lock").await.unwrap(), Kind::Lock);
        }
        let mut tail = through(&client, &members[0]).request("topic", "tail", "").await.unwrap();
        script(&through(&client, &members[1]), r#"topic pub {"value":1e400} => {}"#).await;
        assert_eq!(next(&mut tail, 1).await, r#"{"value":1e400}"#);
    });
}

#[test]
fn json_30_bad_input_and_names_of_services_are_refused() {
    simulate(|[member, service, client]| async move {
        let store = Store::new(&member.network, "data");
        let api = member.api().creators(Audience::anybody()).with("own", store.counter("own"));
        member.serve(api.with_store(&store));
        service.serve(service.api().with("foreign", Counter::new(&service.network, "foreign")));
        let steps = r#"
            foreign get => {"value":0}
            _names create {"name":"foreign","kind":"map"} => Conflict
            _names create {"name":"own","kind":"map"} => Conflict
            _names create {"name":"_names","kind":"map"} => Invalid name
            _names create {"name":"a b","kind":"map"} => Invalid name
            _names create {"name":"","kind":"map"} => Invalid name
            _names create {"name":"x","kind":"set"} => Invalid kind
            _names create {"name":"x"} => Invalid kind
            _names create {"name":"x","kind":"map","max_bytes":1} => Invalid max_bytes
            _names create {"name":"x","kind":"log","max_bytes":0} => Invalid max_bytes
            _names drop {"name":"_names"} => Invalid name
            _names drop {"name":"own"} => NotFound
            x get {"key":"k"} => UnknownName"#;
        script(&client.client(), steps).await;
        assert!(store.version().is_zero(), "an unwritten store can still give way to another");
    });
}

#[test]
fn json_30_the_limit_and_the_kind_hold_when_members_are_asked_at_once() {
    simulate(|[a, b, c, client]| async move {
        let members = [a, b, c];
        let stores = serve_all(&members).await;
        let clients = members.each_ref().map(|member| through(&client, member));
        let rivals = clients.iter().zip(KINDS).map(|(client, kind)| client.create(kind, "one"));
        let results = join_all(rivals).await;
        let mut results: Vec<_> = results.into_iter().map(|r| r.map_err(|e| e.kind())).collect();
        results.sort_by_key(Result::is_err);
        assert_eq!(results, [Ok(true), Err(ErrorKind::Conflict), Err(ErrorKind::Conflict)]);

        // Creating them one by one would take long. This also pins the stored form of the list.
        let list = stores[0].cell::<Cbor<BTreeMap<String, Entry>>>("_names");
        let mut entries = list.get().unwrap();
        let lock = Entry { kind: "lock".into(), stamp: 1, is_dropping: false };
        entries.extend((6..MAX_NAMES).map(|number| (format!("lock-{number}"), lock.clone())));
        list.write(entries).await.unwrap();

        let clients = &clients;
        let create = |number: usize| async move {
            clients[number % 3].create(Kind::Queue, &number.to_string()).await
        };
        let results = join_all((0..9).map(create)).await;
        let errors = results.into_iter().filter_map(|result| Some(result.err()?.kind()));
        assert_eq!(Vec::from_iter(errors), [ErrorKind::Full; 5]);
        let begun = client.now();
        assert_eq!(create(9).await.unwrap_err().kind(), ErrorKind::Full);
        assert!(client.now() - begun < SECOND / 10, "the refusal is quick");
        assert_eq!(names(&clients[1]).await.len(), MAX_NAMES + 1);
        clients[0].drop_name("one").await.unwrap();
        assert!(create(9).await.unwrap());
    });
}

#[test]
fn json_31_a_dropped_name_leaves_nothing_and_returns_empty() {
    simulate(|[a, b, c, client]| async move {
        let members = [a, b, c];
        let stores = serve_all(&members).await;
        let client = client.client();
        let functions = || members[1].network.discovery().me().functions().len();
        let before = functions();
        for kind in KINDS.into_iter().chain(KINDS) {
            assert!(client.create(kind, "name").await.unwrap());
            assert_eq!(client.kind("name").await.unwrap(), kind);
            let steps = match kind {
                Kind::Map => {
                    "name list =>\nname put {\"key\":\"k\",\"value\":1} => {\"version\":_}"
                }
                Kind::Queue => "name jobs =>\nname push {\"value\":1} => {\"id\":_}",
                Kind::Log => "name read =>\nname append {\"value\":1} => {\"offset\":_}",
                _ => "",
            };
            script(&client, steps).await;
            client.drop_name("name").await.unwrap();
            assert_eq!(names(&client).await, ["_names", "first"]);
            assert_eq!(functions(), before);
            assert!(!stores[0].delete_collection("name").await.unwrap(), "{kind}");
        }
        assert_eq!(client.drop_name("name").await.unwrap_err().kind(), ErrorKind::NotFound);
        // JSON-32: this client has used the name, which must not look like an outage.
        script(&client, "name list => UnknownName").await;
        let mut watch = client.request("first", "watch", "").await.unwrap();
        client.drop_name("first").await.unwrap();
        assert!(watch.next().await.unwrap().is_err());
    });
}

#[test]
fn json_31_other_members_finish_an_interrupted_drop() {
    let mut cluster = Cluster::with_world(World::new(1));
    let [a, b, c, client] = start(&mut cluster);
    let members = [a, b, c];
    let stores = run(&mut cluster, serve_all(&members));
    let dropper = through(&client, &members[2]);
    run(&mut cluster, async {
        script(&dropper, r#"first put {"key":"k","value":1} => {"version":_}"#).await;
        let claimed = stores[0].when().updated();
        client.host.spawn(async move { drop(dropper.drop_name("first").await) });
        claimed.await;
    });
    cluster.crash(members[2].host.id());
    run(&mut cluster, async {
        let map = stores[0].map::<String, Document>("first");
        client.host.sleep(SECOND).await;
        assert_eq!(map.len(), 1, "the drop was interrupted");
        let client = client.client();
        assert!(client.create(Kind::Map, "first").await.unwrap());
        script(&client, "first list =>").await;
    });
}

#[test]
fn json_30_names_come_and_go_while_a_member_is_down() {
    let mut cluster = Cluster::with_world(World::new(1));
    let [a, b, c, client] = start(&mut cluster);
    let members = [a, b, c];
    run(&mut cluster, serve_all(&members));
    cluster.crash(members[2].host.id());
    let client = client.client();
    for pause in [0, 120] {
        cluster.run_for(pause * SECOND).unwrap();
        for kind in KINDS {
            assert!(run(&mut cluster, client.create(kind, "name")).unwrap());
            run(&mut cluster, client.drop_name("name")).unwrap();
        }
    }
}

#[test]
fn json_30_a_lost_member_with_a_subscriber_does_not_stall_a_topic() {
    let mut cluster = Cluster::with_world(World::new(1));
    let [a, b, c, client] = start(&mut cluster);
    let members = [a, b, c];
    let publisher = through(&client, &members[0]);
    let _tail = run(&mut cluster, async {
        serve_all(&members).await;
        publisher.create(Kind::Stream, "topic").await.unwrap();
        let mut tail = through(&client, &members[2]).request("topic", "tail", "").await.unwrap();
        script(&publisher, r#"topic pub {"value":1} => {}"#).await;
        assert_eq!(next(&mut tail, 1).await, r#"{"value":1}"#);
        tail
    });
    cluster.crash(members[2].host.id());
    let begun = client.now();
    run(&mut cluster, script(&publisher, r#"topic pub {"value":2} => {}"#));
    assert!(client.now() - begun < SECOND, "{:?}", client.now() - begun);
    // These fill the window of the lost member.
    let values = vec!["x".repeat(500_000); 14];
    let large = serde_json::json!({ "values": values }).to_string();
    for _ in 0..5 {
        let begun = client.now();
        run(&mut cluster, publisher.request_one("topic", "pub", &large)).unwrap();
        assert!(client.now() - begun < SECOND, "{:?}", client.now() - begun);
    }
}

#[test]
fn json_24_a_name_that_the_serving_node_lacks_so_far_is_not_invalid() {
    let mut cluster = Cluster::with_world(World::new(1));
    let [a, b, c, client] = start(&mut cluster);
    let members = [a, b, c];
    let stores = run(&mut cluster, serve_all(&members));
    let [a, b, c] = members.each_ref().map(|member| member.host.id());
    let now = cluster.now();
    cluster.world().schedule(now, Fault::Cut([(a, c), (c, a), (b, c), (c, b)].into()));
    cluster.run_for(5 * SECOND).unwrap();
    run(&mut cluster, async {
        let [current, _, cut_off] =
            members.each_ref().map(|member| through(&client, member).with_timeout(2 * SECOND));
        current.create(Kind::Log, "new").await.unwrap();
        let append = r#"first txn {"then":[{"name":"new","op":"append","value":1}]}"#;
        script(&cut_off, &format!("{append} => Unavailable")).await;
        script(&current, &format!(r#"{append} => {{"version":_}}"#)).await;

        // A kind of a later version stays listed without being open.
        let list = stores[0].cell::<Cbor<BTreeMap<String, Entry>>>("_names");
        let mut entries = list.get().unwrap();
        entries.insert("later".into(), Entry { kind: "tree".into(), stamp: 1, is_dropping: false });
        list.write(entries).await.unwrap();
        let steps = r#"
            first txn {"then":[{"name":"later","op":"append","value":1}]} => Unavailable
            first txn {"then":[{"name":"never","op":"append","value":1}]} => Invalid then[0].name"#;
        script(&current, steps).await;
    });
}

#[test]
fn json_23_the_holder_and_the_waiter_of_a_dropped_lock_learn_of_it() {
    simulate(|[member, tool]| async move {
        serve(&member);
        let client = tool.client();
        client.create(Kind::Lock, "lock").await.unwrap();
        let lock = client.lock("lock");
        let lease = lock.acquire().await.unwrap();
        let began = tool.now();
        let dropping = async {
            tool.host.sleep(SECOND).await;
            client.drop_name("lock").await.unwrap();
        };
        let (lost, waited, ()) = futures::join!(lease.keep(), lock.acquire(), dropping);
        assert_eq!(lost.kind(), ErrorKind::Conflict, "{lost}");
        assert_eq!(waited.unwrap_err().kind(), ErrorKind::UnknownName);
        assert!(tool.now() - began < 10 * SECOND, "{:?}", tool.now() - began);
    });
}

#[test]
fn json_32_without_a_quorum_no_name_is_unknown() {
    simulate(|[member, client]| async move {
        let config = CollectionConfig::default().with_founders(2);
        let store = <Store>::writer_with_config(&member.network, "data", config);
        member.serve(member.api().creators(Audience::anybody()).with_store(&store));
        let client = client.client().with_timeout(8 * SECOND);
        for error in [client.kind("name").await.err(), client.create(Kind::Map, "name").await.err()]
        {
            let error = error.unwrap();
            assert_eq!(error.kind(), ErrorKind::Unavailable);
            assert!(error.message().contains("founder"), "{error}");
        }
    });
}

#[test]
fn json_36_a_listing_waits_for_a_member_that_has_caught_up() {
    let mut cluster = Cluster::with_world(World::new(1));
    let [old, new, service, client] = start(&mut cluster);
    service.serve(service.api().with("foreign", Counter::new(&service.network, "foreign")));
    let store = Store::new(&old.network, "data");
    run(&mut cluster, async {
        let serving = old.api().creators(Audience::anybody()).with_store(&store).serve().unwrap();
        let client = client.client();
        let created = Box::pin(client.create(Kind::Queue, "first"));
        assert!(matches!(select(Box::pin(serving), created).await, Either::Right((Ok(true), _))));
    });
    let [a, b] = [&old, &new].map(|member| member.host.id());
    cluster.world().inject(Fault::Cut([(a, b), (b, a)].into()));
    serve(&new);
    cluster.run_for(SECOND).unwrap();
    let impatient = client.client().with_timeout(2 * SECOND);
    let error = run(&mut cluster, impatient.list()).unwrap_err();
    assert!(error.message().contains("not known yet"), "{error}");
    serve(&old);
    assert_eq!(run(&mut cluster, names(&client.client())), ["_names", "first", "foreign"]);
}

#[test]
fn json_01_creators_are_an_audience_of_their_own_and_default_to_nobody() {
    simulate(|[member, creator, writer]| async move {
        let store = Store::new(&member.network, "data");
        let closed = member.api().with_store(&store).serve().unwrap();
        let refused = creator.client().create(Kind::Map, "map").await.unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::NotPermitted);
        drop(closed);
        let api = Api::new(&member.network)
            .writers(Audience::only(writer.host.peer_id()))
            .creators(Audience::only(creator.host.peer_id()));
        member.serve(api.with_store(&store));
        let steps = r#"
            _names create {"name":"map","kind":"map"} => {"created":true}
            map put {"key":"k","value":1} => NotPermitted
            map list => NotPermitted"#;
        script(&creator.client(), steps).await;
        let steps = r#"
            map put {"key":"k","value":1} => {"version":_}
            _names create {"name":"other","kind":"map"} => NotPermitted
            _names drop {"name":"map"} => NotPermitted"#;
        script(&writer.client(), steps).await;
        assert_eq!(names(&creator.client()).await, ["_names"]);
        assert_eq!(names(&writer.client()).await, ["map"]);
    });
}

#[test]
fn json_33_values_come_back_exactly() {
    simulate(|[member, client]| async move {
        serve(&member);
        let client = client.client();
        client.create(Kind::Map, "map").await.unwrap();
        let deep = "[".repeat(127) + &"]".repeat(127);
        let exact = [
            r#"{"b":1,"a":{"z":null,"y":[]},"b":2}"#,
            "[123456789012345678901234567890123456789012,-0,1.0,1.10,1E+2,0.1000000000000000055]",
            r#"{"huge":1e400,"lone":"\ud800"}"#,
            r#"" \u00e9é \" \\""#,
            "null",
            &deep,
        ];
        let changed =
            [(" { \"a b\" :\t[ 1,\r\n2 ] }", r#"{"a b":[1,2]}"#), ("\"\u{2028}\"", r#""\u2028""#)];
        for (given, stored) in exact.map(|json| (json, json)).into_iter().chain(changed) {
            let put = format!(r#"{{"key":"k","value":{given}}}"#);
            client.request_one("map", "put", &put).await.unwrap();
            let line = client.request_one("map", "list", "").await.unwrap();
            assert_eq!(line, format!(r#"{{"key":"k","value":{stored}}}"#));
            let del = format!(r#"{{"key":"k","if":{stored}}}"#);
            client.request_one("map", "del", &del).await.expect(stored);
        }
        let steps = format!(
            r#"map put {{"key":"k","value":[{deep}]}} => Invalid value
            map put {{"key":"k","value":18446744073709551617}} => {{"version":_}}
            map del {{"key":"k","if":18446744073709551616}} => Conflict"#
        );
        script(&client, &steps).await;
    });
}

#[test]
fn a_rust_service_opens_the_same_data() {
    simulate(|[member, service]| async move {
        let served = serve(&member);
        let client = service.client();
        client.create(Kind::Map, "stock").await.unwrap();
        client.create(Kind::Queue, "mails").await.unwrap();
        script(&client, r#"mails push {"value":{"to":"ada"}} => {"id":_}"#).await;

        let config = CollectionConfig::default().non_voting();
        let store = <Store>::writer_with_config(&service.network, "data", config);
        let mut worker = store.queue::<Document>("mails").await.unwrap().worker(1);
        assert_eq!(worker.next().await.unwrap().as_str(), r#"{"to":"ada"}"#);
        let stock = store.map::<String, Document>("stock");
        stock.insert("pears".into(), Document::new(&[90, 5]).unwrap()).await.unwrap();
        let remote = client.map::<String, Document>("stock");
        assert_eq!(remote.get("pears").await.unwrap().unwrap().as_str(), "[90,5]");

        // As after `mosaik delete --collection`, the name stays and is empty.
        assert!(served.delete_collection("stock").await.unwrap());
        service.host.sleep(SECOND).await;
        script(&client, r#"stock put {"key":"k","value":1,"if_absent":true} => {"version":_}"#)
            .await;
        script(&client, r#"stock list => {"key":"k","value":1}"#).await;
    });
}
