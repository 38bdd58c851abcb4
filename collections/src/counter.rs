//! The replicated counter.

use mosaik_driver::Network;
use mosaik_proto::ids::{GroupId, StoreId};

use crate::{
    Changes, CollectionConfig, CollectionFromDef, Version, When, common_methods::collection,
    content::counter::CounterContent, handle::Handle, write::WriteFuture,
};

/// A replicated `i64` counter. All nodes that open a counter with the same name share it.
///
/// Each successful addition is counted exactly once. The value saturates at the bounds of `i64`.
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
    /// Returns the value from the local replica, which may be stale.
    #[must_use]
    pub fn get(&self) -> i64 {
        self.0.read(|sum| sum.0)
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
    /// [`Error`](crate::Error) if the write fails, for example for lack of a quorum. The error
    /// contains `delta`.
    pub fn add(&self, delta: i64) -> WriteFuture<i64, (Version, i64)> {
        self.0.call(delta, Ok(delta), |version, value, _| Ok((version, value)))
    }
}
