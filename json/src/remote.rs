//! Typed handles to the names of an [`Api`](crate::Api). A [`Client`] creates them.
//!
//! Each method is one [request](Client::request), and has its errors and its cancel safety. The types
//! need not be those of the service, as long as their JSON is the same. [`Client::request_as`]
//! reaches all other operations and arguments.
//!
//! A key or value that JSON would change is [`Invalid`](ErrorKind::Invalid): NaN, an infinity, a Rust map
//! with compound keys, and a `Some` of what is written as `null`, such as `Some(None)` or `Some(())`.

mod log;
mod selection;
mod transaction;
mod worker;

use std::{borrow::Borrow, fmt, marker::PhantomData, time::Duration};

use futures::{Stream, StreamExt};
use mosaik_collections::NewJob;
use serde::{
    Deserialize, Serialize,
    de::{DeserializeOwned, IgnoredAny},
};
use serde_json::value::RawValue;

pub use self::{
    selection::Selection,
    transaction::Transaction,
    worker::{Delivery, Worker},
};
pub use crate::client::lock::{Lease, Lock};
use crate::{
    client::{Client, Lines, parse},
    convert::{ExactObject as Object, encode},
    error::{Error, ErrorKind, Result},
    operations::Verb,
    wire::JobKey,
};

/// Defines a handle, and the method of [`Client`] that creates it.
macro_rules! handle {
    ($(#[$doc:meta])* $name:ident $method:ident $($type:ident)*) => {
        $(#[$doc])*
        pub struct $name<$($type),*>(Target, PhantomData<fn() -> ($($type,)*)>);

        impl Client {
            #[doc = concat!("Returns a [`remote::", stringify!($name), "`](", stringify!($name), "). It sends nothing yet.")]
            pub fn $method<$($type),*>(&self, name: impl Into<String>) -> $name<$($type),*> {
                $name(Target { client: self.clone(), name: name.into() }, PhantomData)
            }
        }

        impl<$($type),*> Clone for $name<$($type),*> {
            fn clone(&self) -> Self {
                Self(self.0.clone(), PhantomData)
            }
        }

        impl<$($type),*> fmt::Debug for $name<$($type),*> {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.debug_tuple(stringify!($name)).field(&self.0.name).finish()
            }
        }
    };
}

handle! {
    /// A `Map` or an `eventual::Map` on other nodes.
    Map map K V
}
handle! {
    /// A `Cell`, a `Once` or an `eventual::Cell` on other nodes.
    Cell cell T
}
handle! {
    /// A `Counter` on other nodes.
    Counter counter
}
handle! {
    /// A job `Queue` on other nodes.
    Queue queue T
}
handle! {
    /// An event `Log` on other nodes.
    Log log T
}

/// What a [watch](Map::watch) reports.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event<K, V> {
    /// Keys have changed atomically.
    #[non_exhaustive]
    Changed {
        /// The version to resume from. An eventual map has none.
        version: Option<u64>,
        /// Each key and its new value, or `None` if it was removed or has expired.
        changes: Vec<(K, Option<V>)>,
    },
    /// The watch missed changes. Forget all entries: the current ones follow.
    ResetBegin,
    /// One entry of a reset.
    Entry(K, V),
    /// The reset is complete, at this version.
    ResetEnd(Option<u64>),
}

/// A job from [`Queue::take`]. Unlike that of a [`Worker`], it is not renewed: it is delivered again
/// unless it is [confirmed](Queue::confirm) in time.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Job<T> {
    /// The id that the push returned.
    pub id: u64,
    /// Identifies this delivery.
    pub receipt: String,
    /// How often the job was delivered, this time included.
    pub deliveries: u32,
    /// The job.
    pub value: T,
}

/// What a [`Queue`] pushes: a reference to a value, or a [`NewJob`] with its options.
pub trait Pushable<T> {
    /// Returns the value, the delay, and the encoded order key and `once` key.
    #[doc(hidden)]
    fn job_parts(&self) -> (&T, Duration, [Option<&[u8]>; 2]);
}

impl<T> Pushable<T> for &T {
    fn job_parts(&self) -> (&T, Duration, [Option<&[u8]>; 2]) {
        (self, Duration::ZERO, [None; 2])
    }
}

impl<T> Pushable<T> for NewJob<T> {
    fn job_parts(&self) -> (&T, Duration, [Option<&[u8]>; 2]) {
        self.parts()
    }
}

#[derive(Clone)]
struct Target {
    client: Client,
    name: String,
}

#[derive(Deserialize)]
struct Valued<T> {
    value: T,
}

#[derive(Deserialize)]
struct Entry<K, V> {
    key: K,
    value: V,
}

impl Client {
    /// Like [`request_one`](Self::request_one), with typed arguments and a typed result.
    ///
    /// # Errors
    /// As for [`request`](Self::request). [`ErrorKind::Unconvertible`] if the request has succeeded,
    /// but its result is not a `T`.
    pub async fn request_as<T: DeserializeOwned>(
        &self,
        name: &str,
        operation: &str,
        arguments: &impl Serialize,
    ) -> Result<T> {
        let arguments = encode(arguments).map_err(|why| Error::invalid("arguments", why))?;
        parse(&self.request_one(name, operation, &arguments).await?)
    }

    /// Like [`request_as`](Self::request_as), for an operation that streams.
    ///
    /// # Errors
    /// As for `request_as`. The stream's errors are those of [`Lines`].
    pub async fn stream_as<T: DeserializeOwned + 'static, A: Serialize>(
        &self,
        name: &str,
        operation: &str,
        arguments: &A,
    ) -> Result<impl Stream<Item = Result<T>> + Send + Unpin + use<T, A>> {
        let arguments = encode(arguments).map_err(|why| Error::invalid("arguments", why))?;
        Ok(self.request(name, operation, &arguments).await?.map(|line| parse(&line?)))
    }

    /// Calls a function. As with `Caller::call`, it runs again if its handler is lost.
    ///
    /// # Errors
    /// [`ErrorKind::Application`] if it returns an error, or as for [`request_as`](Self::request_as).
    pub async fn call<T: DeserializeOwned>(
        &self,
        name: &str,
        request: &impl Serialize,
    ) -> Result<T> {
        let line = self.send(name, Verb::Call, &text(Object::of("value", request))?).await?;
        Ok(parse::<Valued<T>>(&line)?.value)
    }
}

impl<K: Serialize + DeserializeOwned + 'static, V: Serialize + DeserializeOwned + 'static>
    Map<K, V>
{
    /// Returns the value of a key. For a Raft map, the read is linearizable.
    pub async fn get<Q: Serialize + ?Sized>(&self, key: &Q) -> Result<Option<V>>
    where
        K: Borrow<Q>,
    {
        self.0.get(Object::of("key", key)).await
    }

    /// Returns the value of a key with its version, for [`Transaction::when_version`]. The version is
    /// `None` if the map has none, as an eventual map does. The first call turns on the versions of a
    /// Raft map whose writer handle is exposed, also if this client may only read.
    pub async fn get_versioned<Q: Serialize + ?Sized>(
        &self,
        key: &Q,
    ) -> Result<Option<(V, Option<u64>)>>
    where
        K: Borrow<Q>,
    {
        #[derive(Deserialize)]
        struct Versioned<V> {
            value: V,
            version: Option<u64>,
        }
        let line = self.0.versioned_entry(Object::of("key", key), Object::of("key", key)).await;
        let entry = found(line.and_then(|line| parse(&line)))?;
        Ok(entry.map(|Versioned { value, version }| (value, version)))
    }

    /// Inserts or replaces an entry.
    pub async fn put<Q: Serialize + ?Sized>(&self, key: &Q, value: &V) -> Result<()>
    where
        K: Borrow<Q>,
    {
        self.0.write(Verb::Put, Object::of("key", key).with("value", value)).await
    }

    /// Inserts or replaces an entry that expires after `ttl`.
    pub async fn put_for<Q: Serialize + ?Sized>(
        &self,
        key: &Q,
        value: &V,
        ttl: Duration,
    ) -> Result<()>
    where
        K: Borrow<Q>,
    {
        let entry = Object::of("key", key).with("value", value);
        self.0.write(Verb::Put, entry.with("ttl_ms", &millis(ttl))).await
    }

    /// Writes an entry if its value is `expected`, or if it is absent for `None`. Returns false if it is not.
    pub async fn put_if<Q: Serialize + ?Sized>(
        &self,
        key: &Q,
        expected: Option<&V>,
        value: &V,
    ) -> Result<bool>
    where
        K: Borrow<Q>,
    {
        self.0.put_if(Object::of("key", key).with("value", value), expected).await
    }

    /// Removes a key, if it exists.
    pub async fn del<Q: Serialize + ?Sized>(&self, key: &Q) -> Result<()>
    where
        K: Borrow<Q>,
    {
        self.0.write(Verb::Del, Object::of("key", key)).await
    }

    /// Removes the keys that start with `prefix`, at most 100,000, and returns their number. A key that
    /// is added during the request may stay.
    pub async fn del_prefix(&self, prefix: &str) -> Result<u64> {
        #[derive(Deserialize)]
        struct Removed {
            count: u64,
        }
        Ok(self.0.send::<Removed>(Verb::DelPrefix, Object::of("prefix", prefix)).await?.count)
    }

    /// Removes all entries.
    pub async fn clear(&self) -> Result<()> {
        self.0.write(Verb::Clear, Object::default()).await
    }

    /// Returns what is left of an entry's TTL, or `None` if the key is absent or has no TTL.
    pub async fn ttl<Q: Serialize + ?Sized>(&self, key: &Q) -> Result<Option<Duration>>
    where
        K: Borrow<Q>,
    {
        #[derive(Deserialize)]
        struct Ttl {
            remaining_ms: Option<u64>,
        }
        let ttl = found(self.0.send::<Ttl>(Verb::Ttl, Object::of("key", key)).await)?;
        Ok(ttl.and_then(|ttl| ttl.remaining_ms).map(Duration::from_millis))
    }

    /// Restarts the TTL of an entry. Returns false if the key is absent.
    pub async fn touch<Q: Serialize + ?Sized>(&self, key: &Q) -> Result<bool>
    where
        K: Borrow<Q>,
    {
        Ok(found(self.0.write(Verb::Touch, Object::of("key", key)).await)?.is_some())
    }

    /// Restarts the TTL of an entry if its value is `expected`. Returns false if it is not.
    pub async fn touch_if<Q: Serialize + ?Sized>(&self, key: &Q, expected: &V) -> Result<bool>
    where
        K: Borrow<Q>,
    {
        matched(self.0.write(Verb::Touch, Object::of("key", key).with("if", expected)).await)
    }

    /// Streams a snapshot of the entries, in key order.
    pub async fn list(
        &self,
    ) -> Result<impl Stream<Item = Result<(K, V)>> + Send + Unpin + use<K, V>> {
        self.select().list().await
    }

    /// Like [`list`](Self::list), for the keys that start with `prefix`. The keys must be strings; for
    /// tuples, see [`select`](Self::select).
    pub async fn list_prefix(
        &self,
        prefix: &str,
    ) -> Result<impl Stream<Item = Result<(K, V)>> + Send + Unpin + use<K, V>> {
        self.select().prefix(prefix).list().await
    }

    /// Streams the changes after a version, or the whole content and then its changes for `None`.
    pub async fn watch(
        &self,
        since: Option<u64>,
    ) -> Result<impl Stream<Item = Result<Event<K, V>>> + Send + Unpin + use<K, V>>
    where
        K: Send,
        V: Send,
    {
        self.select().watch(since).await
    }

    /// Like [`watch`](Self::watch), for one key.
    pub async fn watch_key<Q: Serialize + ?Sized>(
        &self,
        key: &Q,
        since: Option<u64>,
    ) -> Result<impl Stream<Item = Result<Event<K, V>>> + Send + Unpin + use<K, V, Q>>
    where
        K: Borrow<Q> + Send,
        V: Send,
    {
        Selection(self.clone(), Object::of("key", key)).watch(since).await
    }

    /// Like [`watch`](Self::watch), for the keys that start with `prefix`. The keys must be strings.
    pub async fn watch_prefix(
        &self,
        prefix: &str,
        since: Option<u64>,
    ) -> Result<impl Stream<Item = Result<Event<K, V>>> + Send + Unpin + use<K, V>>
    where
        K: Send,
        V: Send,
    {
        self.select().prefix(prefix).watch(since).await
    }
}

impl<T: Serialize + DeserializeOwned> Cell<T> {
    /// Returns the value.
    pub async fn get(&self) -> Result<Option<T>> {
        self.0.get(Object::default()).await
    }

    /// Replaces the value.
    pub async fn put(&self, value: &T) -> Result<()> {
        self.0.write(Verb::Put, Object::of("value", value)).await
    }

    /// Replaces the value if it is `expected`, or absent for `None`. Returns false if it is not.
    pub async fn put_if(&self, expected: Option<&T>, value: &T) -> Result<bool> {
        self.0.put_if(Object::of("value", value), expected).await
    }

    /// Removes the value.
    pub async fn del(&self) -> Result<()> {
        self.0.write(Verb::Del, Object::default()).await
    }
}

impl Counter {
    /// Returns the value.
    pub async fn get(&self) -> Result<i64> {
        Ok(self.0.send::<Valued<i64>>(Verb::Get, Object::default()).await?.value)
    }

    /// Adds `delta`, and returns the new value.
    pub async fn add(&self, delta: i64) -> Result<i64> {
        Ok(self.0.send::<Valued<i64>>(Verb::Add, Object::of("value", &delta)).await?.value)
    }
}

impl<T: Serialize + DeserializeOwned> Queue<T> {
    /// Adds a job, and returns its id. Pass a [`NewJob`] to set a delay or a key. The retries and the
    /// limits are those of the handle that the service exposes.
    ///
    /// After [`ErrorKind::UnknownOutcome`], a retry is safe if the job has a [`once`](NewJob::once) key.
    pub async fn push(&self, job: impl Pushable<T>) -> Result<u64> {
        #[derive(Deserialize)]
        struct Pushed {
            id: u64,
        }
        Ok(self.0.send::<Pushed>(Verb::Push, new_job(&job)).await?.id)
    }

    /// Waits up to `wait` for a job, which must be confirmed within `timeout`.
    pub async fn take(&self, timeout: Duration, wait: Duration) -> Result<Option<Job<T>>> {
        #[derive(Deserialize)]
        struct Taken<T> {
            job: Option<Job<T>>,
        }
        let arguments = Object::of("timeout_ms", &millis(timeout)).with("wait_ms", &millis(wait));
        Ok(self.0.send::<Taken<T>>(Verb::Take, arguments).await?.job)
    }

    /// Removes a job that was processed. Fails with [`ErrorKind::Conflict`] if it was delivered again.
    pub async fn confirm(&self, job: &Job<T>) -> Result<()> {
        self.0.write(Verb::Confirm, Object::of("receipt", &job.receipt)).await
    }

    /// Returns a job for a retry after its backoff. Fails as [`confirm`](Self::confirm) does.
    pub async fn release(&self, job: &Job<T>) -> Result<()> {
        self.0.write(Verb::Release, Object::of("receipt", &job.receipt)).await
    }
}

impl Target {
    async fn send<T: DeserializeOwned>(&self, verb: Verb, arguments: Object) -> Result<T> {
        parse(&self.client.send(&self.name, verb, &text(arguments)?).await?)
    }

    async fn write(&self, verb: Verb, arguments: Object) -> Result<()> {
        self.send::<IgnoredAny>(verb, arguments).await.map(drop)
    }

    async fn open(&self, verb: Verb, arguments: Object) -> Result<Lines> {
        Lines::open(&self.client, &self.name, verb, &text(arguments)?, None).await
    }

    /// Returns the line of a map's entry. Both objects have its key.
    async fn versioned_entry(&self, first: Object, second: Object) -> Result<String> {
        #[derive(Deserialize)]
        struct Entry {
            version: Option<u64>,
        }
        let plain = self.client.send(&self.name, Verb::Get, &text(first)?).await?;
        if parse::<Entry>(&plain)?.version.is_some() {
            return Ok(plain);
        }
        // JSON-22: eventual maps refuse the argument, so it is sent only if needed.
        let arguments = text(second.with("with_version", &true))?;
        match self.client.send(&self.name, Verb::Get, &arguments).await {
            Err(error) if error.kind() == ErrorKind::Invalid => Ok(plain),
            line => line,
        }
    }

    async fn get<T: DeserializeOwned>(&self, arguments: Object) -> Result<Option<T>> {
        Ok(found(self.send(Verb::Get, arguments).await)?.map(|Valued { value }| value))
    }

    async fn put_if<T: Serialize>(&self, entry: Object, expected: Option<&T>) -> Result<bool> {
        let arguments = entry.with("if_absent", &expected.is_none()).with_some("if", expected);
        matched(self.write(Verb::Put, arguments).await)
    }
}

fn new_job<T: Serialize>(job: &impl Pushable<T>) -> Object {
    let (value, delay, keys) = job.job_parts();
    let [order_key, once] = keys.map(|key| key.map(|key| JobKey { encoded: key.into() }));
    Object::of("value", value)
        .with_some("delay_ms", (!delay.is_zero()).then(|| millis(delay)))
        .with_some("order_key", order_key)
        .with_some("once", once)
}

fn found<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

fn matched(result: Result<()>) -> Result<bool> {
    match result {
        Err(error) if error.kind() == ErrorKind::Conflict => Ok(false),
        result => result.map(|()| true),
    }
}

/// Converts a line of a watch. Returns `None` for a marker of a later version of mosaik.
fn event<K: DeserializeOwned, V: DeserializeOwned>(line: &str) -> Result<Option<Event<K, V>>> {
    #[derive(Deserialize)]
    struct Line<'a> {
        reset: Option<&'a str>,
        version: Option<u64>,
        #[serde(borrow)]
        changes: Option<Vec<Change<'a>>>,
    }
    #[derive(Deserialize)]
    struct Change<'a> {
        r#type: &'a str,
        key: &'a RawValue,
        value: &'a RawValue,
    }
    let change = |change: Change<'_>| {
        let is_present = !matches!(change.r#type, "removed" | "expired");
        Ok((parse(change.key.get())?, is_present.then(|| parse(change.value.get())).transpose()?))
    };
    let Line { reset, version, changes } = parse(line)?;
    Ok(Some(match (reset, changes) {
        (Some("begin"), _) => Event::ResetBegin,
        (Some("end"), _) => Event::ResetEnd(version),
        (Some(_), _) => return Ok(None),
        (None, Some(changes)) => Event::Changed {
            version,
            changes: changes.into_iter().map(change).collect::<Result<_>>()?,
        },
        (None, None) => parse(line).map(|Entry { key, value }| Event::Entry(key, value))?,
    }))
}

fn text(arguments: Object) -> Result<String> {
    arguments.finish().map_err(|why| Error::invalid("arguments", why))
}

/// Rounds up, so that nothing ends early.
pub(crate) fn millis(time: Duration) -> u64 {
    time.as_nanos().div_ceil(1_000_000).try_into().unwrap_or(u64::MAX)
}
