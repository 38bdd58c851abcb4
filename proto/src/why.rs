//! Why a stream, a function or a group is there, or is not: [`Node::why`](crate::node::Node::why).
//!
//! Each core says what it knows of the topics with a name; nothing is sent to anybody.

use alloc::{string::String, vec::Vec};
use core::fmt;

use crate::{
    discovery::refused::Refused,
    ids::{FunctionId, GroupId, PeerId, StreamId},
    limits,
    paths::DialError,
    refusals::Refusal,
    streams::difference::Difference,
};

/// A question about the streams, functions and groups of one name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Question {
    /// The name of a function, or of a stream, as given to `with_stream_id`, or of its datum type; or an id as text.
    pub name: String,
    /// Groups with this name that this node is in. Only the host knows their keys.
    pub groups: Vec<GroupId>,
    /// The trace of the group key that this name would be, as entries have it
    /// ([`GroupKey::trace`](crate::groups::GroupKey::trace)).
    pub key: [u8; 11],
}

/// The answer: what each core knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Why {
    /// The name that was asked for.
    pub name: String,
    /// The streams, functions and groups of that name.
    pub topics: Vec<Topic>,
    /// Peers that this node knows, reachable or not.
    pub known: usize,
    /// Peers that cannot be connected at all, whatever the topic.
    pub unheard: Vec<Finding>,
}

/// A stream, a function or a group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Topic {
    /// The topic, and this node's part in it.
    pub what: What,
    /// The findings about the peers that are concerned, at most [`limits::FINDINGS`] of them.
    pub findings: Vec<Finding>,
    /// Why a group is offline or degraded on this node. Set by the host.
    pub problem: Option<String>,
}

/// This node's part in a topic.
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
    /// This node has no part in it: others have a topic of this name.
    Nothing,
}

/// How one peer stands to a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finding {
    /// The peer.
    pub peer: PeerId,
    /// The peer's state, or what is in the way.
    pub reason: Reason,
}

/// How a peer stands to a topic, or what is in the way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reason {
    /// The peer is connected: items or commands can flow.
    Connected,
    /// The peer is connected, and is one of several workers. It has so many items that it has not confirmed, and gets no more
    /// until it does.
    Working(u64),
    /// The peer is a connected worker that stopped taking jobs. Its prefetched jobs went to other workers; it still has
    /// this many.
    Stalled(u64),
    /// The peer is a connected worker that cannot decode this many jobs, which wait for another worker.
    CannotDecode(u64),
    /// The peer has the topic and is being connected.
    Connecting,
    /// The peer has the topic; this node does not take part in it.
    HasIt,
    /// The peer has a stream of a type with the same name, which is another type.
    OtherType(Difference),
    /// The peer is in a group with the same key and another machine.
    OtherMachine,
    /// The peer does not pass this node's `require`, or has no valid ticket.
    NotAllowed,
    /// One end refused the other.
    Refused(Refusal),
    /// The peer cannot be reached.
    Unreachable(DialError),
    /// The peer's entry is refused.
    EntryRefused(Refused),
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Connected => f.write_str("connected"),
            Self::Working(items) => write!(
                f,
                "is connected and has {items} items that it has not confirmed; it gets no more until it does"
            ),
            Self::Stalled(items) => write!(
                f,
                "is connected but takes no jobs, and has {items} that it has not confirmed; its prefetched jobs were \
                 recalled, and it gets new ones when it asks for the next"
            ),
            Self::CannotDecode(items) => write!(
                f,
                "is connected but cannot decode {items} jobs, which wait for another worker; upgrade it, or give the \
                 producer a dead-letter sink"
            ),
            Self::Connecting => f.write_str("has it and is being connected"),
            Self::HasIt => f.write_str("has it; this node does not take part in it"),
            Self::OtherType(difference) => write!(
                f,
                "has a stream of the same type name, but {difference} (`with_stream_id` names a \
                 stream whatever its type)"
            ),
            Self::OtherMachine => f.write_str("is in a group of this key with another machine"),
            Self::NotAllowed => {
                f.write_str("does not pass this node's `require`, or has no valid ticket")
            }
            Self::Refused(refusal) => write!(f, "{refusal}"),
            Self::Unreachable(error) => write!(f, "cannot be reached: {error}"),
            Self::EntryRefused(Refused::Drift) => f.write_str(
                "is not heard: its clock is ahead of this node's, so what it says of itself is not \
                 taken; set the clock that is wrong",
            ),
            Self::EntryRefused(refused) => {
                write!(f, "is not heard: what it says of itself is not taken: {refused}")
            }
        }
    }
}

impl Why {
    /// True if some peer is connected for this name.
    #[must_use]
    pub fn is_connected(&self) -> bool {
        use Reason::{CannotDecode, Connected, Stalled, Working};
        self.reasons().any(|it| matches!(it, Connected | Working(_) | Stalled(_) | CannotDecode(_)))
    }

    /// All reasons that were found, those of topics first.
    pub fn reasons(&self) -> impl Iterator<Item = &Reason> {
        let findings = self.topics.iter().flat_map(|topic| &topic.findings);
        findings.chain(&self.unheard).map(|finding| &finding.reason)
    }
}

/// A paragraph for people: a line for each topic and for each peer.
impl fmt::Display for Why {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.name;
        if self.topics.is_empty() {
            return writeln!(f, "nothing is known of `{name}`: this node has ended");
        }
        for Topic { what, findings, problem } in &self.topics {
            let nobody = match what {
                What::Produces(_) => {
                    write!(f, "`{name}` is produced here")?;
                    "nobody has asked for it"
                }
                What::Consumes(_) => {
                    write!(f, "`{name}` is consumed here")?;
                    "nobody produces it"
                }
                What::Joined(_) => {
                    write!(f, "this node is in the group `{name}`")?;
                    "nobody else is in it"
                }
                What::Serves(_) => {
                    write!(f, "`{name}` is served here")?;
                    "no call was refused"
                }
                What::Calls(_) => {
                    write!(f, "`{name}` is called here")?;
                    "nobody serves it"
                }
                What::Nothing => {
                    write!(f, "this node has no stream, function or group `{name}`")?;
                    "nobody else has one"
                }
            };
            if findings.is_empty() {
                writeln!(f, ", and {nobody} among the {} peers that are known", self.known)?;
            } else {
                writeln!(f, ":")?;
            }
            for Finding { peer, reason } in findings {
                writeln!(f, "- {peer} {reason}")?;
            }
            if let Some(problem) = problem {
                writeln!(f, "{problem}")?;
            }
        }
        if self.known == 0 {
            writeln!(
                f,
                "no other node of this network is known: name one (`with_bootstrap`, \
                 `discovery().dial`), or look for them (`with_local_discovery`)"
            )?;
        }
        for Finding { peer, reason } in &self.unheard {
            writeln!(f, "- {peer} {reason}")?;
        }
        Ok(())
    }
}

/// Findings up to the limit.
#[derive(Debug, Default)]
pub(crate) struct Findings(Vec<Finding>);

impl Findings {
    pub(crate) fn push(&mut self, peer: PeerId, reason: Reason) {
        if self.0.len() < limits::FINDINGS {
            self.0.push(Finding { peer, reason });
        } else if reason != Reason::Connected {
            // The few peers with trouble matter more than the many without, of which one stays.
            let mut well = self.0.iter_mut().filter(|found| found.reason == Reason::Connected);
            well.nth(1).into_iter().for_each(|found| *found = Finding { peer, reason });
        }
    }

    pub(crate) fn of(self, what: What) -> Topic {
        Topic { what, findings: self.0, problem: None }
    }

    pub(crate) fn into_inner(self) -> Vec<Finding> {
        self.0
    }
}
