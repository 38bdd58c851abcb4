//! Transactions across the names of a store.

use std::time::Duration;

use mosaik::{
    collections::{Map, Store},
    json::{Audience, ErrorKind, Kind},
};

use crate::support::{Node, SECOND, next, parse, script, simulate};

async fn serve(node: &Node) {
    let store = <Store>::new(&node.network, "shop");
    let api = node
        .api()
        .with("map", store.map::<String, u8>("map"))
        .with("set", store.set::<u8>("set"))
        .with("vec", store.vec::<u8>("vec"))
        .with("cell", store.cell::<u8>("cell"))
        .with("sum", store.counter("sum"))
        .with("log", store.log::<u8>("log").await.unwrap())
        .with("jobs", store.queue::<u8>("jobs").await.unwrap())
        .with("small", store.queue::<u8>("small").await.unwrap().with_max_bytes(1))
        .with("alone", Map::<u8, u8>::new(&node.network, "alone"))
        .with("other", <Store>::new(&node.network, "other").counter("sum"));
    node.serve(api);
}

const STEPS: &str = r#"{"op":"put","key":"b","value":2,"ttl_ms":60000},{"op":"del","key":"a"},
    {"name":"set","op":"put","key":1},{"name":"vec","op":"push","value":3},
    {"name":"cell","op":"put","value":4},{"name":"sum","op":"add","value":5},
    {"name":"log","op":"append","value":6},{"name":"jobs","op":"push","value":7}"#;

const ALL_OR_NOTHING: &str = r#"
    map put {"key":"a","value":1} => {"version":_}
    map txn {"if":[{"key":"a","value":2}],"then":[STEPS]} => Conflict
    map txn {"if":[{"key":"a","version":1}],"then":[STEPS]} => Conflict
    map txn {"if":[{"key":"a","value":1},{"name":"set","key":1,"exists":true}],"then":[STEPS]} => Conflict
    map txn {"if":[{"key":"a"}],"then":[STEPS]} => Invalid if[0].value
    map txn {"if":[{"key":"a","value":1,"exists":true}],"then":[STEPS]} => Invalid if[0].exists
    map txn {"if":[{"name":"cell","value":1}],"then":[STEPS]} => Invalid if[0].name
    map txn {"if":null,"then":[STEPS]} => Invalid if
    map txn {"then":[STEPS],"else":[]} => Invalid else
    map txn {"then":[STEPS,{"op":"put","key":"c","value":"x"}]} => Invalid then[8].value
    map txn {"then":[STEPS,{"op":"put","key":"c","value":1,"if_absent":true}]} => Invalid then[8].if_absent
    map txn {"then":[STEPS,{"op":"push","value":1}]} => Invalid then[8].op
    map txn {"then":[STEPS,7]} => Invalid then[8]
    map txn {"then":[STEPS,{"name":"missing","op":"add"}]} => Invalid then[8].name
    map txn {"then":[STEPS,{"name":"other","op":"add"}]} => Invalid then[8].name
    map txn {"then":[STEPS,{"name":"alone","op":"del","key":1}]} => Invalid then[8].name
    alone txn {"then":[{"op":"del","key":1}]} => Invalid
    map txn {"then":[STEPS,{"name":"small","op":"push","value":1}]} => Full
    map txn {"then":[STEPS,{"name":"jobs","op":"confirm","receipt":"1-1"}]} => Conflict
    map txn {"then":[STEPS],"dry_run":true} => {}
    map txn {"if":[{"key":"a","value":1},{"name":"set","key":1,"exists":false}],"then":[STEPS]} => {"version":_}
    map list => {"key":"b","value":2,"ttl_ms":60000}
    set list => {"key":1}
    vec list => {"value":3}
    cell get => {"value":4}
    sum get => {"value":5}
    log read => {"offset":_,"value":6}
    jobs purge {"state":"all"} => {"count":1}
"#;

#[test]
fn json_24_a_transaction_applies_all_steps_or_none() {
    simulate(|[service, tool]| async move {
        serve(&service).await;
        let client = tool.client();
        script(&client, &ALL_OR_NOTHING.replace("STEPS", &STEPS.replace('\n', ""))).await;
        let sum = client.counter("sum");
        let adding = |count| (0..count).fold(client.transact(), |so_far, _| so_far.add(&sum, 1));
        assert_eq!(adding(1_001).commit().await.unwrap_err().kind(), ErrorKind::TooLarge);
        assert!(adding(1_000).commit().await.unwrap());
        assert_eq!(sum.get().await.unwrap(), 1_005);
    });
}

#[test]
fn json_24_a_job_takes_effect_once_although_it_is_delivered_twice() {
    simulate(|[service, tool]| async move {
        serve(&service).await;
        let client = tool.client();
        let jobs = client.queue::<u8>("jobs");
        let sum = client.counter("sum");
        jobs.push(&7).await.unwrap();
        let late = jobs.take(SECOND, Duration::ZERO).await.unwrap().unwrap();
        let again = jobs.take(60 * SECOND, 60 * SECOND).await.unwrap().unwrap();
        for (job, applies) in [(&late, false), (&again, true), (&again, false)] {
            let transaction = client.transact().add(&sum, job.value.into()).confirm(&jobs, job);
            assert_eq!(transaction.commit().await.unwrap(), applies);
        }
        assert_eq!(sum.get().await.unwrap(), 7);
    });
}

#[test]
fn json_24_a_transaction_finds_the_names_that_exist_at_its_time() {
    simulate(|[service, tool]| async move {
        let store = <Store>::new(&service.network, "shop");
        service.serve(service.api().creators(Audience::anybody()).with_store(&store));
        let client = tool.client();
        let both = r#"map txn {"then":[{"op":"put","key":"a","value":[1.0]},{"name":"log","op":"append","value":{}}]}"#;
        client.create(Kind::Map, "map").await.unwrap();
        script(&client, &format!("{both} => Invalid then[1].name")).await;
        client.create(Kind::Log, "log").await.unwrap();
        script(&client, &format!("{both} => {{\"version\":_}}")).await;
        script(&client, r#"map list => {"key":"a","value":[1.0]}"#).await;
        client.drop_name("log").await.unwrap();
        script(&client, &format!("{both} => Invalid then[1].name")).await;
    });
}

/// QUE-42, QUE-43.
#[test]
fn json_24_a_job_has_follow_ups_in_a_full_queue_and_under_its_own_key() {
    simulate(|[service, tool]| async move {
        let store = <Store>::new(&service.network, "shop");
        let mut api = service.api();
        for name in ["fetch", "parse"] {
            api = api.with(name, store.queue::<u8>(name).await.unwrap().with_max_bytes(200));
        }
        service.serve(api);
        let client = tool.client();
        let fill = r#"fetch push {"value":1,"once":"a"} => {"id":_}
            parse push {"value":1} => {"id":_}
            parse push {"value":2} => Full"#;
        script(&client, fill).await;
        let mut taken = client.request("fetch", "take", "").await.unwrap();
        let receipt = &parse(&next(&mut taken, 1).await.replace('_', "0"))["job"]["receipt"];
        let steps = r#"{"op":"confirm","receipt":RECEIPT},{"name":"parse","op":"push","value":2},
            {"op":"push","value":1,"once":"a","delay_ms":60000}"#;
        let steps = steps.replace("RECEIPT", &receipt.to_string()).replace('\n', "");
        script(&client, &format!(r#"fetch txn {{"then":[{steps}]}} => {{"version":_}}"#)).await;
        let left = r#"fetch purge {"state":"delayed"} => {"count":1}
            parse purge {"state":"ready"} => {"count":2}"#;
        script(&client, left).await;
    });
}
