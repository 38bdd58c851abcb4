//! A diagnosed problem, with the affected nodes and advice on how to fix it.

use mosaik::{Digest, PeerId, inspect::Cause};
use serde::Serialize;

const SECRET_ADVICE: &str = "Give both the same network secret: `with_secret` in a program, \
                             --secret-file for this tool, or MOSAIK_SECRET for either. A node \
                             without one admits only its own user's processes with the same runtime \
                             directory.";
const VERSION_ADVICE: &str = "Upgrade the older node. One before 0.1.7 must be upgraded to 0.1.7 first, unless you stop \
    all nodes and upgrade them together.";
const QUORUM_ADVICE: &str = "Start the missing voters. If they are permanently lost, run `mosaik recover DATA_DIR` on a surviving \
    member. See docs/operations/runbook.md.";
const SILENCE_ADVICE: &str = "The process has ended without `shutdown()`, a blocking call in a handler or task stalls its runtime \
    (its log then says so), or the network path to it is down.";
const FAILING_ADVICE: &str =
    "The function is reachable. Its callers get the errors, as `CallError::Application`.";

/// The advice for members with different state machines.
pub(super) const MACHINE_ADVICE: &str = "Open a collection with the same types on every node, and give a \
    state machine the same `signature()` and commands. Until then, each side may accept writes separately.";

/// A problem that `mosaik top` and `mosaik why` display.
#[derive(Debug, Serialize)]
pub(crate) struct Problem {
    pub(crate) cause: Cause,
    pub(crate) network: String,
    /// The id of the affected stream, function or group, or `None` if whole nodes are affected.
    pub(crate) subject: Option<Digest>,
    pub(crate) nodes: Vec<PeerId>,
    pub(crate) text: String,
    pub(crate) advice: String,
}

impl Problem {
    pub(super) fn new(network: &str, cause: Cause, nodes: Vec<PeerId>, text: String) -> Self {
        let advice = title_and_advice(cause).1.to_owned();
        Self { cause, network: network.to_owned(), subject: None, nodes, text, advice }
    }

    /// Returns a one-line description of the problem.
    pub(crate) fn headline(&self) -> String {
        format!("{}: {}", title(self.cause), self.text)
    }

    /// Returns the headline and a line of advice.
    pub(crate) fn describe(&self) -> [String; 2] {
        [self.headline(), format!("  {}", self.advice)]
    }
}

/// Returns the short title of a cause.
pub(super) const fn title(cause: Cause) -> &'static str {
    title_and_advice(cause).0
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
        cause => title(cause),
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
        Cause::Blocked => (
            "blocked",
            "Writes and strongly consistent reads on these members wait until this is resolved.",
        ),
        Cause::StuckConsumer => (
            "stuck consumer",
            "The application is not calling `next()` or not acknowledging jobs. Find out what blocks it, or drop the consumer if it is unused.",
        ),
        Cause::OtherType | Cause::Undecodable => (
            "type mismatch",
            "Build both programs with the same type, or use `Cbor` and a stream id for types that change.",
        ),
        Cause::WrongNetwork => (
            "wrong network",
            "Use the same network name on both nodes; names are sensitive to case and spaces.",
        ),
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
            "Start the missing node, and give both nodes a seed with `with_bootstrap`.",
        ),
        _ => ("refused", "See that node's log for details."),
    }
}
