//! A broken promise.

use std::fmt;

use mosaik_proto::time::Instant;

use super::wrong_read::Missed;
use crate::net::HostId;

/// A kind of promise that users rely on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Rule {
    /// Acknowledged data survives, and refused or deleted data stays absent. Jobs run, and take
    /// effect once and in the order of their key.
    Durability,
    /// A reader gets each item, or a timely report of its loss.
    NoSilentGap,
    /// Tokens, versions and offsets rise, and a lock has one holder.
    Fencing,
    /// Programs and operator commands make progress once a quorum is healthy.
    Progress,
    /// What reports that it is ready or online has recent data.
    Readiness,
    /// An idle cluster costs what a new one with the same collections costs.
    IdleCost,
    /// Outsiders receive nothing.
    Isolation,
    /// A replica with commands is discarded only for one that covers it, or on an operator's word.
    NoDiscard,
    /// No member starts an empty cluster while it, or a connected member, has commands.
    NoEmptyStart,
    /// One extra process, however often it crashes, never stops two or more healthy voters.
    ExtraProcess,
    /// A graceful stop hands its data and vote to an available successor, or reports failure.
    Handover,
    /// A diskless group resumes by itself if at most half of its voters are proven dead. A cache does
    /// once every member is connected or proven dead, and reports possible loss.
    SelfRecovery,
    /// Where an operator is needed, the commands that the statuses name restore one cluster.
    Guidance,
    /// A group that is redundant in three failure domains survives the loss of any one.
    FailureDomains,
    /// A linearizable read reflects every operation that had ended when it began. Unlike with
    /// [`Durability`](Self::Durability), a later read has shown that the data is intact.
    StaleRead,
    /// A program that a rolling restart or a script asks to stop returns `Ok` within 30 s, and does
    /// not spawn a task as it returns. This holds if all other hosts run, and there has been no
    /// fault since 30 s before the request.
    CleanStop,
}

impl Rule {
    pub(crate) const fn is_liveness(self) -> bool {
        matches!(
            self,
            Self::Progress
                | Self::ExtraProcess
                | Self::SelfRecovery
                | Self::Guidance
                | Self::FailureDomains
                | Self::CleanStop
        )
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Violation {
    pub(crate) rule: Rule,
    pub(crate) at: Instant,
    /// The number of the workload concerned.
    pub(crate) workload: Option<usize>,
    pub(crate) host: Option<HostId>,
    pub(crate) what: String,
    /// What a read has missed, if it may only be stale.
    pub(crate) missed: Option<Missed>,
}

impl Violation {
    pub(crate) fn new(rule: Rule, at: Instant, what: impl fmt::Display) -> Self {
        Self { rule, at, workload: None, host: None, what: what.to_string(), missed: None }
    }

    pub(crate) fn of(self, workload: Option<usize>) -> Self {
        Self { workload, ..self }
    }

    pub(crate) fn on(self, host: HostId) -> Self {
        Self { host: Some(host), ..self }
    }
}
