//! The replicated set.

use std::{borrow::Borrow, hash::Hash, ops::RangeBounds, time::Duration};

use mosaik_driver::Network;
use mosaik_proto::{
    collections::{Blob, table::Command},
    ids::{GroupId, StoreId},
};

use crate::{
    Changes, CollectionConfig, CollectionFromDef, Exchange, Key, Version, When,
    common_methods::{collection, impl_into_iterator},
    common_reads::set_reads,
    content::map::{Entries, ttl_step},
    handle::Handle,
    key::{encode_key, search_key},
    reads::reads,
    undecodable::Entry,
    write::WriteFuture,
};

/// A replicated ordered set. All nodes that open a set with the same name and type share its
/// content.
///
/// Reads use the local replica and never wait. Lookups take constant time, and writes take O(log n)
/// on every member.
///
/// # Examples
/// ```
/// # async fn example(network: mosaik_driver::Network) -> Result<(), Box<dyn std::error::Error>> {
/// use mosaik::collections::Set;
///
/// let guests = Set::<String>::new(&network, "guests");
/// guests.when().online().await;
/// guests.extend(["bob", "alice", "bob"].map(String::from)).await?;
/// assert!(guests.contains("alice") && guests.iter().eq(["alice", "bob"]));
/// # Ok(())
/// # }
/// ```
pub struct Set<T: Key, const IS_WRITER: bool = true>(pub(crate) Handle<Entries<T, ()>>);

/// A [`Set`] with read and write access.
pub type SetWriter<T> = Set<T, true>;
/// A read-only [`Set`].
pub type SetReader<T> = Set<T, false>;

collection!(Set [T: Key] [], SetReader<T>, SetWriter<T>, T => ());
impl_into_iterator!(Set [T: Key] T);

impl<T: Key, const IS_WRITER: bool> Set<T, IS_WRITER> {
    set_reads!();

    reads! {
        /// Returns the number of elements in the local replica.
        fn len / try_len(&self) -> usize {
            self.0.view(Entries::len)
        }

        /// Returns `true` if the local replica contains `element`.
        fn contains / try_contains[Q](&self, element: &Q) -> bool
        where [T: Borrow<Q>, Q: Hash + Eq + ?Sized]
        {
            self.0.view(|entries| entries.by_key.get(element).is_some())
        }

        /// Returns `true` if `other` contains every element of this set. Compares the local replicas.
        fn is_subset / try_is_subset[const W: bool](&self, other: &Set<T, W>) -> bool {
            let mut mine = self.0.entries()?.map(|(key, _)| other.0.stored_key(key));
            let others = other.0.view(|entries| entries.table.clone())?;
            Ok(mine.all(|key| others.get(&key).is_some()))
        }
    }

    /// Returns a handle that treats the elements as keys.
    #[doc(hidden)]
    #[must_use]
    pub fn as_map(&self) -> crate::Map<T, (), IS_WRITER> {
        crate::Map(self.0.clone())
    }
}

impl<T: Key> Set<T, true> {
    /// Adds an element that expires after `ttl`, unless it is added again or
    /// [renewed](Self::touch). See [`Map::insert_for`](crate::Map::insert_for).
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example for lack of a quorum. The error
    /// contains the element.
    ///
    /// # Examples
    /// ```
    /// # use mosaik_collections::*;
    /// # async fn example(banned: Set<std::net::IpAddr>) -> Result<(), Box<dyn std::error::Error>> {
    /// banned.insert_for("192.0.2.7".parse()?, std::time::Duration::from_secs(600)).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn insert_for(&self, element: T, ttl: Duration) -> WriteFuture<T> {
        let command = encode_key(&element)
            .map(|key| Command::of(Vec::new(), vec![ttl_step(key, Blob::new(), ttl)]));
        self.0.write(element, command)
    }

    /// Adds an element that is removed when this process exits or becomes unreachable. See
    /// [`Map::insert_ephemeral`](crate::Map::insert_ephemeral).
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example for lack of a quorum. The error
    /// contains the element.
    ///
    /// # Examples
    /// ```
    /// # use mosaik_collections::*;
    /// # async fn example(online: Set<String>) -> Result<(), Box<dyn std::error::Error>> {
    /// online.insert_ephemeral("alice".into()).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn insert_ephemeral(&self, element: T) -> WriteFuture<T> {
        let command = encode_key(&element)
            .map(|key| Command::of(Vec::new(), vec![self.0.ephemeral_step(key, Blob::new())]));
        self.0.write(element, command)
    }

    /// Restarts the TTL of an element that was added with [`insert_for`](Self::insert_for).
    /// [`Exchange::matched`] is `false` if the element does not exist.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example for lack of a quorum. The error
    /// contains the element.
    pub fn touch(&self, element: &T) -> WriteFuture<T, Exchange> {
        self.0.touch(element)
    }

    /// Adds an element, and returns the version of the write.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example for lack of a quorum. The error
    /// contains the element.
    ///
    /// # Examples
    /// ```
    /// # use mosaik_collections::*;
    /// # async fn example(guests: Set<String>) -> Result<(), Box<dyn std::error::Error>> {
    /// guests.insert("alice".into()).await?;
    /// assert!(guests.contains("alice"));
    /// # Ok(())
    /// # }
    /// ```
    pub fn insert(&self, element: T) -> WriteFuture<T> {
        let command = encode_key(&element).map(|key| Command::Insert(vec![(key, Blob::new())]));
        self.0.write(element, command)
    }

    /// Adds several elements atomically.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example for lack of a quorum. The error
    /// contains the elements.
    pub fn extend(&self, elements: impl IntoIterator<Item = T>) -> WriteFuture<Vec<T>> {
        let elements: Vec<_> = elements.into_iter().collect();
        let pairs = elements.iter().map(|element| Ok((encode_key(element)?, Blob::new())));
        let command = pairs.collect::<Result<_, _>>().map(Command::Insert);
        self.0.write_many(elements, command)
    }

    /// Removes an element. Removing a missing element succeeds.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example for lack of a quorum. The error
    /// contains the element.
    ///
    /// # Examples
    /// ```
    /// # use mosaik_collections::*;
    /// # async fn example(ports: Set<u16>) -> Result<(), Box<dyn std::error::Error>> {
    /// ports.remove(&8080).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn remove<Q: Borrow<T> + ?Sized>(&self, element: &Q) -> WriteFuture<T> {
        let element = element.borrow();
        self.0.write(element.clone(), search_key(element).map(|key| Command::Remove(vec![key])))
    }

    /// Removes several elements atomically.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example for lack of a quorum. The error
    /// contains the elements.
    pub fn remove_many(&self, elements: impl IntoIterator<Item = T>) -> WriteFuture<Vec<T>> {
        let elements: Vec<_> = elements.into_iter().collect();
        let command =
            elements.iter().map(search_key).collect::<Result<_, _>>().map(Command::Remove);
        self.0.write_many(elements, command)
    }

    /// Removes all elements.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example for lack of a quorum.
    pub fn clear(&self) -> WriteFuture<()> {
        self.0.write((), Ok(Command::Clear))
    }
}
