//! Inspection: the status report that a node provides to `mosaik top` and `mosaik why`.
//!
//! A report is built on request from the cores' existing state, so it costs nothing otherwise. It
//! is the response of an ordinary [function](FUNCTION), and is encoded with field names so that
//! later versions can add fields.
//!
//! Rules: `docs/spec/inspection.md`.

mod obstacle;
pub(crate) mod topic;

use alloc::{string::String, vec::Vec};

use serde::{Deserialize, Serialize};

pub use self::{
    obstacle::{Cause, Obstacle},
    topic::{Collection, JobQueue, Membership, Partner, Role, Topic},
};
pub use crate::discovery::monitoring_clients::GUEST;
use crate::ids::{Digest, FunctionId, PeerId};

/// The function that answers a [`Request`] with a [`Report`] (INS-01).
pub const FUNCTION: FunctionId = Digest::from_bytes(*b"mosaik function: inspect a node.");

/// The same for a client that has read the node's runtime directory (INS-10). No node advertises
/// it, so a caller takes every peer for a handler.
#[doc(hidden)]
pub const LOCAL_FUNCTION: FunctionId = Digest::from_bytes(*b"mosaik function: inspect locally");

/// A request for a node's status [`Report`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Request {
    /// True to include streams, functions and groups, which account for most of a report's cost.
    pub topics: bool,
    /// The key that the node has left in its runtime directory, for [`LOCAL_FUNCTION`].
    #[doc(hidden)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<Digest>,
}

impl Request {
    /// Requests the complete report.
    pub const FULL: Self = Self { topics: true, key: None };
    /// Requests only the node's own status and its connections.
    pub const BRIEF: Self = Self { topics: false, key: None };
}

/// The status of one node. It contains no items, commands or keys, and nothing about zones
/// (INS-02).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Report {
    /// The human-readable name of the node.
    pub name: String,
    /// The version of mosaik that the node runs.
    pub version: String,
    /// Names that the operator has disclosed, from which network, tag or topic ids were hashed.
    pub labels: Vec<String>,
    /// The node's wall clock, in milliseconds since 1970.
    pub wall_ms: u64,
    /// The time since the node started, in milliseconds.
    pub uptime_ms: u64,
    /// A description of how the node believes that peers can reach it.
    pub reachability: String,
    /// The number of known peers, excluding monitoring clients.
    pub known: u64,
    /// Up to [`FINDINGS`](crate::limits::FINDINGS) connections, excluding those of monitoring
    /// clients.
    pub links: Vec<Link>,
    /// The peers that the node cannot connect to, with the reasons.
    pub obstacles: Vec<Obstacle>,
    /// The node's streams, functions and groups.
    pub topics: Vec<Topic>,
    /// The number of topics beyond [`REPORT_TOPICS`](crate::limits::REPORT_TOPICS), which are not listed.
    pub omitted: u64,
    /// The [fingerprints](crate::links::Secrets::fingerprints) of the node's network secrets.
    /// `None` if the node's version does not report them.
    pub secrets: Option<Vec<String>>,
    /// The names of the node's tags, for those that the program has given as text.
    pub tags: Vec<String>,
    /// The name of the node's host, if it is known.
    pub host: Option<String>,
    /// The id of the node's process on that host, if it is known.
    pub pid: Option<u32>,
    /// The saved names of the voters that this node is not connected to.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub absent: Vec<(PeerId, String)>,
}

/// One connection of the reporting node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Link {
    /// The remote peer.
    pub peer: PeerId,
    /// The smoothed round-trip time in microseconds.
    pub rtt_us: u64,
    /// How many milliseconds the peer's wall clock is ahead of this node's, if known.
    pub clock_ms: Option<i64>,
    /// The peer that relays the connection, if it is not direct.
    pub relay: Option<PeerId>,
    /// True if the connection runs over TCP instead of UDP.
    #[serde(default)]
    pub tcp: bool,
    /// True if the connection uses UDP, and TCP currently carries its bulk data.
    #[serde(default)]
    pub bulk_over_tcp: bool,
}
