//! [`Transaction`], which builds the arguments of `txn`.

use std::{borrow::Borrow, time::Duration};

use serde::Serialize;

use super::{Cell, Counter, Job, Lease, Map, Queue, matched, millis, text};
use crate::{
    client::Client,
    convert::Object,
    error::{Error, Result},
    operations::Verb,
};

/// Conditions and writes on the exposed collections of one `Store`, which it applies atomically.
///
/// # Examples
/// ```
/// # use std::time::Duration;
/// # async fn example(client: mosaik::json::Client) -> Result<(), mosaik::json::Error> {
/// let payments = client.queue::<i64>("payments");
/// let revenue = client.counter("revenue");
/// let minute = Duration::from_secs(60);
/// while let Some(job) = payments.take(minute, minute).await? {
///     client.transact().add(&revenue, job.value).confirm(&payments, &job).commit().await?;
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
#[must_use = "a transaction is sent by `commit`"]
pub struct Transaction {
    client: Client,
    /// The first name, to which the request goes.
    addressed: Option<String>,
    conditions: Vec<Result<String>>,
    steps: Vec<Result<String>>,
}

impl Client {
    /// Starts a [`remote::Transaction`](Transaction).
    pub fn transact(&self) -> Transaction {
        let client = self.clone();
        Transaction { client, addressed: None, conditions: Vec::new(), steps: Vec::new() }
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

    /// Adds a job.
    pub fn push<T: Serialize>(self, queue: &Queue<T>, job: &T) -> Self {
        self.step(&queue.0.name, Verb::Push, Object::of("value", job))
    }

    /// Confirms a job. The transaction changes nothing if the job was delivered again, so the effects of
    /// a job happen once.
    pub fn confirm<T>(self, queue: &Queue<T>, job: &Job<T>) -> Self {
        self.step(&queue.0.name, Verb::Confirm, Object::of("receipt", &job.receipt))
    }

    /// Sends the transaction. Returns false if a condition does not hold or a job is lost, and nothing
    /// has changed.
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
        matched(self.client.send(&name, Verb::Txn, &text(arguments)?).await.map(drop))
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

fn array(objects: Vec<Result<String>>) -> Result<String> {
    let objects: Vec<_> = objects.into_iter().collect::<Result<_>>()?;
    Ok(format!("[{}]", objects.join(",")))
}
