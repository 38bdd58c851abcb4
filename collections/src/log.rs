//! The replicated event log.

mod entries;

use std::{future::ready, ops::Range, time::Duration, vec::Vec};

use mosaik_driver::Network;
use mosaik_proto::{
    collections::log::Command,
    ids::{GroupId, StoreId},
};

pub use self::entries::{LogEntries, LogError};
use crate::{
    CollectionConfig, CollectionFromDef, Error, Ticks, Value, Version, When,
    common_methods::collection,
    content::log::LogContent,
    handle::{Handle, sync_for_write},
    key::{EncodeError, encode_value},
    queue::millis,
    reads::{is_empty, reads},
    write::WriteFuture,
};

/// A replicated log of events, which any number of consumers read at their own pace.
///
/// Each entry has an *offset*. Offsets increase, but are not consecutive. They start at the time in
/// microseconds, so that they are not reused even after the loss of all copies.
///
/// Every member keeps all entries in memory. Without a limit, the log grows until the memory or the disk
/// refuses appends. Beyond a limit by [size](Self::set_max_bytes) or [age](Self::set_max_age), the oldest
/// entries are removed, and a reader that had not reached them gets [`LogError::Trimmed`].
///
/// # Examples
/// ```
/// # async fn example(network: mosaik_driver::Network) -> Result<(), Box<dyn std::error::Error>> {
/// use mosaik::collections::Log;
///
/// let events = Log::<String>::new(&network, "events");
/// events.set_max_age(std::time::Duration::from_hours(24 * 30)).await?;
/// events.append("order 7 was placed".into()).await?;
///
/// let mut entries = events.read_after(None);
/// while let Some(entry) = entries.next().await {
///     let (offset, event) = entry?;
///     println!("{offset}: {event}");
/// }
/// # Ok(())
/// # }
/// ```
pub struct Log<T: Value, const IS_WRITER: bool = true>(pub(crate) Handle<LogContent<T>>);

/// A [`Log`] with read and write access.
pub type LogWriter<T> = Log<T, true>;
/// A read-only [`Log`].
pub type LogReader<T> = Log<T, false>;

collection!(Log [T: Value] [], LogReader<T>, LogWriter<T>);

impl<T: Value, const IS_WRITER: bool> Log<T, IS_WRITER> {
    /// Reads the entries after `offset` from the local replica, and then follows new ones.
    ///
    /// Pass the offset of the last entry that you have processed, or `None` to start at the oldest
    /// entry. To read only new entries, pass [`last_offset`](Self::last_offset) after a
    /// [`sync`](Self::sync).
    pub fn read_after(&self, offset: Option<u64>) -> LogEntries<T> {
        LogEntries::new(self.0.clone(), offset, None)
    }

    is_empty! {
        /// Returns true if the local replica has no entries.
        len / try_len == 0
    }

    reads! {
        /// Returns how far a consumer that has read up to `offset` is behind: the number of later entries
        /// in the local replica. Offsets have gaps, so their difference does not say that.
        #[doc(alias = "lag")]
        fn count_after / try_count_after(&self, offset: Option<u64>) -> usize {
            self.0.view(|content| content.log.count_after(offset.unwrap_or(0)))
        }

        /// Returns the offset of the oldest entry in the local replica.
        fn first_offset / try_first_offset(&self) -> Option<u64> {
            self.0.view(|content| content.log.after(0).next().map(|(offset, _)| offset))
        }

        /// Returns the offset of the last append that the local replica has applied, even if its entry
        /// was trimmed.
        fn last_offset / try_last_offset(&self) -> Option<u64> {
            self.0.view(|content| Some(content.log.last_offset()).filter(|offset| *offset > 0))
        }

        /// Returns the number of entries in the local replica.
        fn len / try_len(&self) -> usize {
            self.0.view(|content| content.log.len())
        }

        /// Returns the size of the local replica: the encoded values, and 48 bytes per entry.
        fn bytes / try_bytes(&self) -> u64 {
            self.0.view(|content| content.log.entry_bytes())
        }

        /// Returns the limit of [`bytes`](Self::bytes) according to the local replica, or `u64::MAX` if
        /// there is none.
        fn max_bytes / try_max_bytes(&self) -> u64 {
            self.0.view(|it| if it.log.exists() { it.log.max_bytes() } else { u64::MAX })
        }

        /// Returns the [limit by age](Log::set_max_age), according to the local replica.
        fn max_age / try_max_age(&self) -> Option<Duration> {
            self.0.view(|content| content.log.max_age_ms().map(Duration::from_millis))
        }
    }

    /// Like [`read_after`](Log::read_after), but is not woken by the writes to other collections.
    #[doc(hidden)]
    pub fn follow_after(&self, offset: Option<u64>, ticks: Ticks) -> LogEntries<T> {
        LogEntries::new(self.0.clone(), offset, Some(ticks))
    }
}

impl<T: Value> Log<T, true> {
    /// Appends a value and returns its offset.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`] if the write fails, for example for lack of a quorum. After [`Error::Unknown`] the
    /// entry may be present. To retry without a duplicate, append in a
    /// [transaction](crate::Store::transact) that has a condition.
    pub fn append(&self, value: T) -> WriteFuture<T, u64> {
        let command = append_command([&value]);
        self.0.call(value, command, |version, last, _| last.ok_or(Error::Unheard(Some(version))))
    }

    /// Appends all values atomically, and returns their consecutive offsets. Without values, it
    /// appends nothing and returns an empty range.
    ///
    /// # Errors
    /// As [`append`](Self::append).
    pub fn extend(&self, values: impl IntoIterator<Item = T>) -> WriteFuture<Vec<T>, Range<u64>> {
        let values: Vec<_> = values.into_iter().collect();
        if values.is_empty() && !self.0.may_report() {
            return Box::pin(ready(Ok(0..0)));
        }
        let command = append_command(&values);
        self.0.call(values, command, |version, last, values| match last {
            _ if values.is_empty() => Ok(0..0),
            Some(last) => Ok(last + 1 - values.len() as u64..last + 1),
            None => Err(Error::Unheard(Some(version))),
        })
    }

    /// Removes the entries up to and including the offset `through`.
    ///
    /// # Cancel safety
    /// Large removals take several writes. If the future is dropped, some entries may stay.
    ///
    /// # Errors
    /// [`Error`] if a write fails, and [`Error::Unknown`] if some entries may have been removed. It is
    /// safe to retry.
    pub fn trim(&self, through: u64) -> WriteFuture<u64> {
        self.shrink(through, Command::Trim(through))
    }

    /// Sets the size beyond which the oldest entries are removed, and removes them. The newest entry
    /// stays whatever its size. The limit is replicated, and `u64::MAX` lifts it. There is none at
    /// first, but a log that mosaik 0.2.0 has created has one of 256 MiB.
    ///
    /// # Cancel safety
    /// Large removals take several writes. If the future is dropped, later appends complete them.
    ///
    /// # Errors
    /// As [`trim`](Self::trim).
    pub fn set_max_bytes(&self, bytes: u64) -> WriteFuture<u64> {
        self.shrink(bytes, Command::SetMaxBytes(bytes))
    }

    /// Sets the age beyond which entries are removed, or with `None` lifts that limit. It is replicated, and
    /// there is none at first. A limit [by size](Self::set_max_bytes) applies too, if there is one.
    ///
    /// An entry ages like one with a [TTL](crate::Map::insert_for): it is never removed early, restarts do
    /// not keep it alive, and time during which all writers are down does not count. It stays for up to a
    /// hundredth of `age` longer than a TTL would, or 250 ms if that is more.
    ///
    /// The entries of a log without a limit count from this call. A call with another age keeps the ages
    /// of the entries, and one with the same age changes nothing, so a program can make it at every start.
    ///
    /// # Cancel safety
    /// Nothing is sent until the future is polled. If it is dropped, the limit may or may not be set.
    ///
    /// # Errors
    /// [`Error::Unavailable`] without a quorum, and another [`Error`] if the write fails. It is safe
    /// to retry.
    #[doc(alias("retention", "ttl"))]
    #[must_use = "the limit is set when the future is awaited"]
    pub fn set_max_age(&self, age: impl Into<Option<Duration>>) -> WriteFuture<()> {
        let (log, max_ms) = (self.0.clone(), age.into().map(millis));
        Box::pin(async move {
            sync_for_write(log.member(), log.when()).await?;
            if max_ms.is_none() && log.read(|content| content.log.leases().is_none()) {
                return Ok(log.version());
            }
            log.write((), Ok(Command::SetMaxAge(max_ms))).await
        })
    }

    /// LOG-03: sends `command`, and continues until no entry is due for removal.
    fn shrink(&self, input: u64, command: Command) -> WriteFuture<u64> {
        let log = self.0.clone();
        let send = move |command| log.call(input, Ok(command), |at, rest, _| Ok((at, rest)));
        let sent = send(command);
        Box::pin(async move {
            let (mut version, mut rest) = sent.await?;
            while let Some(through) = rest {
                // The step's own error could say that nothing has changed.
                let step = send(Command::Trim(through)).await;
                (version, rest) = step.map_err(|_| Error::Unknown(input))?;
            }
            Ok(version)
        })
    }
}

pub(crate) fn append_command<'a, T: Value>(
    values: impl IntoIterator<Item = &'a T>,
) -> Result<Command, EncodeError> {
    values.into_iter().map(encode_value).collect::<Result<_, _>>().map(Command::Append)
}
