//! The two ways in which a new or lagging member catches up: snapshots and log replay.

use std::{error::Error, io::BufRead, marker::PhantomData, num::NonZeroU64, time::Duration};

use mosaik_proto::{Digest, ids::UniqueId};

use super::state_machine::{Image, StateMachine, StateSync};

/// A state machine that supports snapshots. With [`SnapshotSync`], members compact their log and
/// keep only a snapshot and the entries after it.
///
/// The encoding must be *canonical*: members that applied the same commands write the same bytes,
/// whatever they were restored from. A new member can then fetch chunks from all of them in
/// parallel. Avoid hash maps, memory addresses and timestamps.
///
/// ```
/// use std::{collections::BTreeMap, error::Error};
///
/// use mosaik::groups::{ApplyContext, Image, SnapshotMachine, SnapshotSync, StateMachine};
/// use mosaik::UniqueId;
///
/// #[derive(Default)]
/// struct Names(BTreeMap<u64, String>);
///
/// impl StateMachine for Names {
///     type Command = (u64, String);
///     type Query = u64;
///     type QueryResult = Option<String>;
///     type StateSync = SnapshotSync<Self>;
///
///     fn signature(&self) -> UniqueId {
///         UniqueId::from("names")
///     }
///     fn apply(&mut self, (id, name): (u64, String), _: &dyn ApplyContext) {
///         self.0.insert(id, name);
///     }
///     fn query(&self, id: u64) -> Option<String> {
///         self.0.get(&id).cloned()
///     }
///     fn state_sync(&self) -> Self::StateSync {
///         SnapshotSync::default()
///     }
/// }
///
/// impl SnapshotMachine for Names {
///     fn freeze(&self) -> Image {
///         // A persistent (structurally shared) map would make this clone cheap.
///         let names = self.0.clone();
///         Image::later(move |bytes| postcard::to_extend(&names, bytes).unwrap())
///     }
///     fn restore(&self, bytes: &[u8]) -> Result<Self, Box<dyn Error + Send + Sync>> {
///         Ok(Self(postcard::from_bytes(bytes)?))
///     }
/// }
/// ```
///
/// # Large states
///
/// The example above holds a whole snapshot in memory while it is written or restored. To avoid that,
/// return [`Image::from_pieces`] and implement [`restore_from`](Self::restore_from). Members that do so
/// work with members that do not, as long as the bytes are the same.
///
/// ```
/// use std::{error::Error, io::BufRead, sync::Arc};
/// # use mosaik_driver::groups::{ApplyContext, Image, SnapshotMachine, SnapshotSync, StateMachine};
/// # use mosaik_proto::UniqueId;
///
/// struct Pages(Vec<Arc<[u8; 4096]>>);
/// # impl StateMachine for Pages {
/// #     type Command = u8;
/// #     type Query = ();
/// #     type QueryResult = ();
/// #     type StateSync = SnapshotSync<Self>;
/// #     fn signature(&self) -> UniqueId { UniqueId::from("pages") }
/// #     fn apply(&mut self, byte: u8, _: &dyn ApplyContext) { self.0.push(Arc::new([byte; 4096])) }
/// #     fn query(&self, (): ()) {}
/// #     fn state_sync(&self) -> Self::StateSync { SnapshotSync::default() }
/// # }
///
/// impl SnapshotMachine for Pages {
///     fn freeze(&self) -> Image {
///         Image::from_pieces(self.0.clone().into_iter().map(|page| page.to_vec()))
///     }
///     fn restore(&self, mut bytes: &[u8]) -> Result<Self, Box<dyn Error + Send + Sync>> {
///         self.restore_from(&mut bytes)
///     }
///     fn restore_from(&self, reader: &mut dyn BufRead) -> Result<Self, Box<dyn Error + Send + Sync>> {
///         let mut pages = Vec::new();
///         while !reader.fill_buf()?.is_empty() {
///             let mut page = [0; 4096];
///             reader.read_exact(&mut page)?;
///             pages.push(Arc::new(page));
///         }
///         Ok(Self(pages))
///     }
/// }
/// ```
pub trait SnapshotMachine: StateMachine {
    /// Takes a snapshot of the current state. No command is applied meanwhile, so it should be
    /// fast: use [`Image::later`] or [`Image::from_pieces`] to serialize on another thread.
    #[doc(alias = "snapshot")]
    fn freeze(&self) -> Image;

    /// Creates a state machine from snapshot bytes, with the configuration of `self`.
    ///
    /// # Errors
    /// If the bytes are not a valid snapshot. The current state is then kept.
    fn restore(&self, bytes: &[u8]) -> Result<Self, Box<dyn Error + Send + Sync>>;

    /// Like [`restore`](Self::restore), from a reader that ends with the snapshot. The default reads
    /// all bytes into memory and calls `restore`.
    ///
    /// The reader blocks on the disk, and returns only bytes that have passed their checksums. If it
    /// fails, the result is discarded, whatever this method returns.
    ///
    /// # Errors
    /// If the bytes are not a valid snapshot, or cannot be read. The current state is then kept.
    fn restore_from(&self, reader: &mut dyn BufRead) -> Result<Self, Box<dyn Error + Send + Sync>> {
        let mut bytes = Vec::new();
        reader.read_to_end(&mut bytes)?;
        self.restore(&bytes)
    }
}

/// Catch-up by snapshots: members keep a snapshot and the log entries after it. A member that needs
/// compacted entries fetches the snapshot, from several members in parallel.
#[derive(derive_more::Debug)]
#[debug("SnapshotSync")]
pub struct SnapshotSync<M>(PhantomData<fn() -> M>);

impl<M> Default for SnapshotSync<M> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<M> Clone for SnapshotSync<M> {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl<M: SnapshotMachine> StateSync for SnapshotSync<M> {
    type Machine = M;

    fn signature(&self) -> UniqueId {
        snapshot_signature()
    }

    fn has_snapshots(&self) -> bool {
        true
    }

    fn freeze(&self, machine: &M) -> Result<Image, String> {
        Ok(machine.freeze())
    }

    fn restore(&self, like: &M, bytes: &[u8]) -> Result<M, String> {
        like.restore(bytes).map_err(|error| error.to_string())
    }

    fn restore_from(&self, like: &M, reader: &mut dyn BufRead) -> Result<M, String> {
        like.restore_from(reader).map_err(|error| error.to_string())
    }
}

pub(super) fn snapshot_signature() -> UniqueId {
    Digest::from_parts(&[&b"mosaik.groups.snapshot"[..]])
}

/// Catch-up by replaying the log. The log is never compacted, so writes fail once it reaches
/// [`limits::LOG_BYTES`](mosaik_proto::limits::LOG_BYTES).
#[derive(derive_more::Debug)]
pub struct LogReplaySync<M> {
    batch_size: u64,
    fetch_timeout: Duration,
    #[debug(skip)]
    machine: PhantomData<fn() -> M>,
}

impl<M> LogReplaySync<M> {
    /// Has no effect on replication, where
    /// [`limits::APPEND_BYTES`](mosaik_proto::limits::APPEND_BYTES) bounds batches. Kept for source
    /// compatibility; it changes only the [signature](StateSync::signature).
    #[must_use]
    #[deprecated(note = "has no effect on replication; remove the call once no data directory \
                         of release 0.1.0 remains")]
    pub const fn with_batch_size(mut self, entries: NonZeroU64) -> Self {
        self.batch_size = entries.get();
        self
    }

    /// Has no effect on replication, which resends lost entries as soon as it detects the loss.
    /// Kept for source compatibility; it changes only the [signature](StateSync::signature).
    #[must_use]
    #[deprecated(note = "has no effect on replication; remove the call once no data directory \
                         of release 0.1.0 remains")]
    pub const fn with_fetch_timeout(mut self, timeout: Duration) -> Self {
        self.fetch_timeout = timeout;
        self
    }
}

impl<M> Default for LogReplaySync<M> {
    fn default() -> Self {
        let fetch_timeout = Duration::from_secs(25);
        Self { batch_size: 2_000, fetch_timeout, machine: PhantomData }
    }
}

impl<M> Clone for LogReplaySync<M> {
    fn clone(&self) -> Self {
        Self { machine: PhantomData, ..*self }
    }
}

impl<M: StateMachine> StateSync for LogReplaySync<M> {
    type Machine = M;

    /// The signature contains no type names, because they change with compilers and module paths.
    fn signature(&self) -> UniqueId {
        let parts = [
            &b"mosaik.groups.log-replay"[..],
            &self.batch_size.to_le_bytes(),
            &self.fetch_timeout.as_millis().to_le_bytes(),
        ];
        Digest::from_parts(&parts)
    }
}
