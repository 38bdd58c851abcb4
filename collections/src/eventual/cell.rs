//! The eventual cell.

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
    when::When,
};
use crate::{
    CollectionConfig, CollectionFromDef, Feed, KeySelection, Undecodable, Value,
    feed::FeedValues,
    key::encode_value,
    reads::reads,
    types::{Parameter, Types},
    undecodable::Entry,
};

/// An optional value that every member can write at any time (a multi-value register).
///
/// Concurrent values all stay until the next write: [`get`](Self::get) shows the latest by wall
/// clock, the same on every member, and [`conflicts`](Self::conflicts) returns all.
/// [Sync before writing](super#sync-before-writing), or the values of other members stay.
///
/// Reads use the local replica and never wait. [`WriteFuture`] describes the result and the errors
/// of all writes.
///
/// # Examples
/// ```
/// # async fn example(network: mosaik::Network) -> Result<(), Box<dyn std::error::Error>> {
/// use mosaik::collections::eventual::Cell;
///
/// let topic = Cell::<String>::new(&network, "topic");
/// topic.when().synced().await;
/// topic.write("release planning".into()).await?;
/// println!("{:?}, of {} concurrent values", topic.get(), topic.conflicts().len());
/// # Ok(())
/// # }
/// ```
pub struct Cell<T: Value, const IS_WRITER: bool = true>(Handle, PhantomData<fn() -> T>);

/// A [`Cell`] with read and write access.
pub type CellWriter<T> = Cell<T, true>;
/// A read-only [`Cell`].
pub type CellReader<T> = Cell<T, false>;

eventual!(Cell [T: Value], CellReader<T>, CellWriter<T>, Types::new(
    &format!("Cell<{}>", type_name::<T>()),
    "mosaik.eventual.cell",
    [Parameter::of::<T>("value")],
));

impl<T: Value, const IS_WRITER: bool> Cell<T, IS_WRITER> {
    reads! {
        /// Returns the value from the local replica. Of concurrent values, it is the one with the
        /// latest wall time.
        fn get / try_get(&self) -> Option<T> {
            self.0.get(&Blob::new())
        }

        /// Returns all concurrent values, starting with the one that [`get`](Self::get) returns. There
        /// is one value if there is no conflict.
        fn conflicts / try_conflicts(&self) -> Vec<T> {
            self.0.conflicts(&Blob::new())
        }

        /// Returns `true` if the local replica has a value.
        fn is_some / try_is_some(&self) -> bool {
            self.0.view(|content| !content.is_empty())
        }

        /// Returns `true` if the local replica has no value.
        fn is_none / try_is_none(&self) -> bool {
            self.0.view(Content::is_empty)
        }
    }

    /// Watches the changes that the local replica applies after this call. A conflict that arises
    /// or is resolved is an [`Updated`](super::Change::Updated), even if the shown value stays.
    pub fn changes(&self) -> Changes<(), T> {
        Changes::of_entries(self.0.replica.watch().0, decode)
    }
}

impl<T: Value, const IS_WRITER: bool> FeedValues<(), T> for Cell<T, IS_WRITER> {
    fn feed(&self, resets: bool) -> Feed<(), T> {
        self.0.feed(KeySelection::ALL, resets, decode)
    }
}

impl<T: Value> Cell<T, true> {
    /// Sets the value, replacing all values that this member has seen.
    ///
    /// Resolves once the write is applied on this node and, with a data directory, is on its disk.
    /// It waits for no other member. Dropping the future does not cancel the write.
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example because the collection is full or
    /// the disk has failed; [`WriteFuture`] lists the causes. The error contains the value.
    pub fn write(&self, value: T) -> WriteFuture<T> {
        let write = encode_value(&value).map(|value| Write::Insert(Blob::new(), value));
        self.0.write(value, write)
    }

    /// Removes the values that this member has seen. A concurrent write stays.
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

fn decode<T: Value>(_: usize, _: &Blob, value: &Blob) -> Result<((), T), Undecodable> {
    Ok(((), Entry::of(value).value()?))
}
