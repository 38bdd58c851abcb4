//! The replicated write-once cell.

use futures_util::{
    FutureExt as _,
    future::{Either, select},
};
use mosaik_driver::{Network, groups::Blocked};
use mosaik_proto::{
    collections::register::Command,
    ids::{GroupId, StoreId},
};

use crate::{
    Changes, CollectionConfig, CollectionFromDef, Exchange, ReadError, Value, Version, When,
    common_methods::collection, common_reads::cell_reads, content::cell::CellContent,
    handle::Handle, key::encode_value, reads::fail, write::WriteFuture,
};

/// A replicated value that can be written once: the first committed write wins. All nodes that open
/// it with the same name and type share it.
///
/// # Examples
/// ```
/// # async fn example(network: mosaik_driver::Network) -> Result<(), Box<dyn std::error::Error>> {
/// use mosaik::collections::Once;
///
/// let coordinator = Once::<String>::new(&network, "coordinator");
/// coordinator.when().online().await;
/// assert!(coordinator.write("alice".into()).await?.matched());
/// assert!(!coordinator.write("bob".into()).await?.matched());
/// assert_eq!(coordinator.read().as_deref(), Some("alice"));
/// # Ok(())
/// # }
/// ```
pub struct Once<T: Value, const IS_WRITER: bool = true>(pub(crate) Handle<CellContent<T, true>>);

/// A [`Once`] with read and write access.
pub type OnceWriter<T> = Once<T, true>;
/// A read-only [`Once`].
pub type OnceReader<T> = Once<T, false>;

collection!(Once [T: Value] [], OnceReader<T>, OnceWriter<T>, () => T);

impl<T: Value, const IS_WRITER: bool> Once<T, IS_WRITER> {
    cell_reads!();

    /// Waits until the local replica has the value, and returns it. Cancel safe.
    ///
    /// # Panics
    /// If the value does not decode. [`try_await_value`](Self::try_await_value) returns an error instead.
    ///
    /// # Examples
    /// ```
    /// # use mosaik_collections::*;
    /// # async fn example(coordinator: OnceReader<String>) -> Result<(), Box<dyn std::error::Error>> {
    /// println!("{} coordinates", coordinator.await_value().await);
    /// # Ok(())
    /// # }
    /// ```
    pub async fn await_value(&self) -> T {
        self.0.member().budget().proceed().await;
        self.when().readable().await;
        loop {
            // Subscribe before reading, so that no write is missed in between.
            let updated = self.when().updated();
            match self.try_get() {
                Ok(None) | Err(ReadError::Unavailable(_)) => _ = updated.await,
                Ok(Some(value)) => return value,
                Err(error) => fail(&error, "await_value"),
            }
        }
    }

    /// Like [`await_value`](Self::await_value), but neither panics nor waits for a replica that is unavailable.
    ///
    /// # Errors
    /// [`ReadError`] if the value cannot be decoded or the collection is unavailable.
    pub async fn try_await_value(&self) -> Result<T, ReadError> {
        let group = self.0.group_when();
        self.0.member().budget().proceed().await;
        loop {
            let (changed, before) = (self.when().changed(), self.admin().status());
            let changed = match self.try_get() {
                Ok(Some(value)) => return Ok(value),
                Ok(None) => Either::Left(changed.map(drop)),
                Err(ReadError::Unavailable(Blocked::Loading)) => Either::Right(group.loaded()),
                Err(error) => return Err(error),
            };
            let blocked = group.blocked_is(move |now| now != before.blocked.as_ref());
            select(changed, blocked).await;
        }
    }
}

impl<T: Value> Once<T, true> {
    /// Writes the value unless one is already set. [`Exchange::matched`] is `true` if this write
    /// won.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example for lack of a quorum. The error
    /// contains the value. An existing value is not an error.
    ///
    /// # Examples
    /// ```
    /// # use mosaik_collections::*;
    /// # async fn example(coordinator: Once<String>) -> Result<(), Box<dyn std::error::Error>> {
    /// if coordinator.write("alice".into()).await?.matched() {
    ///     println!("alice coordinates");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn write(&self, value: T) -> WriteFuture<T, Exchange> {
        let command = encode_value(&value).map(|value| Command::Set(Some(value)));
        self.0.exchange(value, command)
    }

    /// Alias of [`write`](Self::write).
    #[doc(hidden)]
    pub fn set(&self, value: T) -> WriteFuture<T, Exchange> {
        self.write(value)
    }
}
