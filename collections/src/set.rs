//! Elements, each once.

use std::{borrow::Borrow, hash::Hash, ops::RangeBounds, time::Duration};

use mosaik_driver::Network;
use mosaik_proto::{
    collections::{Blob, table::v2::Command},
    ids::{GroupId, StoreId},
};

use crate::{
    Changes, CollectionConfig, CollectionFromDef, Exchange, Key, ReadError, Version, When,
    content::entries::{Entries, lend_for},
    handle::Handle,
    key::{key, key_of, search_key},
    opened::{collection, iterates},
    undecodable::Entry,
    write::WriteFuture,
};

/// Elements, each once, shared by all who open a set of this name with the same type.
///
/// Looking for an element takes constant time, adding and removing one O(log n) on every member.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let id = mosaik_proto::NetworkId::random();
/// # let network = mosaik_driver_tokio::Network::new(id).await?;
/// # let other = mosaik_driver_tokio::Network::new(id).await?;
/// # other.discovery().sync_with(network.local().addr()).await?;
/// use mosaik_collections::Set;
///
/// # let second = Set::<String>::new(&other, "guests");
/// let guests = Set::<String>::new(&network, "guests");
/// guests.when().online().await;
/// guests.extend(["bob", "alice", "bob"].map(String::from)).await?;
/// assert!(guests.contains("alice") && guests.iter().eq(["alice", "bob"]));
/// # drop(second);
/// # Ok(())
/// # }
/// ```
pub struct Set<T: Key, const IS_WRITER: bool = true>(pub(crate) Handle<Entries<T, ()>>);

/// A set that can be written.
pub type SetWriter<T> = Set<T, true>;
/// A set that can only be read.
pub type SetReader<T> = Set<T, false>;

collection!(Set [T: Key] [], SetReader<T>, SetWriter<T>, T => ());
iterates!(Set [T: Key] T);

impl<T: Key, const IS_WRITER: bool> Set<T, IS_WRITER> {
    /// How many elements there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.read(|entries| entries.table.len())
    }

    /// True if there is no element.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// True if there is this element.
    pub fn contains<Q>(&self, element: &Q) -> bool
    where
        T: Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        self.0.read(|entries| entries.by_key.contains_key(element))
    }

    /// True if the other set has all elements of this one, as far as both are known here.
    #[must_use]
    pub fn is_subset<const W: bool>(&self, other: &Set<T, W>) -> bool {
        let (mine, others) = (
            self.0.read(|entries| entries.table.clone()),
            other.0.read(|entries| entries.table.clone()),
        );
        mine.len() <= others.len() && mine.iter().all(|(key, _)| others.get(key).is_some())
    }

    /// All elements, in order. What is written meanwhile is not seen.
    pub fn iter(&self) -> impl Iterator<Item = T> + use<T, IS_WRITER> {
        self.range(..)
    }

    /// The elements of a range, in order: see [`Map::range`](crate::Map::range).
    pub fn range<R: RangeBounds<T>>(
        &self,
        range: R,
    ) -> impl Iterator<Item = T> + use<T, R, IS_WRITER> {
        self.0.range(&range).filter_map(|(key, _)| key_of(&key))
    }

    /// As [`iter`](Self::iter), but yields an error for each entry that does not decode instead of
    /// skipping it.
    pub fn try_iter(&self) -> impl Iterator<Item = Result<T, ReadError>> + use<T, IS_WRITER> {
        self.try_range(..)
    }

    /// As [`range`](Self::range), but yields an error for each entry that does not decode instead of
    /// skipping it.
    pub fn try_range<R: RangeBounds<T>>(
        &self,
        range: R,
    ) -> impl Iterator<Item = Result<T, ReadError>> + use<T, R, IS_WRITER> {
        self.0.try_iter(self.0.range(&range).map(|(key, value)| Entry::keyed(&key, &value).key()))
    }
}

impl<T: Key> Set<T, true> {
    /// Adds an element, which is removed when this time is over, unless it is added again or
    /// [renewed](Self::touch) before: see [`Map::insert_for`](crate::Map::insert_for).
    ///
    /// # Errors
    /// [`Error`](crate::Error) gives the element back.
    pub fn insert_for(&self, element: T, time: Duration) -> WriteFuture<T> {
        let command = key(&element)
            .map(|key| Command::of(Vec::new(), vec![lend_for(key, Blob::new(), time)]));
        self.0.write(element, command)
    }

    /// Adds an element, which is removed when this node leaves: see
    /// [`Map::insert_ephemeral`](crate::Map::insert_ephemeral).
    ///
    /// # Errors
    /// [`Error`](crate::Error) gives the element back.
    pub fn insert_ephemeral(&self, element: T) -> WriteFuture<T> {
        let command = key(&element)
            .map(|key| Command::of(Vec::new(), vec![self.0.lend_here(key, Blob::new())]));
        self.0.write(element, command)
    }

    /// Lets the time of an element that was added [for a time](Self::insert_for) begin again.
    ///
    /// # Errors
    /// [`Error`](crate::Error) gives the element back. That there is none is no error: see [`Exchange::matched`].
    pub fn touch(&self, element: &T) -> WriteFuture<T, Exchange> {
        self.0.touch(element)
    }

    /// Adds an element, if it is not there.
    ///
    /// # Errors
    /// [`Error`](crate::Error) gives it back.
    pub fn insert(&self, element: T) -> WriteFuture<T> {
        let command = key(&element).map(|key| Command::Insert(vec![(key, Blob::new())]));
        self.0.write(element, command)
    }

    /// Adds many elements at once.
    ///
    /// # Errors
    /// [`Error`](crate::Error) gives them back.
    pub fn extend(&self, elements: impl IntoIterator<Item = T>) -> WriteFuture<Vec<T>> {
        let elements: Vec<_> = elements.into_iter().collect();
        let pairs = elements.iter().map(|element| Ok((key(element)?, Blob::new())));
        let command = pairs.collect::<Result<_, _>>().map(Command::Insert);
        self.0.write_many(elements, command)
    }

    /// Removes an element, if it is there.
    ///
    /// # Errors
    /// [`Error`](crate::Error) gives it back.
    pub fn remove<Q: Borrow<T> + ?Sized>(&self, element: &Q) -> WriteFuture<T> {
        let element = element.borrow();
        self.0.write(element.clone(), search_key(element).map(|key| Command::Remove(vec![key])))
    }

    /// Removes many elements at once.
    ///
    /// # Errors
    /// [`Error`](crate::Error) gives them back.
    pub fn remove_many(&self, elements: impl IntoIterator<Item = T>) -> WriteFuture<Vec<T>> {
        let elements: Vec<_> = elements.into_iter().collect();
        let command =
            elements.iter().map(search_key).collect::<Result<_, _>>().map(Command::Remove);
        self.0.write_many(elements, command)
    }

    /// Removes all elements.
    ///
    /// # Errors
    /// [`Error`](crate::Error) says why not.
    pub fn clear(&self) -> WriteFuture<()> {
        self.0.write((), Ok(Command::Clear))
    }
}
