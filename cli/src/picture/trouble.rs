//! Troubles: what is wrong, with whom, and what helps.

use mosaik::{Digest, PeerId, inspect::Cause};
use serde::Serialize;

/// One thing that is wrong.
#[derive(Debug, Serialize)]
pub(crate) struct Trouble {
    pub(crate) cause: Cause,
    pub(crate) network: String,
    /// The id of the stream, function or group; `None` for troubles of whole nodes.
    pub(crate) subject: Option<Digest>,
    pub(crate) nodes: Vec<PeerId>,
    pub(crate) text: String,
    pub(crate) advice: String,
}

impl Trouble {
    pub(super) fn new(network: &str, cause: Cause, nodes: Vec<PeerId>, text: String) -> Self {
        let advice = wording(cause).1.to_owned();
        Self { cause, network: network.to_owned(), subject: None, nodes, text, advice }
    }

    /// The trouble in one sentence.
    pub(crate) fn headline(&self) -> String {
        format!("{}: {}", title(self.cause), self.text)
    }

    /// The trouble, and what helps.
    pub(crate) fn describe(&self) -> [String; 2] {
        [self.headline(), format!("  {}", self.advice)]
    }
}

/// A cause in a word or two.
pub(super) const fn title(cause: Cause) -> &'static str {
    wording(cause).0
}

/// The title of a cause, and the usual remedy.
const fn wording(cause: Cause) -> (&'static str, &'static str) {
    match cause {
        Cause::TwoHistories => (
            "two histories",
            "Split brain: both clusters keep their writes. Once they are connected, run `mosaik yield DATA_DIR` \
             on the leader of the cluster to discard. See docs/runbook.md.",
        ),
        Cause::Disk => {
            ("disk fault", "Free space or mend the disk; the member then goes on by itself.")
        }
        Cause::NoQuorum => (
            "no quorum",
            "Start the missing voters. If they are permanently lost, run `mosaik recover DATA_DIR` on a surviving \
             member. See docs/runbook.md.",
        ),
        Cause::VoterMissing => (
            "voter missing",
            "Start the missing voter. If it is permanently lost, run `mosaik remove-member DATA_DIR PEER` on \
             another member.",
        ),
        Cause::Silent => {
            ("no answer", "The process has died or hangs, or the way from here to it is cut.")
        }
        Cause::Blocked => {
            ("blocked", "Commands and strong reads wait at these members until that is over.")
        }
        Cause::StuckConsumer => (
            "stuck consumer",
            "Its program does not call `next()`, or confirms no jobs: look for what it waits for, or drop a consumer that is not read.",
        ),
        Cause::OtherType | Cause::Undecodable => (
            "another type",
            "Build both programs with the same type, or use `Cbor` and a stream id for types that change.",
        ),
        Cause::WrongNetwork => {
            ("wrong network", "Give both the same network name; case and blanks count.")
        }
        Cause::Version => ("another version", "Update the older of the two programs."),
        Cause::Denied => {
            ("denied key", "See `admission().deny` and `with_admission` of the node that refuses.")
        }
        Cause::Ticket => (
            "no valid ticket",
            "Give the refused node a ticket that the other accepts; `mosaik ticket verify` judges one by hand.",
        ),
        Cause::Rule => (
            "another rule",
            "Unless that is meant, compare `require` of the node that refuses with the tags of the other.",
        ),
        Cause::Clock => (
            "wrong clock",
            "Run a time service there: tickets begin and end by each node's own clock.",
        ),
        Cause::Unreachable => (
            "out of reach",
            "Let UDP through between the two, or run `mosaik node` where both reach it, to relay past NAT.",
        ),
        Cause::Busy => ("at a limit", "Raise that limit, or add nodes that share the work."),
        Cause::Nobody => (
            "nobody there",
            "Start the other end, and give both a node to begin with (`with_bootstrap`).",
        ),
        _ => ("refused", "The log of that node says more."),
    }
}
