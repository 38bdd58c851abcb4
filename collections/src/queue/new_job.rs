//! A job with the options of its push.

use std::time::Duration;

use mosaik_driver::internal::Canonical;
use mosaik_proto::{
    collections::{
        Blob,
        queue::{self, Retries},
    },
    time::UnixMillis,
    wire,
};
use serde::Serialize;

use super::millis;
use crate::{
    Value,
    key::{EncodeError, encode_value},
};

/// A job to [push](super::Queue::push), with its options. Any value converts into one without options.
///
/// # Examples
/// ```
/// # use std::time::Duration;
/// # use mosaik::collections::{NewJob, Queue};
/// # async fn example(mails: Queue<String>) -> Result<(), Box<dyn std::error::Error>> {
/// let reminder = NewJob::new(String::from("your basket is waiting"));
/// let one_day = Duration::from_secs(24 * 60 * 60);
/// mails.push(reminder.after(one_day).ordered_by("alice").once("remind-7")).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use = "a job does nothing until it is pushed"]
pub struct NewJob<T> {
    value: T,
    delay: Duration,
    order_key: Option<Blob>,
    once_key: Option<Blob>,
}

impl<T> NewJob<T> {
    /// Creates a job that is ready at once.
    pub const fn new(value: T) -> Self {
        Self { value, delay: Duration::ZERO, order_key: None, once_key: None }
    }

    /// Delays the first delivery by at least this time. Time during which all writers are down does
    /// not count.
    ///
    /// The delay is accurate to about a second through rolling restarts. A restart of all voters at
    /// once can add a sixteenth of the delay, and the time since the last TTL checkpoint.
    pub const fn after(mut self, delay: Duration) -> Self {
        self.delay = delay;
        self
    }

    /// Delivers the jobs with this key one at a time, in the order of their pushes. A job that is
    /// delayed or retried blocks the later ones; a dead letter does not. Keys are equal if their
    /// encodings are, whatever the order inside their hash containers.
    ///
    /// A job that was removed, replaced or taken from a lost worker may still be running when the
    /// next one starts.
    ///
    /// # Panics
    /// If the key fails to serialize.
    pub fn ordered_by(mut self, key: impl Serialize) -> Self {
        self.order_key = Some(job_key(&key));
        self
    }

    /// Skips the push if a job with this key was pushed within the
    /// [window](super::Queue::with_dedup_window), even if it has been confirmed since. The push then
    /// returns the first job's id, even if that was removed; [`replace`](super::Queue::replace)
    /// reschedules a job. In a transaction, the other steps still run.
    ///
    /// A transaction that [confirms](crate::StoreTransaction::confirming) the job with this key may
    /// push its successor under the same key, which restarts the window. Only the same value without a
    /// delay is still a duplicate.
    ///
    /// Suppose that a release before 0.2.0 stored a job without sessions, and that it became a dead
    /// letter and was revived. Its successor then takes over the key only if it has the same value.
    ///
    /// # Panics
    /// If the key fails to serialize.
    pub fn once(mut self, key: impl Serialize) -> Self {
        self.once_key = Some(job_key(&key));
        self
    }

    /// Returns the value, without the options.
    pub fn into_inner(self) -> T {
        self.value
    }

    /// Returns the value, the delay, and the encoded order key and `once` key.
    #[doc(hidden)]
    pub fn parts(&self) -> (&T, Duration, [Option<&[u8]>; 2]) {
        (&self.value, self.delay, [self.order_key.as_deref(), self.once_key.as_deref()])
    }

    /// Sets the keys, which are encoded as [`parts`](Self::parts) returns them.
    #[doc(hidden)]
    pub fn with_keys(self, [order_key, once_key]: [Option<Blob>; 2]) -> Self {
        Self { order_key, once_key, ..self }
    }
}

impl<T: Value> NewJob<T> {
    pub(super) fn encode(
        &self,
        retries: Retries,
        dedup_window: Duration,
        now: UnixMillis,
    ) -> Result<queue::NewJob, EncodeError> {
        let mut job = queue::NewJob::new(encode_value(&self.value)?, retries, now);
        job.delay_ms = millis(self.delay);
        job.order_key.clone_from(&self.order_key);
        job.once = self.once_key.clone().map(|key| (key, millis(dedup_window)));
        Ok(job)
    }
}

/// COL-52: only a key that has no stable encoding gets its canonical form.
fn job_key(key: &impl Serialize) -> Blob {
    let canonical = Canonical::of(key).filter(|form| form.is_unordered);
    canonical.map_or_else(|| wire::encode(key).into(), |form| form.bytes.into())
}

impl<T> From<T> for NewJob<T> {
    fn from(value: T) -> Self {
        Self::new(value)
    }
}
