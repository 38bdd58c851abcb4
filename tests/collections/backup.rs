//! Backup, restore, offline recovery, and reads after a restart without a quorum.

mod files;
mod hosts;
mod merging;
mod restoring;
mod saving;
