//! Writers and readers of a map.

mod deletion_race;
mod values;

use std::time::Duration;

use mosaik_collections::{Map, ReadError, Store};
use mosaik_driver::{Cbor, groups::Blocked};
use mosaik_proto::rng::Rng;

use self::values::{Text, v1, v2};
use super::{
    Draw,
    home::{Home, PART, outcome, watch_outsider},
    retry,
};
use crate::{CheckError, Collection, Node, Outcome, Role, Workload};

type Items<V> = Map<u64, V>;

/// Inserts, loads and removes entries, and compares reads with the ledger.
#[derive(Debug)]
pub(super) struct MapUsers {
    home: Home,
    pause: Duration,
    value_bytes: usize,
    /// If true, each deployment adds a field to the values, or removes it again.
    evolves: bool,
}

impl Draw for MapUsers {
    const KIND: &str = "map";

    fn draw(name: String, pause: Duration, rng: &mut Rng) -> Self {
        let value_bytes = if rng.chance(200_000) { 4_000 } else { 10 };
        let home = Home::draw(name, rng);
        Self { home, pause, value_bytes, evolves: rng.chance(500_000) }
    }
}

impl Workload for MapUsers {
    async fn run(&self, node: Node) {
        match self.version(&node) {
            None => self.run_with::<String>(node).await,
            Some(0) => self.run_with::<Cbor<v1::Item>>(node).await,
            Some(_) => self.run_with::<Cbor<v2::Item>>(node).await,
        }
    }

    async fn check(&self, node: Node) -> Result<(), CheckError> {
        match self.version(&node) {
            None => self.check_with::<String>(node).await,
            Some(0) => self.check_with::<Cbor<v1::Item>>(node).await,
            Some(_) => self.check_with::<Cbor<v2::Item>>(node).await,
        }
    }

    async fn intrude(&self, node: Node) {
        match self.version(&node) {
            None => self.intrude_with::<String>(node).await,
            Some(0) => self.intrude_with::<Cbor<v1::Item>>(node).await,
            Some(_) => self.intrude_with::<Cbor<v2::Item>>(node).await,
        }
    }

    fn kind(&self) -> &'static str {
        Self::KIND
    }

    fn collection(&self) -> Option<Collection> {
        Some(self.home.collection())
    }
}

impl MapUsers {
    /// Returns the version of the values in this process, if they have versions.
    fn version(&self, node: &Node) -> Option<u32> {
        self.evolves.then_some(node.program_version % 2)
    }

    async fn run_with<V: Text>(&self, node: Node) {
        let map = self.open::<V>(&node);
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

    async fn check_with<V: Text>(&self, node: Node) -> Result<(), CheckError> {
        let map = self.open::<V>(&node);
        let read = node.begin_read();
        retry(&node, || map.sync()).await;
        read.check_content(readable(&map));
        if let Some(store) = self.home.store(&node).filter(|_| node.role() == Role::Server) {
            deletion_race::check(&node, &store).await;
        }
        Ok(())
    }

    async fn intrude_with<V: Text>(&self, node: Node) {
        let name = self.home.name.as_str();
        let alone = Items::<V>::reader_with_config(node.network(), name, node.config());
        let store = <Store>::reader_with_config(node.network(), name, node.config());
        let part = store.map::<u64, V>(PART);
        watch_outsider(&node, || [alone.try_is_empty(), part.try_is_empty()].contains(&Ok(false)))
            .await;
    }

    fn open<V: Text>(&self, node: &Node) -> Items<V> {
        match self.home.store(node) {
            Some(store) => store.map(PART),
            None => Items::<V>::writer_with_config(
                node.network(),
                self.home.name.as_str(),
                node.config(),
            ),
        }
    }

    /// Inserts entries, and awaits only the last (GRP-70).
    async fn load<V: Text>(&self, node: &Node, map: &Items<V>, count: u64) {
        let value = V::of("x".repeat(self.value_bytes));
        let earlier: Vec<_> = (1..count).map(|_| node.begin_write()).collect();
        for write in &earlier {
            drop(map.insert(write.id(), value.clone()));
        }
        let request = node.begin_read();
        let last = node.begin_write();
        let result = map.insert(last.id(), value).await;
        last.note_version(map.version());
        last.finish(outcome(node, &result));
        if let Ok(version) = result {
            request.check_token(version.0.0);
            for write in earlier {
                write.finish(Outcome::Acknowledged);
            }
        }
    }
}

async fn remove<V: Text>(node: &Node, map: &Items<V>, rng: &mut Rng) {
    let position = rng.below(map.try_len().unwrap_or(0).max(1) as u64) as usize;
    let Some(Ok(id)) = map.try_keys().nth(position) else { return };
    let removal = node.begin_removal(id);
    removal.finish(outcome(node, &map.remove(&id).await));
}

async fn read<V: Text>(node: &Node, map: &Items<V>) {
    let read = node.begin_read();
    if map.sync().await.is_ok() && is_usable(map) {
        read.check_content(readable(map));
    }
}

/// Reads as a service behind a load balancer does: whenever the replica reports that it is online.
async fn check_readiness<V: Text>(node: Node, map: Items<V>) {
    loop {
        node.next_operation(Duration::from_secs(4)).await;
        if map.is_online() && is_usable(&map) {
            node.check_online_content(readable(&map));
        }
    }
}

/// Returns false for the handle of a deleted map.
fn is_usable<V: Text>(map: &Items<V>) -> bool {
    matches!(map.try_get(&0), Ok(_) | Err(ReadError::Unavailable(Blocked::Loading)))
}

/// Returns the keys whose values this version can decode, which must be all.
fn readable<V: Text>(map: &Items<V>) -> impl Iterator<Item = u64> {
    map.iter().map(|(id, _)| id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Cluster;

    #[test]
    fn col_14_each_healthy_server_completes_the_deletion_race() {
        let home = Home { name: "map".into(), in_store: true };
        let users =
            MapUsers { home, pause: Duration::from_secs(2), value_bytes: 10, evolves: false };
        let mut cluster = Cluster::builder(1).with_workload(users).start_nodes().unwrap();
        cluster.verify().unwrap();
        assert_eq!(cluster.report().deletion_races, cluster.servers().len() as u64);
    }
}
