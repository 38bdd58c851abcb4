//! A number that many add to.

use mosaik_driver::Network;
use mosaik_proto::ids::{GroupId, StoreId};

use crate::{
    Changes, CollectionConfig, CollectionFromDef, Version, When, content::sum::Sum, handle::Handle,
    opened::collection, write::WriteFuture,
};

/// A number that many add to, shared by all who open a counter of this name.
///
/// An addition that returned is counted exactly once. The value stays within `i64`: it stops at the ends.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let id = mosaik_proto::NetworkId::random();
/// # let network = mosaik_driver_tokio::Network::new(id).await?;
/// # let other = mosaik_driver_tokio::Network::new(id).await?;
/// # other.discovery().sync_with(network.local().addr()).await?;
/// use mosaik_collections::Counter;
///
/// # let second = <Counter>::new(&other, "tickets");
/// let tickets = <Counter>::new(&network, "tickets");
/// tickets.when().online().await;
/// let (_, number) = tickets.add(1).await?;
/// assert_eq!((number, tickets.get()), (1, 1), "nobody else gets this number");
/// # drop(second);
/// # Ok(())
/// # }
/// ```
pub struct Counter<const IS_WRITER: bool = true>(pub(crate) Handle<Sum>);

/// A counter that can be written.
pub type CounterWriter = Counter<true>;
/// A counter that can only be read.
pub type CounterReader = Counter<false>;

collection!(Counter [] [], CounterReader, CounterWriter, () => i64);

impl<const IS_WRITER: bool> Counter<IS_WRITER> {
    /// The value that is known here.
    #[must_use]
    pub fn get(&self) -> i64 {
        self.0.read(|sum| sum.0)
    }
}

impl Counter<true> {
    /// Adds to the counter, and tells the value right behind that: no two callers that add get the same one, so
    /// `add(1)` numbers them.
    ///
    /// # Errors
    /// [`Error`](crate::Error) gives the number back.
    pub fn add(&self, by: i64) -> WriteFuture<i64, (Version, i64)> {
        self.0.call(by, Ok(by), |version, value, _| Ok((version, value)))
    }
}
