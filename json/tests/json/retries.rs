//! Deadlines and ids of writes, and waiters that leave.

use std::time::Duration;

use futures::{
    FutureExt,
    future::{join_all, select},
};
use mosaik::{
    CollectionConfig,
    collections::{Lock, Store},
    driver::Error,
    json::{Client, ErrorKind},
};
use mosaik_sim::{
    Cluster, Fault, HostId,
    level2::{Host, NetworkBuilder},
};
use mosaik_testkit::seeds;

use crate::{
    failover::{MEMBERS, deploy_with, join, paths},
    support::{Node, SECOND, parse, run, script},
};

const HOUR: Duration = Duration::from_secs(3_600);
const FREE: &str = r#"get => {"value":{"holder":null,"waiters":0}}"#;

async fn member(host: Host, builder: NetworkBuilder) -> Result<(), Error> {
    let network = join(&host, builder).await?;
    let node = Node { host, network };
    let config = || CollectionConfig::default().with_founders(3);
    let store = <Store>::writer_with_config(&node.network, "shop", config());
    let gate = <Lock>::writer_with_config(&node.network, "gate", config());
    store.when().online().await;
    let api = node
        .api()
        .with("sum", store.counter("sum"))
        .with("map", store.map::<String, u32>("map"))
        .with("cell", store.cell::<u32>("cell"))
        .with("vec", store.vec::<u32>("vec"))
        .with("log", store.log::<u32>("log").await.unwrap())
        .with("jobs", store.queue::<u32>("jobs").await.unwrap())
        .with("till", store.lock("till"))
        .with("gate", gate);
    api.serve().unwrap().await;
    Ok(())
}

fn client_of(cluster: &mut Cluster, tool: &Node, member: HostId) -> Client {
    tool.client().with_node(cluster.world().host(member).peer_id())
}

/// Sends a write to each member while it is cut off for `outage`, and checks that none lands later.
fn write_during(outage: Duration, write: impl AsyncFn(&Node, Client)) {
    let (mut cluster, tool) = deploy_with(1, member);
    for victim in MEMBERS {
        let client = client_of(&mut cluster, &tool, victim);
        let before = run(&mut cluster, client.counter("sum").add(1)).unwrap();
        cluster.world().inject(Fault::Cut(paths(victim, &MEMBERS)));
        let at = cluster.now() + outage;
        cluster.world().schedule(at, Fault::Mend(paths(victim, &MEMBERS)));
        run(&mut cluster, write(&tool, client.clone()));
        cluster.run_for(outage + 8 * SECOND).unwrap();
        assert_eq!(run(&mut cluster, client.counter("sum").add(0)).unwrap(), before, "{victim}");
    }
}

#[test]
fn json_38_grp_160_a_write_does_not_land_after_its_timeout() {
    // The connections outlast the shorter outage, and then deliver what they have buffered.
    for outage in [2 * SECOND, 8 * SECOND] {
        write_during(outage, async |_, client| {
            let error = client.with_timeout(SECOND).counter("sum").add(100).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::UnknownOutcome, "{error}");
        });
    }
}

#[test]
fn json_38_grp_159_a_write_is_not_sent_again_once_its_client_has_left() {
    write_during(8 * SECOND, async |tool, client| {
        select(client.counter("sum").add(100).boxed(), tool.host.sleep(SECOND).boxed()).await;
    });
}

#[test]
fn json_39_col_43_col_44_all_members_give_one_result_for_one_key() {
    let writes = r#"sum add {"value":5} => "value":5
        map put {"key":"a","value":1,"if_absent":true} => version
        map put {"key":"a","value":2,"if_absent":true} => conflict
        map put {"entries":[{"key":"ab","value":1},{"key":"b","value":1}]} => "count":2
        map del_prefix {"prefix":"a"} => "count":2
        map txn {"if":[{"key":"b","value":1}],"then":[{"op":"del","key":"b"},{"name":"sum","op":"add"}]} => version
        map txn {"if":[{"key":"c","exists":true}],"then":[{"name":"sum","op":"add"}]} => conflict
        map put {"key":"c","value":1} => version
        cell put {"value":1} => version
        cell put {"value":2,"if":1} => version
        vec pop {} => not_found
        vec push {"values":[1,2]} => version
        vec pop {} => "value":2
        log append {"value":6} => offset
        log clear {} => version
        log append {"value":7} => offset
        jobs push {"value":7} => id
        jobs purge {"state":"all"} => "count":1
        jobs push {"value":8} => id
        jobs take {"timeout_ms":600000} => "value":8"#;
    let (mut cluster, tool) = deploy_with(1, member);
    let clients = MEMBERS.map(|member| client_of(&mut cluster, &tool, member));
    let send_all = async || {
        let mut results = Vec::new();
        for (key, write) in writes.lines().enumerate() {
            let words: Vec<_> = write.split_whitespace().collect();
            let send = async |client: &Client| {
                let client = client.with_idempotency_key(&key.to_string());
                client
                    .request_one(words[0], words[1], words[2])
                    .await
                    .unwrap_or_else(|it| it.to_json())
            };
            let lines = join_all(clients.iter().map(send)).await;
            assert!(
                lines.iter().all(|it| *it == lines[0] && it.contains(words[4])),
                "{write}: {lines:?}"
            );
            results.push(lines);
        }
        results
    };
    let first = run(&mut cluster, send_all());
    for fault in [Fault::Crash, Fault::Start] {
        for member in MEMBERS {
            cluster.world().inject(fault(member));
        }
        cluster.run_for(6 * SECOND).unwrap();
    }
    assert_eq!(run(&mut cluster, send_all()), first);
    let content = r#"sum get => {"value":6}
        map list => {"key":"c","value":1}
        vec list => {"value":1}
        log lag => {"entries":1}
        jobs take => {"job":null}"#;
    run(&mut cluster, script(&tool.client(), content));
}

#[test]
fn json_40_a_key_is_refused_unless_it_can_be_honoured() {
    let (mut cluster, tool) = deploy_with(1, member);
    let steps = r#"sum add {"value":"x"} => Invalid value
        sum add {"value":9,"dry_run":true} => {}
        jobs take => {"job":null}
        sum add {"value":2} => {"version":_,"value":2}
        sum add {"value":3} => Invalid Idempotency-Key
        cell put {"value":2} => Invalid Idempotency-Key
        till lock => Invalid Idempotency-Key
        sum get => {"value":2}"#;
    run(&mut cluster, async {
        let with_key = |key: &str| tool.client().with_idempotency_key(key);
        script(&with_key("a"), steps).await;
        script(&with_key("b"), "gate lock => Invalid Idempotency-Key").await;
        for key in ["", "\n", &"x".repeat(256)] {
            script(&with_key(key), "sum add => Invalid Idempotency-Key").await;
        }
    });
}

#[test]
fn json_39_lock_10_writes_and_claims_take_effect_once_whichever_member_pauses() {
    for seed in seeds::selected(1) {
        let (mut cluster, tool) = deploy_with(seed, member);
        let mut sums = Vec::new();
        for victim in MEMBERS {
            let at = cluster.now() + SECOND / 20;
            cluster.world().schedule(at, Fault::Freeze(victim, 3 * SECOND));
            let end = tool.now() + SECOND / 10;
            let add = async |_| {
                let sum = tool.client().with_random_ids().counter("sum");
                let mut sums = Vec::new();
                while tool.now() < end {
                    sums.push(sum.add(1).await.unwrap());
                }
                sums
            };
            let hold = async |name| {
                let lock = tool.client().lock(name).with_ttl(HOUR);
                while tool.now() < end {
                    lock.acquire().await.unwrap().release().await.unwrap();
                }
            };
            run(&mut cluster, async {
                let holders = ["till", "gate"].repeat(3).into_iter().map(hold);
                sums.extend(
                    futures::join!(join_all((0..6).map(add)), join_all(holders)).0.concat(),
                );
                tool.host.sleep(4 * SECOND).await;
                script(&tool.client(), &format!("till {FREE}")).await;
            });
        }
        sums.push(run(&mut cluster, tool.client().counter("sum").add(1)).unwrap());
        sums.sort_unstable();
        assert_eq!(sums, Vec::from_iter(1..=sums.len() as i64));
    }
}

#[test]
fn lock_11_only_a_client_that_knows_of_its_turn_gets_the_whole_ttl() {
    let (mut cluster, tool) = deploy_with(1, member);
    let check = async |name| {
        let lock = tool.client().lock(name).with_ttl(HOUR);
        let lease = lock.acquire().await.unwrap();
        select(lock.acquire().boxed(), tool.host.sleep(SECOND).boxed()).await;
        tool.host.sleep(12 * SECOND).await;
        assert!(lock.try_acquire().await.unwrap().is_none() && lease.remaining() > HOUR / 2);
        lease.release().await.unwrap();
        script(&tool.client(), &format!("{name} {FREE}")).await;
    };
    run(&mut cluster, join_all(["till", "gate"].map(check)));
}

#[test]
fn lock_10_requests_with_one_key_share_a_claim_and_do_not_release_it() {
    let (mut cluster, tool) = deploy_with(1, member);
    run(&mut cluster, async {
        let client = tool.client().with_idempotency_key("night");
        let arguments = r#"{"wait_ms":5000}"#;
        let first = parse(&client.request_one("till", "lock", arguments).await.unwrap());
        client.request_lock("till", arguments, async {}).await.unwrap_err();
        let second = parse(&client.request_one("till", "lock", arguments).await.unwrap());
        let token = &first["token"];
        assert_eq!(*token, second["token"]);
        script(&tool.client(), &format!(r#"till unlock {{"token":{token}}} => {{"version":_}}"#))
            .await;
        script(&client, &format!("till lock {arguments} => Conflict\ntill {FREE}")).await;
    });
}

#[test]
fn json_41_the_job_of_a_caller_that_has_left_costs_no_delivery() {
    let (mut cluster, tool) = deploy_with(1, member);
    run(&mut cluster, async {
        let client = tool.client().with_random_ids();
        script(&client, r#"jobs push {"value":1} => {"id":_}"#).await;
        for _ in 0..2 {
            let line = client.request_one("jobs", "take", r#"{"wait_ms":1000}"#).await.unwrap();
            assert_eq!(parse(&line)["job"]["deliveries"], 1);
            client.return_job("jobs", &line).await;
        }
    });
}
