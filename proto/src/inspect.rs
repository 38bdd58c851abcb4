//! Inspection: the report in which a node describes itself to `mosaik top` and `mosaik why`.
//!
//! A report is read from the state that the cores have anyway, when somebody asks for it. Nothing is counted or
//! sent in between. It travels as the answer of an ordinary [function](FUNCTION), encoded with the names of its
//! fields, so a later version may add fields that have a default.
//!
//! Rules: `docs/spec/inspection.md`.

mod obstacle;
mod topic;

use alloc::{string::String, vec::Vec};

use serde::{Deserialize, Serialize};

pub use self::{
    obstacle::{Cause, Obstacle},
    topic::{Membership, Partner, Role, Topic},
};
pub use crate::discovery::guests::GUEST;
use crate::ids::{Digest, FunctionId, PeerId};

/// The function that answers a [`Request`] with a [`Report`] (INS-01).
pub const FUNCTION: FunctionId = Digest::from_bytes(*b"mosaik function: inspect a node.");

/// A request for a report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Request {
    /// True if the report is to list topics, which is most of its cost.
    pub topics: bool,
}

impl Request {
    /// Asks for everything.
    pub const FULL: Self = Self { topics: true };
    /// Asks for the node and its links only.
    pub const BRIEF: Self = Self { topics: false };
}

/// The state of one node. It holds no items, commands or keys, and nothing of zones (INS-02).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Report {
    /// The name of the node for people.
    pub name: String,
    /// The version of mosaik.
    pub version: String,
    /// Texts from which ids of the network, of tags or of topics were made, as far as the operator tells them.
    pub labels: Vec<String>,
    /// The node's wall clock, in milliseconds since 1970.
    pub wall_ms: u64,
    /// The node's monotonic clock, which counts from its start.
    pub uptime_ms: u64,
    /// How the node believes that others reach it, in words.
    pub reachability: String,
    /// The number of peers that it knows, without guests.
    pub known: u64,
    /// Links with others than guests, at most [`FINDINGS`](crate::limits::FINDINGS).
    pub links: Vec<Link>,
    /// Peers with which there is no link, and why.
    pub obstacles: Vec<Obstacle>,
    /// The node's streams, functions and groups.
    pub topics: Vec<Topic>,
    /// The number of topics beyond [`REPORT_TOPICS`](crate::limits::REPORT_TOPICS), which are not listed.
    pub omitted: u64,
}

/// A link, as one of its ends sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Link {
    /// The other end.
    pub peer: PeerId,
    /// The smoothed round-trip time.
    pub rtt_us: u64,
    /// How far the peer's wall clock is ahead of this node's, if the peer told it.
    pub clock_ms: Option<i64>,
    /// The member that carries the packets, if the link is not direct.
    pub relay: Option<PeerId>,
}
