//! [`Transaction`], which builds the arguments of `txn`.

use std::{borrow::Borrow, fmt, sync::Arc, time::Duration};

use futures::{FutureExt, future::BoxFuture};
use serde::Serialize;

use super::{
    Cell, Counter, Delivery, Job, Lease, Map, Object, Pushable, Queue, matched, millis, new_job,
    text, worker::shortened,
};
use crate::{
    client::{Client, slots::Claim},
    error::{Error, Result},
    operations::Verb,
};

/// Conditions and writes on the exposed collections of one `Store`, which it applies atomically.
///
/// # Examples
/// ```
/// # async fn example(client: mosaik::json::Client) -> Result<(), mosaik::json::Error> {
/// let revenue = client.counter("revenue");
/// let mut worker = client.queue::<i64>("payments").worker(1);
/// while let Some(job) = worker.next().await {
///     client.transact().add(&revenue, *job).confirming(&job).await?;
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
#[must_use = "a transaction is sent when it is awaited"]
pub struct Transaction {
    client: Client,
    /// The first name, to which the request goes.
    addressed: Option<String>,
    conditions: Vec<Result<String>>,
    steps: Vec<Result<String>>,
    /// The deliveries of workers that it ends.
    claims: Vec<Arc<Claim>>,
}

impl Client {
    /// Starts a [`remote::Transaction`](Transaction).
    pub fn transact(&self) -> Transaction {
        let client = self.clone();
        let (conditions, steps, claims) = Default::default();
        Transaction { client, addressed: None, conditions, steps, claims }
    }
}

impl Transaction {
    /// Adds the condition that a key has this value, or is absent for `None`.
    pub fn when<K: Borrow<Q>, V: Serialize, Q: Serialize + ?Sized>(
        self,
        map: &Map<K, V>,
        key: &Q,
        expected: Option<&V>,
    ) -> Self {
        let fields = Object::of("key", key).with_some("value", expected);
        self.condition(&map.0.name, fields.with_some("exists", expected.is_none().then_some(false)))
    }

    /// Adds the condition that a key has this [version](Map::get_versioned).
    pub fn when_version<K: Borrow<Q>, V, Q: Serialize + ?Sized>(
        self,
        map: &Map<K, V>,
        key: &Q,
        version: u64,
    ) -> Self {
        self.condition(&map.0.name, Object::of("key", key).with("version", &version))
    }

    /// Adds the condition that a lease still holds its lock. A holder that has lost it, even without
    /// noticing, cannot pass it.
    pub fn when_held(self, lease: &Lease) -> Self {
        self.condition(lease.name(), Object::of("token", &lease.token()))
    }

    /// Inserts or replaces an entry.
    pub fn put<K: Borrow<Q>, V: Serialize, Q: Serialize + ?Sized>(
        self,
        map: &Map<K, V>,
        key: &Q,
        value: &V,
    ) -> Self {
        self.step(&map.0.name, Verb::Put, Object::of("key", key).with("value", value))
    }

    /// Inserts or replaces an entry that expires after `ttl`.
    pub fn put_for<K: Borrow<Q>, V: Serialize, Q: Serialize + ?Sized>(
        self,
        map: &Map<K, V>,
        key: &Q,
        value: &V,
        ttl: Duration,
    ) -> Self {
        let entry = Object::of("key", key).with("value", value);
        self.step(&map.0.name, Verb::Put, entry.with("ttl_ms", &millis(ttl)))
    }

    /// Removes a key, if it exists.
    pub fn del<K: Borrow<Q>, V, Q: Serialize + ?Sized>(self, map: &Map<K, V>, key: &Q) -> Self {
        self.step(&map.0.name, Verb::Del, Object::of("key", key))
    }

    /// Replaces the value of a cell, or removes it for `None`.
    pub fn set<T: Serialize>(self, cell: &Cell<T>, value: Option<&T>) -> Self {
        let verb = if value.is_some() { Verb::Put } else { Verb::Del };
        self.step(&cell.0.name, verb, Object::default().with_some("value", value))
    }

    /// Adds `delta` to a counter.
    pub fn add(self, counter: &Counter, delta: i64) -> Self {
        self.step(&counter.0.name, Verb::Add, Object::of("value", &delta))
    }

    /// Appends a value to the log with this name.
    pub fn append(self, log: &str, value: &impl Serialize) -> Self {
        self.step(log, Verb::Append, Object::of("value", value))
    }

    /// Adds a job, as [`Queue::push`] does. A `once` key skips only this step.
    pub fn push<T: Serialize>(self, queue: &Queue<T>, job: impl Pushable<T>) -> Self {
        self.step(&queue.0.name, Verb::Push, new_job(&job))
    }

    /// Confirms a job. The transaction changes nothing if the job was delivered again, so the effects of
    /// a job happen once.
    pub fn confirm<T>(self, queue: &Queue<T>, job: &Job<T>) -> Self {
        self.step(&queue.0.name, Verb::Confirm, Object::of("receipt", &job.receipt))
    }

    /// Confirms the job of a [`Worker`](super::Worker). The transaction changes nothing if the job was
    /// delivered again or removed, so its effects happen once, and it is safe to retry after any error.
    /// If a condition does not hold, the worker keeps the job.
    pub fn confirming<T>(self, job: &Delivery<T>) -> Self {
        self.ending(&job.claim, Verb::Confirm, Object::default())
    }

    /// Like [`confirming`](Self::confirming), but fails this delivery. The job is retried after its
    /// backoff. If this was its [last attempt](Delivery::is_last_attempt), it becomes a dead letter with
    /// the first 1,024 bytes of `reason`.
    pub fn failing<T>(self, job: &Delivery<T>, reason: impl fmt::Display) -> Self {
        self.ending(&job.claim, Verb::Release, Object::of("reason", &shortened(&reason)))
    }

    /// Sends the transaction, as awaiting it does. Returns false if a condition does not hold or a job is
    /// lost, and nothing has changed.
    ///
    /// # Errors
    /// As for [`request`](Client::request). [`Invalid`](crate::ErrorKind::Invalid) unless one `Api`
    /// serves all names from one `Store`, and [`TooLarge`](crate::ErrorKind::TooLarge) beyond 1,000
    /// conditions and steps.
    pub async fn commit(self) -> Result<bool> {
        let name =
            self.addressed.ok_or_else(|| Error::invalid("then", "the transaction is empty"))?;
        let arguments = Object::default()
            .with_json("if", &array(self.conditions)?)
            .with_json("then", &array(self.steps)?);
        let result = self.client.send(&name, Verb::Txn, &text(arguments)?).await;
        if result.is_ok() {
            self.claims.iter().for_each(|claim| claim.on_ended());
        }
        matched(result.map(drop))
    }

    fn ending(mut self, claim: &Arc<Claim>, verb: Verb, fields: Object) -> Self {
        self.claims.push(Arc::clone(claim));
        let receipt = format!("{}-{}", claim.receipt.id, claim.receipt.token);
        self.step(claim.queue(), verb, fields.with("receipt", &receipt))
    }

    fn condition(mut self, name: &str, fields: Object) -> Self {
        self.addressed.get_or_insert_with(|| name.into());
        self.conditions.push(text(fields.with("name", name)));
        self
    }

    fn step(mut self, name: &str, verb: Verb, fields: Object) -> Self {
        self.addressed.get_or_insert_with(|| name.into());
        self.steps.push(text(fields.with("name", name).with("op", verb.name())));
        self
    }
}

impl IntoFuture for Transaction {
    type Output = Result<bool>;
    type IntoFuture = BoxFuture<'static, Result<bool>>;

    fn into_future(self) -> Self::IntoFuture {
        self.commit().boxed()
    }
}

fn array(objects: Vec<Result<String>>) -> Result<String> {
    let objects: Vec<_> = objects.into_iter().collect::<Result<_>>()?;
    Ok(format!("[{}]", objects.join(",")))
}
