//! Jobs of clients that have no worker.

use std::time::Duration;

use futures::{StreamExt, future::join_all};
use mosaik::{
    collections::{Queue, Store},
    json::Client,
};
use mosaik_proto::collections::queue::Command;

use crate::support::{SECOND, parse, script, simulate};

/// Takes a job, and returns the arguments that name its delivery, without the closing brace.
async fn take(client: &Client, arguments: &str, value: u64, deliveries: u64) -> String {
    let job = &parse(&client.request_one("jobs", "take", arguments).await.unwrap())["job"];
    assert_eq!((&job["value"], &job["deliveries"]), (&value.into(), &deliveries.into()), "{job}");
    format!(r#"{{"receipt":{}"#, job["receipt"])
}

#[test]
fn json_11_a_job_is_taken_through_one_node_and_confirmed_through_another() {
    simulate(|[first, second, tool]| async move {
        for node in [&first, &second] {
            let store = <Store>::new(&node.network, "shop");
            store.when().online().await;
            node.serve(node.api().with("jobs", store.queue::<u8>("jobs").await.unwrap()));
        }
        let [first, second] = [first, second].map(|it| tool.client().with_node(it.host.peer_id()));
        let steps = r#"
            jobs take => {"job":null}
            jobs push {"value":1,"once":"a"} => {"id":_}
            jobs push {"value":1,"once":"a"} => {"id":_}
            jobs push {"values":[2,256]} => Invalid values[1]
            jobs take {"wait_ms":300001} => Invalid wait_ms
            jobs confirm {"receipt":"x"} => Invalid receipt"#;
        script(&first, steps).await;
        let expired = take(&second, r#"{"timeout_ms":1000}"#, 1, 1).await;
        let current = take(&first, r#"{"timeout_ms":1000,"wait_ms":5000}"#, 1, 2).await;
        script(
            &second,
            &format!(r#"jobs extend {current},"timeout_ms":60000}} => {{"version":_}}"#),
        )
        .await;
        let steps = format!(
            r#"jobs take {{"wait_ms":5000}} => {{"job":null}}
            jobs confirm {expired}}} => Conflict
            jobs confirm {current}}} => {{"version":_}}
            jobs confirm {current}}} => Conflict
            jobs stats => {{"ready":0,"delayed":0,"blocked":0,"running":0,"dead":0,"bytes":0,"workers":0,"oldest_ms":null}}"#
        );
        script(&second, &steps).await;
    });
}

#[test]
fn a_job_is_released_rejected_revived_and_removed() {
    simulate(|[service, tool]| async move {
        let jobs = Queue::<u8>::new(&service.network, "jobs").with_max_bytes(300);
        service.serve(service.api().with("jobs", jobs.clone()));
        let client = tool.client();
        script(&client, "jobs push {\"value\":1} => {\"id\":_}\njobs push {\"value\":2} => Full")
            .await;
        let job = take(&client, "", 1, 1).await;
        let steps = format!(
            "jobs release {job},\"delay_ms\":2000}} => {{\"version\":_}}\njobs take => {{\"job\":null}}"
        );
        script(&client, &steps).await;
        let job = take(&client, r#"{"wait_ms":5000}"#, 1, 2).await;
        let steps = format!(
            r#"jobs reject {job},"reason":"no"}} => {{"version":_}}
            jobs dead_letters => {{"id":_,"deliveries":2,"cause":"the worker rejected the job: no","value":1}}"#
        );
        script(&client, &steps).await;
        let dead = format!(r#"{{"id":{}}}"#, jobs.dead_letters()[0].id);
        let revived = client.request_one("jobs", "revive", &dead).await.unwrap();
        let steps = format!(
            "jobs revive {dead} => NotFound\njobs remove {revived} => {{}}\njobs remove {revived} => NotFound"
        );
        script(&client, &steps).await;
    });
}

#[test]
fn json_11_waiting_takes_outlast_the_timeout_block_no_write_and_are_woken_singly() {
    simulate(|[service, tool]| async move {
        let jobs = Queue::<u8>::new(&service.network, "jobs");
        jobs.when().online().await;
        service.serve(service.api().with("jobs", jobs.clone()));
        let remote = tool.client().with_timeout(2 * SECOND).queue::<u8>("jobs");
        let takes = join_all((0..200).map(|_| async {
            remote.take(60 * SECOND, 20 * SECOND).await.unwrap().map(|_| tool.now())
        }));
        let push = async {
            // The first use of a queue also writes a gap and the gate.
            jobs.execute(Command::EnableSessions).await.unwrap();
            service.host.sleep(10 * SECOND).await;
            let before = jobs.version().0.0;
            remote.push(&1).await.unwrap();
            let pushed = service.now();
            service.host.sleep(SECOND / 2).await;
            (pushed, jobs.version().0.0 - before)
        };
        let (takes, (pushed, writes)) = futures::join!(takes, push);
        let taken: Vec<_> = takes.into_iter().flatten().collect();
        assert!(
            taken.len() == 1 && taken[0].saturating_sub(pushed) < Duration::from_millis(50),
            "{taken:?}"
        );
        assert!(writes <= 3, "200 waiting clients made {writes} writes for one job");
    });
}

#[test]
fn json_09_a_job_without_a_json_form_becomes_a_dead_letter() {
    simulate(|[service, tool]| async move {
        let jobs = Queue::<f64>::new(&service.network, "jobs").with_retries(1);
        jobs.when().online().await;
        let ids = jobs.push_many([f64::NAN, 0.5]).await.unwrap();
        service.serve(service.api().with("jobs", jobs));
        let client = tool.client();
        let job = client.queue::<f64>("jobs").take(SECOND, Duration::ZERO).await.unwrap();
        assert_eq!(job.unwrap().value, 0.5);
        let letter = client.request("jobs", "dead_letters", "").await.unwrap().next().await;
        assert_eq!(letter.unwrap().unwrap_err().key(), Some(&*ids[0].to_string()));
    });
}

#[test]
fn jobs_are_listed_paused_postponed_replaced_and_purged() {
    simulate(|[service, tool]| async move {
        let jobs = Queue::<u8>::new(&service.network, "jobs");
        service.serve(service.api().with("jobs", jobs.clone()));
        let client = tool.client();
        let steps = r#"
            jobs push {"value":1,"once":"a","delay_ms":3600000} => {"id":_}
            jobs push {"value":1,"once":""} => Invalid once
            jobs purge => Invalid state
            jobs jobs {"state":"waiting"} => Invalid state
            jobs jobs {"limit":10001} => Invalid limit"#;
        script(&client, steps).await;
        let steps = r#"
            jobs pause => {"version":_}
            jobs replace {"value":2} => Invalid once
            jobs replace {"value":2,"once":"a"} => {"id":_}
            jobs take {"wait_ms":2000} => {"job":null}
            jobs jobs => {"id":_,"state":"ready","deliveries":0,"crashes":0,"due_ms":_,"value":2}
            jobs resume => {"version":_}"#;
        script(&client, steps).await;
        let job = take(&client, "", 2, 1).await;
        script(&client, &format!(r#"jobs postpone {job},"delay_ms":1000}} => {{"version":_}}"#))
            .await;
        take(&client, r#"{"wait_ms":5000}"#, 2, 1).await;
        let steps = r#"
            jobs purge {"state":"ready"} => {"count":0}
            jobs purge {"state":"all"} => {"count":1}"#;
        script(&client, steps).await;
    });
}
