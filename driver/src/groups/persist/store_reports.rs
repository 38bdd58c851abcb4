//! Routes reports from a group's store thread to the core or to the snapshot manager.

use std::sync::Arc;

use mosaik_proto::groups::{Input, LimitsInput, StorageInput, StoreFault};
use mosaik_storage::internal::Request;

use super::snapshots::Snapshots;
use crate::{
    repair::{OpenStore, Rewritten},
    storage::{LogStore, Report, StoreError},
    telemetry::id_names::title,
};

/// Opens a store on a blocking thread, and subscribes to its reports. `observe` sees each first.
pub(crate) fn open(
    store: Box<dyn LogStore>,
    snapshots: &Arc<Snapshots>,
    observe: impl Fn(&Report) + Send + 'static,
) {
    snapshots.set_reads_staged(store.can_open_staged_snapshot());
    let out = Arc::clone(&snapshots.out);
    snapshots.store.space.subscribe(move |bytes| out.report(LimitsInput::Room { bytes }));
    let weak = Arc::downgrade(snapshots);
    let report = move |report| {
        if let Some(snapshots) = weak.upgrade() {
            observe(&report);
            route_report(report, &snapshots);
        }
    };
    snapshots.store.start(store, report);
}

/// Handles one report. Called sequentially on the store's thread.
fn route_report(report: Report, snapshots: &Arc<Snapshots>) {
    let Snapshots { store, out, .. } = &**snapshots;
    match report {
        // This write belongs to the log that is being discarded.
        Report::Persisted(_) if store.is_wiping() => {}
        // Write step 9. Only the loop may call the core, so the ticket goes through the group's
        // outbox. Raft counts it once all earlier tickets have arrived (RAFT-06). A follower then
        // acknowledges the entries. Next: `RaftCore::advance` on the leader.
        Report::Persisted(ticket) => {
            out.report(Input::Persisted(ticket));
            store.persisted();
        }
        Report::Loaded(Ok(loaded)) => {
            store.opened(&loaded);
            if let Some(registration) = &store.registration {
                registration.on_loaded(Arc::<Snapshots>::downgrade(snapshots));
            }
            if let Some(reader) = store.log_reader() {
                let (tail, weights) = (reader.tail(), reader.take_weights());
                out.report(StorageInput::LogOnDisk { tail, weights });
            }
            if store.is_boot_pending() {
                out.report(StorageInput::BootPending);
            }
            snapshots.on_loaded(*loaded);
        }
        Report::Failed(StoreError::Damaged { .. }) => store.suspect(),
        Report::Loaded(Err(error)) | Report::Failed(error) => {
            tracing::error!(group = %title(&out.group), %error, "the group's storage failed");
            out.report(Input::StoreFailed(fault_of(&error)));
            if matches!(error, StoreError::Misplaced(_) | StoreError::Incompatible(_)) {
                store.suspect();
            }
        }
        // A failed write needs no report, because the core already knows that the store is corrupt.
        Report::PersistFailed { .. } => {}
        Report::Compacted(Ok(last)) => store.end_compaction(Some(last)),
        Report::ChunkWritten => snapshots.on_chunk_written(),
        // The request that follows a finished snapshot continues with it.
        Report::Staged(Ok(())) => {}
        Report::Staged(Err(error)) => snapshots.on_staging_failed(&error),
        Report::Compacted(Err(error)) => {
            store.end_compaction(None);
            tracing::warn!(group = %title(&out.group), %error, "log compaction failed; it is retried at the next snapshot");
        }
        Report::Opened(opened) => snapshots.on_opened(opened),
    }
    // The store has made progress, so its queue may have room again.
    store.flush_backlog();
}

impl OpenStore for Snapshots {
    fn is_open(&self) -> bool {
        self.store.is_running()
    }

    fn submit(&self, request: Request) {
        self.store.submit(request);
    }

    fn rewrite(&self, done: Rewritten) {
        self.store.await_rewrite(done);
        self.out.report(StorageInput::Repair);
    }
}

/// Converts a store's error to the fault that the core handles.
pub(crate) fn fault_of(error: &StoreError) -> StoreFault {
    match error {
        StoreError::Damaged { .. } => StoreFault::Damaged(error.to_string()),
        _ => StoreFault::Failed(error.to_string()),
    }
}
