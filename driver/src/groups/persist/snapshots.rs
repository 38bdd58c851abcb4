//! Manages a group's snapshots: stores new ones, fetches them from other members and serves them.
//!
//! ```text
//!   take:    executor (Image) ─► blocking thread (chunks) ─► store ─► SnapshotTaken
//!   fetch:   chunks ─► store ─► verify ─► executor (restore) ─► Installed
//!   startup: store ─► executor (restore) ─► Loaded
//! ```
//!
//! A durable member holds a few chunks at a time (GRP-104, GRP-105). An in-memory member keeps all
//! chunks instead of storing them. No thread waits for another: serializing pauses while the store
//! is behind, and the store's reports resume it.

use std::{
    mem::replace,
    sync::{Arc, Mutex, MutexGuard},
};

use bytes::Bytes;
use mosaik_proto::{
    Digest,
    groups::{Input, InstallFault, Loaded, SnapshotHead, StorageInput, StoreFault},
    raft::{LogIndex, Position, Snapshot},
};
use mosaik_storage::internal::Request;

use super::{
    snapshot_chunks::{Checksum, ChunkList, Chunker},
    staging::Staging,
    store::Store,
};
use crate::{
    groups::{
        apply::{
            jobs::{Job, Jobs, Source, Work},
            panics::guarded,
            snapshot_stream::Undecoded,
        },
        member::outbox::Outbox,
    },
    storage::{self, SnapshotReader, StoreError, Task},
    sync::watch::lock,
    telemetry::id_names::title,
};

/// The snapshots of one group.
pub(crate) struct Snapshots {
    state: Mutex<State>,
    pub(crate) store: Arc<Store>,
    pub(crate) out: Arc<Outbox>,
    jobs: Arc<Jobs>,
}

struct State {
    /// A counter that is incremented to invalidate snapshot work in progress.
    epoch: u64,
    phase: Phase,
    staging: Staging,
    /// The snapshot that this member serves to others.
    servable: Option<Reader>,
    /// The newest snapshot, which the core offers before the store has made it the base of the log.
    staged: Option<Reader>,
    /// The loaded log, which is passed to the core only after the state machine is restored.
    loaded: Option<storage::Loaded>,
    durable: bool,
    /// True if a fetched snapshot can be read back from the store.
    reads_staged: bool,
}

type Reader = Arc<dyn SnapshotReader>;
type Opened = Result<Option<Box<dyn SnapshotReader>>, StoreError>;

/// The origin and progress of the snapshot that is being stored.
enum Phase {
    Idle,
    /// A snapshot is being serialized. The chunker is here while it waits for the store.
    Taking(Box<Snapshot>, Option<Chunker>),
    /// The store is finishing a snapshot that was taken.
    Taken {
        snapshot: Box<Snapshot>,
        bytes: u64,
        digest: Digest,
    },
    /// Chunks are arriving. They are copied if the store cannot return them.
    Fetching {
        last: LogIndex,
        checksum: Checksum,
        copy: Option<Box<ChunkList>>,
    },
    /// The store is finishing a snapshot that was fetched and verified.
    Fetched {
        last: LogIndex,
        digest: Digest,
        copy: Option<Box<ChunkList>>,
    },
    /// The executor is restoring the state machine from the fetched snapshot.
    Restoring,
}

impl Snapshots {
    pub(crate) fn new(store: Arc<Store>, out: Arc<Outbox>, jobs: Arc<Jobs>) -> Self {
        let state = State {
            epoch: 0,
            phase: Phase::Idle,
            staging: Staging::new(Arc::clone(&store)),
            servable: None,
            staged: None,
            loaded: None,
            durable: false,
            reads_staged: false,
        };
        Self { state: Mutex::new(state), store, out, jobs }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Records whether the store can open a staged snapshot.
    pub(super) fn set_reads_staged(&self, reads_staged: bool) {
        self.state().reads_staged = reads_staged;
    }

    /// Returns the current epoch. The results of work started in an earlier epoch are discarded.
    pub(crate) fn epoch(&self) -> u64 {
        self.state().epoch
    }

    // --- taking a snapshot -----------------------------------------------------------------

    /// Serializes and stores a snapshot in the background, unless the epoch has changed.
    pub(crate) fn take(self: &Arc<Self>, epoch: u64, snapshot: Snapshot, chunker: Chunker) {
        let state = &mut *self.state();
        if state.epoch != epoch {
            return self.drop_later(chunker);
        }
        if !state.durable {
            let this = Arc::clone(self);
            return self.store.background.run(move || this.keep(epoch, snapshot, chunker));
        }
        self.abandon(state);
        state.staging.begin(snapshot.clone());
        state.phase = Phase::Taking(Box::new(snapshot), None);
        self.resume(state.staging.attempt(), chunker);
    }

    /// Serializes a snapshot into memory.
    fn keep(&self, epoch: u64, snapshot: Snapshot, mut chunker: Chunker) {
        let mut staged = self.store.space.stage_in_memory();
        let count = |chunk: &Result<Bytes, String>| {
            if let Some((staged, chunk)) = staged.as_mut().zip(chunk.as_ref().ok()) {
                staged.add(chunk.len() as u64);
            }
        };
        let chunks =
            std::iter::from_fn(|| chunker.next_chunk().transpose()).inspect(count).collect();
        let chunks = match chunks {
            Ok(chunks) => chunks,
            Err(why) => return self.snapshot_failed(snapshot.last.index, &why),
        };
        let (bytes, digest) = chunker.checksum.finish();
        let state = &mut *self.state();
        if state.epoch == epoch {
            self.serve(state, Some(Arc::new(ChunkList { snapshot: snapshot.clone(), chunks })));
            self.out.report(Input::SnapshotTaken { snapshot: Box::new(snapshot), bytes, digest });
        }
    }

    fn resume(self: &Arc<Self>, attempt: u64, chunker: Chunker) {
        let this = Arc::clone(self);
        self.store.background.run(move || this.serialize(attempt, chunker));
    }

    /// Passes chunks to the store until it has enough to write, or the snapshot ends.
    fn serialize(self: &Arc<Self>, attempt: u64, mut chunker: Chunker) {
        loop {
            let chunk = chunker.next_chunk();
            let state = &mut *self.state();
            let current = state.staging.attempt() == attempt;
            let (Phase::Taking(snapshot, waiting), true) = (&mut state.phase, current) else {
                return self.drop_later(chunker);
            };
            match chunk {
                Ok(Some(chunk)) => {
                    state.staging.write(chunk);
                    if state.staging.is_full() {
                        *waiting = Some(chunker);
                        return;
                    }
                }
                Ok(None) => {
                    let (bytes, digest) = chunker.checksum.finish();
                    state.phase = Phase::Taken { snapshot: snapshot.clone(), bytes, digest };
                    return self.finish(state);
                }
                Err(why) => {
                    let last = snapshot.last.index;
                    self.abandon(state);
                    self.drop_later(chunker);
                    return self.snapshot_failed(last, &why);
                }
            }
        }
    }

    /// Reports that the snapshot up to `last` was not taken.
    pub(crate) fn snapshot_failed(&self, last: LogIndex, why: &str) {
        tracing::warn!(group = %title(&self.out.group), %why, "failed to take a snapshot; the log is not compacted");
        self.out.report(Input::SnapshotFailed(last));
    }

    // --- fetching --------------------------------------------------------------------------

    pub(crate) fn fetch_begin(self: &Arc<Self>, snapshot: Snapshot) {
        let state = &mut *self.state();
        state.epoch += 1;
        self.abandon(state);
        if state.durable {
            state.staging.begin(snapshot.clone());
        }
        let last = snapshot.last.index;
        let copy =
            (!state.reads_staged).then(|| Box::new(ChunkList { snapshot, chunks: Vec::new() }));
        state.phase = Phase::Fetching { last, checksum: Checksum::default(), copy };
    }

    pub(crate) fn fetch_chunk(&self, chunk: Bytes) {
        let state = &mut *self.state();
        let Phase::Fetching { checksum, copy, .. } = &mut state.phase else { return };
        checksum.add(&chunk);
        if let Some(copy) = copy {
            // The chunk may be a slice of a larger receive buffer.
            copy.chunks.push(Bytes::copy_from_slice(&chunk));
        }
        if state.durable {
            state.staging.write(chunk);
        } else {
            self.out.report(Input::ChunkKept);
        }
    }

    pub(crate) fn fetch_cancel(self: &Arc<Self>) {
        let state = &mut *self.state();
        if matches!(state.phase, Phase::Fetching { .. } | Phase::Fetched { .. } | Phase::Restoring)
        {
            state.epoch += 1;
            self.abandon(state);
        }
    }

    /// GRP-42: verifies the fetched snapshot, and has the state machine restored once it is stored.
    pub(crate) fn install(self: &Arc<Self>, last: LogIndex, bytes: u64, digest: Digest) {
        let state = &mut *self.state();
        let why = match &mut state.phase {
            Phase::Fetching { last: fetched, checksum, copy } if *fetched == last => {
                if checksum.finish() == (bytes, digest) {
                    state.phase = Phase::Fetched { last, digest, copy: copy.take() };
                    return self.finish(state);
                }
                InstallFault::Digest
            }
            _ => InstallFault::Refused("the snapshot download was cancelled".into()),
        };
        self.out.report(Input::InstallFailed { last, why });
    }

    /// Accepts the snapshot from which a state machine was restored. Returns false if the fetch was
    /// cancelled meanwhile.
    pub(crate) fn accept(&self, source: Source) -> bool {
        let state = &mut *self.state();
        if state.epoch != source.epoch {
            return false;
        }
        state.phase = Phase::Idle;
        if state.durable {
            state.staged = Some(source.reader);
        } else {
            self.serve(state, Some(source.reader));
        }
        true
    }

    // --- staging ---------------------------------------------------------------------------

    /// Continues once the snapshot, which has all its chunks, is durable.
    fn finish(self: &Arc<Self>, state: &mut State) {
        if !state.durable {
            return self.on_finished(state, Ok(None));
        }
        let (this, attempt) = (Arc::downgrade(self), state.staging.attempt());
        state.staging.finish(Request::OpenStaged(Box::new(move |opened| {
            let Some(this) = this.upgrade() else { return };
            let state = &mut *this.state();
            if state.staging.attempt() == attempt {
                this.on_finished(state, opened);
            }
        })));
    }

    fn on_finished(&self, state: &mut State, opened: Opened) {
        let opened = opened.map(|reader| reader.map(Reader::from));
        match replace(&mut state.phase, Phase::Idle) {
            Phase::Taken { snapshot, bytes, digest } => {
                state.staged = opened.ok().flatten();
                self.out.report(Input::SnapshotTaken { snapshot, bytes, digest });
            }
            Phase::Fetched { last, digest, copy } => {
                state.phase = Phase::Restoring;
                let copy = copy.map(|copy| Arc::new(*copy) as Reader);
                let why = match copy.map_or(opened, |copy| Ok(Some(copy))) {
                    Ok(Some(reader)) => {
                        let source = Source { epoch: state.epoch, reader };
                        return self.jobs.push(Job::Work(Work::Install { source, digest }));
                    }
                    Ok(None) => "the store has lost the snapshot that it staged".to_owned(),
                    Err(error) => error.to_string(),
                };
                self.out.report(Input::InstallFailed { last, why: InstallFault::Refused(why) });
            }
            // The store has reported that the snapshot failed.
            other => state.phase = other,
        }
    }

    /// STORE-46: drops the snapshot in progress, and its file.
    fn abandon(self: &Arc<Self>, state: &mut State) {
        state.staged = None;
        let phase = replace(&mut state.phase, Phase::Idle);
        if matches!(phase, Phase::Idle) {
            return;
        }
        self.drop_later(phase);
        if state.durable {
            let this = Arc::downgrade(self);
            state.staging.discard(move |attempt| {
                if let Some(this) = this.upgrade() {
                    this.state().staging.on_discarded(attempt);
                }
            });
        }
    }

    /// Drops a value on a blocking thread, because freeing a large state or a deleted file is slow.
    fn drop_later(&self, value: impl Send + 'static) {
        self.store.background.run(move || {
            // The application's `drop` may panic.
            let _ = guarded(|| drop(value));
        });
    }

    // --- the store's reports ---------------------------------------------------------------

    /// Handles the store's report that it has written a chunk.
    pub(crate) fn on_chunk_written(self: &Arc<Self>) {
        let state = &mut *self.state();
        if !state.staging.is_current() {
            return;
        }
        state.staging.on_written();
        match &mut state.phase {
            Phase::Taking(_, waiting) => {
                if let Some(chunker) = waiting.take_if(|_| state.staging.is_low()) {
                    self.resume(state.staging.attempt(), chunker);
                }
            }
            Phase::Fetching { .. } | Phase::Fetched { .. } => self.out.report(Input::ChunkKept),
            Phase::Idle | Phase::Taken { .. } | Phase::Restoring => {}
        }
    }

    /// Handles the store's report that a snapshot has failed.
    pub(crate) fn on_staging_failed(self: &Arc<Self>, error: &StoreError) {
        let state = &mut *self.state();
        if !state.staging.is_current() {
            return;
        }
        let why = error.to_string();
        match &state.phase {
            Phase::Taking(snapshot, _) | Phase::Taken { snapshot, .. } => {
                tracing::warn!(group = %title(&self.out.group), %why, "failed to write a snapshot; the log is not compacted");
                self.out.report(Input::SnapshotFailed(snapshot.last.index));
            }
            Phase::Fetching { .. } => self.out.report(Input::FetchFailed(why)),
            &Phase::Fetched { last, .. } => {
                self.out.report(Input::InstallFailed { last, why: InstallFault::Refused(why) });
            }
            Phase::Idle | Phase::Restoring => return,
        }
        self.abandon(state);
    }

    /// Compacts the log up to the staged snapshot, which is then served to other members.
    pub(crate) fn compact(&self, last: Position) {
        if self.state().durable {
            self.store.submit(Task::Compact(last));
            self.store.submit(Task::OpenSnapshot);
        }
    }

    /// Handles the result of opening the stored snapshot. At startup, this schedules the restore.
    pub(crate) fn on_opened(&self, opened: Opened) {
        let reader = opened.unwrap_or_else(|error| {
            tracing::error!(group = %title(&self.out.group), %error, "cannot open the stored snapshot");
            None
        });
        let reader = reader.map(Reader::from);
        let state = &mut *self.state();
        state.staged = None;
        self.serve(state, reader.clone());
        match (state.loaded.take(), reader) {
            (None, _) => {}
            (Some(loaded), Some(reader)) => {
                let source = Source { epoch: state.epoch, reader };
                self.jobs.push(Job::Work(Work::Restore { source, loaded: Box::new(loaded) }));
            }
            (Some(_), None) => self.report_damaged(),
        }
    }

    /// Handles the store's report that it has been opened.
    pub(crate) fn on_loaded(self: &Arc<Self>, loaded: storage::Loaded) {
        self.reset();
        {
            let state = &mut *self.state();
            state.staging.on_loaded();
            state.durable = true;
            if loaded.snapshot.is_some() {
                state.loaded = Some(loaded);
                return self.store.submit(Task::OpenSnapshot);
            }
        }
        self.report_loaded(loaded, None);
    }

    /// Discards all snapshots, because this member's log was discarded.
    pub(crate) fn reset(self: &Arc<Self>) {
        let state = &mut *self.state();
        state.epoch += 1;
        state.loaded = None;
        self.abandon(state);
        self.serve(state, None);
    }

    // --- startup ---------------------------------------------------------------------------

    /// Passes the loaded log and the header of its snapshot to the core.
    pub(crate) fn report_loaded(&self, loaded: storage::Loaded, snapshot: Option<SnapshotHead>) {
        let storage::Loaded { storage_id, boot, boots, stored, .. } = loaded;
        if self.store.is_new_copy() {
            self.out.report(StorageInput::Copied);
        }
        self.out.loaded(
            Loaded { storage_id, boot, boots, stored, snapshot },
            self.store.saved_commit(),
        );
    }

    /// Reports that the state machine was not restored from the stored snapshot.
    pub(crate) fn restore_failed(&self, epoch: u64, loaded: storage::Loaded, why: &Undecoded) {
        let why = match why {
            Undecoded::Store(StoreError::Damaged { .. }) => return self.report_damaged(),
            // An I/O error may be temporary.
            Undecoded::Store(_) => {
                let state = &mut *self.state();
                if state.epoch == epoch {
                    self.out
                        .report(Input::StoreFailed(StoreFault::Failed(format!("{why}; retrying"))));
                    state.loaded = Some(loaded);
                    self.store.submit_again(Task::OpenSnapshot);
                }
                return;
            }
            // The bytes passed their checksums, so the store must not be wiped.
            Undecoded::Refused(why) => format!(
                "the state machine cannot be restored from its snapshot: {why}; the data is unchanged, so run a version of the application that can read it"
            ),
        };
        tracing::error!(group = %title(&self.out.group), %why, "cannot restore the group from disk");
        self.out.report(Input::StoreFailed(StoreFault::Failed(why)));
    }

    fn report_damaged(&self) {
        let why = "the stored snapshot is corrupt or missing".to_owned();
        self.out.report(Input::StoreFailed(StoreFault::Damaged(why)));
    }

    // --- serving ---------------------------------------------------------------------------

    fn serve(&self, state: &mut State, reader: Option<Reader>) {
        if let Some(old) = replace(&mut state.servable, reader) {
            self.drop_later(old);
        }
    }

    /// Reads a snapshot chunk for another member. May block on the disk.
    pub(crate) fn chunk(&self, last: LogIndex, number: u64) -> Option<Bytes> {
        let reader = {
            let state = self.state();
            let mut readers = state.staged.iter().chain(&state.servable);
            Arc::clone(readers.find(|reader| reader.snapshot().last.index == last)?)
        };
        reader.chunk(number).inspect_err(|_| self.store.suspect()).ok().flatten()
    }
}
