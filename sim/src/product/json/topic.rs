//! A stream that the service consumes, and that clients publish to and `tail`.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures_util::TryStreamExt;
use mosaik_json::{Api, Client, Error};
use mosaik_proto::internal::sorted::SortedMap;
use serde::{Deserialize, de::IgnoredAny};
use serde_json::json;

use super::client;
use crate::{
    Node, Rule,
    cluster::lock,
    product::{
        processes::running_time,
        streams::{consumer_builder, producer_builder},
    },
};

const TAILS: usize = 2;
/// The time in which an item or a report arrives. A connection times out after 5 s. Then a consumer
/// reports the gap within 2 s, or the client looks for another node until its timeout.
const REPORT_TIME: Duration = Duration::from_secs(15);

/// A consumer is promised only the items of producers that it has subscribed to. So a `tail` must get
/// an item, or a report, if it has had an earlier item of the same producer.
#[derive(Debug)]
pub(super) struct Topic {
    name: String,
    records: Mutex<Records>,
}

#[derive(Debug, Default)]
struct Records {
    items: u64,
    producers: u64,
    /// The number of the producer that has accepted each item.
    origins: SortedMap<u64, u64>,
}

/// What a `tail` has got since its last error or gap of unknown size.
#[derive(Default)]
struct Tail {
    interruptions: u64,
    items: BTreeSet<u64>,
    /// The items that were reported as missed, less those that have not arrived.
    missed: u64,
}

#[derive(Deserialize)]
struct Line {
    value: Option<u64>,
    missed: Option<u64>,
}

impl Topic {
    pub(super) fn new(name: String) -> Self {
        Self { name, records: Mutex::default() }
    }

    /// Adds the stream to an `Api`, and starts the service's own consumer.
    pub(super) fn expose(self: &Arc<Self>, node: &Node, api: Api) -> Api {
        node.spawn(Arc::clone(self).consume(node.clone()));
        let producer = producer_builder::<u64>(node, &self.name).build_or_existing();
        let node = node.clone();
        let name = self.name.clone();
        let consumer = move || consumer_builder::<u64>(&node, &name).with_own(true).build();
        api.with(&self.name, producer).with_tail(&self.name, consumer)
    }

    pub(super) async fn publish(self: &Arc<Self>, node: &Node, pause: Duration) {
        let tails: [Arc<Mutex<Tail>>; TAILS] = Default::default();
        for tail in &tails {
            node.spawn(Arc::clone(self).follow(node.clone(), Arc::clone(tail)));
        }
        let client = client(node);
        loop {
            node.next_operation(pause).await;
            let id = lock(&self.records).items;
            lock(&self.records).items += 1;
            let before = tails.each_ref().map(|tail| self.position(&lock(tail)));
            let result =
                client.request_as::<IgnoredAny>(&self.name, "pub", &json!({ "value": id })).await;
            if result.is_ok() {
                for (tail, before) in tails.iter().zip(before) {
                    node.spawn(Arc::clone(self).expect(node.clone(), Arc::clone(tail), before, id));
                }
            }
        }
    }

    /// Notes which items the producer of this process has accepted.
    async fn consume(self: Arc<Self>, node: Node) {
        let mut consumer = consumer_builder::<u64>(&node, &self.name).with_own(true).build();
        let producer = lock(&self.records).producers;
        lock(&self.records).producers += 1;
        while let Some((id, from)) = consumer.recv_from().await {
            let is_own = from.peer == node.network().local().id();
            if is_own && lock(&self.records).origins.insert(id, producer).is_some() {
                node.fail(Rule::Durability, format_args!("item {id} was published twice"));
            }
        }
    }

    fn position(&self, tail: &Tail) -> Position {
        let records = lock(&self.records);
        let producers =
            tail.items.iter().filter_map(|id| records.origins.get(id)).copied().collect();
        Position { interruptions: tail.interruptions, producers }
    }

    async fn expect(
        self: Arc<Self>,
        node: Node,
        tail: Arc<Mutex<Tail>>,
        before: Position,
        id: u64,
    ) {
        running_time(&node, REPORT_TIME).await;
        let origin = lock(&self.records).origins.get(&id).copied();
        let mut tail = lock(&tail);
        let is_due = origin.is_some_and(|origin| before.producers.contains(&origin));
        if !is_due || tail.interruptions != before.interruptions || tail.items.contains(&id) {
            return;
        }
        if tail.missed > 0 {
            tail.missed -= 1;
        } else {
            let what = format!("a tail has neither item {id} nor a report after {REPORT_TIME:?}");
            node.fail(Rule::NoSilentGap, what);
        }
    }

    async fn follow(self: Arc<Self>, node: Node, tail: Arc<Mutex<Tail>>) {
        let client = client(&node);
        loop {
            match self.read_tail(&node, &client, &tail).await {
                Ok(()) => node.fail(Rule::NoSilentGap, "a tail has ended without an error"),
                Err(error) => {
                    node.host().note(format_args!("a tail of {} fails: {error}", self.name))
                }
            }
            lock(&tail).interrupt();
            node.sleep_up_to(Duration::from_secs(2)).await;
        }
    }

    async fn read_tail(
        &self,
        node: &Node,
        client: &Client,
        tail: &Mutex<Tail>,
    ) -> Result<(), Error> {
        let mut lines = client.stream_as::<Line, _>(&self.name, "tail", &json!({})).await?;
        while let Some(line) = lines.try_next().await? {
            let mut tail = lock(tail);
            match (line.value, line.missed) {
                (Some(id), _) => {
                    if !tail.items.insert(id) {
                        node.fail(Rule::NoSilentGap, format_args!("a tail gets item {id} twice"));
                    }
                }
                (None, Some(count)) => tail.missed += count,
                (None, None) => tail.interrupt(),
            }
        }
        Ok(())
    }
}

impl Tail {
    fn interrupt(&mut self) {
        *self = Self { interruptions: self.interruptions + 1, ..Self::default() };
    }
}

/// The state of a `tail` when an item is published.
struct Position {
    interruptions: u64,
    /// The producers of which it has had an item.
    producers: BTreeSet<u64>,
}
