//! The units in which groups are streamed between stores and backup files.

use bytes::Bytes;
use mosaik_proto::{
    ids::GroupId,
    raft::{Kind, LogIndex, Origin, Run, Snapshot, Term},
};
use serde::{Deserialize, Serialize};

use crate::groups::label::{About, Label};

/// A group is its header, the chunks of its snapshot, then its entries. The encoding is part of the
/// backup format.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Item {
    Group(Box<GroupHeader>),
    Chunk(Bytes),
    Run(#[serde(with = "RunFields")] Run),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct GroupHeader {
    /// The name of the group's directory.
    pub(super) id: GroupId,
    /// `None` in stores of the first release.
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

impl Item {
    /// The size of the payload.
    pub(super) fn bytes(&self) -> u64 {
        match self {
            Self::Group(_) => 0,
            Self::Chunk(data) | Self::Run(Run { data, .. }) => data.len() as u64,
        }
    }
}
