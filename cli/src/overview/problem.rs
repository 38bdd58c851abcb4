//! A diagnosed problem, with the affected nodes and advice on how to fix it.

use mosaik::{Digest, PeerId, inspect::Cause};
use serde::Serialize;

const SECRET_ADVICE: &str = "Give both the same network secret: `with_secret` in a program, \
                             --secret-file for this tool, or MOSAIK_SECRET for either. A node \
                             without one admits only its own user's processes with the same runtime \
                             directory.";
const VERSION_ADVICE: &str = "Upgrade the older node. One before 0.2.0 must be upgraded to 0.2.0 first, unless you stop \
    all nodes and upgrade them together.";
const QUORUM_ADVICE: &str = "Start the missing voters, or check the network path to those that run. If they are \
    permanently lost, run `mosaik recover DATA_DIR` on a surviving member. See docs/operations/runbook.md.";
const SILENCE_ADVICE: &str = "Check its process, and start it again if it has ended. If it runs, look in its log for a \
    blocking call that stalls it, and check the network path to it.";
const NETWORK_ADVICE: &str = "Correct the seed's address if it belongs to another network. Correct the network's \
    name only if it is mistyped; names are sensitive to case and spaces.";
const FAILING_ADVICE: &str = "The function is reachable. Look at the errors that its callers get, as `CallError::Application`.";

/// The advice for a new group that lacks members. It has no data, and so nothing to recover.
pub(super) const FOUNDERS_ADVICE: &str = "Start the other members, and open it there with the same name and \
    types. If there are no others, lower `with_founders` or MOSAIK_FOUNDERS.";

/// The advice for a collection of a store whose name has data of other types.
pub(super) const CONTENT_ADVICE: &str = "Open it with the stored types, or under a new name. If a type was \
    renamed, use `with_renamed_type`. See docs/guides/changing-types.md.";

/// The advice for members with different state machines.
pub(super) const MACHINE_ADVICE: &str = "Open a collection with the same types on every node, and give a \
    state machine the same `signature()` and commands. Until then, each side may accept writes separately.";

/// A problem or a warning that `mosaik top`, its page and `mosaik why` display.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Problem {
    pub(crate) cause: Cause,
    pub(crate) title: &'static str,
    pub(crate) network: String,
    /// The id of the affected stream, function or group, or `None` if whole nodes are affected.
    pub(crate) subject: Option<Digest>,
    /// The [label](super::Content::label) of the only collection or queue of the subject that is affected.
    pub(crate) content: Option<String>,
    pub(crate) nodes: Vec<PeerId>,
    pub(crate) text: String,
    pub(crate) advice: String,
    /// Set for a warning: a state that is normal for a while, or may be intended.
    #[serde(skip)]
    pub(crate) warning: Option<Warning>,
}

/// The kind of a warning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Warning {
    NoProducer,
    NoConsumer,
    NoHandler,
    NeedsOwn,
    NoWorker,
    Paused,
    DeadLetters,
    Stopped,
    VoterRestarting,
    Stranger,
    /// A peer outside the network was not admitted. The cause and the title are those of the reason.
    Refused,
}

impl Problem {
    pub(crate) fn new(network: &str, cause: Cause, nodes: Vec<PeerId>, text: String) -> Self {
        let (title, advice) = title_and_advice(cause);
        let (network, advice) = (network.to_owned(), advice.to_owned());
        Self {
            cause,
            title,
            network,
            subject: None,
            content: None,
            nodes,
            text,
            advice,
            warning: None,
        }
    }

    pub(super) fn warning(network: &str, kind: Warning, nodes: Vec<PeerId>, text: String) -> Self {
        let (cause, title, advice) = kind.cause_title_and_advice();
        let problem = Self::new(network, cause, nodes, text);
        Self { title, advice: advice.into(), warning: Some(kind), ..problem }
    }

    /// Replaces the general advice for the cause, if there is better one.
    pub(super) fn advise(&mut self, advice: Option<String>) {
        if let Some(advice) = advice {
            self.advice = advice;
        }
    }

    /// Returns a one-line description of the problem.
    pub(crate) fn headline(&self) -> String {
        format!("{}: {} (network {})", self.title, self.text, self.network)
    }

    /// Returns the headline and a line of advice.
    pub(crate) fn describe(&self) -> [String; 2] {
        [self.headline(), format!("  {}", self.advice)]
    }
}

impl Warning {
    /// Says why the subject does not work. Returns `None` if it works all the same.
    pub(crate) const fn reason(self) -> Option<&'static str> {
        Some(match self {
            Self::NoProducer => "it has no producer",
            Self::NoConsumer => "it has no consumer",
            Self::NoHandler => "it has no handler",
            Self::NeedsOwn => "its only two ends are on one node, and are not connected",
            Self::NoWorker => "jobs are waiting, and it has no worker",
            Self::Paused => "it is paused",
            Self::Stopped => "all its voters have shut down",
            Self::DeadLetters | Self::VoterRestarting | Self::Stranger | Self::Refused => {
                return None;
            }
        })
    }

    pub(super) const fn advice(self) -> &'static str {
        self.cause_title_and_advice().2
    }

    const fn cause_title_and_advice(self) -> (Cause, &'static str, &'static str) {
        match self {
            Self::NoProducer => (Cause::Nobody, "no producer", "Start a node that produces it."),
            Self::NoConsumer => (Cause::Nobody, "no consumer", "Start a node that consumes it."),
            Self::NoHandler => (
                Cause::Nobody,
                "no handler",
                "Start a node that serves it, and keep its `Handler`.",
            ),
            Self::NeedsOwn => (
                Cause::Nobody,
                "needs with_own",
                "Build the consumer or caller with `with_own(true)`.",
            ),
            Self::NoWorker => (Cause::Nobody, "no worker", "Start a worker for this queue."),
            Self::Paused => (
                Cause::Blocked,
                "paused",
                "To continue, run `mosaik resume NAME`, or call `resume()`.",
            ),
            Self::DeadLetters => (
                Cause::Failing,
                "dead letters",
                "See why they failed with `mosaik jobs NAME --state dead` or `dead_letters()`, and then revive or remove them.",
            ),
            Self::Stopped => {
                (Cause::Blocked, "stopped", "Start them again. The data is in their directories.")
            }
            Self::VoterRestarting => {
                (Cause::VoterMissing, "voter away", "Stop no other voter until this one is back.")
            }
            Self::Stranger => (
                Cause::WrongNetwork,
                "other network",
                "Ignore it, unless that process is meant to be in this network, and has a mistyped name for it.",
            ),
            Self::Refused => {
                (Cause::Denied, "refused", "This matters only if that process is meant to connect.")
            }
        }
    }
}

/// Splits a member's explanation into what has happened, and what to do if it says so.
pub(super) fn fact_and_advice(explanation: &str) -> (&str, Option<String>) {
    let Some((fact, advice)) = explanation.split_once("; ") else { return (explanation, None) };
    let mut letters = advice.trim_end_matches('.').chars();
    let first = letters.next().into_iter().flat_map(char::to_uppercase);
    (fact, Some(first.chain(letters).chain(['.']).collect()))
}

/// Returns the `state` of a topic in JSON, which scripts match and which therefore cannot change.
pub(super) const fn json_state(cause: Cause) -> &'static str {
    match cause {
        Cause::TwoHistories => "two histories",
        Cause::OtherType | Cause::Undecodable => "another type",
        Cause::Version => "another version",
        Cause::Rule => "another rule",
        Cause::Unreachable => "out of reach",
        Cause::Busy => "at a limit",
        Cause::Nobody => "nobody there",
        cause => title_and_advice(cause).0,
    }
}

/// Returns the title of a cause and the advice for it.
const fn title_and_advice(cause: Cause) -> (&'static str, &'static str) {
    match cause {
        Cause::TwoHistories => (
            "split brain",
            "Once the clusters are connected, one becomes read-only. Choose the one to keep, and run \
             `mosaik yield DATA_DIR` on the other's leader to discard its writes. See docs/operations/runbook.md.",
        ),
        Cause::Disk => (
            "disk fault",
            "Free disk space or repair the disk. The member then resumes automatically.",
        ),
        Cause::NoQuorum => ("no quorum", QUORUM_ADVICE),
        Cause::VoterMissing => (
            "voter missing",
            "Start the missing voter. If it is permanently lost, run `mosaik remove-member DATA_DIR PEER` on \
             another member.",
        ),
        Cause::Silent => ("no answer", SILENCE_ADVICE),
        Cause::Failing => ("calls fail", FAILING_ADVICE),
        Cause::Blocked => {
            ("blocked", "Writes on these members wait. If that lasts, read their logs.")
        }
        Cause::StuckConsumer => (
            "stuck consumer",
            "The application is not calling `next()` or not acknowledging jobs. Find out what blocks it, or drop the consumer if it is unused.",
        ),
        Cause::OtherType | Cause::Undecodable => (
            "type mismatch",
            "Build both programs with the same type, or use `Cbor` and a stream id for types that change.",
        ),
        Cause::WrongNetwork => ("wrong network", NETWORK_ADVICE),
        Cause::Secret => ("secret mismatch", SECRET_ADVICE),
        Cause::Version => ("version mismatch", VERSION_ADVICE),
        Cause::Denied => (
            "denied key",
            "Check `admission().deny` and `with_admission` on the node that refuses the connection.",
        ),
        Cause::Ticket => (
            "no valid ticket",
            "Give the refused node a ticket that the other accepts; `mosaik ticket verify` shows why a ticket is rejected.",
        ),
        Cause::Rule => (
            "requirement not met",
            "If this is not intended, compare the `require` predicate of the refusing node with the tags of the other node.",
        ),
        Cause::Clock => (
            "wrong clock",
            "Synchronize that host's clock, for example with NTP. Each node checks ticket expiry against its own clock.",
        ),
        Cause::Unreachable => (
            "unreachable",
            "Allow UDP between the two nodes, let one accept TCP (`with_tcp_address`, `--listen-tcp`), or run `mosaik node` as a relay on a host that both can reach.",
        ),
        Cause::Busy => (
            "limit reached",
            "Unless that node is shutting down, raise the limit, or add nodes that share the work.",
        ),
        Cause::Nobody => (
            "no provider",
            "Give both nodes a common seed, with `with_bootstrap` or MOSAIK_BOOTSTRAP.",
        ),
        _ => ("refused", "See that node's log for details."),
    }
}
