//! Backup, restore, offline recovery, and reads after a restart without a quorum.

mod cluster_merge;
mod files;
mod housekeeping;
mod resets;
mod restoring;
mod saving;
mod simulated;
mod single_group;
mod stored_data;
mod test_hosts;
