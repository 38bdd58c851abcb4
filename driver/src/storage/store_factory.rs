//! A hook that lets simulators replace the default storage of groups.

use std::fmt;

use mosaik_proto::ids::GroupId;

use super::{LogStore, disk::Disk};

/// Provides log storage for groups that do not configure their own, in place of a data directory.
/// Simulators implement it so that group state survives simulated crashes.
pub trait Stores: fmt::Debug + Send + Sync {
    /// Opens the log store of a group. It must be the same store after every restart.
    fn store(&self, group: &GroupId) -> Box<dyn LogStore>;

    /// Opens the directory for the tombstones of deleted groups. Without one they are kept in memory.
    fn tombstones(&self) -> Option<Box<dyn Disk>> {
        None
    }

    /// Returns the log size that triggers a snapshot and the size retained after one, in bytes.
    fn log_bytes(&self) -> (u64, u64);
}
