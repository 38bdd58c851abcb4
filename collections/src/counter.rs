//! The replicated counter.

use mosaik_driver::Network;
use mosaik_proto::{
    collections::queue::Refusal,
    ids::{GroupId, StoreId},
};

use crate::{
    Changes, CollectionConfig, CollectionFromDef, Error, Version, When,
    common_methods::collection,
    content::counter::{CounterContent, Flagged},
    handle::Handle,
    reads::reads,
    write::WriteFuture,
};

/// A replicated `i64` counter. All nodes that open a counter with the same name share it.
///
/// Each successful addition is counted exactly once. One that would overflow fails.
///
/// # Examples
/// ```
/// # async fn example(network: mosaik_driver::Network) -> Result<(), Box<dyn std::error::Error>> {
/// use mosaik::collections::Counter;
///
/// let orders = Counter::new(&network, "orders");
/// orders.when().online().await;
/// let (_, number) = orders.add(1).await?;
/// println!("this is order {number}");
/// # Ok(())
/// # }
/// ```
pub struct Counter<const IS_WRITER: bool = true>(pub(crate) Handle<CounterContent>);

/// A [`Counter`] with read and write access.
pub type CounterWriter = Counter<true>;
/// A read-only [`Counter`].
pub type CounterReader = Counter<false>;

collection!(Counter [] [], CounterReader, CounterWriter, () => i64);

impl<const IS_WRITER: bool> Counter<IS_WRITER> {
    reads! {
        /// Returns the value from the local replica, which may be stale.
        fn get / try_get(&self) -> i64 {
            self.0.view(CounterContent::value)
        }
    }
}

impl Counter<true> {
    /// Adds `delta` atomically, and returns the version of the write and the new value. If all
    /// callers use `add(1)`, each receives a unique sequence number.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error::Full`] if the value would overflow, and another [`Error`] if the write fails, for example
    /// for lack of a quorum. The error contains `delta`.
    pub fn add(&self, delta: i64) -> WriteFuture<i64, (Version, i64)> {
        self.0.call(delta, Ok(Flagged::plain(delta)), |version, answer, delta| match answer {
            Flagged { flag: true, .. } => Err(Error::of_refusal(Refusal::Overflow, delta)),
            Flagged { value, .. } => Ok((version, value)),
        })
    }
}
