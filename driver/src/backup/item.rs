//! The units in which groups are streamed between stores and backup files.

use bytes::Bytes;
use mosaik_proto::{
    ids::GroupId,
    raft::{Kind, LogIndex, Origin, Run, Snapshot, Term},
};
use serde::{Deserialize, Serialize};

use crate::data_dir::{
    eventual_log,
    schema::Record,
    store_label::{About, Label},
};

/// One unit of a backup. A group consists of its header, its snapshot's chunks, then its log
/// entries. The encoding is part of the backup format.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Item {
    Group(Box<GroupHeader>),
    Chunk(Bytes),
    Run(#[serde(with = "RunFields")] Run),
    /// The types of a collection or of commands, directly after its header, if its store has a record of them.
    Types(Record),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct GroupHeader {
    /// The name of the group's directory.
    pub(super) id: GroupId,
    /// The store's label; `None` for an unlabelled store, which is named after a legacy id.
    pub(super) label: Option<Label>,
    pub(super) about: About,
    pub(super) base: Snapshot,
    pub(super) term: Term,
    pub(super) committed: LogIndex,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Run")]
struct RunFields {
    term: Term,
    first: LogIndex,
    count: u32,
    kind: Kind,
    origin: Origin,
    data: Bytes,
}

impl GroupHeader {
    /// Returns true for the store of an eventual collection, which belongs to no cluster.
    pub(super) fn is_eventual(&self) -> bool {
        self.base.lineage == eventual_log::LINEAGE
    }
}

impl Item {
    /// The size of the payload.
    pub(super) fn bytes(&self) -> u64 {
        match self {
            Self::Group(_) | Self::Types(_) => 0,
            Self::Chunk(data) | Self::Run(Run { data, .. }) => data.len() as u64,
        }
    }
}
