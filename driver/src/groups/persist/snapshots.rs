//! Manages a group's snapshots: stores new ones, fetches them from other members and serves them.
//!
//! ```text
//!   take:    executor (Image) ─► blocking thread (bytes) ─► memory or store ─► Frozen
//!   fetch:   chunks ─► memory and store ─► executor (verify, restore) ─► store ─► Installed
//!   startup: stored snapshot ─► executor (restore) ─► Loaded
//! ```
//!
//! An in-memory member keeps the snapshot's bytes; a durable member reads them from its store. A
//! new or fetched snapshot is entirely in memory until it is stored or restored.

use std::{
    collections::VecDeque,
    mem::take,
    sync::{Arc, Mutex, MutexGuard},
};

use bytes::Bytes;
use mosaik_proto::{
    Digest,
    groups::{
        Fact, FrozenHead, Input, InstallFault, Loaded, SnapshotDigest, StoreFault, head_length,
    },
    limits,
    raft::{LogIndex, Position, Snapshot},
};

use super::store::Store;
use crate::{
    groups::{
        apply::jobs::{FullSnapshot, Job, Jobs, Work},
        member::outbox::Outbox,
    },
    storage::{self, SnapshotReader, StoreError, Task},
    sync::watch::lock,
};

/// The maximum number of chunks that are queued in the store and not yet written.
const MAX_CHUNKS_IN_FLIGHT: usize = limits::FETCH_WINDOW / limits::SNAPSHOT_CHUNK;

/// The snapshot that this member serves to others.
#[derive(Clone)]
enum Servable {
    Memory(LogIndex, Bytes),
    Store(Arc<dyn SnapshotReader>),
}

/// The origin and progress of the snapshot that is being written to the store.
#[derive(Debug)]
enum Staging {
    Frozen { snapshot: Box<Snapshot>, bytes: u64, digest: Digest },
    Fetched,
    Installing,
}

#[derive(Default)]
struct State {
    /// A counter that is incremented to invalidate snapshot work in progress.
    epoch: u64,
    servable: Option<Servable>,
    staging: Option<Staging>,
    /// Chunks that wait until fewer than [`MAX_CHUNKS_IN_FLIGHT`] are queued in the store.
    chunks: VecDeque<Bytes>,
    writing: usize,
    /// The number of chunks and finish requests of abandoned snapshots that the store has yet to
    /// report.
    stale: usize,
    stale_ends: usize,
    /// True once the store was asked to finish the snapshot.
    ended: bool,
    fetched: Option<(Snapshot, Vec<u8>)>,
    /// The loaded log, which is passed to the core only after the state machine is restored.
    loaded: Option<storage::Loaded>,
    durable: bool,
}

/// The snapshots of one group.
pub(crate) struct Snapshots {
    state: Mutex<State>,
    pub(crate) store: Arc<Store>,
    pub(crate) out: Arc<Outbox>,
    jobs: Arc<Jobs>,
}

impl Snapshots {
    pub(crate) fn new(store: Arc<Store>, out: Arc<Outbox>, jobs: Arc<Jobs>) -> Self {
        Self { state: Mutex::default(), store, out, jobs }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    // --- taking a snapshot -----------------------------------------------------------------

    /// Returns the current epoch. The results of work started in an earlier epoch are discarded.
    pub(crate) fn epoch(&self) -> u64 {
        self.state().epoch
    }

    /// Stores a newly serialized snapshot, unless the epoch has changed.
    pub(crate) fn frozen(&self, epoch: u64, frozen: FullSnapshot) {
        let FullSnapshot { snapshot, bytes, digest } = frozen;
        let length = bytes.len() as u64;
        let state = &mut *self.state();
        if state.epoch != epoch {
            return;
        }
        let snapshot = Box::new(snapshot);
        if !state.durable {
            state.servable = Some(Servable::Memory(snapshot.last.index, bytes));
            return self.out.report(Input::Frozen { snapshot, bytes: length, digest });
        }
        state.drop_staging();
        self.store.submit(Task::BeginSnapshot((*snapshot).clone()));
        state.staging = Some(Staging::Frozen { snapshot, bytes: length, digest });
        let chunk = |at: usize| bytes.slice(at..bytes.len().min(at + limits::SNAPSHOT_CHUNK));
        state.chunks = (0..bytes.len()).step_by(limits::SNAPSHOT_CHUNK).map(chunk).collect();
        state.write(&self.store);
    }

    // --- fetching --------------------------------------------------------------------------

    pub(crate) fn fetch_begin(&self, snapshot: Snapshot) {
        let state = &mut *self.state();
        state.epoch += 1;
        state.drop_staging();
        if state.durable {
            self.store.submit(Task::BeginSnapshot(snapshot.clone()));
            state.staging = Some(Staging::Fetched);
        }
        state.fetched = Some((snapshot, Vec::new()));
    }

    pub(crate) fn fetch_chunk(&self, chunk: Bytes) {
        let state = &mut *self.state();
        let Some((_, fetched)) = &mut state.fetched else { return };
        fetched.extend_from_slice(&chunk);
        if state.durable {
            state.chunks.push_back(chunk);
            state.write(&self.store);
        } else {
            self.out.report(Input::ChunkKept);
        }
    }

    pub(crate) fn fetch_cancel(&self) {
        let state = &mut *self.state();
        state.fetched = None;
        if matches!(state.staging, Some(Staging::Fetched)) {
            state.drop_staging();
        }
    }

    /// Takes the fetched bytes for verification and restore, unless the epoch has changed.
    pub(crate) fn fetched(&self, epoch: u64) -> Option<Bytes> {
        let state = &mut *self.state();
        let fetched = state.fetched.take_if(|_| state.epoch == epoch);
        fetched.map(|(_, bytes)| bytes.into())
    }

    /// Accepts the fetched snapshot. Returns true if the state machine may be replaced at once.
    /// Otherwise [`Work::Staged`] follows when the store has written it, unless the epoch changes.
    pub(crate) fn install(&self, epoch: u64, last: LogIndex, bytes: Bytes) -> bool {
        let state = &mut *self.state();
        if state.epoch != epoch {
            return false;
        }
        if !state.durable {
            state.servable = Some(Servable::Memory(last, bytes));
            return true;
        }
        state.staging = Some(Staging::Installing);
        state.write(&self.store);
        false
    }

    // --- the store's reports ---------------------------------------------------------------

    /// Handles the store's report that it has written a chunk.
    pub(crate) fn on_chunk_written(&self) {
        let state = &mut *self.state();
        if state.stale > 0 {
            state.stale -= 1;
            return;
        }
        state.writing = state.writing.saturating_sub(1);
        if matches!(state.staging, Some(Staging::Fetched | Staging::Installing)) {
            self.out.report(Input::ChunkKept);
        }
        state.write(&self.store);
    }

    /// Handles the store's report that a snapshot is durable or has failed.
    pub(crate) fn on_staged(&self, staged: Result<(), StoreError>) {
        let state = &mut *self.state();
        if state.stale_ends > 0 && staged.is_ok() {
            state.stale_ends -= 1;
            return;
        }
        if state.stale > 0 {
            // The store reports nothing more about an abandoned snapshot.
            state.stale = 0;
            return;
        }
        let Some(staging) = state.staging.take() else { return };
        (state.writing, state.ended) = (0, false);
        state.chunks.clear();
        let result = staged.map_err(|error| error.to_string());
        match (staging, result) {
            (Staging::Frozen { snapshot, bytes, digest }, Ok(())) => {
                self.out.report(Input::Frozen { snapshot, bytes, digest });
            }
            (Staging::Frozen { snapshot, .. }, Err(why)) => {
                tracing::warn!(group = %self.out.group, %why, "failed to write a snapshot; the log is not compacted");
                self.out.report(Input::FreezeFailed(snapshot.last.index));
            }
            (Staging::Fetched, Ok(())) => {} // Nobody said that it ends.
            (Staging::Fetched, Err(why)) => self.out.report(Input::FetchFailed(why)),
            (Staging::Installing, result) => self.jobs.push(Job::Work(Work::Staged(result))),
        }
    }

    /// Compacts the log up to the staged snapshot, which is then served to other members.
    pub(crate) fn compact(&self, last: Position) {
        if self.state().durable {
            self.store.submit(Task::Compact(last));
            self.store.submit(Task::OpenSnapshot);
        }
    }

    /// Handles the result of opening the stored snapshot. At startup, this schedules the restore.
    pub(crate) fn on_opened(&self, opened: Result<Option<Box<dyn SnapshotReader>>, StoreError>) {
        let reader: Option<Arc<dyn SnapshotReader>> = match opened {
            Ok(reader) => reader.map(Arc::from),
            Err(error) => {
                tracing::error!(group = %self.out.group, %error, "cannot open the stored snapshot");
                None
            }
        };
        let loaded = {
            let state = &mut *self.state();
            state.servable = reader.clone().map(Servable::Store);
            state.loaded.take()
        };
        let Some(loaded) = loaded else { return };
        match reader.map(|reader| read_all(&*reader)) {
            Some(Ok(whole)) => self.jobs.push(Job::Work(Work::Restore(Box::new((loaded, whole))))),
            Some(Err(StoreError::Damaged { .. })) | None => {
                let why = "the stored snapshot is corrupt or missing".to_owned();
                self.out.report(Input::StoreFailed(StoreFault::Damaged(why)));
            }
            Some(Err(error)) => {
                // An I/O error may be temporary, so retry.
                let why = format!("cannot read the stored snapshot: {error}; retrying");
                self.out.report(Input::StoreFailed(StoreFault::Failed(why)));
                self.state().loaded = Some(loaded);
                self.store.submit_again(Task::OpenSnapshot);
            }
        }
    }

    /// Handles the store's report that it has been opened.
    pub(crate) fn on_loaded(&self, loaded: storage::Loaded) {
        {
            let state = &mut *self.state();
            state.reset();
            // The store reports nothing more about snapshots that were begun before.
            (state.stale, state.stale_ends) = (0, 0);
            state.durable = true;
            if loaded.snapshot.is_some() {
                state.loaded = Some(loaded);
                return self.store.submit(Task::OpenSnapshot);
            }
        }
        report_loaded(loaded, None, self);
    }

    /// Discards all snapshots, because this member's log was discarded.
    pub(crate) fn reset(&self) {
        self.state().reset();
    }

    // --- serving ---------------------------------------------------------------------------

    /// Reads a snapshot chunk for another member. May block on the disk.
    pub(crate) fn chunk(&self, last: LogIndex, number: u64) -> Option<Bytes> {
        let servable = self.state().servable.clone()?;
        match servable {
            Servable::Memory(at, bytes) => {
                let from = usize::try_from(number).ok()?.checked_mul(limits::SNAPSHOT_CHUNK)?;
                let whole = at == last && from < bytes.len();
                whole.then(|| bytes.slice(from..bytes.len().min(from + limits::SNAPSHOT_CHUNK)))
            }
            Servable::Store(reader) if reader.snapshot().last.index == last => {
                reader.chunk(number).ok().flatten()
            }
            Servable::Store(_) => None,
        }
    }
}

impl State {
    /// Submits queued chunks to the store, and finishes the snapshot when all are written.
    fn write(&mut self, store: &Store) {
        if self.staging.is_none() {
            return;
        }
        while self.writing + self.stale < MAX_CHUNKS_IN_FLIGHT
            && let Some(chunk) = self.chunks.pop_front()
        {
            self.writing += 1;
            store.submit(Task::SnapshotChunk(chunk));
        }
        let all = self.writing == 0 && self.chunks.is_empty();
        if all && !self.ended && !matches!(self.staging, Some(Staging::Fetched)) {
            self.ended = true;
            store.submit(Task::FinishSnapshot);
        }
    }

    /// Abandons the snapshot that is being written to the store.
    fn drop_staging(&mut self) {
        self.staging = None;
        self.chunks.clear();
        self.stale += take(&mut self.writing);
        self.stale_ends += usize::from(take(&mut self.ended));
    }

    fn reset(&mut self) {
        self.epoch += 1;
        self.drop_staging();
        (self.servable, self.fetched, self.loaded) = (None, None, None);
    }
}

/// The digest of a snapshot's bytes.
pub(crate) fn digest_of(bytes: &[u8]) -> Digest {
    let mut digest = SnapshotDigest::new();
    digest.update(bytes);
    digest.finish()
}

/// Checks that the fetched bytes have this length and digest.
pub(crate) fn compare(fetched: &[u8], bytes: u64, digest: Digest) -> Result<(), InstallFault> {
    let same = fetched.len() as u64 == bytes && digest_of(fetched) == digest;
    if same { Ok(()) } else { Err(InstallFault::Digest) }
}

/// Returns the bytes of a snapshot after the core's header.
pub(crate) fn machine_part(bytes: &Bytes) -> Result<Bytes, String> {
    let length = head_length(bytes).filter(|length| *length <= bytes.len());
    length
        .map(|length| bytes.slice(length..))
        .ok_or_else(|| "the snapshot's header is missing or truncated".to_owned())
}

fn read_all(reader: &dyn SnapshotReader) -> Result<FullSnapshot, StoreError> {
    let mut bytes = Vec::new();
    let mut number = 0;
    while let Some(chunk) = reader.chunk(number)? {
        bytes.extend_from_slice(&chunk);
        number += 1;
    }
    let digest = digest_of(&bytes);
    Ok(FullSnapshot { snapshot: reader.snapshot().clone(), bytes: bytes.into(), digest })
}

/// Reports that the state machine rejected the stored snapshot. The bytes passed their checksums,
/// so the application is at fault and the store must not be wiped.
pub(crate) fn refused(why: &str, out: &Outbox) {
    let why = format!(
        "the state machine cannot be restored from its snapshot: {why}; the data is unchanged, so run a version of the application that can read it"
    );
    tracing::error!(group = %out.group, %why, "cannot restore the group from disk");
    out.report(Input::StoreFailed(StoreFault::Failed(why)));
}

/// Passes the loaded log and snapshot header to the core.
pub(crate) fn report_loaded(loaded: storage::Loaded, whole: Option<&FullSnapshot>, to: &Snapshots) {
    let snapshot = whole.map(|whole| FrozenHead {
        head: whole.bytes.slice(..head_length(&whole.bytes).unwrap_or(0).min(whole.bytes.len())),
        bytes: whole.bytes.len() as u64,
        digest: whole.digest,
    });
    let storage::Loaded { seat, boot, boots, stored, .. } = loaded;
    if to.store.is_new_copy() {
        to.out.fact(Fact::Copied { group: to.out.group });
    }
    to.out.loaded(Loaded { seat, boot, boots, stored, snapshot }, to.store.saved_commit());
}
