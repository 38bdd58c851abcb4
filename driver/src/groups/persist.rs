//! Connects a group to its storage: log writes, snapshots and the store directory.

pub(crate) mod closed_store;
pub(super) mod command_layouts;
pub(super) mod deletion_copies;
pub(super) mod legacy_id;
pub(super) mod snapshot_chunks;
pub(super) mod snapshots;
mod staging;
pub(super) mod store;
pub(crate) mod store_dir;
pub(super) mod store_reports;
pub(crate) mod stored_groups;
