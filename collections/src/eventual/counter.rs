//! The eventual counter.

use std::{marker::PhantomData, mem::replace};

use futures_util::{StreamExt, stream};
use mosaik_driver::{
    Network,
    internal::eventual::{Update, Watch},
};
use mosaik_proto::{
    eventual::{Content, Write},
    ids::{GroupId, StoreId},
};

use super::{
    change::{Change, Changes},
    common_methods::eventual,
    feed::events,
    handle::{Handle, WriteFuture},
    when::When,
};
use crate::{
    CollectionConfig, CollectionFromDef, Feed, feed::FeedValues, reads::reads, types::Types,
};

/// An `i64` counter that every member can add to at any time (a PN-counter).
///
/// Each addition is counted exactly once on every member. One that would overflow the local value
/// fails; concurrent ones that overflow only together wrap. The value cannot be reset or kept
/// within a range, because that needs agreement.
///
/// # Examples
/// ```
/// # async fn example(network: mosaik::Network) -> Result<(), Box<dyn std::error::Error>> {
/// use mosaik::collections::eventual::Counter;
///
/// let visits = Counter::new(&network, "visits");
/// // An addition replaces nothing, so only reading the total needs the other members.
/// visits.add(1).await?;
/// visits.when().synced().await;
/// println!("at least {} visits", visits.get());
/// # Ok(())
/// # }
/// ```
pub struct Counter<const IS_WRITER: bool = true>(Handle, PhantomData<()>);

/// A [`Counter`] with read and write access.
pub type CounterWriter = Counter<true>;
/// A read-only [`Counter`].
pub type CounterReader = Counter<false>;

eventual!(Counter [], CounterReader, CounterWriter, Types::new("Counter", "mosaik.eventual.counter", []));

impl<const IS_WRITER: bool> Counter<IS_WRITER> {
    reads! {
        /// Returns the sum of all additions that the local replica has seen.
        fn get / try_get(&self) -> i64 {
            self.0.view(Content::sum)
        }
    }

    /// Watches the changes of the sum after this call. One [`Change::Updated`] may cover several
    /// additions.
    pub fn changes(&self) -> Changes<(), i64> {
        let (watch, content) = self.0.replica.watch();
        changes_of_sum(watch, content.sum())
    }
}

impl<const IS_WRITER: bool> FeedValues<(), i64> for Counter<IS_WRITER> {
    fn feed(&self, resets: bool) -> Feed<(), i64> {
        let (watch, content) = self.0.replica.watch();
        let sum = content.sum();
        let first = resets.then(|| Ok(Change::Reset { entries: vec![((), sum)] }));
        let changes = stream::iter(first).chain(changes_of_sum(watch, sum).with_errors());
        changes.flat_map(|change| stream::iter(events(change))).boxed()
    }
}

impl Counter<true> {
    /// Adds `delta`, which may be negative. It does not return the new value, because members that
    /// add concurrently would get the same one.
    ///
    /// Resolves once the write is applied on this node and, with a data directory, is on its disk.
    /// It waits for no other member. Dropping the future does not cancel the write.
    ///
    /// # Errors
    /// After [`Error::Unknown`](crate::Error::Unknown) the addition may count, so a retry may count
    /// twice. [`Error::Full`](crate::Error::Full) if the local value would overflow.
    /// [`Error`](crate::Error) if the write fails otherwise, for example because the
    /// collection is full or the disk has failed; [`WriteFuture`] lists the causes. The error
    /// contains `delta`.
    pub fn add(&self, delta: i64) -> WriteFuture<i64> {
        self.0.write(delta, Ok(Write::Add(delta)))
    }
}

/// Returns the changes of a counter whose value is `sum` at the start of the watch.
fn changes_of_sum(watch: Watch, mut sum: i64) -> Changes<(), i64> {
    Changes::new(watch, move |update| match update {
        Update::Reset(content) => {
            sum = content.sum();
            vec![Ok(Change::Reset { entries: vec![((), sum)] })]
        }
        Update::Changes(changes) => {
            let added = changes.iter().map(|change| change.added()).filter(|added| *added != 0);
            let updated = |added| {
                let to = sum.wrapping_add(added);
                Ok(Change::Updated { key: (), from: replace(&mut sum, to), to })
            };
            added.map(updated).collect()
        }
    })
}
