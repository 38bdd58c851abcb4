//! JSON clients that take a lock, send transactions and use prefixes
//! (`docs/reference/guarantees.md#json-access`).
//!
//! Each transaction writes its id to a map and to a log, and pushes it as a job. Only the log would
//! show a second application, so the ledger checks both.

use std::{collections::BTreeSet, future::ready, pin::pin, time::Duration};

use futures_util::{
    TryStreamExt,
    future::{join3, select},
};
use mosaik_collections::Store;
use mosaik_json::{
    Api, Audience, Client, Error,
    remote::{self, Lease},
};
use mosaik_proto::rng::Rng;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{
    Draw,
    home::open_part,
    json::{client, outcome},
    retry, retry_adding,
};
use crate::{CheckError, Collection, Node, Outcome, Role, Rule, Workload};

/// The prefixes of the keys that stay, and of those that clients remove.
const KEPT: &str = "kept/";
const SCRATCH: &str = "scratch/";

#[derive(Debug)]
pub(super) struct Scripts {
    store: String,
    pause: Duration,
    ttl: Duration,
}

/// An entry of the log.
#[derive(Clone, Serialize, Deserialize)]
enum Record {
    /// A transaction, with the token of the lock if that was its condition.
    Written { id: u64, token: Option<u64> },
    /// The effect of the job that this transaction has pushed.
    Processed { id: u64 },
}

/// A line of the log's `read`.
#[derive(Deserialize)]
struct Line {
    value: Option<Record>,
    #[serde(default)]
    reset: bool,
}

impl Draw for Scripts {
    const KIND: &str = "scripts";

    fn draw(name: String, pause: Duration, rng: &mut Rng) -> Self {
        let ttl = Duration::from_secs(if rng.chance(500_000) { 2 } else { 6 });
        // Three loops share the rate of one workload.
        Self { store: name, pause: 2 * pause, ttl }
    }
}

impl Workload for Scripts {
    async fn run(&self, node: Node) {
        if node.role() == Role::Server {
            return self.serve(&node).await;
        }
        node.expect_progress();
        let client = client(&node);
        let contend = || self.contend(&node, &client);
        join3(contend(), contend(), self.work(&node, &client)).await;
    }

    async fn check(&self, node: Node) -> Result<(), CheckError> {
        let client = client(&node);
        // A transaction without a result can still be applied between these reads.
        let before = retry(&node, || self.read_log(&node, &client)).await;
        let keys = retry(&node, || self.read_map(&node, &client)).await;
        let after = retry(&node, || self.read_log(&node, &client)).await;
        if !(before.is_subset(&keys) && keys.is_subset(&after)) {
            let what = format_args!("the map has the transactions {keys:?}, and the log {after:?}");
            node.fail(Rule::Durability, what);
        }
        // No claim of a crashed client is left.
        let lock = client.lock(self.name("lock")).with_ttl(self.ttl);
        let lease = retry_adding(&node, || lock.acquire(), || ready(true)).await;
        let _ = lease.release().await;
        Ok(())
    }

    async fn intrude(&self, node: Node) {
        let lock = client(&node).lock(self.name("lock"));
        loop {
            node.next_operation(self.pause).await;
            if lock.try_acquire().await.is_ok() {
                node.fail(Rule::Isolation, "an outsider has asked for the lock");
            }
        }
    }

    fn kind(&self) -> &'static str {
        Self::KIND
    }

    fn collection(&self) -> Option<Collection> {
        Some(Collection::served(&self.store))
    }
}

impl Scripts {
    async fn serve(&self, node: &Node) {
        let store = <Store>::writer_with_config(node.network(), self.store.as_str(), node.config());
        let log = open_part(node, &store, || store.log::<Record>("log")).await;
        let jobs = open_part(node, &store, || store.queue::<u64>("jobs")).await;
        let api = Api::new(node.network())
            .readers(Audience::anybody())
            .writers(Audience::anybody())
            .with(self.name("map"), store.map::<String, u64>("map"))
            .with(self.name("lock"), store.lock("lock"))
            .with(self.name("log"), log)
            .with(self.name("jobs"), jobs);
        // A run that was closed at this instant has yet to drop its `Api`, which has the names.
        node.host().sleep(Duration::from_millis(1)).await;
        match node.zone().iter().fold(api, Api::in_zone).serve() {
            Ok(serving) => serving.await,
            Err(error) => {
                node.fail(Rule::Progress, format_args!("cannot serve the names: {error}"))
            }
        }
    }

    /// Takes the lock again and again. Some holders stop renewing it, and still try to write.
    async fn contend(&self, node: &Node, client: &Client) {
        let lock = client.lock(self.name("lock")).with_ttl(self.ttl);
        let mut rng = node.rng();
        loop {
            node.next_operation(self.pause).await;
            let request = node.begin_read();
            let result = lock.acquire().await;
            node.note_outcome(outcome(node, &result));
            let Ok(lease) = result else { continue };
            // A process that was suspended can get a lease that has already been passed on.
            if !lease.remaining().is_zero() {
                request.check_token(lease.token());
            }
            if rng.chance(100_000) {
                node.sleep_up_to(2 * self.ttl).await;
            } else {
                select(pin!(node.sleep_up_to(self.ttl / 2)), pin!(lease.keep())).await;
            }
            self.write(node, client, Some(&lease)).await;
            if let Err(error) = lease.release().await {
                node.note_error(error);
            }
        }
    }

    async fn work(&self, node: &Node, client: &Client) {
        let mut rng = node.rng();
        loop {
            node.next_operation(self.pause).await;
            let result = match rng.below(10) {
                0 => self.read_map(node, client).await.map(drop),
                1 => self.read_log(node, client).await.map(drop),
                2 => self.map(client).del_prefix(SCRATCH).await.map(drop),
                3..=4 => {
                    self.write(node, client, None).await;
                    Ok(())
                }
                _ => self.process_job(client).await,
            };
            if let Err(error) = result {
                node.note_error(error);
            }
        }
    }

    async fn write(&self, node: &Node, client: &Client, lease: Option<&Lease>) {
        let write = node.begin_write();
        let id = write.id();
        let map = self.map(client);
        let transaction = lease
            .into_iter()
            .fold(client.transact(), remote::Transaction::when_held)
            .put(&map, &format!("{KEPT}{id}"), &id)
            .put(&map, &format!("{SCRATCH}{id}"), &id)
            .append(&self.name("log"), &Record::Written { id, token: lease.map(Lease::token) })
            .push(&client.queue(self.name("jobs")), &id);
        write.finish(match transaction.commit().await {
            Ok(false) => Outcome::Refused,
            result => outcome(node, &result),
        });
    }

    async fn process_job(&self, client: &Client) -> Result<(), Error> {
        let jobs = client.queue::<u64>(self.name("jobs"));
        let Some(job) = jobs.take(self.ttl, Duration::ZERO).await? else { return Ok(()) };
        let effect =
            client.transact().append(&self.name("log"), &Record::Processed { id: job.value });
        let transaction = effect.confirm(&jobs, &job);
        // The manual permits a retry after any result.
        let _ = transaction.clone().commit().await;
        transaction.commit().await.map(drop)
    }

    /// Checks the map, and returns the transactions that it has.
    async fn read_map(&self, node: &Node, client: &Client) -> Result<BTreeSet<u64>, Error> {
        let read = node.begin_read();
        let entries = self.map(client).list_prefix(KEPT).await?;
        let ids: Vec<_> = entries.map_ok(|(_, id)| id).try_collect().await?;
        read.check_content(ids.iter().copied());
        Ok(ids.into_iter().collect())
    }

    /// Checks the log, and returns the transactions that it has.
    async fn read_log(&self, node: &Node, client: &Client) -> Result<BTreeSet<u64>, Error> {
        let read = node.begin_read();
        let mut lines = client.stream_as::<Line, _>(&self.name("log"), "read", &json!({})).await?;
        let mut records = Vec::new();
        while let Some(line) = lines.try_next().await? {
            if line.reset {
                records.clear();
            }
            records.extend(line.value);
        }
        let mut ids = Vec::new();
        let mut unprocessed = BTreeSet::new();
        let mut highest_token = None;
        for record in records {
            match record {
                Record::Written { id, token } => {
                    if token.is_some() && token <= highest_token {
                        let what = format_args!("{token:?} has written after {highest_token:?}");
                        node.fail(Rule::Fencing, what);
                    }
                    highest_token = highest_token.max(token);
                    ids.push(id);
                    unprocessed.insert(id);
                }
                Record::Processed { id } if unprocessed.remove(&id) => {}
                Record::Processed { id } => {
                    let what =
                        format_args!("the job {id} has taken effect twice, or without its push");
                    node.fail(Rule::Durability, what);
                }
            }
        }
        read.check_content(ids.iter().copied());
        Ok(ids.into_iter().collect())
    }

    fn map(&self, client: &Client) -> remote::Map<String, u64> {
        client.map(self.name("map"))
    }

    fn name(&self, part: &str) -> String {
        format!("{}.{part}", self.store)
    }
}
