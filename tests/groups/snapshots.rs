//! Tests log compaction, and snapshot transfer to new members.

use std::{error::Error, path::Path, time::Duration};

use futures::future::join_all;
use mosaik::{
    groups::{
        ApplyContext, Blocked, Image, LogReplaySync, SnapshotMachine, StateMachine, StateSync,
    },
    *,
};
use mosaik_testkit::{TempDir, soon};

use crate::{
    common::{
        counter::{machine, member, online},
        discover_all, numbered_node, numbered_nodes, strong_read,
    },
    groups::fault_injection::DiskFaults,
};

/// A state machine that adds numbers. Its commands carry text to fill the log.
#[derive(Clone, Debug, Default)]
struct Sum {
    total: u64,
    commands: u64,
    /// Bytes that make the snapshots large.
    padding: Vec<u8>,
}

impl StateMachine for Sum {
    /// A number and padding. The padding is a string because that decodes quickly.
    type Command = (u64, String);
    type QueryResult = (u64, u64);
    machine!(SnapshotSync, "a sum with snapshots");

    fn apply(&mut self, (by, load): (u64, String), _: &dyn ApplyContext) {
        self.total += by;
        self.commands += 1;
        self.padding.resize(3_000_000, 7);
        let at = self.commands as usize * 1_000 % self.padding.len();
        self.padding[at] = load.len() as u8;
    }

    fn query(&self, (): ()) -> (u64, u64) {
        (self.total, self.commands)
    }

    fn fresh(&self) -> Option<Self> {
        Some(Self::default())
    }

    fn digest(&self) -> Option<Digest> {
        Some(Digest::from_parts(&[&self.total.to_be_bytes()[..], &self.padding]))
    }
}

impl SnapshotMachine for Sum {
    fn freeze(&self) -> Image {
        let frozen = self.clone();
        Image::later(move |bytes| {
            bytes.extend(frozen.total.to_be_bytes());
            bytes.extend(frozen.commands.to_be_bytes());
            bytes.extend(frozen.padding);
        })
    }

    fn restore(&self, bytes: &[u8]) -> Result<Self, Box<dyn Error + Send + Sync>> {
        let (total, rest) = bytes.split_first_chunk().ok_or("too short")?;
        let (commands, padding) = rest.split_first_chunk().ok_or("too short")?;
        let (total, commands) = (u64::from_be_bytes(*total), u64::from_be_bytes(*commands));
        Ok(Self { total, commands, padding: padding.to_vec() })
    }
}

fn join(node: &Network, key: GroupKey, dir: Option<&Path>) -> Group<Sum> {
    let builder = member(node, key, Sum::default());
    match dir {
        Some(dir) => builder.with_data_dir(dir).join(),
        None => builder.join(),
    }
}

/// Executes more commands than the log keeps.
async fn fill(group: &Group<Sum>) {
    for _ in 0..15 {
        let commands = (0..16).map(|by| (by, "x".repeat(200_000 + by as usize)));
        soon(group.execute_many(commands)).await.expect("the command commits");
    }
}

async fn applied(group: &Group<Sum>, commands: u64) -> (u64, u64) {
    soon(group.when().committed().reaches(commands)).await;
    soon(group.query((), Weak)).await.expect("weak queries are local").into()
}

/// GRP-43: a new member fetches a snapshot from in-memory members, then the log after it.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_member_fetches_a_snapshot() {
    let (id, key) = (NetworkId::random(), GroupKey::random());
    let mut nodes = numbered_nodes(id, 3).await;
    let mut groups: Vec<_> = nodes.iter().map(|node| join(node, key, None)).collect();
    soon(groups[0].when().online()).await;
    fill(&groups[0]).await;
    let expected = applied(&groups[0], 240).await;
    assert_eq!(expected, (15 * 120, 240));
    nodes.push(numbered_node(id, 4).await);
    discover_all(&nodes).await;
    groups.push(join(&nodes[3], key, None));
    assert_eq!(applied(&groups[3], 240).await, expected);
    soon(groups[3].execute((5, String::new()))).await.expect("the new member can write");
    for group in &groups {
        assert_eq!(applied(group, 241).await, (15 * 120 + 5, 241));
    }
}

/// GRP-41: a compacted store is restored after a restart, and each command is applied once.
#[tokio::test(flavor = "multi_thread")]
async fn a_compacted_store_is_restored() {
    let (id, key, dirs) = (NetworkId::random(), GroupKey::random(), TempDir::new());
    let dir = |name: u8| dirs.path().join(name.to_string());
    let start = async || {
        let nodes = numbered_nodes(id, 3).await;
        let groups = [1, 2, 3].map(|n| join(&nodes[usize::from(n) - 1], key, Some(&dir(n))));
        (nodes, groups)
    };
    for round in 1..=2 {
        let (nodes, groups) = start().await;
        online(&groups).await;
        let before: (u64, u64) = strong_read(&groups[1]).await.into();
        assert_eq!(before, ((round - 1) * 15 * 120, (round - 1) * 240));
        fill(&groups[1]).await;
        for group in &groups {
            assert_eq!(applied(group, round * 240).await, (round * 15 * 120, round * 240));
        }
        drop(groups);
        join_all(nodes.iter().map(|node| soon(node.shutdown()))).await;
    }
    // The member whose directory was lost fetches a snapshot.
    std::fs::remove_dir_all(dir(2)).expect("deleted");
    let (_nodes, groups) = start().await;
    assert_eq!(applied(&groups[1], 480).await, (2 * 15 * 120, 480));
    soon(groups[1].execute((1, String::new()))).await.expect("the new member can write");
    for group in &groups {
        assert_eq!(applied(group, 481).await, (2 * 15 * 120 + 1, 481));
    }
}

/// GRP-41: a store that cannot write a snapshot keeps its log, and the group is unaffected.
#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_refuses_snapshots_keeps_its_log() {
    let (id, key, full) = (NetworkId::random(), GroupKey::random(), DiskFaults::default());
    let mut nodes = numbered_nodes(id, 3).await;
    full.refuse_snapshots(true);
    let groups: Vec<_> = nodes
        .iter()
        .map(|node| member(node, key, Sum::default()).with_log_storage(full.store()).join())
        .collect();
    soon(groups[0].when().online()).await;
    fill(&groups[0]).await;
    fill(&groups[1]).await;
    for group in &groups {
        assert_eq!(applied(group, 480).await, (2 * 15 * 120, 480));
        let status = group.status();
        assert!(status.online && status.blocked.is_none(), "{status:?}");
    }
    // Once there is room again the next snapshot is kept, and a newcomer gets it.
    full.refuse_snapshots(false);
    fill(&groups[2]).await;
    nodes.push(numbered_node(id, 4).await);
    discover_all(&nodes).await;
    let group = join(&nodes[3], key, None);
    assert_eq!(applied(&group, 720).await, (3 * 15 * 120, 720));
}

/// An older version of [`Sum`], which either does not support snapshots or cannot read them.
#[derive(Clone, Debug, Default)]
struct Older<const SNAPSHOTS: bool>(Sum);

/// The `StateSync` implementation of the older version.
#[derive(Clone, Copy, Debug)]
struct OlderSync<const SNAPSHOTS: bool>;

impl<const SNAPSHOTS: bool> StateSync for OlderSync<SNAPSHOTS> {
    type Machine = Older<SNAPSHOTS>;

    fn signature(&self) -> UniqueId {
        id!("older")
    }
    fn has_snapshots(&self) -> bool {
        SNAPSHOTS
    }
    fn restore(&self, _: &Self::Machine, _: &[u8]) -> Result<Self::Machine, String> {
        Err("this program is too old for it".into())
    }
}

impl<const SNAPSHOTS: bool> StateMachine for Older<SNAPSHOTS> {
    type Command = (u64, String);
    type Query = ();
    type QueryResult = (u64, u64);
    type StateSync = OlderSync<SNAPSHOTS>;

    fn signature(&self) -> UniqueId {
        self.0.signature()
    }
    fn apply(&mut self, command: (u64, String), context: &dyn ApplyContext) {
        self.0.apply(command, context);
    }
    fn query(&self, (): ()) -> (u64, u64) {
        self.0.query(())
    }
    fn state_sync(&self) -> Self::StateSync {
        OlderSync
    }
}

/// Joins with a different state machine, and returns the reason why the member is blocked.
async fn blocked<M: StateMachine>(node: &Network, key: GroupKey, machine: M, dir: &Path) -> String {
    let group = member(node, key, machine).with_data_dir(dir).join();
    let why = group.when().status_is(|status| match &status.blocked {
        Some(why @ (Blocked::Snapshot(_) | Blocked::StoreFailed(_))) => Some(why.to_string()),
        _ => None,
    });
    let why = soon(why).await;
    soon(group.leave()).await;
    why
}

/// GRP-59: a member reports why it cannot restore a fetched or stored snapshot, and keeps its data
/// for a version that can.
#[tokio::test(flavor = "multi_thread")]
async fn grp_59_a_member_reports_a_snapshot_that_it_cannot_restore() {
    let (id, key, dirs) = (NetworkId::random(), GroupKey::random(), TempDir::new());
    let (full, late) = (dirs.path().join("full"), dirs.path().join("late"));
    let nodes = numbered_nodes(id, 2).await;
    let group = join(&nodes[0], key, Some(&full));
    fill(&group).await;
    let why = blocked(&nodes[1], key, Older::<false>::default(), &late).await;
    assert!(why.contains("its state machine does not support snapshots"), "{why}");
    let why = blocked(&nodes[1], key, Older::<true>::default(), &late).await;
    assert!(why.contains("this program is too old for it"), "{why}");
    let expected = applied(&group, 240).await;
    soon(group.leave()).await;
    for _ in 0..2 {
        let why = blocked(&nodes[0], key, Older::<true>::default(), &full).await;
        assert!(why.contains("this program is too old for it"), "{why}");
    }
    assert_eq!(applied(&join(&nodes[0], key, Some(&full)), 240).await, expected);
}

/// The configuration of mosaik 0.4 still compiles.
#[test]
fn the_log_replay_configuration_of_0_4_compiles() {
    struct Nothing;
    impl StateMachine for Nothing {
        type Command = u8;
        type Query = ();
        type QueryResult = ();
        type StateSync = LogReplaySync<Self>;
        fn signature(&self) -> UniqueId {
            id!("nothing")
        }
        fn apply(&mut self, _: u8, _: &dyn ApplyContext) {}
        fn query(&self, (): ()) {}
        #[expect(deprecated, reason = "the deprecated setters must keep working")]
        fn state_sync(&self) -> Self::StateSync {
            let entries = std::num::NonZeroU64::new(100).expect("not zero");
            LogReplaySync::default()
                .with_batch_size(entries)
                .with_fetch_timeout(Duration::from_secs(9))
        }
    }
    assert!(!Nothing.state_sync().has_snapshots());
    assert_ne!(Nothing.state_sync().signature(), LogReplaySync::<Nothing>::default().signature());
}
