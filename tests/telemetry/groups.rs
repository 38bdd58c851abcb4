//! Metrics of groups, under their documented names.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use metrics::{
    Counter, CounterFn, Gauge, GaugeFn, Histogram, HistogramFn, Key, KeyName, Metadata, Recorder,
    SharedString, Unit,
};
use mosaik_sim::Cluster;
use mosaik_testkit::{alone::in_own_process, eventually, soon};

use crate::common::{
    counter::{online_counters, status_where},
    simulated_nodes::Nodes,
};

/// A metric: the latest value of a gauge, the sum of a counter, or the number of values in a
/// histogram.
#[derive(Debug, Default)]
struct Value(AtomicU64);

impl CounterFn for Value {
    fn increment(&self, by: u64) {
        self.0.fetch_add(by, Ordering::Relaxed);
    }

    fn absolute(&self, value: u64) {
        self.0.store(value, Ordering::Relaxed);
    }
}

impl GaugeFn for Value {
    fn increment(&self, by: f64) {
        self.0.fetch_add(by as u64, Ordering::Relaxed);
    }

    fn decrement(&self, by: f64) {
        self.0.fetch_sub(by as u64, Ordering::Relaxed);
    }

    fn set(&self, value: f64) {
        self.0.store(value as u64, Ordering::Relaxed);
    }
}

impl HistogramFn for Value {
    fn record(&self, _: f64) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

/// All metrics, by name and labels.
#[derive(Clone, Debug, Default)]
struct TestRecorder(Arc<Mutex<BTreeMap<String, Arc<Value>>>>);

impl TestRecorder {
    fn slot(&self, key: &Key) -> Arc<Value> {
        let mut labels: Vec<_> = key.labels().map(metrics::Label::key).collect();
        labels.sort_unstable();
        let name = format!("{}{labels:?}", key.name());
        let mut board = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(board.entry(name).or_default())
    }

    fn get(&self, name: &str) -> Option<u64> {
        let board = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        board.get(name).map(|value| value.0.load(Ordering::Relaxed))
    }
}

impl Recorder for TestRecorder {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        Counter::from_arc(self.slot(key))
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::from_arc(self.slot(key))
    }

    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::from_arc(self.slot(key))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn group_metrics_have_their_documented_names() {
    if !in_own_process(module_path!(), "group_metrics_have_their_documented_names") {
        return;
    }
    let board = TestRecorder::default();
    metrics::set_global_recorder(board.clone()).expect("the only recorder of this process");
    let (_nodes, groups) = online_counters::<3>().await;
    for group in &groups {
        soon(group.execute(1)).await.expect("the command commits");
        status_where(group, |status| status.tolerates == 1).await;
    }
    let of_group = |name: &str| format!("mosaik.groups.{name}[\"group\", \"name\", \"network\"]");
    let seen = |name: &str| board.get(&of_group(name));
    for name in [
        "bonds.bytes.sent",
        "bonds.bytes.received",
        "bonds.messages.sent",
        "bonds.messages.received",
        "raft.leader.changes",
        "commit.seconds",
        "batch.commands",
    ] {
        eventually(|| seen(name).is_some_and(|value| value > 0)).await;
    }
    for (name, value) in [
        ("bonds.active", 2),
        ("raft.committed", 3),
        ("raft.committee.voters", 3),
        ("raft.committee.non_voters", 0),
        ("raft.committee.size", 3),
        ("commands.rejected", 0),
        ("commands.unknown", 0),
    ] {
        eventually(|| seen(name) == Some(value)).await;
    }
    assert!(seen("raft.elections").is_some());
    assert_eq!(board.get("mosaik.groups.active[\"network\"]"), Some(1));
    // Members that only drop their handles together may all keep the last copy.
    soon(futures::future::join_all(groups.into_iter().map(|group| group.leave()))).await;
    eventually(|| board.get("mosaik.groups.active[\"network\"]") == Some(0)).await;
}

/// REACH-05: the member that is gone has advertised the loopback address of the one that dials it.
#[test]
fn dialling_a_dead_member_counts_no_refusal() {
    let recorder = TestRecorder::default();
    let _installed = metrics::set_default_local_recorder(&recorder);
    let mut cluster = Cluster::empty(1);
    let [_, _, (dead, _)] = &cluster.voters(|builder| {
        let everywhere = SocketAddr::from(([0, 0, 0, 0], 4400));
        builder.with_addresses(everywhere).with_tcp_address(everywhere)
    });
    let refused =
        || recorder.get(r#"mosaik.links.refused["network", "reason"]"#).expect("exported");
    let before = refused();
    cluster.crash(dead.host);
    cluster.pass(Duration::from_secs(60));
    assert_eq!(refused(), before);
}
