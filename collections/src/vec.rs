//! The replicated vector.

use std::collections::VecDeque;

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
    common_methods::{collection, impl_into_iterator},
    common_reads::vec_reads,
    content::vector::VecContent,
    handle::Handle,
    key::encode_value,
    reads::{iterators, reads},
    undecodable::Entry,
    write::WriteFuture,
};

/// A replicated vector that also works as a double-ended queue. All nodes that open a vector with
/// the same name and type share its content.
///
/// Reads use the local replica and never wait. Operations at either end take constant time; in the
/// middle their cost grows with the length.
///
/// # Examples
/// ```
/// # async fn example(network: mosaik_driver::Network) -> Result<(), Box<dyn std::error::Error>> {
/// use mosaik::collections::Vec;
///
/// let lines = Vec::<String>::new(&network, "lines");
/// lines.when().online().await;
/// lines.push_back("first".into()).await?;
/// lines.push_back("second".into()).await?;
/// assert_eq!(lines.pop_front().await?.item.as_deref(), Some("first"));
/// assert!(lines.iter().eq(["second"]));
/// # Ok(())
/// # }
/// ```
pub struct Vec<T: Value, const IS_WRITER: bool = true>(pub(crate) Handle<VecContent<T>>);

/// A [`Vec`] with read and write access.
pub type VecWriter<T> = Vec<T, true>;
/// A read-only [`Vec`].
pub type VecReader<T> = Vec<T, false>;

collection!(Vec [T: Value] [], VecReader<T>, VecWriter<T>, u64 => T);
impl_into_iterator!(Vec [T: Value] T);

impl<T: Value, const IS_WRITER: bool> Vec<T, IS_WRITER> {
    vec_reads!();

    reads! {
        /// Returns the number of values in the local replica.
        fn len / try_len(&self) -> usize {
            self.0.view(|content| content.values.len())
        }

        /// Returns the last value, or `None` if the vector is empty.
        fn back / try_back(&self) -> Option<T> {
            self.0.find(last, |value| Entry::of(value).value())
        }
    }

    iterators! {
        /// Returns an iterator over a snapshot of the values.
        fn iter / try_iter(&self) -> impl Iterator<Item = T> + use<T, IS_WRITER> {
            let decode = |chunk: &VecDeque<Blob>| -> std::vec::Vec<_> {
                chunk.iter().map(|value| Entry::of(value).value()).collect()
            };
            Ok(self.0.view(|content| content.values.clone())?.into_chunks(decode).flatten())
        }
    }

    /// Alias of [`front`](Self::front).
    #[doc(hidden)]
    #[must_use]
    #[track_caller]
    pub fn head(&self) -> Option<T> {
        self.front()
    }

    /// Alias of [`back`](Self::back).
    #[doc(hidden)]
    #[must_use]
    #[track_caller]
    pub fn last(&self) -> Option<T> {
        self.back()
    }

    fn at(&self, index: u64) -> Result<Option<T>, ReadError> {
        self.0.find(|content| content.values.get(index).cloned(), |it| Entry::of(it).value())
    }
}

fn last<T>(content: &VecContent<T>) -> Option<Blob> {
    content.values.get((content.values.len() as u64).checked_sub(1)?).cloned()
}

impl<T: Value> Vec<T, true> {
    /// Appends a value, and returns the version of the write.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`] if the write fails, for example for lack of a quorum. The error contains the
    /// value.
    ///
    /// # Examples
    /// ```
    /// # use mosaik_collections::*;
    /// # async fn example(log: Vec<String>) -> Result<(), Box<dyn std::error::Error>> {
    /// log.push_back("started".into()).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn push_back(&self, value: T) -> WriteFuture<T> {
        let command = encode_value(&value).map(|value| Command::Extend(vec![value]));
        self.0.write(value, command)
    }

    /// Prepends a value, and returns the version of the write.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`] if the write fails, for example for lack of a quorum. The error contains the
    /// value.
    pub fn push_front(&self, value: T) -> WriteFuture<T> {
        let command = encode_value(&value).map(Command::PushFront);
        self.0.write(value, command)
    }

    /// Appends several values atomically.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`] if the write fails, for example for lack of a quorum. The error contains the
    /// values.
    pub fn extend(&self, values: impl IntoIterator<Item = T>) -> WriteFuture<std::vec::Vec<T>> {
        let values: std::vec::Vec<_> = values.into_iter().collect();
        let command =
            values.iter().map(encode_value).collect::<Result<_, _>>().map(Command::Extend);
        self.0.write_many(values, command)
    }

    /// Inserts a value at `index`, shifting later values back.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`] if the write fails, for example for lack of a quorum. [`Error::OutOfRange`] if
    /// `index` is greater than the length when the write is applied. The error contains the value.
    ///
    /// # Examples
    /// ```
    /// # use mosaik_collections::*;
    /// # async fn example(steps: Vec<String>) -> Result<(), Box<dyn std::error::Error>> {
    /// steps.insert(0, "preheat".into()).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn insert(&self, index: u64, value: T) -> WriteFuture<T> {
        let command = encode_value(&value).map(|value| Command::Insert(index, value));
        // GRP-157: a task that has no failure left to learn of gets the write's own error first, as
        // for a value that is too large. The handle's report stays for the next write.
        let scope = self.0.scope();
        let is_beyond = || self.0.read(|content| index > content.values.len() as u64);
        let expects_refusal = scope.has_failure() && is_beyond() && !scope.has_overflow();
        let of_task =
            expects_refusal.then(|| scope.reporting_for_task()).filter(|it| !it.has_failure());
        let skips_report = of_task.is_some();
        let scope = of_task.as_ref().unwrap_or(scope);
        self.0.call_in(scope, value, command, move |version, outcome, value| match outcome {
            Came::Nowhere => Err(Error::OutOfRange(value)),
            Came::Out(_) if skips_report => Err(Error::Unknown(value)),
            Came::Out(_) => Ok(version),
        })
    }

    /// Swaps the values at two indexes. Does nothing if either index is out of bounds.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`] if the write fails, for example for lack of a quorum.
    pub fn swap(&self, a: u64, b: u64) -> WriteFuture<()> {
        self.0.write((), Ok(Command::Swap(a, b)))
    }

    /// Removes and returns the last value. No other caller receives it.
    ///
    /// Resolves once the removal is committed and applied on this node. **Not cancel safe:** if the
    /// future is dropped, the item is still removed, and is lost.
    ///
    /// # Errors
    /// [`Error`] if the write fails. [`Error::Undecodable`] contains the bytes of an item that was
    /// removed but cannot be decoded.
    pub fn pop_back(&self) -> WriteFuture<(), Taken<T>> {
        self.take((), Command::PopBack)
    }

    /// Removes and returns the first value. No other caller receives it.
    ///
    /// Resolves once the removal is committed and applied on this node. **Not cancel safe:** if the
    /// future is dropped, the item is still removed, and is lost.
    ///
    /// # Errors
    /// [`Error`] if the write fails. [`Error::Undecodable`] contains the bytes of an item that was
    /// removed but cannot be decoded.
    ///
    /// # Examples
    /// ```
    /// # use mosaik_collections::*;
    /// # async fn example(tasks: Vec<String>) -> Result<(), Box<dyn std::error::Error>> {
    /// while let Some(task) = tasks.pop_front().await?.item {
    ///     println!("running {task}");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn pop_front(&self) -> WriteFuture<(), Taken<T>> {
        self.take((), Command::PopFront)
    }

    /// Removes and returns the value at `index`, if there is one. No other caller receives it.
    ///
    /// Resolves once the removal is committed and applied on this node. **Not cancel safe:** if the
    /// future is dropped, the item is still removed, and is lost.
    ///
    /// # Errors
    /// [`Error`] if the write fails. [`Error::Undecodable`] contains the bytes of an item that was
    /// removed but cannot be decoded.
    pub fn remove(&self, index: u64) -> WriteFuture<u64, Taken<T>> {
        self.take(index, Command::Remove(index))
    }

    /// Shortens the vector to `len` values. Does nothing if it is already shorter.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`] if the write fails, for example for lack of a quorum.
    pub fn truncate(&self, len: usize) -> WriteFuture<()> {
        self.0.write((), Ok(Command::Truncate(len as u64)))
    }

    /// Removes all values.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`] if the write fails, for example for lack of a quorum.
    pub fn clear(&self) -> WriteFuture<()> {
        self.truncate(0)
    }

    fn take<I: Send + Sync + 'static>(
        &self,
        input: I,
        command: Command,
    ) -> WriteFuture<I, Taken<T>> {
        if let Some(why) = self.0.refusal_of_take() {
            return self.0.refuse(Error::Refused(input, why));
        }
        self.0.call(input, Ok(command), |version, outcome, _| {
            let taken = if let Came::Out(taken) = outcome { taken } else { None };
            let item = taken.map(|bytes| Entry::of(&bytes).value()).transpose();
            Ok(Taken { item: item.map_err(|error| Error::Undecodable(version, error))?, version })
        })
    }
}
