//! The eventual set.

use std::{any::type_name, borrow::Borrow, future::ready, marker::PhantomData, ops::RangeBounds};

use futures_util::StreamExt;
use mosaik_driver::Network;
use mosaik_proto::{
    collections::Blob,
    eventual::{Content, Write},
    ids::{GroupId, StoreId},
};

use super::{
    change::Changes,
    common_methods::eventual,
    handle::{Handle, WriteFuture},
    when::When,
};
use crate::{
    CollectionConfig, CollectionFromDef, Feed, FeedEvent, Key, KeySelection, ReadError,
    Undecodable,
    common_methods::impl_into_iterator,
    common_reads::set_reads,
    content::map::Snapshot,
    feed::FeedKeys,
    key::{encode_key, search_key},
    prefix::Bounds,
    reads::reads,
    types::{Parameter, Types},
    undecodable::Entry,
};

/// An ordered set that every member can write at any time. An insert survives a concurrent removal
/// (an add-wins set). A removal undoes only the inserts that its member has seen, so
/// [sync before writing](super#sync-before-writing).
///
/// Reads use the local replica and never wait. [`WriteFuture`] describes the result and the errors
/// of all writes.
///
/// # Examples
/// ```
/// # async fn example(network: mosaik::Network) -> Result<(), Box<dyn std::error::Error>> {
/// use mosaik::collections::eventual::Set;
///
/// let guests = Set::<String>::new(&network, "guests");
/// guests.when().synced().await;
/// guests.extend(["bob", "alice"].map(String::from)).await?;
/// guests.remove(&"bob".to_owned()).await?;
/// assert!(guests.contains("alice"));
/// # Ok(())
/// # }
/// ```
pub struct Set<T: Key, const IS_WRITER: bool = true>(Handle<T>, PhantomData<fn() -> T>);

/// A [`Set`] with read and write access.
pub type SetWriter<T> = Set<T, true>;
/// A read-only [`Set`].
pub type SetReader<T> = Set<T, false>;

eventual!(Set [T: Key], SetReader<T>, SetWriter<T>, Types::new(
    &format!("Set<{}>", type_name::<T>()),
    "mosaik.eventual.set",
    [Parameter::of::<T>("key")],
));
impl_into_iterator!(Set [T: Key] T);

impl<T: Key, const IS_WRITER: bool> Set<T, IS_WRITER> {
    set_reads!();

    /// Returns the encoded entries within the bounds, for JSON access, which cannot require `Ord`.
    #[doc(hidden)]
    pub fn try_list(&self, bounds: &Bounds) -> Result<Snapshot, ReadError> {
        self.0.list(bounds)
    }

    reads! {
        /// Returns the number of elements in the local replica.
        fn len / try_len(&self) -> usize {
            self.0.len()
        }

        /// Returns `true` if the local replica contains `element`.
        fn contains / try_contains[Q](&self, element: &Q) -> bool
        where [T: Borrow<Q>, Q: ToOwned<Owned: Into<T>> + ?Sized]
        {
            self.0.look_up(element, Handle::contains)
        }

        /// Returns `true` if `other` contains every element of this set. Compares the local replicas.
        fn is_subset / try_is_subset[const W: bool](&self, other: &Set<T, W>) -> bool {
            let (mut mine, others) = (self.0.entries()?, other.0.view(Content::clone)?);
            Ok(mine.all(|(key, _)| others.get(&other.0.stored_key(key)).is_some()))
        }
    }

    /// Watches the changes that the local replica applies after this call. There is no
    /// [`Updated`](super::Change::Updated), because an element is either present or absent.
    pub fn changes(&self) -> Changes<T, ()> {
        Changes::of_entries(self.0.replica.watch().0, decode).without_updates()
    }
}

impl<T: Key, const IS_WRITER: bool> FeedKeys<T, ()> for Set<T, IS_WRITER> {
    fn feed(&self, selection: KeySelection, resets: bool) -> Feed<T, ()> {
        let feed = self.0.feed(selection, resets, decode);
        feed.filter(|event| ready(!matches!(event, FeedEvent::Updated(..)))).boxed()
    }
}

impl<T: Key> Set<T, true> {
    /// Adds an element. Adding one that is present also protects it from concurrent removals.
    ///
    /// Resolves once the write is applied on this node and, with a data directory, is on its disk.
    /// It waits for no other member. Dropping the future does not cancel the write.
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example because the collection is full or
    /// the disk has failed; [`WriteFuture`] lists the causes. The error contains the element.
    pub fn insert(&self, element: T) -> WriteFuture<T> {
        let write = encode_key(&element).map(|key| Write::Insert(key, Blob::new()));
        self.0.write(element, write)
    }

    /// Adds several elements, atomically on every member.
    ///
    /// Resolves once the write is applied on this node and, with a data directory, is on its disk.
    /// It waits for no other member. Dropping the future does not cancel the write.
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example because the collection is full or
    /// the disk has failed; [`WriteFuture`] lists the causes. The error contains the elements.
    pub fn extend(&self, elements: impl IntoIterator<Item = T>) -> WriteFuture<Vec<T>> {
        let elements: Vec<_> = elements.into_iter().collect();
        let pairs = elements.iter().map(|element| Ok((encode_key(element)?, Blob::new())));
        let write = pairs.collect::<Result<_, _>>().map(Write::Extend);
        self.0.write(elements, write)
    }

    /// Removes an element, unless another member adds it concurrently. Removing a missing element
    /// succeeds.
    ///
    /// Resolves once the write is applied on this node and, with a data directory, is on its disk.
    /// It waits for no other member. Dropping the future does not cancel the write.
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example because the disk has failed;
    /// [`WriteFuture`] lists the causes. The error contains the element.
    pub fn remove<Q: Borrow<T> + ?Sized>(&self, element: &Q) -> WriteFuture<T> {
        let element = element.borrow();
        self.0.write(element.clone(), search_key(element).map(Write::Remove))
    }

    /// Removes several elements, atomically on every member.
    ///
    /// Resolves once the write is applied on this node and, with a data directory, is on its disk.
    /// It waits for no other member. Dropping the future does not cancel the write.
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example because the disk has failed;
    /// [`WriteFuture`] lists the causes. The error contains the elements.
    pub fn remove_many(&self, elements: impl IntoIterator<Item = T>) -> WriteFuture<Vec<T>> {
        let elements: Vec<_> = elements.into_iter().collect();
        let keys = elements.iter().map(search_key).collect::<Result<_, _>>();
        self.0.write(elements, keys.map(Write::RemoveMany))
    }

    /// Removes all elements that this member has seen. Concurrent inserts stay.
    ///
    /// Resolves once the write is applied on this node and, with a data directory, is on its disk.
    /// It waits for no other member. Dropping the future does not cancel the write.
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example because the disk has failed;
    /// [`WriteFuture`] lists the causes.
    pub fn clear(&self) -> WriteFuture<()> {
        self.0.write((), Ok(Write::Clear))
    }
}

fn decode<T: Key>(_: usize, key: &Blob, value: &Blob) -> Result<(T, ()), Undecodable> {
    Ok((Entry::keyed(key, value).key()?, ()))
}
