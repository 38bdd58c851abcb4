//! Tests that only its key and state machine identify a group, so it finds its data after any other
//! setting changes.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    time::Duration,
};

use mosaik::{
    groups::{
        ApplyContext, Blocked, ConsensusConfig, Founders, GroupBuilder, Image, InvalidTiming,
        LogReplaySync, Rejection, SnapshotMachine, SnapshotSync, StateMachine, StateSync,
    },
    *,
};
use mosaik_proto::internal::GroupTerms;
use mosaik_sim::Cluster;
use mosaik_testkit::{TempDir, eventually, soon};

use crate::common::{
    counter::{self, Counter, member, online, status_where, store_fault, value},
    numbered_node,
    simulated_nodes::Nodes,
    strong_read, when_online,
};

fn key() -> GroupKey {
    GroupKey::from_secret("a group whose settings change")
}

/// A node with the same key at every start, in a network of its own.
async fn node() -> Network {
    numbered_node(NetworkId::random(), 1).await
}

fn timing(heartbeat: Duration) -> ConsensusConfig {
    let bootstrap_delay = Duration::from_millis(100);
    ConsensusConfig { heartbeat_interval: heartbeat, bootstrap_delay, ..ConsensusConfig::default() }
}

const fn millis(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Joins a group with this state machine and its storage under `dir`.
fn join<M: StateMachine>(
    node: &driver::Network,
    dir: &Path,
    machine: M,
    change: impl FnOnce(GroupBuilder<'_, M>) -> GroupBuilder<'_, M>,
) -> Group<M> {
    let builder = node.groups().with_key(key()).with_state_machine(machine);
    change(builder.with_data_dir(dir).with_consensus_config(timing(millis(500)))).join()
}

/// Starts a single-member counter, adds one, shuts it down, and returns its value.
async fn run_once(
    dir: &Path,
    change: impl FnOnce(GroupBuilder<'_, Counter>) -> GroupBuilder<'_, Counter>,
) -> i64 {
    let node = node().await;
    let group = when_online!(join(&node, dir, Counter::default(), change));
    soon(group.execute(1)).await.expect("the command commits");
    let value = value(&group).await;
    soon(node.shutdown()).await;
    value
}

/// Returns a new data directory in which a counter has run once.
async fn counted_to_one() -> TempDir {
    let dir = TempDir::new();
    assert_eq!(run_once(dir.path(), |builder| builder).await, 1);
    dir
}

/// Starts a counter whose storage must fail, shuts it down, and returns the error message.
async fn failed_run(dir: &Path) -> String {
    let node = node().await;
    let group = join(&node, dir, Counter::default(), |builder| builder);
    let why = store_fault(&group).await.to_string();
    soon(node.shutdown()).await;
    why
}

fn stores(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).expect("there").map(|entry| entry.expect("readable").path());
    entries.filter(|path| path.join("lock").exists()).collect()
}

/// Returns the legacy id of the group with this heartbeat interval.
fn legacy_id(heartbeat: Duration) -> String {
    let id = key().group_id(&GroupTerms {
        timing: &timing(heartbeat),
        machine: Counter::default().signature(),
        sync: LogReplaySync::<Counter>::default().signature(),
        founders: &Founders::Anybody,
        validators: &[],
    });
    id.to_string()
}

/// Converts the only store to the legacy layout: named by its legacy id, and without a label.
fn convert_to_legacy_layout(dir: &Path, heartbeat: Duration) -> PathBuf {
    let path = dir.join(legacy_id(heartbeat));
    fs::rename(&stores(dir)[0], &path).expect("renamed");
    fs::remove_file(path.join("group")).expect("the store has a label file");
    path
}

#[tokio::test(flavor = "multi_thread")]
async fn grp_01_settings_do_not_change_the_group_id() {
    let dir = counted_to_one().await;
    assert_eq!(run_once(dir.path(), |b| b.with_consensus_config(timing(millis(700)))).await, 2);
    assert_eq!(run_once(dir.path(), |b| b.with_founders(1).with_max_voters(3)).await, 3);
    assert_eq!(stores(dir.path()).len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn grp_01_a_legacy_store_is_found() {
    let dir = counted_to_one().await;
    let named = stores(dir.path());
    for (had, heartbeat) in [(1, millis(500)), (2, millis(200)), (3, millis(1_234))] {
        convert_to_legacy_layout(dir.path(), heartbeat);
        assert_eq!(run_once(dir.path(), |builder| builder).await, had + 1);
        assert_eq!(stores(dir.path()), named);
    }
    // A crash between the renaming and the label leaves the store without one.
    fs::remove_file(named[0].join("group")).expect("the store has a label file");
    assert_eq!(run_once(dir.path(), |builder| builder).await, 5);
}

#[test]
fn grp_01_a_legacy_store_in_use_is_waited_for() {
    let mut sim = Cluster::empty(1);
    let dir = TempDir::new();
    let node = sim.numbered(1);
    let first = join(&node, dir.path(), Counter::default(), |builder| builder);
    sim.wait(first.execute(1)).expect("the command commits");
    sim.wait(node.shutdown());
    let path = convert_to_legacy_layout(dir.path(), millis(500));
    let lock = File::open(path.join("lock")).expect("there");
    lock.try_lock().expect("the store is not locked");
    let node = sim.numbered(1);
    let group = join(&node, dir.path(), Counter::default(), |builder| builder);
    sim.assert_pending(Duration::from_secs(2), group.when().online());
    assert!(path.exists(), "a store in use is not renamed");
    lock.unlock().expect("the lock is held");
    sim.wait(group.when().online());
    assert_eq!(sim.wait(value(&group)), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn grp_01_ambiguous_legacy_stores_are_refused() {
    let (dir, away) = (TempDir::new(), TempDir::new());
    for heartbeat in [200, 300].map(millis) {
        assert_eq!(run_once(dir.path(), |builder| builder).await, 1);
        let path = convert_to_legacy_layout(dir.path(), heartbeat);
        fs::rename(path, away.path().join(legacy_id(heartbeat))).expect("renamed");
    }
    for heartbeat in [200, 300].map(millis) {
        let name = legacy_id(heartbeat);
        fs::rename(away.path().join(&name), dir.path().join(name)).expect("renamed");
    }
    let why = failed_run(dir.path()).await;
    assert!(why.contains(&legacy_id(millis(200))) && why.contains("move the others away"), "{why}");
    // The store made with the present settings is the one that was used last.
    assert_eq!(run_once(dir.path(), |b| b.with_consensus_config(timing(millis(300)))).await, 2);
}

/// A legacy store that was written with unknown settings causes an error instead of being ignored.
#[tokio::test(flavor = "multi_thread")]
async fn grp_01_an_unrecognized_legacy_store_is_reported() {
    let (dir, odd) = (counted_to_one().await, Duration::from_micros(1_234_567));
    convert_to_legacy_layout(dir.path(), odd);
    let why = failed_run(dir.path()).await;
    assert!(why.contains(&legacy_id(odd)) && why.contains("original settings"), "{why}");
    assert_eq!(run_once(dir.path(), |b| b.with_consensus_config(timing(odd))).await, 2);
}

/// A counter with snapshots, whose signature depends on `version`.
#[derive(Clone, Debug, Default)]
struct Compact {
    value: i64,
    version: &'static str,
}

impl StateMachine for Compact {
    type Command = i64;
    type Query = ();
    type QueryResult = i64;
    type StateSync = SnapshotSync<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::from(self.version)
    }
    fn apply(&mut self, by: i64, _: &dyn ApplyContext) {
        self.value += by;
    }
    fn query(&self, (): ()) -> i64 {
        self.value
    }
    fn state_sync(&self) -> SnapshotSync<Self> {
        SnapshotSync::default()
    }
}

impl SnapshotMachine for Compact {
    fn freeze(&self) -> Image {
        Image::new(self.value.to_le_bytes().to_vec())
    }
    fn restore(&self, bytes: &[u8]) -> Result<Self, Box<dyn std::error::Error + Send + Sync>> {
        Ok(Self { value: i64::from_le_bytes(bytes.try_into()?), ..self.clone() })
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn grp_49_adding_snapshot_support_keeps_the_state() {
    let dir = counted_to_one().await;
    let node = node().await;
    let group = join(&node, dir.path(), Compact { value: 0, version: "counter" }, |b| b);
    soon(group.when().online()).await;
    assert_eq!(strong_read(&group).await, 1);
    soon(node.shutdown()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn grp_01_data_of_another_state_machine_is_reported() {
    let dir = counted_to_one().await;
    let node = node().await;
    let other = || Compact { value: 0, version: "another machine" };
    let group = join(&node, dir.path(), other(), |builder| builder);
    let why = store_fault(&group).await.to_string();
    assert!(why.contains("another state machine wrote"), "{why}");
    assert!(why.contains(&stores(dir.path())[0].display().to_string()), "{why}");
    soon(group.leave()).await;
    // Two groups with the same key can both keep their data while both are in use.
    let first = when_online!(join(&node, dir.path(), Counter::default(), |builder| builder));
    let second = when_online!(join(&node, dir.path(), other(), |builder| builder));
    assert_eq!(value(&first).await, 1);
    assert_eq!(strong_read(&second).await, 0);
    soon(node.shutdown()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn grp_01_a_custom_directory_belongs_to_one_group() {
    let (node, dir) = (node().await, TempDir::new());
    let join = |key: &str| {
        let builder = node.groups().with_key(GroupKey::from_secret(key));
        let builder = builder.with_log_storage(groups::Wal::new(dir.path()));
        builder.with_consensus_config(timing(millis(500))).with_state_machine(Counter::default())
    };
    for before in 0..2 {
        let group = when_online!(join("one").join());
        assert_eq!(value(&group).await, before);
        soon(group.execute(1)).await.expect("the command commits");
        soon(group.leave()).await;
    }
    let group = join("another").join();
    let why = store_fault(&group).await.to_string();
    assert!(why.contains("holds data of another group"), "{why}");
}

#[tokio::test(flavor = "multi_thread")]
async fn grp_58_invalid_timing_is_refused() {
    let node = node().await;
    let cases = [
        (timing(Duration::ZERO), InvalidTiming::NoHeartbeat),
        (
            timing(millis(2_001)),
            InvalidTiming::HeartbeatTooSlow { heartbeat: millis(2_001), election: millis(2_000) },
        ),
    ];
    for (timing, why) in cases {
        let group = member(&node, key(), Counter::default()).with_consensus_config(timing).join();
        eventually(|| group.status().blocked == Some(Blocked::Timing(why))).await;
        let refused = soon(group.execute(1)).await.expect_err("the member stays offline");
        let rejected =
            |error| matches!(error, groups::CommandError::Rejected(_, Rejection::Timing));
        assert!(rejected(refused));
        soon(group.query((), Strong)).await.expect_err("a strong query needs a leader");
        soon(group.leave()).await;
    }
    // The node keeps running, and the group works with valid timing.
    let group = counter::join(&node, key());
    soon(group.when().online()).await;
}

#[test]
fn members_retire_down_to_one() {
    let mut sim = Cluster::empty(1);
    let nodes = sim.connected::<3>();
    let dirs = TempDir::new();
    let mut groups: Vec<_> = (0..3)
        .map(|i| join(&nodes[i], &dirs.path().join(i.to_string()), Counter::default(), |b| b))
        .collect();
    sim.wait(online(&groups));
    sim.wait(groups[0].execute(1)).expect("the command commits");
    sim.wait(futures::future::join_all(groups.iter().map(|group| soon(group.when().redundant()))));
    for left in [2, 1] {
        sim.wait(groups.remove(0).retire());
        sim.wait(status_where(&groups[0], move |status| status.voters.len() == left));
    }
    sim.wait(groups[0].when().is_leader());
    sim.wait(groups[0].execute(1)).expect("a single voter commits");
    assert_eq!(sim.wait(value(&groups[0])), 2);
    sim.assert_pending(Duration::from_secs(2), groups[0].when().redundant());
}
