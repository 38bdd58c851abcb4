//! Feeds one snapshot at a time to a group's store, and knows which reports are about that one.

use std::{collections::VecDeque, mem::take, sync::Arc};

use bytes::Bytes;
use mosaik_proto::{limits, raft::Snapshot};
use mosaik_storage::internal::Request;

use super::store::Store;
use crate::storage::Task;

/// The maximum number of chunks of a new snapshot that wait to be written. The core bounds those of
/// a fetched one.
const MAX_CHUNKS_IN_FLIGHT: usize = limits::FETCH_WINDOW / limits::SNAPSHOT_CHUNK;

/// The requests that write a snapshot to the store.
pub(super) struct Staging {
    store: Arc<Store>,
    /// The number of the current snapshot.
    attempt: u64,
    /// The attempt whose snapshot the store has yet to discard. Until then, the store's reports are
    /// about abandoned snapshots.
    discarding: Option<u64>,
    /// Requests that wait for that, so that abandoned chunks do not pile up before a slow disk.
    held: VecDeque<Request>,
    /// The chunks that the store has not reported as written.
    in_flight: usize,
}

impl Staging {
    pub(super) const fn new(store: Arc<Store>) -> Self {
        Self { store, attempt: 0, discarding: None, held: VecDeque::new(), in_flight: 0 }
    }

    pub(super) const fn attempt(&self) -> u64 {
        self.attempt
    }

    /// Returns true if the store's reports are about the current snapshot.
    pub(super) const fn is_current(&self) -> bool {
        self.discarding.is_none()
    }

    pub(super) const fn is_full(&self) -> bool {
        self.in_flight >= MAX_CHUNKS_IN_FLIGHT
    }

    /// Returns true if enough chunks are written that it pays to wake a thread for more.
    pub(super) const fn is_low(&self) -> bool {
        self.in_flight <= MAX_CHUNKS_IN_FLIGHT / 2
    }

    pub(super) fn begin(&mut self, snapshot: Snapshot) {
        self.forget();
        self.submit(Task::BeginSnapshot(snapshot).into());
    }

    pub(super) fn write(&mut self, chunk: Bytes) {
        self.in_flight += 1;
        self.submit(Task::SnapshotChunk(chunk).into());
    }

    /// Finishes the snapshot, and then runs `open`.
    pub(super) fn finish(&mut self, open: Request) {
        self.submit(Task::FinishSnapshot.into());
        self.submit(open);
    }

    /// Abandons the snapshot. `discarded` must lead to [`on_discarded`](Self::on_discarded).
    pub(super) fn discard(&mut self, discarded: impl FnOnce(u64) + Send + 'static) {
        let attempt = self.attempt;
        self.forget();
        // Otherwise the store has not heard of this snapshot.
        if self.discarding.is_none() {
            self.discarding = Some(attempt);
            self.store.submit(Request::DiscardSnapshot(Box::new(move || discarded(attempt))));
        }
    }

    pub(super) fn on_written(&mut self) {
        self.in_flight = self.in_flight.saturating_sub(1);
    }

    pub(super) fn on_discarded(&mut self, attempt: u64) {
        if self.discarding.take_if(|discarding| *discarding == attempt).is_some() {
            take(&mut self.held).into_iter().for_each(|request| self.store.submit(request));
        }
    }

    /// Handles a store that starts again. A wipe drops the requests that wait before it.
    pub(super) fn on_loaded(&mut self) {
        self.forget();
        self.discarding = None;
    }

    fn forget(&mut self) {
        self.attempt += 1;
        self.in_flight = 0;
        self.held.clear();
    }

    fn submit(&mut self, request: Request) {
        if self.is_current() {
            self.store.submit(request);
        } else {
            self.held.push_back(request);
        }
    }
}
