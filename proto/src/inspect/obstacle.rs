//! The problems in a status report: why a peer is not connected or a group is unavailable.

use alloc::{
    format,
    string::{String, ToString},
};

use serde::{Deserialize, Serialize};

use crate::{
    discovery::rejection::Refused,
    groups::Blocked,
    ids::PeerId,
    support::refusals::By,
    tickets,
    why::{Finding, Reason},
    wire::CloseCode,
};

/// A problem that prevents the reporting node from working with a peer.
#[doc(alias = "problem")]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Obstacle {
    /// The affected peer.
    pub peer: PeerId,
    /// The category of the problem.
    pub cause: Cause,
    /// True if the peer refused the reporting node, rather than the reverse.
    pub by_peer: bool,
    /// A human-readable description of the problem.
    pub text: String,
    /// The milliseconds since a connection last failed for this reason. Zero for a stream, function
    /// or group.
    pub age_ms: u64,
}

/// The machine-readable category of a problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Cause {
    /// A group has a split brain.
    TwoHistories,
    /// A group's storage is unusable because the disk is full or failing.
    Disk,
    /// A group has too few reachable voters for a quorum.
    NoQuorum,
    /// A node is unresponsive.
    Silent,
    /// A group is unavailable on a member for another reason.
    Blocked,
    /// A consumer has stopped receiving items.
    StuckConsumer,
    /// The two nodes use different types under the same name.
    OtherType,
    /// Items arrive and cannot be decoded.
    Undecodable,
    /// The two nodes are in different networks.
    WrongNetwork,
    /// The two nodes run incompatible versions.
    Version,
    /// One node's admission policy rejects the other.
    Denied,
    /// A ticket is missing or not valid.
    Ticket,
    /// One node does not satisfy the other's `require` predicate.
    Rule,
    /// The nodes' wall clocks differ too much.
    Clock,
    /// The peer cannot be reached over the network.
    Unreachable,
    /// A limit on connections, consumers or calls has been reached.
    Busy,
    /// The stream or function has no peer at the other end.
    Nobody,
    /// A voter of a group is unreachable.
    VoterMissing,
    /// The two nodes have different network secrets, or only one has a secret.
    Secret,
    /// A function keeps returning application errors.
    #[doc(hidden)]
    Failing,
    /// Any other cause, including those added by later versions.
    #[serde(other)]
    Other,
}

impl Obstacle {
    /// Creates a problem that the reporting node has just detected.
    pub fn new(peer: PeerId, cause: Cause, text: impl Into<String>) -> Self {
        Self { peer, cause, by_peer: false, text: text.into(), age_ms: 0 }
    }

    /// Converts a diagnostic finding into a problem. Returns `None` if the peer is connected or
    /// connecting.
    pub(crate) fn of(&Finding { peer, reason }: &Finding) -> Option<Self> {
        let (cause, text) = match reason {
            Reason::Connected | Reason::Working(_) | Reason::Connecting | Reason::HasIt => {
                return None;
            }
            Reason::Stalled(_) | Reason::Indirect | Reason::Outranked => return None,
            Reason::CannotDecode(jobs) => {
                (Cause::Undecodable, alloc::format!("the worker cannot decode {jobs} jobs"))
            }
            Reason::JobsFailing(jobs) => {
                (Cause::StuckConsumer, format!("the workers keep failing {jobs} jobs"))
            }
            Reason::Refused(refusal) => {
                let refused = Self::new(peer, Cause::of_code(refusal.code)?, refusal.reason()?);
                return Some(Self { by_peer: refusal.by == By::Them, ..refused });
            }
            Reason::OtherType(difference) => (Cause::OtherType, difference.to_string()),
            Reason::OtherMachine => (
                Cause::OtherType,
                "the group has the same key but a different state machine".into(),
            ),
            Reason::NotAllowed => {
                (Cause::Rule, "the peer does not pass `require`, or has no valid ticket".into())
            }
            Reason::Unreachable(error) => (Cause::Unreachable, error.to_string()),
            Reason::EntryRefused(refused) => {
                let cause = match refused {
                    Refused::Drift => Cause::Clock,
                    Refused::Network => Cause::WrongNetwork,
                    Refused::Protocol => Cause::Version,
                    _ => Cause::Other,
                };
                (cause, format!("the peer is ignored: {refused}"))
            }
        };
        Some(Self::new(peer, cause, text))
    }
}

impl Cause {
    /// Returns the category of a close code, or `None` for codes that occur during a normal startup
    /// or shutdown.
    const fn of_code(code: CloseCode) -> Option<Self> {
        if tickets::Refusal::of(code).is_some() {
            return Some(Self::Ticket);
        }
        Some(match code {
            CloseCode::STREAM_NOT_FOUND
            | CloseCode::GROUP_NOT_FOUND
            | CloseCode::FUNCTION_NOT_FOUND
            | CloseCode::FUNCTION_STOPPED => return None,
            CloseCode::VERSION_MISMATCH => Self::Version,
            CloseCode::DIFFERENT_NETWORK => Self::WrongNetwork,
            CloseCode::NOT_ADMITTED => Self::Denied,
            _ if code.is_about_secret() => Self::Secret,
            CloseCode::STREAM_NOT_ALLOWED
            | CloseCode::GROUP_NOT_ALLOWED
            | CloseCode::FUNCTION_NOT_ALLOWED => Self::Rule,
            CloseCode::STREAM_TOO_SLOW => Self::StuckConsumer,
            CloseCode::FUNCTION_OTHER_FORM | CloseCode::FUNCTION_BAD_ARGUMENT => Self::OtherType,
            CloseCode::GROUP_OTHER_TYPE => Self::OtherType,
            _ if code.is_about_layout() => Self::OtherType,
            CloseCode::BUSY | CloseCode::STREAM_NO_CAPACITY | CloseCode::FUNCTION_NO_CAPACITY => {
                Self::Busy
            }
            CloseCode::TIMEOUT | CloseCode::GROUP_TIMEOUT => Self::Unreachable,
            _ => Self::Other,
        })
    }

    /// Returns the category of the reason why a group is unavailable.
    pub(super) fn of_blocked(blocked: &Blocked) -> Self {
        match blocked {
            Blocked::NoQuorum { .. } | Blocked::NeedsRecovery { .. } | Blocked::Founders => {
                Self::NoQuorum
            }
            Blocked::Conflict(_) | Blocked::Stopped(_) | Blocked::OtherCluster { .. } => {
                Self::TwoHistories
            }
            Blocked::NameTaken => Self::OtherType,
            Blocked::StoreFailed(_) | Blocked::StoreStalled => Self::Disk,
            _ => Self::Blocked,
        }
    }
}
