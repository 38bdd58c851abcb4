//! Topics: one node's part in a stream, a function or a group.

use alloc::{
    string::{String, ToString},
    vec::Vec,
};

use serde::{Deserialize, Serialize};

use super::obstacle::{Cause, Obstacle};
use crate::{
    groups::Status,
    ids::{Digest, PeerId, TypeMark},
};

/// One node's part in a stream, a function or a group. Counts are totals since it was opened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Topic {
    /// The node's part.
    pub role: Role,
    /// The id of the stream, function or group.
    pub id: Digest,
    /// A number that tells several consumers of one stream on this node apart.
    pub instance: u64,
    /// The type of its items, calls or state machine, without modules.
    pub type_name: String,
    /// True if the type names the stream, so that other programs have it under another id (STR-22).
    pub typed: bool,
    /// Items that were produced or taken, calls that were served, or commands that were applied.
    pub count: u64,
    /// Payload bytes of these items.
    pub bytes: u64,
    /// Items that wait to be taken, calls under way, or commands that wait to be applied.
    pub backlog: u64,
    /// Items that were missed or not decoded, or calls that failed.
    pub failed: u64,
    /// The connected peers, at most [`FINDINGS`](crate::limits::FINDINGS).
    pub partners: Vec<Partner>,
    /// The peers that are not connected, and why.
    pub obstacles: Vec<Obstacle>,
    /// The status of a member.
    pub membership: Option<Membership>,
    /// The name that the program declared, if it is known.
    #[serde(default)]
    pub name: Option<String>,
}

/// The parts that a node can have in a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Role {
    /// The node produces a stream.
    Producer,
    /// The node consumes a stream.
    Consumer,
    /// The node serves a function.
    Handler,
    /// The node calls a function.
    Caller,
    /// The node is in a group.
    Member,
    /// The node is in a group that holds a collection.
    Replica,
    /// A role of a later version.
    #[serde(other)]
    Other,
}

/// A connected peer of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Partner {
    /// The peer.
    pub peer: PeerId,
    /// Items that a producer has not sent to it yet, calls under way to it, or entries of the leader's log that it lacks.
    pub lag: u64,
    /// How long a producer has been unable to send to it, or how long it takes to answer a call.
    pub wait_us: u64,
    /// True if the producer takes no more items until this consumer goes on.
    pub holds: bool,
}

/// The status of one member of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Membership {
    /// The [trace](crate::groups::GroupKey::trace) of the group's key, which does not lead to the key.
    pub key: [u8; 11],
    /// The leader, if one is known.
    pub leader: Option<PeerId>,
    /// The term.
    pub term: u64,
    /// The history that the member takes part in.
    pub lineage: Option<String>,
    /// The voters in force.
    pub voters: Vec<PeerId>,
    /// Commands in the log that are not on disk yet; `None` for a member that keeps its log in memory.
    pub unsynced: Option<u64>,
    /// The size of the store, if it is in the node's data directory.
    pub disk_bytes: Option<u64>,
    /// Why the group does not work here, and what helps.
    pub blocked: Option<(Cause, String)>,
}

impl Topic {
    /// A topic without counts or peers. `path` is its type as `core::any::type_name` gives it.
    #[must_use]
    pub fn new(role: Role, id: Digest, path: &str) -> Self {
        Self {
            role,
            id,
            instance: 0,
            type_name: TypeMark::name_of(path),
            typed: matches!(role, Role::Producer | Role::Consumer) && id == Digest::from(path),
            count: 0,
            bytes: 0,
            backlog: 0,
            failed: 0,
            partners: Vec::new(),
            obstacles: Vec::new(),
            membership: None,
            name: None,
        }
    }
}

impl Partner {
    /// A peer that nothing waits for.
    pub(crate) const fn new(peer: PeerId) -> Self {
        Self { peer, lag: 0, wait_us: 0, holds: false }
    }
}

impl Membership {
    /// The part of a status that is reported. `durable` is true if the member has a store.
    #[must_use]
    pub fn new(status: &Status, key: [u8; 11], durable: bool) -> Self {
        Self {
            key,
            leader: status.leader,
            term: status.term.0,
            lineage: status.lineage.map(|lineage| lineage.to_string()),
            voters: status.voters.iter().map(|voter| voter.seat.peer).collect(),
            unsynced: durable.then(|| status.log.index().0.saturating_sub(status.durable.0)),
            disk_bytes: None,
            blocked: status.blocked.as_ref().map(|why| (Cause::of_blocked(why), why.to_string())),
        }
    }
}
