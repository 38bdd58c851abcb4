//! One value that stays.

use mosaik_driver::Network;
use mosaik_proto::{
    collections::register::Command,
    ids::{GroupId, StoreId},
};

use crate::{
    Changes, CollectionConfig, CollectionFromDef, Exchange, Value, Version, When,
    content::slot::Slot,
    handle::{Handle, WriteFuture},
    key::{value, value_of},
    opened::collection,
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
    #[must_use]
    pub fn get(&self) -> Option<T> {
        value_of(&self.0.read(|slot| slot.register.get().cloned())?)
    }

    /// As [`get`](Self::get).
    #[must_use]
    pub fn read(&self) -> Option<T> {
        self.get()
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

    /// The value, as soon as it is written and known here.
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
