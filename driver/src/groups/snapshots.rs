//! Snapshots of one group: frozen ones on their way into the store, fetched ones, and those that
//! others read.
//!
//! ```text
//!   Freeze ─► executor: an image, quickly ─► background: its bytes ─► memory, or the store ─► Frozen
//!   FetchChunk ─► memory (and the store) ─► Install ─► executor: compare, restore ─► store ─► Installed
//!   start: the store's snapshot ─► executor: restore ─► Loaded
//! ```
//!
//! A member without a store keeps the bytes; one with a store reads them from there. A snapshot
//! that is frozen or fetched is in memory as a whole until the store, or the machine, has it.

use std::{
    collections::VecDeque,
    mem::take,
    sync::{Arc, Mutex, MutexGuard},
};

use bytes::Bytes;
use mosaik_proto::{
    Digest,
    groups::{FrozenHead, Input, InstallFault, Loaded, SnapshotDigest, StoreFault, head_length},
    limits,
    raft::{LogIndex, Position, Snapshot},
};

use super::{
    jobs::{Job, Jobs, Whole, Work},
    outgoing::Outgoing,
    store::Store,
};
use crate::{
    storage::{self, SnapshotReader, StoreError, Task},
    sync::cell::lock,
};

/// Chunks that the store has and did not write yet.
const WRITING: usize = limits::FETCH_WINDOW / limits::SNAPSHOT_CHUNK;

/// The snapshot that others can read.
#[derive(Clone)]
enum Held {
    Memory(LogIndex, Bytes),
    Store(Arc<dyn SnapshotReader>),
}

/// A snapshot on its way into the store.
#[derive(Debug)]
enum Staging {
    Frozen { snapshot: Box<Snapshot>, bytes: u64, digest: Digest },
    Fetched,
    Installing,
}

#[derive(Default)]
struct State {
    /// The number of the present epoch, which rises when work that was begun is of no use any more.
    epoch: u64,
    held: Option<Held>,
    staging: Option<Staging>,
    /// Chunks for the store, behind the [`WRITING`] that it has.
    chunks: VecDeque<Bytes>,
    writing: usize,
    /// Chunks and end marks of an abandoned snapshot that the store still has to take.
    stale: usize,
    stale_ends: usize,
    /// True when the store was told that all chunks are there.
    ended: bool,
    fetched: Option<(Snapshot, Vec<u8>)>,
    /// Contents of the store that the core waits for until the machine is restored.
    loaded: Option<storage::Loaded>,
    durable: bool,
}

/// The snapshots of one group: see the module's documentation.
pub(crate) struct Snapshots {
    state: Mutex<State>,
    pub(super) store: Arc<Store>,
    pub(super) out: Arc<Outgoing>,
    jobs: Arc<Jobs>,
}

impl Snapshots {
    pub(super) fn new(store: Arc<Store>, out: Arc<Outgoing>, jobs: Arc<Jobs>) -> Self {
        Self { state: Mutex::default(), store, out, jobs }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    // --- freezing --------------------------------------------------------------------------

    /// The present epoch. Work that was begun in another one is of no use any more.
    pub(crate) fn epoch(&self) -> u64 {
        self.state().epoch
    }

    /// Takes the bytes of a frozen machine, unless the epoch is over.
    pub(crate) fn frozen(&self, epoch: u64, frozen: Whole) {
        let Whole { snapshot, bytes, digest } = frozen;
        let length = bytes.len() as u64;
        let state = &mut *self.state();
        if state.epoch != epoch {
            return;
        }
        let snapshot = Box::new(snapshot);
        if !state.durable {
            state.held = Some(Held::Memory(snapshot.last.index, bytes));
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

    /// The fetched bytes, to be compared and restored.
    pub(crate) fn fetched(&self, epoch: u64) -> Option<Bytes> {
        let state = &mut *self.state();
        let fetched = state.fetched.take_if(|_| state.epoch == epoch);
        fetched.map(|(_, bytes)| bytes.into())
    }

    /// Notes that the machine can be that of the fetched snapshot. True if it may be at once;
    /// otherwise [`Work::Staged`] says when, or never comes if the history is another one by now.
    pub(crate) fn install(&self, epoch: u64, last: LogIndex, bytes: Bytes) -> bool {
        let state = &mut *self.state();
        if state.epoch != epoch {
            return false;
        }
        if !state.durable {
            state.held = Some(Held::Memory(last, bytes));
            return true;
        }
        state.staging = Some(Staging::Installing);
        state.write(&self.store);
        false
    }

    // --- the store's reports ---------------------------------------------------------------

    /// Notes that the store has written a chunk.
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

    /// Notes that the store has a snapshot, or refuses it.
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
                tracing::warn!(group = %self.out.group, %why, "the store refused a snapshot");
                self.out.report(Input::FreezeFailed(snapshot.last.index));
            }
            (Staging::Fetched, Ok(())) => {} // Nobody said that it ends.
            (Staging::Fetched, Err(why)) => self.out.report(Input::FetchFailed(why)),
            (Staging::Installing, result) => self.jobs.push(Job::Work(Work::Staged(result))),
        }
    }

    /// Has the log begin with the staged snapshot from now on.
    pub(crate) fn compact(&self, last: Position) {
        if self.state().durable {
            self.store.submit(Task::Compact(last));
            self.store.submit(Task::OpenSnapshot);
        }
    }

    /// Notes that the snapshot that the log begins with can be read, or not.
    pub(crate) fn on_opened(&self, opened: Result<Option<Box<dyn SnapshotReader>>, StoreError>) {
        let reader: Option<Arc<dyn SnapshotReader>> = match opened {
            Ok(reader) => reader.map(Arc::from),
            Err(error) => {
                tracing::error!(group = %self.out.group, %error, "the store's snapshot cannot be opened");
                None
            }
        };
        let loaded = {
            let state = &mut *self.state();
            state.held = reader.clone().map(Held::Store);
            state.loaded.take()
        };
        let Some(loaded) = loaded else { return };
        match reader.map(|reader| read_all(&*reader)) {
            Some(Ok(whole)) => self.jobs.push(Job::Work(Work::Restore(Box::new((loaded, whole))))),
            Some(Err(StoreError::Damaged { .. })) | None => {
                let why = "the snapshot that the log begins with is damaged".to_owned();
                self.out.report(Input::StoreFailed(StoreFault::Damaged(why)));
            }
            Some(Err(error)) => {
                // What cannot be read now may be in a moment.
                let why = format!("{error}; the store's snapshot is read again until it can be");
                self.out.report(Input::StoreFailed(StoreFault::Failed(why)));
                self.state().loaded = Some(loaded);
                self.store.submit_again(Task::OpenSnapshot);
            }
        }
    }

    /// Notes that the store was opened.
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

    /// Forgets all snapshots, because the history is another one.
    pub(crate) fn reset(&self) {
        self.state().reset();
    }

    // --- serving ---------------------------------------------------------------------------

    /// A chunk for another member. Blocks for as long as the disk takes.
    pub(crate) fn chunk(&self, last: LogIndex, number: u64) -> Option<Bytes> {
        let held = self.state().held.clone()?;
        match held {
            Held::Memory(at, bytes) => {
                let from = usize::try_from(number).ok()?.checked_mul(limits::SNAPSHOT_CHUNK)?;
                let whole = at == last && from < bytes.len();
                whole.then(|| bytes.slice(from..bytes.len().min(from + limits::SNAPSHOT_CHUNK)))
            }
            Held::Store(reader) if reader.snapshot().last.index == last => {
                reader.chunk(number).ok().flatten()
            }
            Held::Store(_) => None,
        }
    }
}

impl State {
    /// Hands chunks to the store, and the end when all are written.
    fn write(&mut self, store: &Store) {
        if self.staging.is_none() {
            return;
        }
        while self.writing + self.stale < WRITING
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

    /// Gives up the snapshot on its way into the store: another begins, or none.
    fn drop_staging(&mut self) {
        self.staging = None;
        self.chunks.clear();
        self.stale += take(&mut self.writing);
        self.stale_ends += usize::from(take(&mut self.ended));
    }

    fn reset(&mut self) {
        self.epoch += 1;
        self.drop_staging();
        (self.held, self.fetched, self.loaded) = (None, None, None);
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

/// The machine's part of a snapshot.
pub(crate) fn machine_part(bytes: &Bytes) -> Result<Bytes, String> {
    let length = head_length(bytes).filter(|length| *length <= bytes.len());
    length.map(|length| bytes.slice(length..)).ok_or_else(|| "it has no head".to_owned())
}

fn read_all(reader: &dyn SnapshotReader) -> Result<Whole, StoreError> {
    let mut bytes = Vec::new();
    let mut number = 0;
    while let Some(chunk) = reader.chunk(number)? {
        bytes.extend_from_slice(&chunk);
        number += 1;
    }
    let digest = digest_of(&bytes);
    Ok(Whole { snapshot: reader.snapshot().clone(), bytes: bytes.into(), digest })
}

/// Reports that the machine does not take the store's snapshot, whose bytes are what was written:
/// that is a matter of the program, or of another version of it, and no reason to lose the store.
pub(crate) fn refused(why: &str, out: &Outgoing) {
    let why = format!(
        "the state machine cannot be restored from its snapshot: {why}; start a program that can"
    );
    tracing::error!(group = %out.group, %why, "a group cannot go on where it was");
    out.report(Input::StoreFailed(StoreFault::Failed(why)));
}

/// Tells the core what the store holds.
pub(crate) fn report_loaded(loaded: storage::Loaded, whole: Option<&Whole>, to: &Snapshots) {
    let snapshot = whole.map(|whole| FrozenHead {
        head: whole.bytes.slice(..head_length(&whole.bytes).unwrap_or(0).min(whole.bytes.len())),
        bytes: whole.bytes.len() as u64,
        digest: whole.digest,
    });
    let storage::Loaded { seat, boot, boots, stored, .. } = loaded;
    to.out.loaded(Loaded { seat, boot, boots, stored, snapshot }, to.store.saved_commit());
}
