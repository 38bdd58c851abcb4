//! Three durable members that lose power or are cut off, and one client.

use std::{collections::BTreeMap, time::Duration};

use futures::{StreamExt, future::join_all};
use mosaik::{
    CollectionConfig,
    collections::{Map, Queue, Store, eventual},
    driver::{Error, Network},
    json::{Client, ErrorKind, Lines},
};
use mosaik_sim::{
    Cluster, Fault, HostId, Role,
    level2::{Bottleneck, Host, NetworkBuilder, Paths, World},
};
use mosaik_testkit::seeds;

use crate::support::{Node, SECOND, next, parse, run, script, start};

pub(crate) const TOOL: HostId = HostId(0);
pub(crate) const MEMBERS: [HostId; 3] = [HostId(1), HostId(2), HostId(3)];

/// Starts the node of a member.
pub(crate) async fn join(host: &Host, builder: NetworkBuilder) -> Result<Network, Error> {
    let seeds = [TOOL].iter().chain(&MEMBERS).map(|id| host.endpoint_of(*id)).collect::<Vec<_>>();
    let builder = builder.with_secret_key(host.key()).with_bootstrap(seeds);
    let network = builder.with_log_bytes(16_384, 4_096).build().await?;
    Ok(Network::clone(&network))
}

async fn member(host: Host, builder: NetworkBuilder) -> Result<(), Error> {
    let network = join(&host, builder).await?;
    let node = Node { host, network };
    let config = || CollectionConfig::default().with_founders(3);
    let store = <Store>::writer_with_config(&node.network, "shop", config());
    let streams = node.network.streams().clone();
    let api = node
        .api()
        .with("counter", store.counter("counter"))
        .with("map", store.map::<u32, String>("map"))
        .with(
            "log",
            mosaik::collections::Log::<u8>::writer_with_config(&node.network, "log", config()),
        )
        .with("jobs", Queue::<u8>::writer_with_config(&node.network, "jobs", config()))
        .with("notes", eventual::Map::<u8, u8>::new(&node.network, "notes"))
        .with("numbers", streams.produce::<u8>())
        .with_tail("numbers", move || streams.consumer::<u8>().with_own(true).build());
    api.serve().unwrap().await;
    Ok(())
}

pub(crate) fn deploy(seed: u64) -> (Cluster, Node) {
    deploy_with(seed, member)
}

pub(crate) fn deploy_with<F: Future<Output = Result<(), Error>> + Send + 'static>(
    seed: u64,
    member: fn(Host, NetworkBuilder) -> F,
) -> (Cluster, Node) {
    let mut cluster = Cluster::with_world(World::new(seed));
    let [tool] = start(&mut cluster);
    for host in MEMBERS.map(|_| cluster.add_host(Role::Server, member)) {
        cluster.start(host);
    }
    cluster.run_for(5 * SECOND).unwrap();
    (cluster, tool)
}

/// Returns the paths between a host and these others, in both directions.
pub(crate) fn paths(host: HostId, others: &[HostId]) -> Vec<(HostId, HostId)> {
    let others = others.iter().filter(|other| **other != host);
    others.flat_map(|other| [(host, *other), (*other, host)]).collect()
}

/// Schedules ten power losses and five partitions, and returns when each begins and ends.
fn schedule_faults(world: &mut World, now: Duration) -> Vec<Duration> {
    let mut times = Vec::new();
    let mut rng = world.host(TOOL).rng("faults");
    let mut time = Duration::ZERO;
    for round in 0..15 {
        let victim = MEMBERS[rng.below(3) as usize];
        let cut = paths(victim, if rng.below(2) == 0 { &MEMBERS } else { &[TOOL] });
        let faults = match round % 3 {
            2 => [Fault::Cut(cut.clone()), Fault::Mend(cut)],
            _ => [Fault::Crash(victim), Fault::Start(victim)],
        };
        for fault in faults {
            time += Duration::from_millis(100 + rng.below(3_000));
            world.schedule(world.now() + time, fault);
            times.push(now + time);
        }
    }
    times
}

/// Adds 1 without a pause around each of these times, so that faults hit writes in flight. Returns the
/// sums that were confirmed, and the number of unknown outcomes.
async fn add_around(tool: &Node, client: &Client, times: &[Duration]) -> (Vec<i64>, i64) {
    const MARGIN: Duration = Duration::from_millis(15);
    let mut sums = Vec::new();
    let mut unknown = 0;
    for time in times {
        tool.host.sleep((*time - MARGIN).saturating_sub(tool.now())).await;
        while tool.now() < *time + MARGIN {
            match client.counter("counter").add(1).await {
                Ok(sum) => sums.push(sum),
                Err(error) if error.kind() == ErrorKind::UnknownOutcome => unknown += 1,
                Err(error) => assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}"),
            }
        }
    }
    (sums, unknown)
}

/// Follows a counter up to the negative value that ends the test. Every step must be seen once.
async fn check_watch(mut watch: Lines) {
    let mut sum = 0;
    let mut version = 0;
    while sum >= 0 {
        let line = parse(&watch.next().await.unwrap().unwrap());
        if let Some(value) = line["changes"][0]["value"].as_i64() {
            assert!(value == sum + 1 || value < 0, "{line} follows {sum}");
            sum = value;
        } else if let Some(value) = line["value"].as_i64() {
            assert!(value >= sum || value < 0, "the reset to {value} follows {sum}");
            sum = value;
        }
        if let Some(next) = line["version"].as_u64() {
            assert!(next > version || line["reset"] == "end", "{line} follows version {version}");
            version = next;
        }
    }
}

#[test]
fn json_05_json_08_no_write_applies_twice_and_a_watch_has_no_gap_across_ten_kills() {
    for seed in seeds::selected(1) {
        let (mut cluster, tool) = deploy(seed);
        let times = schedule_faults(cluster.world(), tool.now());
        run(&mut cluster, async move {
            let client = tool.client().with_timeout(3 * SECOND);
            let watch = tool.client().request("counter", "watch", "").await.unwrap();
            let writes = async {
                let results = join_all((0..4).map(|_| add_around(&tool, &client, &times))).await;
                let unknown: i64 = results.iter().map(|(_, unknown)| unknown).sum();
                let mut sums: Vec<_> = results.into_iter().flat_map(|(sums, _)| sums).collect();
                let confirmed = sums.len() as i64;
                sums.sort_unstable();
                sums.dedup();
                assert_eq!(sums.len() as i64, confirmed, "seed {seed}: a sum was returned twice");
                tool.host.sleep(15 * SECOND).await;
                let counter = tool.client().counter("counter");
                let sum = counter.get().await.unwrap();
                let report =
                    format!("seed {seed}: {sum} after {confirmed} confirmed and {unknown} unknown");
                println!("{report}");
                assert!(
                    (confirmed..=confirmed + unknown).contains(&sum) && confirmed > 100,
                    "{report}"
                );
                counter.add(-sum - 1).await.unwrap();
            };
            futures::join!(writes, check_watch(watch));
        });
    }
}

#[test]
fn json_05_a_write_whose_response_is_lost_is_unknown_and_not_repeated() {
    let mut unknown = 0;
    for delay in 0..12 {
        let (mut cluster, tool) = deploy(1);
        let counter = tool.client().with_timeout(20 * SECOND).counter("counter");
        let warm = counter.clone();
        run(&mut cluster, async move { warm.add(0).await.unwrap() });
        // All connections of the client break at some moment of the request.
        for member in MEMBERS {
            let at = cluster.now() + Duration::from_micros(500) * delay;
            cluster.world().schedule(at, Fault::Reset(TOOL, member));
        }
        unknown += run(&mut cluster, async move {
            let result = counter.add(1).await.map_err(|error| error.kind());
            tool.host.sleep(SECOND).await;
            let outcome = (result, counter.get().await.unwrap());
            assert!(
                matches!(outcome, (Ok(1), 1) | (Err(ErrorKind::UnknownOutcome), 0 | 1)),
                "{outcome:?}"
            );
            u32::from(result.is_err() && outcome.1 == 1)
        });
    }
    assert!(unknown > 0, "no response was lost");
}

#[test]
fn json_06_a_member_without_a_quorum_serves_only_stale_reads_and_is_avoided() {
    for victim in MEMBERS {
        let (mut cluster, tool) = deploy(1);
        let client = tool.client().with_timeout(5 * SECOND);
        let pinned = client.clone().with_node(cluster.world().host(victim).peer_id());
        let (any, one) = (client.clone(), pinned.clone());
        let mut watch = run(&mut cluster, async move {
            script(&one, r#"counter add => {"version":_,"value":1}"#).await;
            any.request("counter", "watch", "").await.unwrap()
        });
        cluster.world().inject(Fault::Cut(paths(victim, &MEMBERS)));
        cluster.run_for(5 * SECOND).unwrap();
        run(&mut cluster, async move {
            for sum in 2..10 {
                assert_eq!(tool.client().counter("counter").add(1).await.unwrap(), sum);
            }
            assert_eq!(
                next(&mut watch, 1).await,
                r#"{"version":_,"changes":[{"type":"updated","value":2}]}"#
            );
            let steps = r#"
                counter get => Unavailable
                counter add => Unavailable
                counter watch => Unavailable
                counter get {"stale":true} => {"value":1}"#;
            script(&pinned, steps).await;
            script(&client, r#"counter get => {"value":9}"#).await;
        });
    }
}

#[test]
fn json_06_a_read_that_times_out_at_a_member_without_a_quorum_suggests_stale() {
    for victim in MEMBERS {
        let (mut cluster, tool) = deploy(1);
        let pinned = tool.client().with_node(cluster.world().host(victim).peer_id());
        let client = pinned.clone();
        run(&mut cluster, async move { client.counter("counter").add(1).await.unwrap() });
        cluster.world().inject(Fault::Cut(paths(victim, &MEMBERS)));
        let client = pinned.with_timeout(3 * SECOND / 2);
        let read = async move { client.request("counter", "get", "").await.unwrap_err() };
        let error = run(&mut cluster, read);
        assert_eq!(error.kind(), ErrorKind::Unavailable);
        assert!(error.to_string().contains("`stale`"), "{error}");
    }
}

#[test]
fn json_08_every_stream_that_follows_continues_after_a_restart_of_all_members() {
    let (mut cluster, tool) = deploy(1);
    let client = tool.client();
    let opener = client.clone();
    let mut streams = run(&mut cluster, async move {
        script(&opener, r#"log append {"value":1} => {"offset":_}"#).await;
        let mut streams = BTreeMap::new();
        for (name, operation, arguments) in [
            ("counter", "watch", ""),
            ("log", "read", r#"{"follow":true}"#),
            ("notes", "watch", ""),
            ("numbers", "tail", ""),
        ] {
            streams.insert(name, opener.request(name, operation, arguments).await.unwrap());
        }
        assert_eq!(next(streams.get_mut("log").unwrap(), 1).await, r#"{"offset":_,"value":1}"#);
        streams
    });
    for member in MEMBERS {
        cluster.crash(member);
        let at = cluster.now() + 8 * SECOND;
        cluster.world().schedule(at, Fault::Start(member));
    }
    run(&mut cluster, async move {
        // These writes come before the streams are read again, and so before they resume.
        script(&client, "counter add => {\"version\":_,\"value\":1}\nlog append {\"value\":2} => {\"offset\":_}").await;
        for (name, count, expected) in [
            ("counter", 1, r#"{"version":_,"changes":[{"type":"updated","value":1}]}"#),
            ("log", 1, r#"{"offset":_,"value":2}"#),
            ("notes", 2, r#"{"reset":"begin"} {"reset":"end"}"#),
            ("numbers", 1, r#"{"missed":null}"#),
        ] {
            assert_eq!(next(streams.get_mut(name).unwrap(), count).await, expected);
        }
    });
}

#[test]
fn json_08_a_reset_that_is_cut_starts_again() {
    let (mut cluster, tool) = deploy(1);
    let client = tool.client();
    let mut watch = run(&mut cluster, async move {
        let map = client.map::<u32, String>("map");
        for key in 0..12 {
            map.put(&key, &"x".repeat(100_000)).await.unwrap();
        }
        let mut watch = client.request("map", "watch", r#"{"reset":true}"#).await.unwrap();
        assert_eq!(next(&mut watch, 1).await, r#"{"reset":"begin"}"#);
        watch
    });
    for member in MEMBERS {
        cluster.world().inject(Fault::Reset(TOOL, member));
    }
    run(&mut cluster, async move {
        let mut entries = 0;
        let mut begins = 1;
        loop {
            match parse(&watch.next().await.unwrap().unwrap())["reset"].as_str() {
                Some("begin") => (entries, begins) = (0, begins + 1),
                Some(_) => break assert_eq!((entries, begins), (12, 2)),
                None => entries += 1,
            }
        }
    });
}

#[test]
fn json_11_a_waiting_take_moves_to_another_node() {
    for victim in MEMBERS {
        let (mut cluster, tool) = deploy(1);
        // The first write needs all founders (RAFT-14).
        let client = tool.client();
        run(
            &mut cluster,
            async move { script(&client, r#"jobs remove {"id":1} => NotFound"#).await },
        );
        let at = cluster.now() + 2 * SECOND;
        cluster.world().schedule(at, Fault::Crash(victim));
        run(&mut cluster, async move {
            let jobs = tool.client().queue::<u8>("jobs");
            let push = async {
                tool.host.sleep(8 * SECOND).await;
                jobs.push(&7).await.unwrap();
                tool.now()
            };
            let (job, pushed) = futures::join!(jobs.take(SECOND, 60 * SECOND), push);
            assert_eq!(job.unwrap().unwrap().value, 7);
            assert!(tool.now() - pushed < SECOND, "{:?}", tool.now() - pushed);
        });
    }
}

#[test]
fn an_export_survives_a_pause_of_its_node() {
    let mut cluster = Cluster::with_world(World::new(1));
    let [service, tool] = start(&mut cluster);
    let lines = run(&mut cluster, async move {
        let map = Map::<u32, String>::new(&service.network, "map");
        map.when().online().await;
        map.extend((0..12).map(|key| (key, "x".repeat(100_000)))).await.unwrap();
        service.serve(service.api().with("map", map));
        let mut lines = tool.client().request("map", "list", "").await.unwrap();
        lines.next().await.unwrap().unwrap();
        lines
    });
    cluster.world().inject(Fault::Freeze(HostId(0), 5 * SECOND));
    let frozen = cluster.now();
    assert_eq!(run(&mut cluster, lines.map(Result::unwrap).count()), 11);
    assert!(cluster.now() >= frozen + 5 * SECOND, "the export ended before the pause did");
}

#[test]
fn a_large_value_crosses_a_slow_link_in_both_directions() {
    let mut world = World::new(1);
    world.speak_quic_on_ethernet(Paths::default());
    let mut cluster = Cluster::with_world(world);
    let [service, tool] = start(&mut cluster);
    cluster.world().limit_link(
        HostId(0),
        HostId(1),
        Bottleneck { bits_per_second: 256_000, queue: SECOND / 4 },
    );
    run(&mut cluster, async move {
        let map = Map::<u8, String>::new(&service.network, "map");
        service.serve(service.api().with("map", map));
        let map = tool.client().map::<u8, String>("map");
        let value = "x".repeat(300_000);
        map.put(&1, &value).await.unwrap();
        assert_eq!(map.get(&1).await.unwrap(), Some(value));
    });
}

#[test]
fn json_26_a_quiet_watch_moves_without_a_reset_however_many_other_keys_have_changed() {
    let (mut cluster, tool) = deploy(1);
    let client = tool.client();
    let mut watch = run(&mut cluster, async move {
        let watch = client.request("map", "watch", r#"{"key":0}"#).await.unwrap();
        // Together they exceed the journal of each member.
        for key in 1..=6 {
            client.map::<u32, String>("map").put(&key, &"x".repeat(1_000_000)).await.unwrap();
        }
        watch
    });
    for member in MEMBERS {
        cluster.world().inject(Fault::Reset(TOOL, member));
    }
    run(&mut cluster, async move {
        // The watch moves only when it is read, and so after this write.
        tool.host.sleep(SECOND).await;
        script(&tool.client(), r#"map put {"key":0,"value":"new"} => {"version":_}"#).await;
        let line = r#"{"version":_,"changes":[{"type":"inserted","key":0,"value":"new"}]}"#;
        assert_eq!(next(&mut watch, 1).await, line);
    });
}
