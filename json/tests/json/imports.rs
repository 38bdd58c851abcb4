//! Imports into the collections of a store, while members pause, stop and crash (JSON-37).

use std::{fmt::Write as _, time::Duration};

use futures::{StreamExt, future::join_all};
use mosaik::{
    CollectionConfig,
    collections::{Log, Store},
    driver::Error,
    json::{Client, ErrorKind},
};
use mosaik_sim::{
    Cluster, Fault, HostId,
    level2::{Host, NetworkBuilder},
};
use mosaik_testkit::seeds;

use crate::{
    failover::{MEMBERS, TOOL, deploy, deploy_with, join},
    support::{Node, SECOND, parse, run, script, simulate},
};

/// A name, the operation that imports into it, and the one that lists it.
const TARGETS: [[&str; 3]; 6] = [
    ["map", "put", "list"],
    ["set", "put", "list"],
    ["ranks", "put", "list"],
    ["vec", "push", "list"],
    ["log", "append", "read"],
    ["jobs", "push", "jobs"],
];
/// How long before and after each fault the imports are busy.
const MARGIN: Duration = Duration::from_millis(20);

async fn member(host: Host, builder: NetworkBuilder) -> Result<(), Error> {
    let network = join(&host, builder).await?;
    let node = Node { host, network };
    let config = CollectionConfig::default().with_founders(3);
    let store = <Store>::writer_with_config(&node.network, "shop", config);
    store.when().online().await;
    let (Ok(log), Ok(jobs)) = futures::join!(store.log::<u32>("log"), store.queue::<u32>("jobs"))
    else {
        return Ok(());
    };
    let api = node
        .api()
        .with("map", store.map::<u32, u32>("map"))
        .with("set", store.set::<u32>("set"))
        .with("ranks", store.priority_queue::<u32, u32, u32>("ranks"))
        .with("vec", store.vec::<u32>("vec"))
        .with("log", log)
        .with("jobs", jobs);
    api.serve().unwrap().await;
    Ok(())
}

/// Returns the batch with the numbers `first` and `first + 1`.
fn batch(name: &str, first: u64) -> String {
    let element = |n| match name {
        "map" => format!(r#"{{"key":{n},"value":{n}}}"#),
        "set" => format!(r#"{{"key":{n}}}"#),
        "ranks" => format!(r#"{{"key":{n},"priority":{n},"value":{n}}}"#),
        _ => format!("{n}"),
    };
    let argument = if matches!(name, "map" | "set" | "ranks") { "entries" } else { "values" };
    format!(r#"{{"{argument}":[{},{}]}}"#, element(first), element(first + 1))
}

/// Imports rising numbers around each of these times, and checks that each arrives once, in order.
async fn import_around(tool: &Node, target: [&str; 3], times: &[Duration]) {
    let [name, operation, listing] = target;
    let client = tool.client();
    let mut import = client.import(name, operation);
    let mut count = 0;
    for time in times {
        tool.host.sleep((*time - MARGIN).saturating_sub(tool.now())).await;
        while tool.now() < *time + MARGIN {
            import.write(&batch(name, count)).await.unwrap();
            count += 2;
        }
    }
    // A member that was paused may still have a copy of a batch.
    tool.host.sleep(10 * SECOND).await;
    let lines = client.request(name, listing, r#"{"limit":10000}"#).await.unwrap();
    let field = if name == "set" { "key" } else { "value" };
    let numbers = lines.map(|line| parse(&line.unwrap())[field].as_u64().unwrap());
    assert_eq!(numbers.collect::<Vec<_>>().await, Vec::from_iter(0..count), "{name}");
    assert!(count > 0, "{name}");
}

/// Repeats a dry run around each of these times.
async fn check_around(tool: &Node, times: &[Duration]) {
    let client = tool.client();
    for time in times {
        tool.host.sleep((*time - MARGIN).saturating_sub(tool.now())).await;
        while tool.now() < *time + MARGIN {
            script(&client, r#"jobs push {"values":[1],"dry_run":true} => {}"#).await;
        }
    }
}

/// Schedules a fault for each member in turn, and returns when each begins.
fn schedule(cluster: &mut Cluster, now: Duration, fault: fn(HostId) -> Fault) -> Vec<Duration> {
    let world = cluster.world();
    let mut rng = world.host(TOOL).rng("faults");
    let mut times = Vec::new();
    for (round, victim) in (0..).zip(MEMBERS) {
        let after = SECOND + round * 12 * SECOND + Duration::from_micros(rng.below(10_000));
        world.schedule(world.now() + after, fault(victim));
        world.schedule(world.now() + after + 3 * SECOND, Fault::Start(victim));
        times.push(now + after);
    }
    times
}

#[test]
fn json_37_an_import_has_each_value_once_whichever_member_pauses_stops_or_crashes() {
    let faults: [fn(HostId) -> Fault; 4] = [
        |host| Fault::Freeze(host, SECOND * 3 / 2),
        |host| Fault::Freeze(host, 7 * SECOND),
        Fault::Shutdown,
        Fault::Crash,
    ];
    for seed in seeds::selected(1) {
        for fault in faults {
            let (mut cluster, tool) = deploy_with(seed, member);
            let times = schedule(&mut cluster, tool.now(), fault);
            run(&mut cluster, async {
                let imports = join_all(TARGETS.map(|target| import_around(&tool, target, &times)));
                futures::join!(imports, check_around(&tool, &times));
            });
        }
    }
}

#[test]
fn json_37_a_batch_whose_response_is_lost_is_not_written_again() {
    let (mut cluster, tool) = deploy_with(1, member);
    let client = tool.client();
    let mut import = client.import("map", "put");
    let mut watch = run(&mut cluster, client.request("map", "watch", "")).unwrap();
    let mut expected = String::new();
    for value in 0..16 {
        for member in MEMBERS {
            let at = cluster.now() + Duration::from_micros(500) * value;
            cluster.world().schedule(at, Fault::Reset(TOOL, member));
        }
        let arguments = format!(r#"{{"entries":[{{"key":0,"value":{value}}}]}}"#);
        run(&mut cluster, import.write(&arguments)).unwrap();
        write!(expected, "{value} ").unwrap();
        cluster.run_for(6 * SECOND).unwrap();
    }
    let changes = watch.by_ref().take(16).map(|line| parse(&line.unwrap()));
    let values = changes.map(|line| format!("{} ", line["changes"][0]["value"]));
    assert_eq!(run(&mut cluster, values.collect::<String>()), expected);
}

#[test]
fn json_14_an_import_into_a_standalone_collection_waits_for_a_paused_member() {
    let (mut cluster, tool) = deploy(1);
    let times = schedule(&mut cluster, tool.now(), |host| Fault::Freeze(host, 3 * SECOND));
    run(&mut cluster, import_around(&tool, ["log", "append", "read"], &times));
}

async fn import_error(client: &Client, name: &str, arguments: &str) -> (ErrorKind, Option<String>) {
    let error = client.import(name, "append").write(arguments).await.unwrap_err();
    (error.kind(), error.field().map(Into::into))
}

#[test]
fn json_37_a_bad_batch_has_the_errors_of_any_write() {
    simulate(async |[service, tool]| {
        let store = Store::new(&service.network, "shop");
        let api = service.api().with("stored", store.log::<u8>("log").await.unwrap());
        service.serve(api.with("alone", Log::<u8>::new(&service.network, "alone")));
        let client = tool.client();
        for name in ["stored", "alone"] {
            let error = import_error(&client, name, r#"{"values":[1,300]}"#).await;
            assert_eq!(error, (ErrorKind::Invalid, Some("values[1]".into())));
            script(&client, &format!("{name} read =>")).await;
        }
    });
}
