//! Backup, restore, offline recovery, and reads after a restart without a quorum.

mod cluster_merge;
mod files;
mod restoring;
mod saving;
mod stored_data;
mod test_hosts;
