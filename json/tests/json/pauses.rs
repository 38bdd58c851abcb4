//! Small requests while a member is paused (JSON-14).

use std::time::Duration;

use futures::future::join_all;
use mosaik::json::Client;
use mosaik_sim::Fault;
use mosaik_testkit::seeds;

use crate::{
    failover::{MEMBERS, deploy},
    support::{Node, SECOND, run, script},
};

/// The default timeout of the CLI and of HTTP.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Repeats `work` with a client of its own until `end`, and returns how often.
async fn repeat(tool: &Node, end: Duration, work: impl AsyncFn(&Client)) -> i64 {
    let client = tool.client().with_timeout(TIMEOUT);
    let mut count = 0;
    while tool.now() < end {
        work(&client).await;
        count += 1;
    }
    count
}

async fn add(client: &Client) {
    client.counter("counter").add(1).await.unwrap();
}

async fn add_in_transaction(client: &Client) {
    script(client, r#"counter txn {"then":[{"op":"add"}]} => {"version":_}"#).await;
}

async fn complete_job(client: &Client) {
    let jobs = client.queue::<u8>("jobs");
    jobs.push(&7).await.unwrap();
    let job = jobs.take(30 * SECOND, Duration::ZERO).await.unwrap().unwrap();
    jobs.confirm(&job).await.unwrap();
}

#[test]
fn json_14_fun_22_no_write_fails_or_applies_twice_whichever_member_pauses_for_a_second() {
    for seed in seeds::selected(1) {
        let (mut cluster, tool) = deploy(seed);
        let mut sum = 0;
        for victim in MEMBERS {
            let at = cluster.now() + SECOND / 20;
            cluster.world().schedule(at, Fault::Freeze(victim, SECOND));
            let end = tool.now() + SECOND / 10;
            let (adds, transactions, _) = run(&mut cluster, async {
                futures::join!(
                    join_all((0..3).map(|_| repeat(&tool, end, add))),
                    join_all((0..3).map(|_| repeat(&tool, end, add_in_transaction))),
                    join_all((0..3).map(|_| repeat(&tool, end, complete_job))),
                )
            });
            sum += adds.iter().chain(&transactions).sum::<i64>();
            cluster.run_for(5 * SECOND).unwrap();
        }
        assert_eq!(run(&mut cluster, tool.client().counter("counter").get()).unwrap(), sum);
    }
}
