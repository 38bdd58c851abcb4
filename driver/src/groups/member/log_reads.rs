//! Reads the log for the core, which keeps only a tail of it in memory (GRP-102).

use std::sync::Arc;

use mosaik_proto::{groups::StorageInput, limits, raft::LogIndex};

use super::LocalMember;
use crate::{
    groups::persist::store_reports::fault_of,
    storage::{LogStore, StoreError},
};

impl LocalMember {
    /// Leaves the log on disk, if the store can read it back.
    pub(super) fn leave_log_on_disk(&self, store: &mut dyn LogStore) {
        // Simulators shrink both tails together.
        let tail =
            self.config.log_tail.saturating_mul(limits::LOG_MEMORY_BYTES / limits::LOG_TAIL_BYTES);
        if let Some(reader) = store.log_reader(tail) {
            self.store.set_log_reader(reader);
        }
    }

    /// Reads entries on a blocking thread, and passes them to the core.
    pub(crate) fn read_log(&self, read: u64, from: LogIndex, to: LogIndex, bytes: u64) {
        let (reader, out) = (self.store.log_reader(), Arc::clone(&self.out));
        let store = Arc::clone(&self.store);
        self.background.run(move || {
            let runs = reader.ok_or(StoreError::Poisoned).and_then(|it| it.read(from, to, bytes));
            let result = runs.inspect_err(|_| store.suspect()).map_err(|error| fault_of(&error));
            out.report(StorageInput::LogRead { read, result });
        });
    }
}
