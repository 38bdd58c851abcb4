//! Obstacles: what keeps a node from a peer, or a group from working.

use alloc::{
    format,
    string::{String, ToString},
};

use serde::{Deserialize, Serialize};

use crate::{
    discovery::refused::Refused,
    groups::Blocked,
    ids::PeerId,
    refusals::By,
    tickets,
    why::{Finding, Reason},
    wire::CloseCode,
};

/// Something that stands between the reporting node and a peer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Obstacle {
    /// The peer.
    pub peer: PeerId,
    /// The kind of obstacle.
    pub cause: Cause,
    /// True if it is the peer that refuses, and not the reporting node.
    pub by_peer: bool,
    /// The reason in words.
    pub text: String,
    /// The time since a link last failed for this reason; zero for obstacles of topics.
    pub age_ms: u64,
}

/// The kinds of trouble, for programs that tell them apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Cause {
    /// A group has two histories.
    TwoHistories,
    /// The store of a group cannot be used: the disk is full, or fails.
    Disk,
    /// A group has too few voters to go on.
    NoQuorum,
    /// A node does not answer.
    Silent,
    /// A group does not work at a member for another reason.
    Blocked,
    /// A consumer takes no items.
    StuckConsumer,
    /// The two ends have different types under one name.
    OtherType,
    /// Items arrive and cannot be decoded.
    Undecodable,
    /// The two nodes are in different networks.
    WrongNetwork,
    /// The versions of the two nodes do not fit.
    Version,
    /// One node does not admit the other's key or entry.
    Denied,
    /// A ticket is missing or not valid.
    Ticket,
    /// One end does not pass the other's `require`.
    Rule,
    /// Wall clocks are far apart.
    Clock,
    /// No packet gets through.
    Unreachable,
    /// A limit is reached.
    Busy,
    /// Nobody is at the other end.
    Nobody,
    /// A voter of a group is unreachable.
    VoterMissing,
    /// Any other cause, those of later versions among them.
    #[serde(other)]
    Other,
}

impl Obstacle {
    /// An obstacle that the reporting node finds itself, now.
    pub fn new(peer: PeerId, cause: Cause, text: impl Into<String>) -> Self {
        Self { peer, cause, by_peer: false, text: text.into(), age_ms: 0 }
    }

    /// The obstacle in a finding. `None` if the peer is connected, or about to be.
    pub(crate) fn of(&Finding { peer, reason }: &Finding) -> Option<Self> {
        let (cause, text) = match reason {
            Reason::Connected | Reason::Working(_) | Reason::Connecting | Reason::HasIt => {
                return None;
            }
            Reason::Stalled(_) => return None,
            Reason::CannotDecode(jobs) => {
                (Cause::Undecodable, alloc::format!("the worker cannot decode {jobs} jobs"))
            }
            Reason::Refused(refusal) => {
                let refused = Self::new(peer, Cause::of_code(refusal.code)?, refusal.reason()?);
                return Some(Self { by_peer: refusal.by == By::Them, ..refused });
            }
            Reason::OtherType(difference) => (Cause::OtherType, difference.to_string()),
            Reason::OtherMachine => {
                (Cause::OtherType, "the same key, but another state machine".into())
            }
            Reason::NotAllowed => {
                (Cause::Rule, "the other does not pass `require`, or has no valid ticket".into())
            }
            Reason::Unreachable(error) => (Cause::Unreachable, error.to_string()),
            Reason::EntryRefused(refused) => {
                let cause = match refused {
                    Refused::Drift => Cause::Clock,
                    Refused::Network => Cause::WrongNetwork,
                    Refused::Protocol => Cause::Version,
                    _ => Cause::Other,
                };
                (cause, format!("the other's entry is not taken: {refused}"))
            }
        };
        Some(Self::new(peer, cause, text))
    }
}

impl Cause {
    /// The cause behind a close code. `None` for codes that come with every orderly start and end.
    const fn of_code(code: CloseCode) -> Option<Self> {
        if tickets::Refusal::of(code).is_some() {
            return Some(Self::Ticket);
        }
        Some(match code {
            CloseCode::STREAM_NOT_FOUND
            | CloseCode::GROUP_NOT_FOUND
            | CloseCode::FUNCTION_NOT_FOUND
            | CloseCode::FUNCTION_STOPPED => return None,
            CloseCode::VERSION_MISMATCH | CloseCode::STREAM_NOT_SHARED => Self::Version,
            CloseCode::DIFFERENT_NETWORK => Self::WrongNetwork,
            CloseCode::NOT_ADMITTED => Self::Denied,
            CloseCode::STREAM_NOT_ALLOWED
            | CloseCode::GROUP_NOT_ALLOWED
            | CloseCode::FUNCTION_NOT_ALLOWED => Self::Rule,
            CloseCode::STREAM_TOO_SLOW => Self::StuckConsumer,
            CloseCode::FUNCTION_OTHER_FORM | CloseCode::FUNCTION_BAD_ARGUMENT => Self::OtherType,
            CloseCode::BUSY | CloseCode::STREAM_NO_CAPACITY | CloseCode::FUNCTION_NO_CAPACITY => {
                Self::Busy
            }
            CloseCode::TIMEOUT | CloseCode::GROUP_TIMEOUT => Self::Unreachable,
            _ => Self::Other,
        })
    }

    /// The cause for which a member is blocked.
    pub(super) const fn of_blocked(blocked: &Blocked) -> Self {
        match blocked {
            Blocked::NoQuorum { .. } | Blocked::NeedsRecovery { .. } | Blocked::Founders => {
                Self::NoQuorum
            }
            Blocked::Conflict(_) | Blocked::Undecided { .. } | Blocked::Stopped(_) => {
                Self::TwoHistories
            }
            Blocked::StoreFailed(_) => Self::Disk,
            _ => Self::Blocked,
        }
    }
}
