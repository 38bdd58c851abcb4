//! The eventual vector.

use std::{any::type_name, marker::PhantomData};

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
    item_id::ItemId,
    when::When,
};
use crate::{
    CollectionConfig, CollectionFromDef, Feed, KeySelection, ReadError, Undecodable, Value,
    common_methods::impl_into_iterator,
    common_reads::vec_reads,
    feed::FeedValues,
    key::{encode_value, is_value},
    reads::{iterators, reads},
    types::{Parameter, Types},
    undecodable::Entry,
};

/// The index at which the core inserts after the last value.
const END: u64 = u64::MAX;

/// A list that every member can write at any time (a sequence CRDT). Concurrent inserts all stay,
/// and every member ends up with the same order.
///
/// An index refers to the local replica when the write is applied, after this node's earlier writes.
/// Values of other members can arrive anywhere in the list, which shifts later indexes. To remove
/// or replace a given item, use its [`ItemId`] instead.
///
/// Reads use the local replica and never wait. Access by index or id takes O(log n).
/// [`WriteFuture`] describes the result and the errors of all writes.
///
/// Each value carries a position of about 25 bytes or more, so this is a list of items, not a text
/// buffer.
///
/// For collaborative text, store the updates of a text CRDT in a [`Set`](super::Set).
///
/// # Examples
/// ```
/// # async fn example(network: mosaik::Network) -> Result<(), Box<dyn std::error::Error>> {
/// use mosaik::collections::eventual;
///
/// let tasks = eventual::Vec::<String>::new(&network, "tasks");
/// tasks.when().synced().await;
/// tasks.push_back("water the plants".into()).await?;
/// for (id, task) in tasks.items() {
///     if task.starts_with("done") {
///         tasks.remove_item(&id).await?;
///     }
/// }
/// # Ok(())
/// # }
/// ```
pub struct Vec<T: Value, const IS_WRITER: bool = true>(Handle, PhantomData<fn() -> T>);

/// A [`Vec`] with read and write access.
pub type VecWriter<T> = Vec<T, true>;
/// A read-only [`Vec`].
pub type VecReader<T> = Vec<T, false>;

eventual!(Vec [T: Value], VecReader<T>, VecWriter<T>, Types::new(
    &format!("Vec<{}>", type_name::<T>()),
    "mosaik.eventual.vec",
    [Parameter::of::<T>("value")],
));
impl_into_iterator!(Vec [T: Value] T);

impl<T: Value, const IS_WRITER: bool> Vec<T, IS_WRITER> {
    vec_reads! {
        /// The index may be outdated by the time it is used. To remove or replace the item, use
        /// [`id_of`](Self::id_of).
        index_of
    }

    reads! {
        /// Returns the number of values in the local replica.
        fn len / try_len(&self) -> usize {
            self.0.view(Content::len)
        }

        /// Returns the last value, or `None` if the vector is empty.
        fn back / try_back(&self) -> Option<T> {
            Ok(self.0.entries()?.next_back().map(|(_, it)| Entry::of(&it).value()).transpose()?)
        }

        /// Returns the id of the first occurrence of `value`. Takes linear time.
        fn id_of / try_id_of(&self, value: &T) -> Option<ItemId> where [T: PartialEq] {
            Ok(self.0.entries()?.find(|(_, it)| is_value(it, value)).map(|(id, _)| ItemId(id)))
        }

        /// Returns the value of an item, or `None` if the local replica does not have the item. Of
        /// concurrent values, it is the one with the latest wall time.
        fn item / try_item(&self, id: &ItemId) -> Option<T> {
            self.0.get(&id.0)
        }

        /// Returns all concurrent values of an item, starting with the one that the list shows. There
        /// are several if members have [replaced](Self::replace_item) it concurrently, and none if the
        /// item is absent.
        fn conflicts / try_conflicts(&self, id: &ItemId) -> std::vec::Vec<T> {
            self.0.conflicts(&id.0)
        }
    }

    iterators! {
        /// Returns an iterator over a snapshot of the values.
        fn iter / try_iter(&self) -> impl DoubleEndedIterator<Item = T> + use<T, IS_WRITER> {
            Ok(self.0.entries()?.map(|(_, value)| Entry::of(&value).value()))
        }

        /// Returns an iterator over a snapshot of the values with their ids.
        fn items / try_items(&self) -> impl DoubleEndedIterator<Item = (ItemId, T)> + use<T, IS_WRITER> {
            Ok(self.0.entries()?.map(|(id, value)| decode_item(0, &id, &value)))
        }
    }

    /// Watches the changes that the local replica applies after this call. Each index is valid
    /// after the changes before it. A replaced item, or a change of its
    /// [conflicts](Self::conflicts), is an [`Updated`](super::Change::Updated).
    pub fn changes(&self) -> Changes<u64, T> {
        Changes::of_entries(self.0.replica.watch().0, decode)
    }

    /// Like [`changes`](Self::changes), with the id of each item in place of its index.
    pub fn item_changes(&self) -> Changes<ItemId, T> {
        Changes::of_entries(self.0.replica.watch().0, decode_item)
    }

    fn at(&self, index: u64) -> Result<Option<T>, ReadError> {
        let value = self.0.view(|content| Some(content.at(index.try_into().ok()?)?.1.clone()))?;
        Ok(value.map(|value| Entry::of(&value).value()).transpose()?)
    }
}

impl<T: Value, const IS_WRITER: bool> FeedValues<u64, T> for Vec<T, IS_WRITER> {
    fn feed(&self, resets: bool) -> Feed<u64, T> {
        self.0.feed(KeySelection::ALL, resets, decode)
    }
}

impl<T: Value> Vec<T, true> {
    /// Appends a value after all that this member has seen.
    ///
    /// Resolves once the write is applied on this node and, with a data directory, is on its disk.
    /// It waits for no other member. Dropping the future does not cancel the write.
    ///
    /// # Errors
    /// After [`Error::Unknown`](crate::Error::Unknown) the list may have the value, so a retry may
    /// add it twice. [`Error`](crate::Error) if the write fails otherwise, for example because the
    /// collection is full or the disk has failed; [`WriteFuture`] lists the causes. The error
    /// contains the value.
    pub fn push_back(&self, value: T) -> WriteFuture<T> {
        self.insert_at(END, value)
    }

    /// Prepends a value before all that this member has seen.
    ///
    /// Resolves once the write is applied on this node and, with a data directory, is on its disk.
    /// It waits for no other member. Dropping the future does not cancel the write.
    ///
    /// # Errors
    /// After [`Error::Unknown`](crate::Error::Unknown) the list may have the value, so a retry may
    /// add it twice. [`Error`](crate::Error) if the write fails otherwise, for example because the
    /// collection is full or the disk has failed; [`WriteFuture`] lists the causes. The error
    /// contains the value.
    pub fn push_front(&self, value: T) -> WriteFuture<T> {
        self.insert_at(0, value)
    }

    /// Appends several values, atomically on every member.
    ///
    /// Resolves once the write is applied on this node and, with a data directory, is on its disk.
    /// It waits for no other member. Dropping the future does not cancel the write.
    ///
    /// # Errors
    /// After [`Error::Unknown`](crate::Error::Unknown) the list may have the values, so a retry may
    /// add them twice. [`Error`](crate::Error) if the write fails otherwise, for example because
    /// the collection is full or the disk has failed; [`WriteFuture`] lists the causes. The error
    /// contains the values.
    pub fn extend(&self, values: impl IntoIterator<Item = T>) -> WriteFuture<std::vec::Vec<T>> {
        let values: std::vec::Vec<_> = values.into_iter().collect();
        let encoded = values.iter().map(encode_value).collect::<Result<_, _>>();
        self.0.write(values, encoded.map(|values| Write::InsertAt(END, values)))
    }

    /// Inserts a value at `index`, shifting later values back.
    ///
    /// Resolves once the write is applied on this node and, with a data directory, is on its disk.
    /// It waits for no other member. Dropping the future does not cancel the write.
    ///
    /// # Errors
    /// [`Error::OutOfRange`](crate::Error::OutOfRange) if `index` is greater than the length when
    /// the write is applied. [`Error::Full`](crate::Error::Full) if the collection is full, or if
    /// the position would exceed 8 KiB, which takes about 1,400 inserts that each go between the
    /// two before. [`Error`](crate::Error) if the write fails otherwise, for example because the
    /// disk has failed; [`WriteFuture`] lists the causes. The error contains the value.
    pub fn insert(&self, index: u64, value: T) -> WriteFuture<T> {
        self.insert_at(index.min(END - 1), value)
    }

    /// Removes the value at `index`, if there is one. It is not returned, because another member
    /// may remove the same value concurrently.
    ///
    /// If another member inserts or removes an earlier value meanwhile, this removes a different
    /// value than was at `index`. [`remove_item`](Self::remove_item) does not.
    ///
    /// Resolves once the write is applied on this node and, with a data directory, is on its disk.
    /// It waits for no other member. Dropping the future does not cancel the write.
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example because the disk has failed;
    /// [`WriteFuture`] lists the causes. The error contains the index.
    pub fn remove(&self, index: u64) -> WriteFuture<u64> {
        self.0.write(index, Ok(Write::RemoveAt(index..index.saturating_add(1))))
    }

    /// Removes an item, wherever it is in the list. Removing a missing item succeeds. The item stays
    /// if another member replaces it concurrently.
    ///
    /// Resolves once the write is applied on this node and, with a data directory, is on its disk.
    /// It waits for no other member. Dropping the future does not cancel the write.
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example because the disk has failed;
    /// [`WriteFuture`] lists the causes. The error contains the id.
    pub fn remove_item(&self, id: &ItemId) -> WriteFuture<ItemId> {
        self.0.write(id.clone(), Ok(Write::Remove(id.0.clone())))
    }

    /// Removes several items, atomically on every member. Missing items are ignored.
    ///
    /// Resolves once the write is applied on this node and, with a data directory, is on its disk.
    /// It waits for no other member. Dropping the future does not cancel the write.
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example because the disk has failed;
    /// [`WriteFuture`] lists the causes. The error contains the ids.
    pub fn remove_items(
        &self,
        ids: impl IntoIterator<Item = ItemId>,
    ) -> WriteFuture<std::vec::Vec<ItemId>> {
        let ids: std::vec::Vec<_> = ids.into_iter().collect();
        let write = Write::RemoveMany(ids.iter().map(|id| id.0.clone()).collect());
        self.0.write(ids, Ok(write))
    }

    /// Replaces the values of an item that this member has seen. The item keeps its id and its
    /// place. If members replace it concurrently, it stays one item with several
    /// [values](Self::conflicts).
    ///
    /// Resolves once the write is applied on this node and, with a data directory, is on its disk.
    /// It waits for no other member. Dropping the future does not cancel the write.
    ///
    /// # Errors
    /// [`Error::NotFound`](crate::Error::NotFound) if the local replica does not have the item when
    /// the write is applied. [`Error`](crate::Error) if the write fails otherwise, for example
    /// because the collection is full or the disk has failed; [`WriteFuture`] lists the causes. The
    /// error contains the value.
    ///
    /// # Examples
    /// ```
    /// # use mosaik::collections::eventual::*;
    /// # async fn example(tasks: Vec<String>) -> Result<(), Box<dyn std::error::Error>> {
    /// if let Some(id) = tasks.id_of(&"buy milk".into()) {
    ///     match tasks.replace_item(&id, "buy oat milk".into()).await {
    ///         Ok(_) => println!("replaced"),
    ///         Err(Error::NotFound(_)) => println!("another member has just removed it"),
    ///         Err(error) => return Err(error.into()),
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn replace_item(&self, id: &ItemId, value: T) -> WriteFuture<T> {
        let write = encode_value(&value).map(|value| Write::Replace(id.0.clone(), value));
        self.0.write(value, write)
    }

    /// Removes the values after the first `len` that this member has seen.
    ///
    /// Resolves once the write is applied on this node and, with a data directory, is on its disk.
    /// It waits for no other member. Dropping the future does not cancel the write.
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example because the disk has failed;
    /// [`WriteFuture`] lists the causes.
    pub fn truncate(&self, len: usize) -> WriteFuture<()> {
        self.0.write((), Ok(Write::RemoveAt(len as u64..END)))
    }

    /// Removes all values that this member has seen. Concurrent inserts stay.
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

    fn insert_at(&self, index: u64, value: T) -> WriteFuture<T> {
        let write = encode_value(&value).map(|value| Write::InsertAt(index, vec![value]));
        self.0.write(value, write)
    }
}

fn decode<T: Value>(index: usize, _: &Blob, value: &Blob) -> Result<(u64, T), Undecodable> {
    Ok((index as u64, Entry::of(value).value()?))
}

fn decode_item<T: Value>(_: usize, id: &Blob, value: &Blob) -> Result<(ItemId, T), Undecodable> {
    Ok((ItemId(id.clone()), Entry::of(value).value()?))
}
