//! The replicated cell.

use mosaik_driver::Network;
use mosaik_proto::{
    collections::{Blob, register::Command},
    ids::{GroupId, StoreId},
};

use crate::{
    Changes, CollectionConfig, CollectionFromDef, Exchange, Value, Version, When,
    common_methods::collection,
    common_reads::cell_reads,
    content::cell::CellContent,
    handle::Handle,
    key::{EncodeError, encode_value},
    write::WriteFuture,
};

/// A replicated optional value. All nodes that open a cell with the same name and type share it.
///
/// # Examples
/// ```
/// # async fn example(network: mosaik_driver::Network) -> Result<(), Box<dyn std::error::Error>> {
/// use mosaik::collections::Cell;
///
/// let limit = Cell::<u32>::new(&network, "limit");
/// limit.when().online().await;
/// limit.write(10).await?;
/// assert_eq!(limit.read(), Some(10));
/// # Ok(())
/// # }
/// ```
pub struct Cell<T: Value, const IS_WRITER: bool = true>(pub(crate) Handle<CellContent<T, false>>);

/// A [`Cell`] with read and write access.
pub type CellWriter<T> = Cell<T, true>;
/// A read-only [`Cell`].
pub type CellReader<T> = Cell<T, false>;

collection!(Cell [T: Value] [], CellReader<T>, CellWriter<T>, () => T);

impl<T: Value, const IS_WRITER: bool> Cell<T, IS_WRITER> {
    cell_reads!();
}

impl<T: Value> Cell<T, true> {
    /// Returns the bytes with which the value is stored.
    #[doc(hidden)]
    #[must_use]
    pub fn stored_bytes(&self) -> Option<Blob> {
        self.0.read(|content| content.register.get().cloned())
    }

    /// Sets the value if it is stored with these bytes.
    #[doc(hidden)]
    pub fn exchange_stored(&self, bytes: Blob, new: Option<&T>) -> WriteFuture<(), Exchange> {
        let new = new.map(encode_value).transpose();
        let command = new.map(|new| Command::Exchange { expected: Some(bytes), new });
        self.0.exchange((), command)
    }

    /// Replaces the value, and returns the version of the write.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example for lack of a quorum. The error
    /// contains the value.
    ///
    /// # Examples
    /// ```
    /// # use mosaik_collections::*;
    /// # async fn example(limit: Cell<u32>) -> Result<(), Box<dyn std::error::Error>> {
    /// limit.write(10).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn write(&self, value: T) -> WriteFuture<T> {
        let command = encode_value(&value).map(|value| Command::Set(Some(value)));
        self.0.write(value, command)
    }

    /// Alias of [`write`](Self::write).
    #[doc(hidden)]
    pub fn set(&self, value: T) -> WriteFuture<T> {
        self.write(value)
    }

    /// Sets the cell to `new` if it holds `expected` (compare-and-swap). `None` stands for an empty
    /// cell in both arguments. [`Exchange::matched`] reports whether the comparison succeeded.
    ///
    /// Values are equal if this program encodes them identically, whichever version wrote the
    /// value, and whatever the order inside their hash containers.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example for lack of a quorum. The error
    /// contains both arguments. A mismatch is not an error.
    ///
    /// # Examples
    /// ```
    /// # use mosaik_collections::*;
    /// # async fn example(limit: Cell<u32>) -> Result<(), Box<dyn std::error::Error>> {
    /// if limit.compare_exchange(Some(10), Some(20)).await?.matched() {
    ///     println!("raised the limit");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn compare_exchange(
        &self,
        expected: Option<T>,
        new: Option<T>,
    ) -> WriteFuture<(Option<T>, Option<T>), Exchange> {
        let command = || -> Result<_, EncodeError> {
            let encode = |value: &Option<T>| value.as_ref().map(encode_value).transpose();
            Ok(Command::Exchange { expected: encode(&expected)?, new: encode(&new)? })
        };
        let command = command();
        self.0.exchange((expected, new), command)
    }

    /// Removes the value.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example for lack of a quorum.
    pub fn clear(&self) -> WriteFuture<()> {
        self.0.write((), Ok(Command::Set(None)))
    }
}
