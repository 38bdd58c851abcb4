//! Values in a row.

use mosaik_driver::Network;
use mosaik_proto::{
    collections::{
        Blob,
        sequence::{Came, Command},
    },
    ids::{GroupId, StoreId},
};

use crate::{
    Changes, CollectionConfig, CollectionFromDef, Error, ReadError, Taken, Value, Version, When,
    content::{
        Content as _,
        row::{Row, decoded},
    },
    handle::Handle,
    key::{value, value_of},
    opened::{collection, iterates},
    undecodable::Entry,
    write::WriteFuture,
};

/// Values in a row, shared by all who open a vector of this name with the same type.
///
/// Reading, adding and removing take constant time at both ends; elsewhere they take the longer, the more thousands of values
/// there are.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let id = mosaik_proto::NetworkId::random();
/// # let network = mosaik_driver_tokio::Network::new(id).await?;
/// # let other = mosaik_driver_tokio::Network::new(id).await?;
/// # other.discovery().sync_with(network.local().addr()).await?;
/// use mosaik_collections::Vec;
///
/// # let second = Vec::<String>::new(&other, "lines");
/// let lines = Vec::<String>::new(&network, "lines");
/// lines.when().online().await;
/// lines.push_back("first".into()).await?;
/// lines.push_back("second".into()).await?;
/// // Whoever takes a value is the only one to have it.
/// assert_eq!(lines.pop_front().await?.item.as_deref(), Some("first"));
/// assert!(lines.iter().eq(["second"]));
/// # drop(second);
/// # Ok(())
/// # }
/// ```
pub struct Vec<T: Value, const IS_WRITER: bool = true>(pub(crate) Handle<Row<T>>);

/// A vector that can be written.
pub type VecWriter<T> = Vec<T, true>;
/// A vector that can only be read.
pub type VecReader<T> = Vec<T, false>;

collection!(Vec [T: Value] [], VecReader<T>, VecWriter<T>, u64 => T);
iterates!(Vec [T: Value] T);

impl<T: Value, const IS_WRITER: bool> Vec<T, IS_WRITER> {
    /// How many values there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.read(|row| row.values.len())
    }

    /// True if there is no value.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The value at a place, from 0 on.
    /// A value that does not decode is logged and gives `None`: see [`try_get`](Self::try_get).
    #[must_use]
    pub fn get(&self, at: u64) -> Option<T> {
        value_of(&self.0.read(|row| row.values.get(at).cloned())?)
    }

    /// The first value.
    #[must_use]
    pub fn front(&self) -> Option<T> {
        self.get(0)
    }

    /// The first value.
    #[must_use]
    pub fn head(&self) -> Option<T> {
        self.front()
    }

    /// The last value.
    #[must_use]
    pub fn back(&self) -> Option<T> {
        value_of(&self.0.read(last)?)
    }

    /// The last value.
    #[must_use]
    pub fn last(&self) -> Option<T> {
        self.back()
    }

    /// True if this value is there. Looks at all of them.
    #[must_use]
    pub fn contains(&self, wanted: &T) -> bool
    where
        T: PartialEq,
    {
        self.iter().any(|value| value == *wanted)
    }

    /// The first place of a value. Looks at all before it.
    #[must_use]
    pub fn index_of(&self, wanted: &T) -> Option<u64>
    where
        T: PartialEq,
    {
        let mut entries = self.0.read(Row::entries);
        entries.find(|(_, value)| value_of::<T>(value).as_ref() == Some(wanted)).map(|(at, _)| at)
    }

    /// All values. What is written meanwhile is not seen.
    pub fn iter(&self) -> impl Iterator<Item = T> + use<T, IS_WRITER> {
        decoded(self.0.read(|row| row.values.clone()))
    }

    /// As [`get`](Self::get), but reports a failure instead of returning `None`.
    ///
    /// # Errors
    /// [`ReadError`] if the value does not decode or the collection is unavailable.
    pub fn try_get(&self, at: u64) -> Result<Option<T>, ReadError> {
        self.0.try_read(|row| row.values.get(at).cloned(), |value| Entry::of(value).value())
    }

    /// As [`front`](Self::front), but reports a failure instead of returning `None`.
    ///
    /// # Errors
    /// [`ReadError`] if the value does not decode or the collection is unavailable.
    pub fn try_front(&self) -> Result<Option<T>, ReadError> {
        self.try_get(0)
    }

    /// As [`back`](Self::back), but reports a failure instead of returning `None`.
    ///
    /// # Errors
    /// [`ReadError`] if the value does not decode or the collection is unavailable.
    pub fn try_back(&self) -> Result<Option<T>, ReadError> {
        self.0.try_read(last, |value| Entry::of(value).value())
    }

    /// As [`iter`](Self::iter), but yields an error for each entry that does not decode instead of
    /// skipping it.
    pub fn try_iter(&self) -> impl Iterator<Item = Result<T, ReadError>> + use<T, IS_WRITER> {
        self.0.try_iter(self.0.read(Row::entries).map(|(_, value)| Entry::of(&value).value()))
    }
}

fn last<T>(row: &Row<T>) -> Option<Blob> {
    row.values.get((row.values.len() as u64).checked_sub(1)?).cloned()
}

impl<T: Value> Vec<T, true> {
    /// Appends a value.
    ///
    /// # Errors
    /// [`Error`](crate::Error) gives it back.
    pub fn push_back(&self, new: T) -> WriteFuture<T> {
        let command = value(&new).map(|value| Command::Extend(vec![value]));
        self.0.write(new, command)
    }

    /// Puts a value in front of all.
    ///
    /// # Errors
    /// [`Error`](crate::Error) gives it back.
    pub fn push_front(&self, new: T) -> WriteFuture<T> {
        let command = value(&new).map(Command::PushFront);
        self.0.write(new, command)
    }

    /// Appends many values at once: nobody sees some of them without the others.
    ///
    /// # Errors
    /// [`Error`](crate::Error) gives them back.
    pub fn extend(&self, values: impl IntoIterator<Item = T>) -> WriteFuture<std::vec::Vec<T>> {
        let values: std::vec::Vec<_> = values.into_iter().collect();
        let command = values.iter().map(value).collect::<Result<_, _>>().map(Command::Extend);
        self.0.write_many(values, command)
    }

    /// Puts a value in front of the one at this place, or at the end.
    ///
    /// # Errors
    /// [`Error`](crate::Error) gives it back; [`Error::OutOfRange`](crate::Error::OutOfRange) if the vector is shorter by then.
    pub fn insert(&self, at: u64, new: T) -> WriteFuture<T> {
        let command = value(&new).map(|value| Command::Insert(at, value));
        self.0.call(new, command, |version, came, new| match came {
            Came::Nowhere => Err(Error::OutOfRange(new)),
            Came::Out(_) => Ok(version),
        })
    }

    /// Exchanges two values, if both places are there.
    ///
    /// # Errors
    /// [`Error`](crate::Error) says why not.
    pub fn swap(&self, a: u64, b: u64) -> WriteFuture<()> {
        self.0.write((), Ok(Command::Swap(a, b)))
    }

    /// Takes the last value: no other caller gets it.
    ///
    /// # Errors
    /// [`Error`](crate::Error) says why not.
    /// [`Error::Undecodable`] has the bytes of an item that was removed but does not decode.
    pub fn pop_back(&self) -> WriteFuture<(), Taken<T>> {
        self.take((), Command::PopBack)
    }

    /// Takes the first value: no other caller gets it.
    ///
    /// # Errors
    /// [`Error`](crate::Error) says why not.
    /// [`Error::Undecodable`] has the bytes of an item that was removed but does not decode.
    pub fn pop_front(&self) -> WriteFuture<(), Taken<T>> {
        self.take((), Command::PopFront)
    }

    /// Takes the value at a place, if there is one: no other caller gets it.
    ///
    /// # Errors
    /// [`Error`](crate::Error) gives the place back.
    /// [`Error::Undecodable`] has the bytes of an item that was removed but does not decode.
    pub fn remove(&self, at: u64) -> WriteFuture<u64, Taken<T>> {
        self.take(at, Command::Remove(at))
    }

    /// Removes all values from this place on.
    ///
    /// # Errors
    /// [`Error`](crate::Error) says why not.
    pub fn truncate(&self, to: usize) -> WriteFuture<()> {
        self.0.write((), Ok(Command::Truncate(to as u64)))
    }

    /// Removes all values.
    ///
    /// # Errors
    /// [`Error`](crate::Error) says why not.
    pub fn clear(&self) -> WriteFuture<()> {
        self.truncate(0)
    }

    fn take<I: Send + Sync + 'static>(
        &self,
        input: I,
        command: Command,
    ) -> WriteFuture<I, Taken<T>> {
        self.0.call(input, Ok(command), |version, came, _| {
            let taken = if let Came::Out(taken) = came { taken } else { None };
            let item = taken.map(|bytes| Entry::of(&bytes).value()).transpose();
            Ok(Taken { item: item.map_err(|error| Error::Undecodable(version, error))?, version })
        })
    }
}
