//! Reports of a group's store, for the core or the snapshots.

use std::sync::Arc;

use mosaik_proto::groups::{Input, StoreFault};

use super::snapshots::Snapshots;
use crate::storage::{LogStore, Report, StoreError};

/// Opens a store in the background.
pub(super) fn open(store: Box<dyn LogStore>, snapshots: &Arc<Snapshots>) {
    let weak = Arc::downgrade(snapshots);
    let report = move |report| {
        if let Some(snapshots) = weak.upgrade() {
            pass_on(report, &snapshots);
        }
    };
    snapshots.store.start(store, report);
}

/// Passes a report on. Called in the background, one report after the other.
fn pass_on(report: Report, snapshots: &Snapshots) {
    let Snapshots { store, out, .. } = snapshots;
    match report {
        Report::Persisted(_) if store.is_wiping() => {}
        Report::Persisted(ticket) => {
            out.report(Input::Persisted(ticket));
            store.persisted();
        }
        Report::Loaded(Ok(loaded)) => {
            store.opened(&loaded);
            snapshots.on_loaded(*loaded);
        }
        Report::Loaded(Err(error)) | Report::Failed(error) => {
            let fault = match error {
                StoreError::Damaged { .. } => StoreFault::Damaged(error.to_string()),
                _ => StoreFault::Failed(error.to_string()),
            };
            tracing::error!(group = %out.group, %error, "the store does not work");
            out.report(Input::StoreFailed(fault));
        }
        // The core was told before that the store is damaged, so the answers to its writes say
        // nothing new.
        Report::PersistFailed { .. } | Report::Compacted(Ok(_)) => {}
        Report::ChunkWritten => snapshots.on_chunk_written(),
        Report::Staged(staged) => snapshots.on_staged(staged),
        Report::Compacted(Err(error)) => {
            tracing::warn!(group = %out.group, %error, "the log was not compacted; the next snapshot does it");
        }
        Report::Opened(opened) => snapshots.on_opened(opened),
    }
    store.hand_over();
}
