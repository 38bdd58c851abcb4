//! One value that stays.

use futures_util::future::select;
use mosaik_driver::Network;
use mosaik_proto::{
    collections::register::Command,
    ids::{GroupId, StoreId},
};

use crate::{
    Changes, CollectionConfig, CollectionFromDef, Exchange, ReadError, Value, Version, When,
    content::slot::Slot,
    handle::Handle,
    key::{value, value_of},
    opened::collection,
    undecodable::Entry,
    write::WriteFuture,
};

/// One value, shared by all who open it under this name with the same type: the first that is written stays for
/// ever.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let id = mosaik_proto::NetworkId::random();
/// # let network = mosaik_driver_tokio::Network::new(id).await?;
/// # let other = mosaik_driver_tokio::Network::new(id).await?;
/// # other.discovery().sync_with(network.local().addr()).await?;
/// use mosaik_collections::Once;
///
/// # let second = Once::<String>::new(&other, "coordinator");
/// let coordinator = Once::<String>::new(&network, "coordinator");
/// coordinator.when().online().await;
/// assert!(coordinator.write("alice".into()).await?.matched());
/// assert!(!coordinator.write("bob".into()).await?.matched(), "there is one already");
/// assert_eq!(coordinator.read().as_deref(), Some("alice"));
/// # drop(second);
/// # Ok(())
/// # }
/// ```
pub struct Once<T: Value, const IS_WRITER: bool = true>(pub(crate) Handle<Slot<T, true>>);

/// One that can be written.
pub type OnceWriter<T> = Once<T, true>;
/// One that can only be read.
pub type OnceReader<T> = Once<T, false>;

collection!(Once [T: Value] [], OnceReader<T>, OnceWriter<T>, () => T);

impl<T: Value, const IS_WRITER: bool> Once<T, IS_WRITER> {
    /// The value, if it is written and that is known here.
    /// A value that does not decode is logged and gives `None`: see [`try_get`](Self::try_get).
    #[must_use]
    pub fn get(&self) -> Option<T> {
        value_of(&self.0.read(|slot| slot.register.get().cloned())?)
    }

    /// As [`get`](Self::get).
    #[must_use]
    pub fn read(&self) -> Option<T> {
        self.get()
    }

    /// As [`get`](Self::get), but reports a failure instead of returning `None`.
    ///
    /// # Errors
    /// [`ReadError`] if the value does not decode or the collection is unavailable.
    pub fn try_get(&self) -> Result<Option<T>, ReadError> {
        self.0.try_read(|slot| slot.register.get().cloned(), |value| Entry::of(value).value())
    }

    /// True if there is a value.
    #[must_use]
    pub fn is_some(&self) -> bool {
        self.0.read(|slot| slot.register.get().is_some())
    }

    /// True if there is no value.
    #[must_use]
    pub fn is_none(&self) -> bool {
        !self.is_some()
    }

    /// True if there is no value.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.is_none()
    }

    /// The value, as soon as it is written and known here. Never resolves if it does not decode: see
    /// [`try_await_value`](Self::try_await_value).
    pub async fn await_value(&self) -> T {
        loop {
            // Listen first, and look then: no write falls in between.
            let updated = self.when().updated();
            if let Some(value) = self.get() {
                return value;
            }
            updated.await;
        }
    }

    /// As [`await_value`](Self::await_value), but reports a failure instead of waiting for ever.
    ///
    /// # Errors
    /// [`ReadError`] if the value does not decode or the collection is unavailable.
    pub async fn try_await_value(&self) -> Result<T, ReadError> {
        let group = self.0.group_when();
        loop {
            let (changed, before) = (group.committed().changed(), self.admin().status());
            if let Some(value) = self.try_get()? {
                return Ok(value);
            }
            let blocked = group.status_is(move |now| (now.blocked != before.blocked).then_some(()));
            select(changed, blocked).await;
        }
    }
}

impl<T: Value> Once<T, true> {
    /// Writes the value, unless there is one. [`Exchange::matched`] says whose it is.
    ///
    /// # Errors
    /// [`Error`](crate::Error) gives it back.
    pub fn write(&self, new: T) -> WriteFuture<T, Exchange> {
        let command = value(&new).map(|value| Command::Set(Some(value)));
        self.0.call(new, command, |version, exchanged, _| Ok(Exchange { version, exchanged }))
    }

    /// As [`write`](Self::write).
    ///
    /// # Errors
    /// [`Error`](crate::Error) gives it back.
    pub fn set(&self, new: T) -> WriteFuture<T, Exchange> {
        self.write(new)
    }
}
