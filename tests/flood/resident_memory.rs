//! Checks that memory returns to the system, and not only to the allocator.
#![cfg(all(target_os = "linux", target_env = "gnu"))]

use mosaik::{collections::Map, *};
use mosaik_testkit::{TempDir, alone::in_own_process, eventually, memory::Memory, soon};

use super::MIB;
use crate::common::no_auto_bootstrap;

#[tokio::test(flavor = "multi_thread")]
async fn removed_entries_leave_the_resident_set() {
    if !in_own_process(module_path!(), "removed_entries_leave_the_resident_set") {
        return;
    }
    let dir = TempDir::new();
    let node = Network::builder(NetworkId::random()).with_discovery(no_auto_bootstrap());
    let node = soon(node.with_data_dir(dir.path()).build()).await.expect("a node");
    let map = Map::<u32, Bytes>::new(&node, "map");
    let before = Memory::now().resident;
    for batch in 0..150 {
        let entries = (0..10).map(|n| (batch * 10 + n, vec![1; 100_000].into()));
        soon(map.extend(entries)).await.expect("committed");
    }
    assert!(Memory::now().resident > before + 140 * MIB);
    // The entries that stay keep the allocator from releasing whole heaps.
    for key in (0..1_500).filter(|key| key % 100 != 99) {
        drop(map.remove(&key));
    }
    eventually(|| map.len() == 15 && Memory::now().resident < before + 90 * MIB).await;
}
