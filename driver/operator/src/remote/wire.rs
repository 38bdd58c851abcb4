//! The messages between an administrator and a node. CBOR keeps the field names, so later versions
//! can add fields that have a default.

use std::{fmt, ops::Not, time::Duration};

use bytes::Bytes;
use mosaik_proto::PeerId;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{failure::Failure, listing::Goal, session::Listing};

/// The name of the function.
pub const FUNCTION: &str = "mosaik.admin";

/// ADM-03: a request has no path, and `Command` is all that an administrator can do.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Request {
    pub(super) command: Command,
    pub(super) group: Option<String>,
    pub(super) timeout: Duration,
    /// True if the client would rather use another node than one that is cut off.
    pub(super) may_decline: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Command {
    Groups {
        goal: Option<Goal>,
        /// True if a wait for [`Goal::Online`] also returns the corrupt stores.
        #[serde(default, skip_serializing_if = "Not::not")]
        with_corrupt: bool,
    },
    Members,
    Backup {
        allow_stale: bool,
    },
    RemoveMember {
        peer: String,
        /// The plan that the administrator has confirmed. Without one, nothing changes.
        approved: Option<Vec<String>>,
    },
}

/// An item of the response.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Frame {
    /// This node runs the command. It is the first frame.
    Accepted(PeerId),
    /// This node is cut off, and does not run the command. It is the only frame.
    Declined(PeerId),
    Out(String),
    Err(String),
    /// The command waits for this, until `Resumed`.
    Waiting(String),
    Resumed,
    /// The command has to be repeated with this plan, if the administrator confirms it.
    Plan(Vec<String>),
    /// The backup starts over after a repair.
    Restart,
    /// The next bytes of the backup, and the progress.
    Data {
        bytes: Bytes,
        done: u64,
        total: u64,
    },
    /// The result. It is the last frame, and is missing if the node stops.
    Done(Result<Listing, Failure>),
}

impl Command {
    /// Returns true if the command can change the cluster.
    pub(super) const fn writes(&self) -> bool {
        matches!(self, Self::RemoveMember { approved: Some(_), .. })
    }
}

/// Formats the command as it is typed, for the log.
impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Groups { goal: None, .. } => f.write_str("groups"),
            Self::Groups { goal: Some(Goal::Online), .. } => f.write_str("groups --wait online"),
            Self::Groups { goal: Some(Goal::Redundant), .. } => {
                f.write_str("groups --wait redundant")
            }
            Self::Members => f.write_str("members"),
            Self::Backup { allow_stale: false } => f.write_str("backup"),
            Self::Backup { allow_stale: true } => f.write_str("backup --allow-stale"),
            Self::RemoveMember { peer, approved } => {
                let step = if approved.is_some() { "confirmed" } else { "plan only" };
                write!(f, "remove-member {peer:?} ({step})")
            }
        }
    }
}

pub(super) fn encode(message: &impl Serialize) -> Bytes {
    let mut bytes = Vec::new();
    ciborium::into_writer(message, &mut bytes).expect("every message has an encoding");
    bytes.into()
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    ciborium::from_reader(bytes).ok()
}
