//! A task that runs on one member at a time.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use mosaik::{groups::Index, *};
use mosaik_sim::Cluster;
use mosaik_testkit::{TempDir, eventually, soon};

use crate::common::{discover_all, no_auto_bootstrap, nodes, simulated_nodes::Nodes};

/// Only one member runs the task. When its node stops or the task returns, another member starts it
/// with a higher fencing token.
#[test]
fn one_member_runs_the_task() {
    let mut sim = Cluster::empty(1);
    let nodes = sim.connected::<3>();
    let key = GroupKey::from_secret("group");
    let (running, begun) = (Arc::new(AtomicUsize::new(0)), Arc::new(Mutex::new(Vec::new())));
    let members = nodes.each_ref().map(|node| {
        let (node, running, begun) = (node.clone(), running.clone(), begun.clone());
        sim.spawn(async move {
            let builder = node.groups().with_key(key).with_founders(3);
            let (me, ended) = (node.local().id(), node.closed());
            let work = builder.singleton(async |fence: Index| {
                assert_eq!(running.fetch_add(1, SeqCst), 0, "no other member runs the task");
                let _one = Guard(&running);
                begun.lock().expect("the lock is not poisoned").push((me, fence));
                if begun.lock().expect("the lock is not poisoned").len() < 2 {
                    std::future::pending::<()>().await;
                }
                node.local().sleep(Duration::from_millis(50)).await;
            });
            tokio::select! {
                biased;
                done = work => done,
                () = ended => None,
            }
        })
    });
    let count = || begun.lock().expect("the lock is not poisoned").len();
    sim.wait_until(|| count() == 1);
    let first = begun.lock().expect("the lock is not poisoned")[0].0;
    let at =
        nodes.iter().position(|node| node.local().id() == first).expect("a member runs the task");
    sim.wait(nodes[at].shutdown());
    sim.wait_until(|| count() == 3);
    let results = sim.wait(futures::future::join_all(members));
    let done = results.into_iter().filter(Option::is_some).count();
    assert_eq!(done, 2, "the other two members ran the task to completion");
    let fences: Vec<Index> =
        begun.lock().expect("the lock is not poisoned").iter().map(|(_, n)| *n).collect();
    assert!(fences.is_sorted_by(|a, b| a < b), "{fences:?}");
}

#[derive(Clone, Copy, PartialEq)]
enum Exit {
    Finish,
    Drop,
    Shutdown,
}

#[tokio::test(flavor = "multi_thread")]
async fn durable_members_finish_one_by_one() {
    leave_one_by_one(Exit::Finish).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn durable_members_are_dropped_one_by_one() {
    leave_one_by_one(Exit::Drop).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn durable_members_shut_down_one_by_one() {
    leave_one_by_one(Exit::Shutdown).await;
}

/// Each of three members leaves as soon as it runs the task. The last one must still get its turn.
async fn leave_one_by_one(exit: Exit) {
    let (id, key, dirs) = (NetworkId::random(), GroupKey::random(), TempDir::new());
    let mut nodes = Vec::new();
    for name in ["a", "b", "c"] {
        let builder = Network::builder(id).with_data_dir(dirs.path().join(name));
        nodes
            .push(soon(builder.with_discovery(no_auto_bootstrap()).build()).await.expect("a node"));
    }
    discover_all(&nodes).await;
    let fences = Mutex::new(Vec::new());
    let run = async |node: &Network| {
        let cancel = tokio::sync::Notify::new();
        let singleton = node.groups().with_key(key).with_founders(3).singleton(async |fence| {
            fences.lock().expect("no panic").push(fence);
            match exit {
                Exit::Finish => return,
                Exit::Drop => cancel.notify_one(),
                Exit::Shutdown => node.shutdown().await,
            }
            std::future::pending().await
        });
        tokio::select! {
            output = singleton => assert_eq!(output.is_some(), exit == Exit::Finish),
            () = cancel.notified() => {}
        }
    };
    soon(futures::future::join_all(nodes.iter().map(run))).await;
    let fences = fences.into_inner().expect("no panic");
    assert!(fences.len() == 3 && fences.is_sorted_by(|a, b| a < b), "{fences:?}");
}

/// Decrements the count of running tasks when it is dropped.
struct Guard<'a>(&'a AtomicUsize);

impl Drop for Guard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, SeqCst);
    }
}

#[tokio::test]
async fn fencing_tokens_increase_across_in_memory_runs() {
    let [node] = nodes().await;
    let mut tokens = Vec::new();
    for _ in 0..3 {
        let run = node.groups().singleton(GroupKey::from_secret("report"), async |token| token);
        tokens.push(soon(run).await.expect("the process runs"));
    }
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
}

/// STORE-36: a restore moves tokens to about 10^15. A new log follows them in one step.
#[tokio::test(flavor = "multi_thread")]
async fn fencing_tokens_increase_in_a_new_log_after_a_restore() -> anyhow::Result<()> {
    let (id, dir) = (NetworkId::random(), TempDir::new());
    let start = |name: &str| {
        let builder = Network::builder(id).with_discovery(no_auto_bootstrap());
        builder.with_data_dir(dir.join(name)).build()
    };
    let run = async |node: &Network, key: &str| {
        let run = node.groups().singleton(GroupKey::from_secret(key), async |token| token);
        soon(run).await.expect("the node runs")
    };
    let node = start("first").await?;
    let mut tokens = vec![run(&node, "migrate").await];
    node.backup(dir.join("file")).await?;
    node.shutdown().await;
    backup::restore(dir.join("file"), dir.join("restored"), &Default::default(), |_| {})?;

    let node = start("restored").await?;
    for key in ["migrate", "report", "migrate", "report"] {
        tokens.push(run(&node, key).await);
    }
    node.shutdown().await;
    // The token is in the log, not only in the memory of the node.
    tokens.push(run(&start("restored").await?, "report").await);
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_singleton_leaves_no_store_on_any_node() -> anyhow::Result<()> {
    let (id, key, dir) = (NetworkId::random(), GroupKey::random(), TempDir::new());
    let start = |name: &str| {
        let builder = Network::builder(id).with_discovery(no_auto_bootstrap());
        builder.with_data_dir(dir.join(name)).build()
    };
    let stores = |name: &str| {
        let entries = std::fs::read_dir(dir.join(name)).expect("a data directory");
        entries.flatten().filter(|entry| entry.path().join("group").exists()).count()
    };
    let nodes = [start("a").await?, start("b").await?];
    discover_all(&nodes).await;
    let singleton = |at: usize| nodes[at].groups().with_key(key).with_founders(2);
    let runs = [0, 1].map(|at| singleton(at).singleton(async |token| token));
    let tokens = soon(futures::future::join_all(runs)).await;
    assert_eq!([stores("a"), stores("b")], [1, 1]);

    // The node that ran the task last is the only voter.
    let last = usize::from(tokens[1] > tokens[0]);
    soon(singleton(last).delete_singleton()).await?;
    eventually(|| stores("a") + stores("b") == 0).await;
    Ok(())
}
