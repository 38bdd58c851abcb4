//! What follows an unknown outcome: revocations, repetitions, and the records behind them.

use std::time::Duration;

use futures::future::join_all;
use mosaik::{
    CollectionConfig,
    collections::{Map, Store},
    driver::Error,
    json::{Audience, Client, ErrorKind, Kind},
};
use mosaik_sim::{
    Cluster, Fault, HostId, Role,
    level2::{Host, NetworkBuilder, World},
};

use crate::{
    failover::{MEMBERS, TOOL, deploy_with, join, paths},
    support::{Node, SECOND, parse, run, script, simulate},
};

async fn member(host: Host, builder: NetworkBuilder) -> Result<(), Error> {
    let network = join(&host, builder).await?;
    let node = Node { host, network };
    let config = || CollectionConfig::default().with_founders(3);
    let store = <Store>::writer_with_config(&node.network, "shop", config());
    let alone = Map::<String, u32>::writer_with_config(&node.network, "alone", config());
    let api = node.api().creators(Audience::anybody()).with_store(&store).with("alone", alone);
    api.serve().unwrap().await;
    Ok(())
}

fn deploy(kind: Kind, name: &str) -> (Cluster, Node, [Client; 3]) {
    let (mut cluster, tool) = deploy_with(1, member);
    run(&mut cluster, tool.client().create(kind, name)).unwrap();
    let clients = MEMBERS.map(|it| tool.client().with_node(cluster.world().host(it).peer_id()));
    (cluster, tool, clients)
}

fn cut(cluster: &mut Cluster, paths: Vec<(HostId, HostId)>, from: Duration, to: Duration) {
    let now = cluster.now();
    cluster.world().schedule(now + from, Fault::Cut(paths.clone()));
    cluster.world().schedule(now + to, Fault::Mend(paths));
}

/// Has a member apply requests with random ids, and loses its responses. Returns clients with the keys
/// that the errors advise.
fn lose_responses(cluster: &mut Cluster, tool: &Node, requests: &[[&str; 3]]) -> Vec<Client> {
    let node = cluster.world().host(MEMBERS[0]).peer_id();
    let client = tool.client().with_node(node).with_random_ids().with_timeout(2 * SECOND);
    cut(cluster, paths(MEMBERS[0], &MEMBERS), Duration::ZERO, SECOND / 5);
    cut(cluster, vec![(MEMBERS[0], TOOL)], SECOND / 10, 5 * SECOND);
    let send = async |[name, operation, arguments]: &[&str; 3]| {
        let error = client.request_one(name, operation, arguments).await.unwrap_err();
        let (_, key) = error.message().split_once("with the idempotency key ").unwrap();
        tool.client().with_idempotency_key(key)
    };
    let clients = run(cluster, join_all(requests.iter().map(send)));
    cluster.run_for(4 * SECOND).unwrap();
    clients
}

#[test]
fn json_42_a_write_without_an_id_does_not_land_after_its_unknown_outcome() {
    let (mut cluster, tool, _) = deploy(Kind::Map, "map");
    let mut unknown = Vec::new();
    for victim in MEMBERS {
        // The member returns to its group before it can learn that the client has given up.
        cut(&mut cluster, paths(victim, &MEMBERS), SECOND, 3 * SECOND);
        cut(&mut cluster, paths(victim, &[TOOL]), SECOND * 11 / 10, 7 * SECOND);
        let began = tool.now();
        let until = |time: Duration| tool.host.sleep((began + time).saturating_sub(tool.now()));
        let write = async |(key, name): (usize, &'static str)| {
            let map = tool.client().with_timeout(6 * SECOND).map::<String, u32>(name);
            let key = key.to_string();
            map.put(&key, &0).await.unwrap();
            until(SECOND).await;
            let error = map.put(&key, &1).await.err()?;
            assert_eq!(error.kind(), ErrorKind::UnknownOutcome, "{error}");
            assert!(name == "alone" || tool.now() - began < 3 * SECOND, "it was not revoked");
            map.put(&key, &2).await.unwrap();
            until(10 * SECOND).await;
            assert_eq!(map.get(&key).await.unwrap(), Some(2), "{name} on {victim}");
            Some(name)
        };
        let writes = ["map", "alone"].repeat(6).into_iter().enumerate().map(write);
        unknown.extend(run(&mut cluster, join_all(writes)).into_iter().flatten());
        run(&mut cluster, until(10 * SECOND));
    }
    assert!(unknown.contains(&"map") && unknown.contains(&"alone"), "{unknown:?}");
}

#[test]
fn json_39_a_member_that_is_behind_finds_the_record_of_a_take() {
    let (mut cluster, tool, clients) = deploy(Kind::Queue, "jobs");
    for (at, victim) in MEMBERS.into_iter().enumerate() {
        cut(&mut cluster, paths(victim, &MEMBERS), Duration::ZERO, SECOND / 5);
        run(&mut cluster, async {
            let other = &clients[(at + 1) % 3];
            let take = async |client: &Client, arguments| {
                let client = client.with_idempotency_key(&at.to_string());
                client.request_one("jobs", "take", arguments).await.map_err(|it| it.kind())
            };
            script(other, r#"jobs push {"value":1} => {"id":_}"#).await;
            let first = take(other, "").await;
            let again = ["", r#"{"timeout_ms":5000}"#].map(|it| take(&clients[at], it));
            assert_eq!(join_all(again).await, [first, Err(ErrorKind::Invalid)]);
            tool.host.sleep(SECOND).await;
        });
    }
}

#[test]
fn json_39_a_repeated_unlock_succeeds_only_if_it_has_released_the_lock() {
    let (mut cluster, tool, _) = deploy(Kind::Lock, "till");
    let lease = run(&mut cluster, tool.client().lock("till").acquire()).unwrap();
    let token = format!(r#"{{"token":{}}}"#, lease.token());
    let clients = lose_responses(&mut cluster, &tool, &[["till", "unlock", &token]; 2]);
    let again = clients.iter().map(|client| client.request_one("till", "unlock", &token));
    let results = run(&mut cluster, join_all(again));
    let errors: Vec<_> = results.into_iter().filter_map(|it| Some(it.err()?.kind())).collect();
    assert_eq!(errors, [ErrorKind::Conflict]);
}

#[test]
fn json_39_a_repeated_create_or_drop_undoes_nothing_that_followed_it() {
    let (mut cluster, tool, _) = deploy(Kind::Map, "old");
    let requests = [
        ["_names", "create", r#"{"name":"kept","kind":"map"}"#],
        ["_names", "create", r#"{"name":"gone","kind":"map"}"#],
        ["_names", "create", r#"{"name":"log","kind":"log","max_bytes":1}"#],
        ["_names", "drop", r#"{"name":"old"}"#],
    ];
    let clients = lose_responses(&mut cluster, &tool, &requests);
    run(&mut cluster, async {
        let changes = r#"_names drop {"name":"gone"} => {}
            _names create {"name":"log","kind":"log","max_bytes":9000} => {"created":false}
            _names create {"name":"old","kind":"map"} => {"created":true}
            log append {"value":100} => {"offset":_}
            log append {"value":200} => {"offset":_}"#;
        script(&tool.client(), changes).await;
        for (client, request) in clients.iter().zip(&requests[..3]) {
            script(client, &format!(r#"{} => {{"created":true}}"#, request.join(" "))).await;
        }
        let began = tool.now();
        let error = clients[3].request_one("_names", "drop", requests[3][2]).await.unwrap_err();
        assert!(error.message().contains("used up") && tool.now() - began < 3 * SECOND, "{error}");
        let content = "gone list => UnknownName\nold list =>\nlog lag => {\"entries\":2}";
        script(&tool.client(), content).await;
    });
}

#[test]
fn col_46_the_responses_of_a_collection_are_deleted_with_it() {
    let (mut cluster, tool, _) = deploy(Kind::Queue, "jobs");
    let is_on_disk = |cluster: &mut Cluster| {
        MEMBERS.into_iter().any(|member| {
            let volume = cluster.world().volume(member);
            let mut files = volume.files().into_iter().filter_map(|path| volume.read(path).ok());
            files.any(|bytes| String::from_utf8_lossy(&bytes).contains("a private job"))
        })
    };
    let keyed = tool.client().with_idempotency_key("take");
    run(&mut cluster, async {
        script(&tool.client(), r#"jobs push {"value":"a private job"} => {"id":_}"#).await;
        keyed.request_one("jobs", "take", "").await.unwrap();
    });
    assert!(is_on_disk(&mut cluster));
    run(&mut cluster, async {
        let steps = r#"_names drop {"name":"jobs"} => {}
            _names create {"name":"jobs","kind":"queue"} => {"created":true}
            jobs push {"value":2} => {"id":_}"#;
        script(&tool.client(), steps).await;
        script(&keyed, "jobs take => UnknownOutcome").await;
        let next = tool.client().request_one("jobs", "take", "").await.unwrap();
        assert_eq!(parse(&next)["job"]["value"], 2);
    });
    for _ in 0..90 {
        if !is_on_disk(&mut cluster) {
            return;
        }
        cluster.run_for(SECOND).unwrap();
    }
    panic!("the job is still in a file");
}

#[test]
fn col_46_a_large_response_displaces_the_oldest() {
    simulate(|[node]| async move {
        let store = <Store>::new(&node.network, "shop");
        let vec = store.vec::<String>("vec");
        node.serve(node.api().with("vec", vec.clone()));
        store.when().online().await;
        let pop = async |key: u8| {
            let client = node.client().with_idempotency_key(&key.to_string());
            client.request_one("vec", "pop", "").await.map(drop).map_err(|error| error.kind())
        };
        for key in 0..9 {
            vec.push_back("x".repeat(1_000_000)).await.unwrap();
            pop(key).await.unwrap();
        }
        assert_eq!(
            join_all([0, 2, 8].map(pop)).await,
            [Err(ErrorKind::UnknownOutcome), Ok(()), Ok(())]
        );
    });
}

#[test]
fn col_45_a_member_at_its_memory_limit_takes_removals_with_keys() {
    let mut cluster = Cluster::with_world(World::new(1));
    let host = cluster
        .add_node(Role::Server, |it| it.with_solo_bootstrap(true).with_memory_limit(400_000));
    let node = Node { network: cluster.start(host), host: cluster.world().host(host) };
    run(&mut cluster, async {
        let store = <Store>::new(&node.network, "shop");
        node.serve(node.api().with("map", store.map::<u32, String>("map")));
        store.when().online().await;
        let client = node.client().with_timeout(SECOND);
        let map = client.map::<u32, String>("map");
        let mut key = 0;
        for bytes in [20_000, 2_000, 100, 0] {
            while map.put(&key, &"x".repeat(bytes)).await.is_ok() {
                key += 1;
            }
        }
        // MEM-34
        let error = map.put(&key, &"x".repeat(100)).await.unwrap_err().to_string();
        assert!(
            error.contains(&format!("member {} is full", node.network.local().id())),
            "{error}"
        );
        for (key, step) in [
            ("put", r#"map put {"key":9999,"value":"x"} => Unavailable"#),
            ("del", r#"map del {"key":0} => {"version":_}"#),
            ("clear", r#"map clear => {"version":_}"#),
            ("put", r#"map put {"key":9999,"value":"x"} => {"version":_}"#),
        ] {
            script(&client.with_idempotency_key(key), step).await;
        }
    });
}
