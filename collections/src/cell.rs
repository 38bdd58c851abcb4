//! One value.

use mosaik_driver::Network;
use mosaik_proto::{
    collections::register::Command,
    ids::{GroupId, StoreId},
};

use crate::{
    Changes, CollectionConfig, CollectionFromDef, Exchange, ReadError, Value, Version, When,
    content::slot::Slot,
    handle::Handle,
    key::{EncodeError, value, value_of},
    opened::collection,
    undecodable::Entry,
    write::WriteFuture,
};

/// One value or none, shared by all who open a cell of this name with the same type.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let id = mosaik_proto::NetworkId::random();
/// # let network = mosaik_driver_tokio::Network::new(id).await?;
/// # let other = mosaik_driver_tokio::Network::new(id).await?;
/// # other.discovery().sync_with(network.local().addr()).await?;
/// use mosaik_collections::Cell;
///
/// # let second = Cell::<u32>::new(&other, "limit");
/// let limit = Cell::<u32>::new(&network, "limit");
/// limit.when().online().await;
/// limit.write(10).await?;
/// assert!(limit.compare_exchange(Some(10), Some(20)).await?.matched());
/// assert_eq!(limit.read(), Some(20));
/// # drop(second);
/// # Ok(())
/// # }
/// ```
pub struct Cell<T: Value, const IS_WRITER: bool = true>(pub(crate) Handle<Slot<T, false>>);

/// A cell that can be written.
pub type CellWriter<T> = Cell<T, true>;
/// A cell that can only be read.
pub type CellReader<T> = Cell<T, false>;

collection!(Cell [T: Value] [], CellReader<T>, CellWriter<T>, () => T);

impl<T: Value, const IS_WRITER: bool> Cell<T, IS_WRITER> {
    /// The value. A value that does not decode is logged and gives `None`: see [`try_get`](Self::try_get).
    #[must_use]
    pub fn get(&self) -> Option<T> {
        value_of(&self.0.read(|slot| slot.register.get().cloned())?)
    }

    /// The value.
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
}

impl<T: Value> Cell<T, true> {
    /// Sets the value.
    ///
    /// # Errors
    /// [`Error`](crate::Error) gives it back.
    pub fn write(&self, new: T) -> WriteFuture<T> {
        let command = value(&new).map(|value| Command::Set(Some(value)));
        self.0.write(new, command)
    }

    /// Sets the value.
    ///
    /// # Errors
    /// [`Error`](crate::Error) gives it back.
    pub fn set(&self, new: T) -> WriteFuture<T> {
        self.write(new)
    }

    /// Sets the value, or takes it away (`None`), if it is `expected`; `None` is no value. Values are the same if
    /// this program encodes them alike, whichever version wrote the value.
    ///
    /// # Errors
    /// [`Error`](crate::Error) gives both back. That the value was another one is no error: see [`Exchange::matched`].
    pub fn compare_exchange(
        &self,
        expected: Option<T>,
        new: Option<T>,
    ) -> WriteFuture<(Option<T>, Option<T>), Exchange> {
        let command = || -> Result<_, EncodeError> {
            let value = |of: &Option<T>| of.as_ref().map(value).transpose();
            Ok(Command::Exchange { expected: value(&expected)?, new: value(&new)? })
        };
        let command = command();
        self.0.call((expected, new), command, |version, exchanged, _| {
            Ok(Exchange { version, exchanged })
        })
    }

    /// Takes the value away.
    ///
    /// # Errors
    /// [`Error`](crate::Error) says why not.
    pub fn clear(&self) -> WriteFuture<()> {
        self.0.write((), Ok(Command::Set(None)))
    }
}
