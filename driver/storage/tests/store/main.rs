//! Tests stores against a reference model, on a simulated disk with fault injection.
#![expect(clippy::unwrap_used, reason = "also in the helpers of tests")]

mod backups;
mod corruption;
mod crashes;
mod deleted_files;
mod files;
mod log_reads;
mod model;
#[cfg(target_os = "linux")]
mod page_cache;
mod random_steps;
mod repairs;
mod sim_disk;
mod snapshots;
mod space;
mod threads;
mod transient_faults;
