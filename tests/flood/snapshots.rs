//! Measures the memory that large snapshots take on durable members.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use mosaik::*;
use mosaik_testkit::{
    TempDir,
    alone::in_own_process,
    eventually,
    memory::{self, Memory},
    soon,
};

use super::MIB;
use crate::{common::numbered_nodes, support::generated::Generated};

/// GRP-104, GRP-105: a snapshot of 60 MB is written, loaded, sent and installed.
#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_is_never_in_memory_as_a_whole() {
    if !in_own_process(module_path!(), "a_snapshot_is_never_in_memory_as_a_whole") {
        return;
    }
    let (nodes, key) = (numbered_nodes(NetworkId::random(), 2).await, GroupKey::random());
    let (dirs, mut machine) = ([TempDir::new(), TempDir::new()], Generated::new(600));
    let restores = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&restores);
    machine.on_restore = Arc::new(move || _ = counter.fetch_add(1, Ordering::SeqCst));
    let join =
        |n: usize| machine.clone().member(&nodes[n], key).with_data_dir(dirs[n].path()).join();
    memory::reset_peak();
    let before = Memory::now();
    let check = |step: &str| {
        let growth = Memory::now().growth_since(&before);
        assert!(growth < 32 * MIB, "{step} took {} MiB", growth / MIB);
    };

    let first = join(0);
    Generated::fill(&first).await;
    let count = first.read(|it| it.count);
    soon(first.leave()).await;
    check("writing");

    let first = join(0);
    soon(first.when().online()).await;
    assert_eq!((first.read(|it| it.count), restores.load(Ordering::SeqCst)), (count, 1));
    check("loading");

    let late = join(1);
    soon(late.when().online()).await;
    eventually(|| late.read(|it| it.count) == count).await;
    assert!(restores.load(Ordering::SeqCst) > 1);
    check("installing");
}
