//! How soon clients notice a member that is killed or cut off.

use std::time::Duration;

use futures::{FutureExt, StreamExt, future::join_all};
use mosaik::json::{Client, ErrorKind, Lines};
use mosaik_sim::Fault;
use mosaik_testkit::seeds;

use crate::{
    failover::{MEMBERS, deploy, paths},
    support::{Node, SECOND, run, script},
};

/// The time within which a write ends that a member had received when it was killed.
const IN_FLIGHT: Duration = Duration::from_millis(1_400);

/// Repeats a request until `end`. Returns how many succeeded and how many have an unknown outcome.
async fn repeat(tool: &Node, request: [&str; 2], pause: Duration, end: Duration) -> [i64; 2] {
    let [name, operation] = request;
    let client = tool.client();
    let mut counts = [0; 2];
    let mut last_success = tool.now();
    let mut limit = SECOND;
    // A failure is followed by a success, whose gap shows how long the recovery took.
    while tool.now() < end || limit == IN_FLIGHT {
        match client.request(name, operation, "").await {
            Ok(lines) => {
                assert!(lines.all(async |line| line.is_ok()).await);
                let gap = tool.now() - std::mem::replace(&mut last_success, tool.now());
                assert!(
                    gap < std::mem::replace(&mut limit, SECOND) + pause,
                    "no {operation} has succeeded for {gap:?}, pause {pause:?}"
                );
                counts[0] += 1;
            }
            Err(error) => {
                assert_eq!(error.kind(), ErrorKind::UnknownOutcome, "{error}");
                counts[1] += 1;
                assert!(tool.now() - last_success < IN_FLIGHT + pause, "{operation} keeps failing");
                limit = IN_FLIGHT;
            }
        }
        tool.host.sleep(pause).await;
    }
    counts
}

#[test]
fn json_14_fun_22_requests_continue_within_a_second_whichever_member_is_killed() {
    for seed in seeds::selected(1) {
        for victim in MEMBERS {
            let (mut cluster, tool) = deploy(seed);
            let client = tool.client();
            run(&mut cluster, async move { client.counter("counter").add(0).await.unwrap() });
            cluster.run_for(2 * SECOND).unwrap();
            let at = cluster.now() + SECOND / 20;
            cluster.world().schedule(at, Fault::Crash(victim));
            run(&mut cluster, async move {
                let end = tool.now() + SECOND * 3 / 2;
                // Without a pause the crash hits a request in flight, and with one it precedes a request.
                let pauses = [Duration::from_millis(1), SECOND / 10, SECOND / 3];
                let all =
                    |request| join_all(pauses.map(|pause| repeat(&tool, request, pause, end)));
                let (writes, ..) = futures::join!(
                    all(["counter", "add"]),
                    all(["counter", "get"]),
                    all(["map", "list"])
                );
                let confirmed: i64 = writes.iter().map(|counts| counts[0]).sum();
                let unknown: i64 = writes.iter().map(|counts| counts[1]).sum();
                let sum = tool.client().counter("counter").get().await.unwrap();
                assert!((confirmed..=confirmed + unknown).contains(&sum), "{sum}, {writes:?}");
            });
        }
    }
}

#[test]
fn json_14_a_large_write_does_not_wait_for_a_member_that_was_killed_while_it_had_it() {
    let put = format!(r#"{{"key":1,"value":"{}"}}"#, "x".repeat(1 << 20));
    for victim in MEMBERS {
        let (mut cluster, tool) = deploy(1);
        let client = tool.client();
        run(&mut cluster, client.request_one("map", "put", &put)).unwrap();
        cluster.run_for(2 * SECOND).unwrap();
        let at = cluster.now() + SECOND / 100;
        cluster.world().schedule(at, Fault::Crash(victim));
        run(&mut cluster, async {
            let end = tool.now() + SECOND / 10;
            while tool.now() < end {
                let begun = tool.now();
                let mut limit = SECOND;
                if let Err(error) = client.request_one("map", "put", &put).await {
                    assert_eq!(error.kind(), ErrorKind::UnknownOutcome, "{error}");
                    limit = IN_FLIGHT;
                }
                assert!(tool.now() - begun < limit, "{:?}", tool.now() - begun);
            }
        });
    }
}

async fn tail(client: Client) -> Lines {
    client.request("numbers", "tail", "").await.unwrap()
}

/// Opens a tail, and reads it until it has found that it cannot leave a node without a quorum.
async fn settled_tail(tool: &Node, client: Client) -> Lines {
    let mut lines = tail(client).await;
    for _ in 0..100 {
        tool.host.sleep(SECOND / 10).await;
        arrived(&mut lines);
    }
    lines
}

/// Returns the lines that have arrived.
fn arrived(lines: &mut Lines) -> Vec<String> {
    std::iter::from_fn(|| lines.next().now_or_never()).map(|line| line.unwrap().unwrap()).collect()
}

#[test]
fn json_16_a_tail_leaves_a_member_that_is_cut_off() {
    // One of them has the tail.
    for (at, victim) in MEMBERS.into_iter().enumerate() {
        let (mut cluster, tool) = deploy(1);
        let other = cluster.world().host(MEMBERS[(at + 1) % 3]).peer_id();
        let client = tool.client();
        let tails = run(&mut cluster, async move {
            client.counter("counter").add(0).await.unwrap();
            join_all((0..6).map(|_| tail(client.clone()))).await
        });
        cluster.run_for(2 * SECOND).unwrap();
        cluster.world().inject(Fault::Cut(paths(victim, &MEMBERS)));
        run(&mut cluster, async move {
            let publish = async {
                tool.host.sleep(15 * SECOND).await;
                script(&tool.client().with_node(other), r#"numbers pub {"value":7} => {}"#).await;
            };
            let read = tails.into_iter().map(async |mut tail| {
                assert_eq!(tail.next().await.unwrap().unwrap(), r#"{"missed":null}"#);
                while tail.next().await.unwrap().unwrap() != r#"{"value":7}"# {}
            });
            futures::join!(publish, join_all(read));
        });
    }
}

#[test]
fn json_16_a_pub_avoids_a_member_that_is_cut_off() {
    for victim in MEMBERS {
        let (mut cluster, tool) = deploy(1);
        let client = tool.client();
        run(&mut cluster, async move { client.counter("counter").add(0).await.unwrap() });
        cluster.world().inject(Fault::Cut(paths(victim, &MEMBERS)));
        cluster.run_for(15 * SECOND).unwrap();
        let hosts = MEMBERS.map(|member| cluster.world().host(member).peer_id());
        let mut tails = Vec::new();
        for (member, node) in MEMBERS.into_iter().zip(hosts) {
            let client = tool.client().with_node(node);
            tails.push((member, run(&mut cluster, settled_tail(&tool, client))));
        }
        run(&mut cluster, async move {
            for _ in 0..12 {
                script(&tool.client(), r#"numbers pub {"value":7} => {}"#).await;
            }
            tool.host.sleep(SECOND).await;
            for (member, mut tail) in tails {
                let values = arrived(&mut tail).iter().filter(|it| it.contains("value")).count();
                assert_eq!(values, if member == victim { 0 } else { 12 }, "{member}");
            }
        });
    }
}

#[test]
fn json_16_a_pub_reaches_an_only_consumer_on_a_member_that_is_cut_off() {
    for victim in MEMBERS {
        let (mut cluster, tool) = deploy(1);
        let client = tool.client();
        run(&mut cluster, async move { client.counter("counter").add(0).await.unwrap() });
        cluster.world().inject(Fault::Cut(paths(victim, &MEMBERS)));
        cluster.run_for(15 * SECOND).unwrap();
        let pinned = tool.client().with_node(cluster.world().host(victim).peer_id());
        run(&mut cluster, async move {
            let mut tail = settled_tail(&tool, pinned).await;
            for _ in 0..6 {
                script(&tool.client(), r#"numbers pub {"value":7} => {}"#).await;
                assert_eq!(tail.next().await.unwrap().unwrap(), r#"{"value":7}"#);
            }
        });
    }
}

#[test]
fn json_16_a_tail_leaves_a_member_that_has_restarted_while_it_was_cut_off() {
    for (at, victim) in MEMBERS.into_iter().enumerate() {
        let (mut cluster, tool) = deploy(1);
        let other = cluster.world().host(MEMBERS[(at + 1) % 3]).peer_id();
        let client = tool.client();
        run(&mut cluster, async move { client.counter("counter").add(1).await.unwrap() });
        cluster.run_for(2 * SECOND).unwrap();
        cluster.world().inject(Fault::Cut(paths(victim, &MEMBERS)));
        cluster.crash(victim);
        cluster.start(victim);
        cluster.run_for(15 * SECOND).unwrap();
        run(&mut cluster, async move {
            let client = tool.client();
            let tails = join_all((0..6).map(|_| settled_tail(&tool, client.clone()))).await;
            script(&client.with_node(other), r#"numbers pub {"value":7} => {}"#).await;
            tool.host.sleep(SECOND).await;
            for mut tail in tails {
                assert_eq!(arrived(&mut tail), [r#"{"value":7}"#]);
            }
        });
    }
}

#[test]
fn json_16_a_pub_needs_no_quorum() {
    let (mut cluster, tool) = deploy(1);
    let client = tool.client();
    run(&mut cluster, async move { client.counter("counter").add(0).await.unwrap() });
    cluster.crash(MEMBERS[1]);
    cluster.crash(MEMBERS[2]);
    cluster.run_for(15 * SECOND).unwrap();
    let mut tail = run(&mut cluster, settled_tail(&tool, tool.client()));
    run(&mut cluster, async move {
        let (client, began) = (tool.client(), tool.now());
        for _ in 0..20 {
            script(&client, r#"numbers pub {"value":7} => {}"#).await;
        }
        assert!(tool.now() - began < 3 * SECOND, "only the first looks for another node");
        tool.host.sleep(SECOND).await;
        assert_eq!(arrived(&mut tail).iter().filter(|it| it.contains("value")).count(), 20);
    });
}

#[test]
fn json_16_a_tail_that_cannot_move_reports_its_gap_and_continues() {
    let (mut cluster, tool) = deploy(1);
    let pinned = tool.client().with_node(cluster.world().host(MEMBERS[0]).peer_id());
    let mut tail = run(&mut cluster, tail(pinned.clone()));
    cluster.run_for(2 * SECOND).unwrap();
    cluster.world().inject(Fault::Cut(paths(MEMBERS[0], &MEMBERS)));
    run(&mut cluster, async move {
        let mut lines = Vec::new();
        for _ in 0..300 {
            tool.host.sleep(SECOND / 10).await;
            lines.extend(arrived(&mut tail));
        }
        let is_gap = |line: &String| line == r#"{"missed":null}"#;
        assert!((1..=3).contains(&lines.len()) && lines.iter().all(is_gap), "{lines:?}");
        script(&pinned, r#"numbers pub {"value":7} => {}"#).await;
        assert_eq!(tail.next().await.unwrap().unwrap(), r#"{"value":7}"#);
    });
}
