//! Writers of an eventual map (`docs/reference/guarantees.md#eventual-collections`).
//!
//! A write "survives as long as one member that has it keeps its storage, or stays running". No
//! quorum vouches for it, so the ledger's rules do not fit. Instead each process and each volume must
//! keep what it is known to have, and all replicas must agree in the end.

mod records;

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures_util::FutureExt;
use mosaik_collections::eventual::{Dot, Map, MapReader};
use mosaik_proto::rng::Rng;

use self::records::{Knowledge, Records};
use super::{
    Draw,
    home::{outcome, watch_outsider},
    processes::Processes,
};
use crate::{CheckError, Node, Outcome, Role, Rule, Workload, cluster::lock};

/// Inserts each key once, alone or in a batch, and removes keys that its replica shows.
#[derive(Debug)]
pub(super) struct EventualUsers {
    name: String,
    pause: Duration,
    value_bytes: usize,
    records: Arc<Mutex<Records>>,
    replicas: Processes<Replica>,
}

/// The map in one process.
#[derive(Debug)]
struct Replica {
    map: Map<u64, String>,
    known: Mutex<Knowledge>,
}

impl Draw for EventualUsers {
    const KIND: &str = "eventual";

    fn draw(name: String, pause: Duration, rng: &mut Rng) -> Self {
        let value_bytes = if rng.chance(200_000) { 4_000 } else { 10 };
        Self { name, pause, value_bytes, records: Arc::default(), replicas: Processes::new() }
    }
}

impl Workload for EventualUsers {
    async fn run(&self, node: Node) {
        node.expect_progress();
        let map = Map::<u64, String>::writer_with_config(
            node.network(),
            self.name.as_str(),
            node.config(),
        );
        let known = Mutex::new(lock(&self.records).on_start(&node, &self.name));
        let replica = self.replicas.add(&node, Replica { map, known });
        let mut rng = node.rng();
        loop {
            replica.map.when().loaded().await;
            self.observe(&node, &replica);
            node.next_operation(self.pause).await;
            match rng.below(10) {
                0 => self.insert(&node, &replica, 2 + rng.below(5)).await,
                1..=3 => self.remove(&node, &replica, &mut rng).await,
                _ => self.insert(&node, &replica, 1).await,
            }
        }
    }

    async fn check(&self, node: Node) -> Result<(), CheckError> {
        let own = self.replicas.of(&node)?;
        loop {
            node.host().sleep(Duration::from_secs(1)).await;
            let Some(content) = self.observe(&node, &own) else { continue };
            let mut others = self.replicas.all().into_iter();
            if let Some((host, other)) = others
                .find(|(_, other)| !other.map.try_keys().flatten().eq(content.iter().copied()))
            {
                let lengths = [content.len(), other.map.try_keys().flatten().count()];
                node.note_error(format_args!(
                    "the replica differs from that of {host}: {lengths:?} keys"
                ));
                continue;
            }
            let records = lock(&self.records);
            return Ok(records.check(&mut records.stored(node.host().id()), &content)?);
        }
    }

    async fn intrude(&self, node: Node) {
        let name = self.name.as_str();
        let map = MapReader::<u64, String>::reader_with_config(node.network(), name, node.config());
        watch_outsider(&node, || map.try_is_empty() == Ok(false)).await;
    }

    fn kind(&self) -> &'static str {
        Self::KIND
    }
}

impl EventualUsers {
    /// Checks and returns the keys of a replica, if it is online.
    fn observe(&self, node: &Node, replica: &Replica) -> Option<BTreeSet<u64>> {
        replica.map.when().online().now_or_never()?;
        let content = replica.map.keys().collect();
        if let Err(what) = lock(&self.records).check(&mut lock(&replica.known), &content) {
            node.fail(Rule::Durability, what);
        }
        Some(content)
    }

    async fn insert(&self, node: &Node, replica: &Replica, count: u64) {
        let Some(seen) = self.observe(node, replica) else { return };
        let ids = lock(&self.records).begin_insert(count, &seen);
        let entries = ids.clone().map(|id| (id, "x".repeat(self.value_bytes)));
        let result = replica.map.extend(entries).await;
        let outcome = outcome(node, &result);
        node.note_outcome(outcome);
        if matches!(outcome, Outcome::Refused | Outcome::DiskFull) {
            lock(&self.records).refuse(ids.clone());
        }
        let Ok(dot) = result else { return };
        lock(&replica.known).present.extend(ids.clone());
        self.on_durable(node, replica);
        if node.role() == Role::Client || node.rng().chance(200_000) {
            let records = Arc::clone(&self.records);
            node.spawn(await_copy(node.clone(), replica.map.clone(), records, dot, ids.start));
        }
    }

    async fn remove(&self, node: &Node, replica: &Replica, rng: &mut Rng) {
        let seen = self.observe(node, replica).unwrap_or_default();
        let Some(id) = seen.iter().nth(rng.below(seen.len().max(1) as u64) as usize) else {
            return;
        };
        lock(&self.records).begin_removal(*id);
        let result = replica.map.remove(id).await;
        node.note_outcome(outcome(node, &result));
        if result.is_ok() {
            lock(&replica.known).remove(*id);
            self.on_durable(node, replica);
        }
    }

    /// A write is on the disk with all that its writer had seen. Nothing was observed since it began.
    fn on_durable(&self, node: &Node, replica: &Replica) {
        if node.role() == Role::Server {
            let known = lock(&replica.known).clone();
            lock(&self.records).store(node.host().id(), node.host().world_now(), known);
        }
    }
}

/// Records the other volumes that are said to have an insert.
async fn await_copy(
    node: Node,
    map: Map<u64, String>,
    records: Arc<Mutex<Records>>,
    dot: Dot,
    id: u64,
) {
    map.when().persisted(dot, 1).await;
    for neighbor in
        map.status().neighbours.iter().filter(|neighbor| neighbor.persisted.contains(dot))
    {
        lock(&records).store_copy(neighbor.peer, node.host().world_now(), id);
    }
}
