//! Diagnostics that explain why a stream, function or group is or is not connected:
//! [`NodeCore::why`](crate::node::NodeCore::why).
//!
//! The answer is built from local state only, without sending anything.

use alloc::{string::String, vec::Vec};
use core::fmt;

use crate::{
    discovery::rejection::Refused,
    ids::{FunctionId, GroupId, PeerId, StreamId},
    limits,
    streams::type_mismatch::Difference,
    support::{paths::DialError, refusals::Refusal},
    wire::CloseCode,
};

/// A diagnostic query about the streams, functions and groups with a given name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Question {
    /// A function name, a stream name as given to `with_stream_id`, an item type name, or an id as
    /// text.
    pub name: String,
    /// The ids of this node's groups with this name. The driver supplies them, since only it knows
    /// their keys.
    pub groups: Vec<GroupId>,
    /// The fingerprint of the group key derived from this name
    /// ([`GroupKey::trace`](crate::groups::GroupKey::trace)).
    pub key: [u8; 11],
}

/// The answer to a [`Question`]: the connection state of each matching stream, function and group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Why {
    /// The name that was asked for.
    pub name: String,
    /// The streams, functions and groups of that name.
    pub topics: Vec<Topic>,
    /// The number of peers that this node knows, reachable or not.
    pub known: usize,
    /// The peers that this node cannot connect to at all.
    pub unheard: Vec<Finding>,
    /// The peers that this node is connected to over TCP instead of UDP. Set by the driver.
    pub over_tcp: Vec<PeerId>,
}

/// The diagnosis of one stream, function or group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Topic {
    /// The id of the stream, function or group, and this node's role in it.
    pub what: What,
    /// The state of each relevant peer, at most [`limits::FINDINGS`] of them.
    pub findings: Vec<Finding>,
    /// What else is wrong on this node, such as why a group is offline or degraded, or which
    /// similar name may have been meant.
    pub problem: Option<String>,
}

/// This node's role in a stream, function or group.
#[doc(alias = "role")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum What {
    /// This node produces the stream.
    Produces(StreamId),
    /// This node consumes the stream.
    Consumes(StreamId),
    /// This node is in the group.
    Joined(GroupId),
    /// This node serves the function.
    Serves(FunctionId),
    /// This node calls the function.
    Calls(FunctionId),
    /// This node has no stream, function or group of this name, though other nodes may.
    Nothing,
    /// This node has a replica of the eventual collection.
    Replicates(GroupId),
}

/// The connection state of one peer for a stream, function or group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finding {
    /// The peer that the finding is about.
    pub peer: PeerId,
    /// The peer's state, or the reason why it is not connected.
    pub reason: Reason,
}

/// The state of a peer for a stream, function or group, or the reason why it is not connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reason {
    /// The peer is connected: items or commands can flow.
    Connected,
    /// The peer is a connected worker with this many unacknowledged items. It gets no more until it
    /// acknowledges some.
    Working(u64),
    /// The peer is a connected worker that stopped taking jobs. Its prefetched jobs went to other workers; it still has
    /// this many.
    Stalled(u64),
    /// The peer is a connected worker that cannot decode this many jobs, which wait for another worker.
    CannotDecode(u64),
    /// The peer has the stream, function or group, and the connection is being set up.
    Connecting,
    /// The peer has the stream, function or group, but this node has not opened it.
    HasIt,
    /// The peer has a stream whose item type has the same name but is a different type.
    OtherType(Difference),
    /// The peer is in a group with the same key but a different state machine.
    OtherMachine,
    /// The peer does not pass this node's `require`, or has no valid ticket.
    NotAllowed,
    /// One side refused the other.
    Refused(Refusal),
    /// The peer cannot be reached.
    Unreachable(DialError),
    /// This node rejected the peer's discovery record.
    EntryRefused(Refused),
    /// The peer is a member of the eventual collection, but not one of this replica's neighbours.
    Indirect,
    /// The peer is a connected worker whose consumer group has this many jobs that have failed. The
    /// group gets no new jobs until some are confirmed or dead-lettered.
    JobsFailing(u64),
    /// The peer is an acceptable producer, but the consumer prefers others.
    Outranked,
}

impl Reason {
    pub(crate) const fn is_connected(self) -> bool {
        use Reason::{CannotDecode, Connected, JobsFailing, Stalled, Working};
        matches!(self, Connected | Working(_) | Stalled(_) | CannotDecode(_) | JobsFailing(_))
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Connected => f.write_str("connected"),
            Self::Working(items) => write!(
                f,
                "is connected and has {items} unacknowledged items; it gets no more until it \
                 confirms some"
            ),
            Self::Stalled(items) => write!(
                f,
                "is connected but takes no jobs, and has {items} unacknowledged; its prefetched \
                 jobs were recalled, and it gets new ones when it asks for the next"
            ),
            Self::CannotDecode(items) => write!(
                f,
                "is connected but cannot decode {items} jobs, which wait for another worker; upgrade it, or give the \
                 producer a dead-letter sink"
            ),
            Self::JobsFailing(items) => write!(
                f,
                "is connected, but its consumer group gets no new jobs while {items} failed ones \
                 are retried; fix the workers, or set `with_max_deliveries` on the producer"
            ),
            Self::Connecting => f.write_str("advertises it, and the connection is being set up"),
            Self::Indirect => {
                f.write_str("is a member, and exchanges writes through other members")
            }
            Self::Outranked => f.write_str("produces it, but this node prefers other producers"),
            Self::HasIt => f.write_str("advertises it, but this node has not opened it"),
            Self::OtherType(difference) => write!(
                f,
                "has a stream of the same type name, but {difference} (use `with_stream_id` to name a stream independently of its type)"
            ),
            Self::OtherMachine => f.write_str(
                "is in a group with the same key but a different state machine, so the two accept \
                 writes separately; use the same types of a collection, or the same `signature()`, \
                 on both",
            ),
            Self::NotAllowed => {
                f.write_str("does not pass this node's `require`, or has no valid ticket")
            }
            Self::Refused(refusal) if refusal.code == CloseCode::VERSION_MISMATCH => {
                write!(f, "{}", refusal.advise())
            }
            Self::Refused(refusal) => write!(f, "{refusal}"),
            Self::Unreachable(error @ DialError::Timeout) => write!(
                f,
                "cannot be reached: {error}; if UDP is blocked, let one of the two nodes accept \
                 TCP (`with_tcp_address`)"
            ),
            Self::Unreachable(error) => write!(f, "cannot be reached: {error}"),
            Self::EntryRefused(Refused::Drift) => f.write_str(
                "is ignored because its clock is too far ahead of this node's; correct the clock \
                 that is wrong",
            ),
            Self::EntryRefused(refused) => {
                write!(f, "is ignored: {refused}")
            }
        }
    }
}

impl Why {
    /// True if some peer is connected for this name.
    #[must_use]
    pub fn is_connected(&self) -> bool {
        self.reasons().any(|reason| reason.is_connected())
    }

    /// Returns all reasons found, starting with those for streams, functions and groups.
    pub fn reasons(&self) -> impl Iterator<Item = &Reason> {
        let findings = self.topics.iter().flat_map(|topic| &topic.findings);
        findings.chain(&self.unheard).map(|finding| &finding.reason)
    }
}

/// Formats a human-readable report, with one line per stream, function or group and per peer.
impl fmt::Display for Why {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.name;
        if self.topics.is_empty() {
            return writeln!(f, "nothing is known about `{name}`: this node has shut down");
        }
        for Topic { what, findings, problem } in &self.topics {
            let nobody = match what {
                What::Produces(_) => {
                    write!(f, "`{name}` is produced here")?;
                    "there is no subscriber"
                }
                What::Consumes(_) => {
                    write!(f, "`{name}` is consumed here")?;
                    "there is no producer"
                }
                What::Joined(_) => {
                    write!(f, "this node is in the group `{name}`")?;
                    "there is no other member"
                }
                What::Replicates(_) => {
                    write!(f, "this node has the eventual collection `{name}`")?;
                    "there is no other member"
                }
                What::Serves(_) => {
                    write!(f, "`{name}` is served here")?;
                    "no call was refused"
                }
                What::Calls(_) => {
                    write!(f, "`{name}` is called here")?;
                    "there is no handler"
                }
                What::Nothing => {
                    write!(f, "this node has no stream, function or group `{name}`")?;
                    "none was found"
                }
            };
            if findings.is_empty() {
                writeln!(f, ", and {nobody} among the {} known peers", self.known)?;
            } else {
                writeln!(f, ":")?;
            }
            for Finding { peer, reason } in findings {
                let carrier = if self.over_tcp.contains(peer) { " (over TCP)" } else { "" };
                writeln!(f, "- {peer} {reason}{carrier}")?;
            }
            if let Some(problem) = problem {
                writeln!(f, "{problem}")?;
            }
        }
        if self.known == 0 {
            writeln!(
                f,
                "no other node of this network is known: configure a seed (`with_bootstrap`, \
                 `discovery().dial`), or enable `with_local_discovery`; mDNS and the DHT find only \
                 nodes with exactly the same network name and `with_secret` setting"
            )?;
        }
        for Finding { peer, reason } in &self.unheard {
            writeln!(f, "- {peer} {reason}")?;
        }
        Ok(())
    }
}

/// Collects up to [`limits::FINDINGS`] findings, preferring those that show a problem.
#[derive(Debug, Default)]
pub(crate) struct Findings(Vec<Finding>);

impl Findings {
    pub(crate) fn push(&mut self, peer: PeerId, reason: Reason) {
        let is_minor = |reason| matches!(reason, Reason::Indirect | Reason::Outranked);
        if self.0.len() < limits::FINDINGS {
            self.0.push(Finding { peer, reason });
        } else if is_minor(reason) {
            // The least informative findings displace no other.
        } else if let Some(found) = self.0.iter_mut().find(|found| is_minor(found.reason)) {
            *found = Finding { peer, reason };
        } else if reason != Reason::Connected {
            // Peers with a problem displace connected ones, but one connected peer is always kept.
            let mut well = self.0.iter_mut().filter(|found| found.reason == Reason::Connected);
            well.nth(1).into_iter().for_each(|found| *found = Finding { peer, reason });
        }
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn of(self, what: What) -> Topic {
        Topic { what, findings: self.0, problem: None }
    }

    pub(crate) fn into_inner(self) -> Vec<Finding> {
        self.0
    }
}
