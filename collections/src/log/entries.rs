//! Reads a log from an offset, and reports every gap.

use std::{
    collections::VecDeque,
    pin::Pin,
    task::{Context, Poll},
};

use futures_util::{
    FutureExt, Stream, StreamExt,
    future::{Either, select},
    stream::{self, BoxStream, FusedStream},
};
use mosaik_driver::groups::{self, Blocked, Index};
use mosaik_proto::collections::{Blob, log::Log};

use crate::{
    KeySelection, ReadError, Ticks, Undecodable, Value,
    content::{Content, RawChange, log::LogContent},
    handle::Handle,
    subscriptions::Subscriber,
};

/// The entries and the bytes after which a reader releases the replica's lock. A stalled reader keeps
/// at most one such page alive.
const PAGE_ENTRIES: usize = 256;
const PAGE_BYTES: usize = 256 * 1024;

/// A reader of a [`Log`](crate::Log) missed entries, or cannot continue.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LogError {
    /// Entries were removed before the reader reached them. It continues at the oldest entry.
    #[error(
        "the log's entries through offset {through} were removed before they were read; \
         reading continues at the oldest entry"
    )]
    Trimmed {
        /// The offset of the last removed entry.
        through: u64,
    },
    /// The reader's offset may belong to discarded writes: a backup was restored, the replica was
    /// replaced, or the log was lost or recreated. It continues at the oldest entry, so it can repeat
    /// entries.
    #[error(
        "the log was restored or replaced, so entries that were read may be gone; \
         reading continues at the oldest entry"
    )]
    Reset,
    /// An entry does not decode as this program's type. The reader continues after it.
    #[error("cannot read offset {offset} of the log: {error}")]
    Undecodable {
        /// The offset of the entry.
        offset: u64,
        /// The cause, with the entry's bytes.
        error: Undecodable,
    },
    /// The log was deleted, or this node has no usable replica. The stream ends.
    #[error("the log is unavailable on this node: {0}")]
    Unavailable(Blocked),
}

/// A stream of the entries of a [`Log`](crate::Log) with their offsets. It ends when the node shuts
/// down or after [`LogError::Unavailable`], and keeps the log open while it exists.
///
/// It yields only committed entries, and never slows a writer.
///
/// # Cancel safety
/// Dropping a pending `next()` loses no entry.
#[must_use = "streams do nothing unless polled"]
#[derive(derive_more::Debug)]
#[debug("LogEntries {{ .. }}")]
pub struct LogEntries<T> {
    entries: BoxStream<'static, Item<T>>,
    is_terminated: bool,
}

type Item<T> = Result<(u64, T), LogError>;

impl<T: Value> LogEntries<T> {
    pub(super) fn new(
        log: Handle<LogContent<T>>,
        after: Option<u64>,
        ticks: Option<Ticks>,
    ) -> Self {
        let budget = log.member().budget().for_handle();
        let subscriber = ticks.map(|ticks| Subscriber::new(KeySelection::ALL, ticks));
        let mut reader =
            Reader { log, seen: after, generation: None, page: VecDeque::new(), subscriber };
        // The oldest entry is fixed now, so that removals before the first poll are reported.
        if after.is_none() && reader.log.group_when().loaded().now_or_never().is_some() {
            reader.fetch(false);
        }
        let entries = stream::unfold(Some(reader), |reader| async move {
            let mut reader = reader?;
            let item = reader.next().await?;
            let continues = !matches!(item, Err(LogError::Unavailable(_)));
            Some((item, continues.then_some(reader)))
        });
        Self { entries: budget.limit(entries.boxed().fuse()).boxed(), is_terminated: false }
    }

    /// Waits for the next entry and its offset. Returns `None` when the stream has ended.
    pub async fn next(&mut self) -> Option<Result<(u64, T), LogError>> {
        std::future::poll_fn(|cx| self.poll_next_unpin(cx)).await
    }
}

impl<T> Stream for LogEntries<T> {
    type Item = Result<(u64, T), LogError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let next = self.entries.poll_next_unpin(cx);
        self.is_terminated |= matches!(next, Poll::Ready(None));
        next
    }
}

impl<T> FusedStream for LogEntries<T> {
    fn is_terminated(&self) -> bool {
        self.is_terminated
    }
}

struct Reader<T: Value> {
    log: Handle<LogContent<T>>,
    /// The last offset that was fetched or reported as trimmed. `None` starts at the oldest entry.
    seen: Option<u64>,
    /// The generation of the replica in which `seen` was found. `None` for an offset from the caller.
    generation: Option<u64>,
    page: VecDeque<Result<(u64, Blob), LogError>>,
    /// Without one, the reader looks for entries after each write to the log.
    subscriber: Option<Subscriber<RawChange<LogContent<T>>>>,
}

impl<T: Value> Reader<T> {
    async fn next(&mut self) -> Option<Item<T>> {
        let mut caught_up = false;
        loop {
            if let Some(entry) = self.page.pop_front() {
                return Some(entry.and_then(|(offset, value)| {
                    LogContent::<T>::decode(&offset, &value)
                        .map_err(|error| LogError::Undecodable { offset, error })
                }));
            }
            let when = self.log.group_when().clone();
            // Subscribe before reading, so that no append is missed in between.
            let written = self.log.when().changed();
            let version = self.log.version();
            match self.log.available() {
                // The log was loaded and is empty, and the store is retried.
                Err(ReadError::Unavailable(Blocked::StoreFailed(_)))
                    if self.generation.is_some() => {}
                Err(ReadError::Unavailable(why)) => return Some(Err(LogError::Unavailable(why))),
                _ => {}
            }
            // A replica that replays old commands shows entries that were trimmed long ago.
            if self.generation.is_none() && !wait(&when, when.loaded()).await {
                return self.end();
            }
            if !self.fetch(std::mem::take(&mut caught_up)) {
                if !wait(&when, when.online()).await {
                    return self.end();
                }
                caught_up = self.log.admin().sync().await.is_ok();
            } else if self.page.is_empty() {
                let changed = match &mut self.subscriber {
                    Some(subscriber) => {
                        Either::Left(subscriber.woken(|| self.log.version() != version))
                    }
                    None => Either::Right(written.map(drop)),
                };
                if !wait(&when, changed).await {
                    return self.end();
                }
            }
        }
    }

    fn end(&self) -> Option<Item<T>> {
        let Err(ReadError::Unavailable(why)) = self.log.available() else { return None };
        Some(Err(LogError::Unavailable(why)))
    }

    /// LOG-05, LOG-06: copies the next page. Returns false if the offset is unknown, and the replica has
    /// to catch up to tell whether it is behind or the offset was discarded.
    fn fetch(&mut self, caught_up: bool) -> bool {
        let Self { log, seen, generation, page, subscriber } = self;
        debug_assert!(page.is_empty(), "a reader keeps at most one page");
        let (member, when) = (log.member(), log.group_when());
        let binding = log.store().map(|(_, binding)| binding).filter(|_| generation.is_none());
        let deletions = binding.map(|binding| (binding.last_deletion(), binding.was_deleted()));
        let fetched = log.read_at(|replica, at| {
            if let Some(subscriber) = subscriber {
                subscriber.subscribe(replica.subscriptions(), at);
            }
            let log = &replica.content().log;
            let mut after = seen.unwrap_or_else(|| log.trimmed());
            let continues = match generation {
                _ if after == 0 => true,
                // A store that catches up may replace the log with a later one of the same name.
                Some(known) => *known == replica.generation() && has_assigned(log, after),
                None => {
                    let last = binding.map(|binding| binding.last_deletion());
                    let recreated = deletions.is_some_and(|(at, was)| was || last != Some(at));
                    after >= when.start_index().0
                        && can_resume(log, after, member.restore_marks(), recreated)
                }
            };
            if !continues {
                if !caught_up {
                    return false;
                }
                page.push_back(Err(LogError::Reset));
            } else if after < log.trimmed() {
                page.push_back(Err(LogError::Trimmed { through: log.trimmed() }));
            }
            after = if continues { after.max(log.trimmed()) } else { log.trimmed() };
            let mut bytes = 0;
            for (offset, value) in log.after(after).take(PAGE_ENTRIES) {
                page.push_back(Ok((offset, value.clone())));
                after = offset;
                bytes += value.len();
                if bytes >= PAGE_BYTES {
                    break;
                }
            }
            *seen = Some(after);
            *generation = Some(replica.generation());
            true
        });
        // In a store, a log that is deleted or has incompatible types looks empty, which is no reset.
        if let Some(why) = log.when().blocked() {
            page.clear();
            page.push_back(Err(LogError::Unavailable(why)));
            return true;
        }
        fetched
    }
}

/// Returns true if an offset is that of an entry, or of one that may have been removed.
fn has_assigned(log: &Log, offset: u64) -> bool {
    offset <= log.trimmed() || log.contains(offset)
}

/// Returns false if an offset from the caller is ahead of the log, or may belong to a deleted log, or to
/// a write that a restore or a copied data directory rolled back.
fn can_resume(
    log: &Log,
    offset: u64,
    (restored, copied): (Index, Option<Index>),
    recreated: bool,
) -> bool {
    if has_assigned(log, offset) {
        return true;
    }
    if offset >= log.last_offset() || copied.is_some_and(|last| offset > last.0) {
        return false;
    }
    // Offsets continue at least two above discarded ones, so a caller can ask for an entry again.
    log.contains(offset + 1) || offset >= restored.0 && !recreated
}

/// Waits for `event`. Returns false if the replica is closed or fenced first.
fn wait<F: Future + Unpin>(when: &groups::When, event: F) -> impl Future<Output = bool> + use<F> {
    let fenced =
        when.blocked_is(|why| matches!(why, Some(Blocked::Fenced(_) | Blocked::TooManyGroups)));
    select(event, select(when.closed(), fenced)).map(|first| matches!(first, Either::Left(_)))
}
