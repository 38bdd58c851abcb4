//! The status report of one stream, function or group (a *topic*) on one node.

use alloc::{
    format,
    string::{String, ToString},
    vec::Vec,
};

use serde::{Deserialize, Serialize};

use super::obstacle::{Cause, Obstacle};
use crate::{
    groups::{Blocked, GroupKey, Status},
    ids::{Digest, PeerId, TypeMark},
    raft::Lineage,
};

/// The status of one stream, function or group on one node. Counters are totals since it was
/// opened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Topic {
    /// The node's role, such as producer or consumer.
    pub role: Role,
    /// The id of the stream, function or group.
    pub id: Digest,
    /// Distinguishes several consumers of the same stream on this node.
    pub instance: u64,
    /// The name of the item, call or state machine type, without modules.
    pub type_name: String,
    /// True if the stream id derives from the type's path, and so differs in other programs
    /// (STR-22).
    pub typed: bool,
    /// The number of items produced or consumed, calls served, or commands applied.
    pub count: u64,
    /// The total payload bytes of the counted items.
    pub bytes: u64,
    /// The number of queued items, calls in progress, or commands waiting to be applied.
    pub backlog: u64,
    /// The number of missed or undecodable items, or of failed calls.
    pub failed: u64,
    /// The connected peers, at most [`FINDINGS`](crate::limits::FINDINGS).
    pub partners: Vec<Partner>,
    /// The peers that are not connected, and why.
    pub obstacles: Vec<Obstacle>,
    /// The Raft status, if the topic is a group.
    pub membership: Option<Membership>,
    /// The name that the program declared, if it is known.
    #[serde(default)]
    pub name: Option<String>,
    /// The job queues: the consumer groups of a producer, or the queues of a collection.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub queues: Vec<JobQueue>,
    /// The collections of a store.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub collections: Vec<Collection>,
    /// A problem that concerns no particular peer. For a group, it says when a lost quorum ends.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<(Cause, String)>,
}

/// The status of one job queue. Each producer of a stream has jobs of its own, while all replicas
/// of a collection report the same ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct JobQueue {
    /// Distinguishes the queues of one topic. For a stream, it is the name of the consumer group.
    pub name: String,
    /// The number of jobs that wait for a worker.
    pub backlog: u64,
    /// The number of jobs that workers have and have not acknowledged.
    pub unacknowledged: u64,
    /// The age of the oldest waiting or unacknowledged job, in milliseconds.
    pub oldest_ms: Option<u64>,
    /// The number of connected workers.
    pub workers: u64,
    /// The number of jobs that became dead letters.
    pub dead_letters: u64,
    /// True if the queue is paused, so that workers get no jobs.
    pub paused: bool,
}

/// A collection in a store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Collection {
    /// The one-way [fingerprint](crate::groups::GroupKey::trace) of the collection's name.
    pub key: [u8; 11],
    /// The name, if this node has opened the collection by it.
    pub name: Option<String>,
    /// The type of the collection, without modules.
    pub type_name: String,
    /// The number of entries in this node's replica. `None` if its version does not report figures.
    pub entries: Option<u64>,
    /// The encoded size of that replica.
    pub bytes: u64,
    /// The number of commands that the replica has applied since it was loaded or opened.
    pub writes: u64,
    /// Why this node cannot use the collection with its types.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mismatch: Option<String>,
}

/// The role of a node in a stream, function or group.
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
    /// The node has a replica of an eventual collection.
    Eventual,
    /// A role added by a later version.
    #[serde(other)]
    Other,
}

/// A peer that is connected to one of the node's streams, functions or groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Partner {
    /// The remote peer.
    pub peer: PeerId,
    /// The number of items not yet sent to the peer, of calls in progress on it, or of log entries
    /// that it lacks.
    pub lag: u64,
    /// How long the producer has been unable to send to the peer, or the peer's call latency, in
    /// microseconds.
    pub wait_us: u64,
    /// True if this consumer is applying backpressure to the producer.
    pub holds: bool,
}

/// The status of one member of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Membership {
    /// The one-way [fingerprint](crate::groups::GroupKey::trace) of the group's key.
    pub key: [u8; 11],
    /// The leader, if one is known.
    pub leader: Option<PeerId>,
    /// The current Raft term.
    pub term: u64,
    /// The lineage (cluster id) that the member belongs to.
    pub lineage: Option<String>,
    /// The current voters.
    pub voters: Vec<PeerId>,
    /// The number of commands in the log that are not yet on disk, or `None` for an in-memory
    /// member.
    pub unsynced: Option<u64>,
    /// The size of the member's storage, if it is in the node's data directory.
    pub disk_bytes: Option<u64>,
    /// Why the group is unavailable on this member, with advice.
    pub blocked: Option<(Cause, String)>,
    /// A condition that needs attention but blocks nothing, with advice.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
    /// The writes that an eventual collection's unfinished catch-up has received, and their total.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub catch_up: Option<(u64, u64)>,
    /// True if the member's cluster has lost a split brain, and rejects writes.
    pub read_only: bool,
}

impl Topic {
    /// Creates a topic with zero counters and no peers. `path` is its `core::any::type_name`.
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
            queues: Vec::new(),
            collections: Vec::new(),
            problem: None,
        }
    }
}

impl Collection {
    /// Describes the collection with this id. `path` is its type.
    #[doc(hidden)]
    #[must_use]
    pub fn new(id: Digest, name: Option<String>, path: &str) -> Self {
        let key = GroupKey::from_secret(id).trace();
        Self { key, name, type_name: TypeMark::name_of(path), ..Self::default() }
    }
}

impl Partner {
    /// Creates the status of a peer without lag.
    pub(crate) const fn new(peer: PeerId) -> Self {
        Self { peer, lag: 0, wait_us: 0, holds: false }
    }
}

impl Membership {
    /// Extracts the reported fields from a group's status. `durable` is true if the member has
    /// storage.
    #[must_use]
    pub fn new(status: &Status, key: [u8; 11], durable: bool) -> Self {
        Self {
            key,
            leader: status.leader,
            term: status.term.0,
            lineage: status.lineage.map(|lineage| lineage.to_string()),
            voters: status.voters.iter().map(|voter| voter.replica.peer).collect(),
            unsynced: durable.then(|| status.log.index().0.saturating_sub(status.durable.0)),
            disk_bytes: None,
            catch_up: None,
            blocked: status.blocked.as_ref().map(|why| (Cause::of_blocked(why), why.to_string())),
            warning: None,
            read_only: matches!(status.blocked, Some(Blocked::Stopped(_))),
        }
    }

    /// Warns if a connected member is in another cluster. Nothing else shows a split brain on the
    /// side that has won it.
    pub(crate) fn warn_of_other_cluster(
        &mut self,
        mut peers: impl Iterator<Item = (PeerId, Lineage)>,
    ) {
        let Some(own) = self.lineage.as_ref().filter(|_| self.blocked.is_none()) else { return };
        if let Some((peer, lineage)) = peers.find(|(_, lineage)| lineage.to_string() != *own) {
            self.warning = Some(format!(
                "split brain: {peer} is in a second cluster, with lineage {lineage}; run `mosaik \
                 yield` on the leader of the cluster to discard, with `--group NAME` and, as `--to`, \
                 the lineage to keep; this node's is {own}"
            ));
        }
    }
}
