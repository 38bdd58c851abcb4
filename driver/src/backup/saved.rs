//! What a running node reports about its backup.

use mosaik_proto::{PeerId, ids::GroupId};

use super::manifest::Manifest;

/// The result of [`Network::backup`](crate::Network::backup).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Saved {
    /// The contents of the backup.
    pub manifest: Manifest,
    /// Groups in the backup that may lack acknowledged writes, because no quorum answered in time, they
    /// are in a split brain, only other nodes have their data, or the node does not have these files open.
    pub unconfirmed: Vec<GroupId>,
    /// Empty groups that wait for their founders or other nodes, as during the deployment that adds
    /// them. No node is known to have data of them, but an unreachable one may.
    pub forming: Vec<GroupId>,
    /// Groups of this node that are not in the backup, because they are kept in memory or outside the data directory.
    pub skipped: Vec<GroupId>,
    /// Other nodes, with or without a data directory, that have groups or eventual collections, open
    /// or closed, which this node does not have, so that the backup lacks them. Open them here, or
    /// back up such a node too.
    pub elsewhere: Vec<PeerId>,
}
