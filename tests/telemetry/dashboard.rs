//! The Grafana dashboard and `docs/reference/metrics.md`, against what a running network exports. Needs the feature `prometheus`.
#![cfg(feature = "prometheus")]

use std::{collections::BTreeMap, env, fs, net::SocketAddr, process::Command, time::Duration};

use mosaik::*;
use mosaik_testkit::{
    CommandOutput, Process, TempDir, alone::in_own_process, eventually, reserved_addr, soon,
};
use serde_json::Value;

use crate::{
    common::{counter, discover_all},
    telemetry::prometheus::scrape,
};

/// The panels that must be above zero in a busy, healthy network.
const BUSY: [&str; 13] = [
    "Members online",
    "Memory used",
    "Peers known",
    "Links",
    "Traffic",
    "Items",
    "Bytes",
    "Subscriptions",
    "Calls",
    "Call time",
    "Commands",
    "Commit time",
    "Members in reach",
];

/// Starts two nodes that keep sending, calling and executing. Returns the address of their metrics.
pub(crate) async fn busy_network() -> SocketAddr {
    let (addr, id) = (reserved_addr(), NetworkId::random());
    let start = async || {
        let builder = Network::builder(id).with_prometheus_addr(addr).with_memory_limit(1 << 32);
        builder.build().await.expect("starts")
    };
    let nodes = [start().await, start().await];
    discover_all(&nodes).await;
    let (producer, mut consumer) =
        (nodes[0].streams().produce::<u64>(), nodes[1].streams().consume::<u64>());
    let handler = nodes[0]
        .functions()
        .handler()
        .with_function_id("echo")
        .serve(|n: u64, _| async move { Ok::<_, ()>(n) });
    let caller = nodes[1].functions().caller::<u64, u64, ()>().with_function_id("echo").build();
    let groups = counter::counters(&nodes);
    soon(groups[0].when().online()).await;
    soon(producer.when().subscribed()).await;
    let jobs = nodes[0].streams().produce::<u8>();
    let worker = nodes[1].streams().consumer::<u8>().with_stream_id("u8").shared("workers").build();
    soon(jobs.when().subscribed()).await;
    let visits = <collections::eventual::Counter>::new(&nodes[0], "visits");
    soon(visits.when().loaded()).await;
    // The event loop samples a queue only after it has published the worker's subscription.
    eventually(|| scrape(addr, "/metrics").contains("mosaik_queues_dead_letters_total{")).await;
    tokio::spawn(async move {
        let _held = (nodes, handler, visits, jobs, worker);
        loop {
            _ = tokio::join!(
                producer.send(1),
                consumer.recv(),
                caller.call(1),
                groups[0].execute(1)
            );
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    });
    addr
}

/// Formats each metric of a scrape as a table row for `docs/reference/metrics.md`.
fn rows(page: &str) -> BTreeMap<&str, String> {
    let behind = |front: String| page.lines().find_map(|line| line.strip_prefix(&front));
    let types = page.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
    types
        .map(|(name, kind)| {
            let help = behind(format!("# HELP {name} ")).unwrap_or_else(|| {
                panic!("{name} needs a line in driver/src/telemetry/metrics/help.rs")
            });
            let sample =
                ["{", "_count{", " "].iter().find_map(|end| behind(format!("{name}{end}")));
            let sample = sample.expect("a sample");
            let labels = sample.split(',').filter_map(|label| Some(label.split_once('=')?.0));
            let labels: Vec<_> = labels.filter(|label| *label != "network").collect();
            (name, format!("| `{name}` | {kind} | {} | {help} |\n", labels.join(", ")))
        })
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_manual_lists_what_is_exported() {
    if !in_own_process(module_path!(), "the_manual_lists_what_is_exported") {
        return;
    }
    let page = scrape(busy_network().await, "/metrics");
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/metrics.md");
    let manual = fs::read_to_string(path).expect("the manual");
    let (head, _) = manual.rsplit_once("---|\n").expect("a table");
    let made = format!("{head}---|\n{}", rows(&page).into_values().collect::<String>());
    if env::var_os("REWRITE").is_some() {
        return fs::write(path, made).expect("written");
    }
    assert!(
        made == manual,
        "docs/reference/metrics.md is out of date; run this test with REWRITE=1"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_page_follows_the_conventions_of_prometheus() {
    if !in_own_process(module_path!(), "the_page_follows_the_conventions_of_prometheus") {
        return;
    }
    let page = scrape(busy_network().await, "/metrics");
    if Command::new("promtool").arg("--version").output().is_err() {
        return mosaik_testkit::skip("needs `promtool` to check the metrics");
    }
    CommandOutput::with_input(Command::new("promtool").args(["check", "metrics"]), page).success();
}

/// Every query of the dashboard, as Grafana would send it, with the title of its panel and its legend.
fn queries() -> Vec<[String; 3]> {
    let board = include_str!("../../deploy/grafana.json")
        .replace("$cluster", ".*")
        .replace("$namespace", ".*")
        .replace("$job", ".+")
        .replace("$network", ".+")
        .replace("$instance", ".+")
        .replace("$__rate_interval", "1m");
    let board: Value = serde_json::from_str(&board).expect("JSON");
    let panels =
        board["panels"].as_array().expect("panels").iter().filter(|panel| panel["type"] != "row");
    panels
        .flat_map(|panel| {
            let targets =
                panel["targets"].as_array().filter(|all| !all.is_empty()).expect("queries");
            targets.iter().map(|target| {
                [&panel["title"], &target["expr"], &target["legendFormat"]]
                    .map(|text| text.as_str().expect("text").to_owned())
            })
        })
        .collect()
}

#[test]
fn no_panel_merges_deployments() {
    for [title, query, _] in queries() {
        let kept = query.matches(" by (cluster, namespace, job, ").count();
        assert!(kept > 0 && kept == query.matches(" by (").count(), "{title}: {query}");
    }
}

/// Starts a Prometheus that scrapes `target`, if it is installed.
fn prometheus(target: SocketAddr, dir: &TempDir) -> Option<(Process, SocketAddr)> {
    Command::new("prometheus").arg("--version").output().ok()?;
    let config = format!(
        "scrape_configs: [{{job_name: mosaik, scrape_interval: 1s, static_configs: [{{targets: ['{target}']}}]}}]"
    );
    dir.write("config", config);
    let (addr, mut command) = (reserved_addr(), Command::new("prometheus"));
    command.args([
        "--config.file=config",
        "--storage.tsdb.path=data",
        &format!("--web.listen-address={addr}"),
    ]);
    let process = Process::start("prometheus", command.current_dir(dir.path()));
    process.wait_for_log("Server is ready");
    Some((process, addr))
}

#[tokio::test(flavor = "multi_thread")]
async fn every_panel_has_data() {
    if !in_own_process(module_path!(), "every_panel_has_data") {
        return;
    }
    let (target, dir, queries) = (busy_network().await, TempDir::new(), queries());
    assert!(BUSY.iter().all(|busy| queries.iter().any(|[title, ..]| title == busy)));
    let page = scrape(target, "/metrics");
    let exported = rows(&page);
    for [title, query, _] in &queries {
        for name in query.split(['(', '{']).filter(|word| word.starts_with("mosaik")) {
            let name = name.trim_end_matches("_bucket");
            assert!(exported.contains_key(name), "{title}: {name} is not exported");
        }
    }
    let Some((_server, addr)) = prometheus(target, &dir) else {
        return mosaik_testkit::skip("needs `prometheus` to evaluate the queries");
    };
    for [title, query, legend] in &queries {
        println!("{title}: {query}");
        let query: String = query.bytes().map(|byte| format!("%{byte:02x}")).collect();
        let label = legend.split(['{', '}']).nth(2).expect("a label");
        eventually(|| {
            let answer: Value =
                serde_json::from_str(&scrape(addr, &format!("/api/v1/query?query={query}")))
                    .expect("JSON");
            answer["data"]["result"].as_array().expect("series").iter().any(|series| {
                let value: f64 =
                    series["value"][1].as_str().and_then(|it| it.parse().ok()).expect("a number");
                series["metric"][label].is_string()
                    && (value > 0.0 || value == 0.0 && !BUSY.contains(&title.as_str()))
            })
        })
        .await;
    }
}
