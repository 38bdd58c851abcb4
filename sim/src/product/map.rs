//! Writers and readers of a map.

use std::time::Duration;

use mosaik_collections::{Map, Store};
use mosaik_proto::rng::Rng;

use super::{
    Draw,
    home::{Home, PART, outcome, watch_outsider},
    retry,
};
use crate::{CheckError, Collection, Node, Outcome, Workload};

type Items = Map<u64, String>;

/// Inserts, loads and removes entries, and compares reads with the ledger.
#[derive(Debug)]
pub(super) struct MapUsers {
    home: Home,
    pause: Duration,
    value_bytes: usize,
}

impl Draw for MapUsers {
    const KIND: &str = "map";

    fn draw(name: String, pause: Duration, rng: &mut Rng) -> Self {
        let value_bytes = if rng.chance(200_000) { 4_000 } else { 10 };
        Self { home: Home::draw(name, rng), pause, value_bytes }
    }
}

impl Workload for MapUsers {
    async fn run(&self, node: Node) {
        let map = self.open(&node);
        node.spawn(check_readiness(node.clone(), map.clone()));
        node.expect_progress();
        let mut rng = node.rng();
        loop {
            node.next_operation(self.pause).await;
            match rng.below(10) {
                0 => self.load(&node, &map, 2 + rng.below(5)).await,
                1 => read(&node, &map).await,
                2 | 3 => remove(&node, &map, &mut rng).await,
                _ => self.load(&node, &map, 1).await,
            }
        }
    }

    async fn check(&self, node: Node) -> Result<(), CheckError> {
        let map = self.open(&node);
        let read = node.begin_read();
        retry(&node, || map.sync()).await;
        read.check_content(map.keys());
        Ok(())
    }

    async fn intrude(&self, node: Node) {
        let name = self.home.name.as_str();
        let alone = Items::reader_with_config(node.network(), name, node.config());
        let store = <Store>::reader_with_config(node.network(), name, node.config());
        let part = store.map::<u64, String>(PART);
        watch_outsider(&node, || !alone.is_empty() || !part.is_empty()).await;
    }

    fn kind(&self) -> &'static str {
        Self::KIND
    }

    fn collection(&self) -> Option<Collection> {
        Some(self.home.collection())
    }
}

impl MapUsers {
    fn open(&self, node: &Node) -> Items {
        match self.home.store(node) {
            Some(store) => store.map(PART),
            None => {
                Items::writer_with_config(node.network(), self.home.name.as_str(), node.config())
            }
        }
    }

    /// Inserts entries, and awaits only the last (`docs/guides/groups.md#write-order`).
    async fn load(&self, node: &Node, map: &Items, count: u64) {
        let value = "x".repeat(self.value_bytes);
        let earlier: Vec<_> = (1..count).map(|_| node.begin_write()).collect();
        for write in &earlier {
            drop(map.insert(write.id(), value.clone()));
        }
        let request = node.begin_read();
        let last = node.begin_write();
        let result = map.insert(last.id(), value).await;
        last.finish(outcome(node, &result));
        if let Ok(version) = result {
            request.check_token(version.0.0);
            for write in earlier {
                write.finish(Outcome::Acknowledged);
            }
        }
    }
}

async fn remove(node: &Node, map: &Items, rng: &mut Rng) {
    let Some(id) = map.keys().nth(rng.below(map.len().max(1) as u64) as usize) else { return };
    let removal = node.begin_removal(id);
    removal.finish(outcome(node, &map.remove(&id).await));
}

async fn read(node: &Node, map: &Items) {
    let read = node.begin_read();
    if map.sync().await.is_ok() && is_usable(map) {
        read.check_content(map.keys());
    }
}

/// Reads as a service behind a load balancer does: whenever the replica reports that it is online.
async fn check_readiness(node: Node, map: Items) {
    loop {
        node.next_operation(Duration::from_secs(4)).await;
        if map.is_online() && is_usable(&map) {
            node.check_online_content(map.keys());
        }
    }
}

/// Returns false for the handle of a deleted map.
fn is_usable(map: &Items) -> bool {
    map.try_get(&0).is_ok()
}
