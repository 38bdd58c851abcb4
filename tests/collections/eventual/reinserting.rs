//! EVT-43: a restore that reinserts survives members that have seen later removals.

use std::path::Path;

use mosaik::{
    backup::{self, RestoreOptions},
    collections::eventual::{Counter, Map, Vec as List},
    *,
};
use mosaik_testkit::{TempDir, soon};

use super::{connect, durable};

struct Host {
    node: Network,
    map: Map<u8, Bytes>,
    list: List<char>,
    counter: Counter,
}

impl Host {
    async fn start(id: NetworkId, dir: &Path) -> Self {
        let node = durable(id, dir).await;
        let (map, list) = (Map::new(&node, "map"), List::new(&node, "list"));
        let counter = <Counter>::new(&node, "counter");
        for when in [map.when(), list.when(), counter.when()] {
            soon(when.loaded()).await;
        }
        Self { node, map, list, counter }
    }

    /// Connects two hosts, and waits until each has the other's writes.
    async fn merge(&self, other: &Self) -> anyhow::Result<()> {
        connect(&self.node, &other.node).await;
        for (from, to) in [(self, other), (other, self)] {
            soon(to.map.when().reaches(soon(from.map.extend([])).await?)).await;
            soon(to.list.when().reaches(soon(from.list.extend([])).await?)).await;
            soon(to.counter.when().reaches(soon(from.counter.add(0)).await?)).await;
        }
        Ok(())
    }
}

#[tokio::test]
async fn reinserted_entries_survive_later_removals_in_each_restore() -> anyhow::Result<()> {
    let (id, dir) = (NetworkId::random(), TempDir::new());
    let laptop = Host::start(id, &dir.join("laptop")).await;
    // The map has a snapshot of several parts and a log after it. The others have only a log.
    for key in [0, 1, 0, 1, 0] {
        soon(laptop.map.insert(key, vec![key; 300_000].into())).await?;
    }
    soon(laptop.map.insert(2, "small".into())).await?;
    soon(laptop.list.extend("abc".chars())).await?;
    soon(laptop.counter.add(10)).await?;
    soon(laptop.node.backup(dir.join("file"))).await?;
    let (entries, items) = (Vec::from_iter(&laptop.map), Vec::from_iter(laptop.list.items()));

    // The second restore must also undo the removal of what the first reinserted.
    for (name, total) in [("first", 15), ("second", 20)] {
        soon(laptop.map.clear()).await?;
        soon(laptop.list.remove(1)).await?;
        soon(laptop.counter.add(5)).await?;
        let options = RestoreOptions::default().with_reinsert(true);
        backup::restore(dir.join("file"), dir.join(name), &options, |_| {})?;
        let server = Host::start(id, &dir.join(name)).await;
        server.merge(&laptop).await?;
        soon(server.node.shutdown()).await;

        let server = Host::start(id, &dir.join(name)).await;
        for host in [&server, &laptop] {
            assert!(host.map.iter().eq(entries.clone()), "{name}: {} keys", host.map.len());
            assert_eq!(Vec::from_iter(host.list.items()), items);
            assert_eq!(host.counter.get(), total);
        }
        soon(server.node.shutdown()).await;
    }
    Ok(())
}
