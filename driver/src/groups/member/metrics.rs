//! Metrics of one group on a node.

use std::{collections::VecDeque, sync::Mutex};

use metrics::{Counter, Gauge, Histogram, counter, gauge, histogram};
use mosaik_proto::{
    groups::{self, Outcome, Status},
    ids::GroupId,
    raft::Role,
    time::Instant,
};

use crate::{
    groups::config::GroupConfig,
    sync::watch::lock,
    telemetry::{id_names::title, metrics::NodeMetrics},
};

/// The metrics of one group.
#[derive(Debug)]
pub(crate) struct GroupMetrics {
    bonds: Gauge,
    bonds_refused: Counter,
    violations: Counter,
    bytes_sent: Counter,
    bytes_received: Counter,
    messages_sent: Counter,
    messages_received: Counter,
    elections: Counter,
    leader_changes: Counter,
    committed: Gauge,
    voters: Gauge,
    non_voters: Gauge,
    size: Gauge,
    rejected: Counter,
    unknown: Counter,
    /// Seconds from when a batch is passed to the core until it is committed and applied on this
    /// node.
    commit_seconds: Histogram,
    /// The number of commands per batch.
    batch: Histogram,
    /// For each in-flight batch, the number after its last command and the time it was passed to
    /// the core.
    under_way: Mutex<VecDeque<(u64, Instant)>>,
    snapshots_fetched: Counter,
}

impl NodeMetrics {
    /// Registers the metrics of one group.
    pub(crate) fn group(&self, settings: &GroupConfig) -> GroupMetrics {
        let labels = super::health_metrics::labels(self, settings);
        GroupMetrics {
            bonds: gauge!("mosaik.groups.bonds.active", &labels),
            bonds_refused: counter!("mosaik.groups.bonds.refused", &labels),
            violations: counter!("mosaik.groups.violations", &labels),
            bytes_sent: counter!("mosaik.groups.bonds.bytes.sent", &labels),
            bytes_received: counter!("mosaik.groups.bonds.bytes.received", &labels),
            messages_sent: counter!("mosaik.groups.bonds.messages.sent", &labels),
            messages_received: counter!("mosaik.groups.bonds.messages.received", &labels),
            elections: counter!("mosaik.groups.raft.elections", &labels),
            leader_changes: counter!("mosaik.groups.raft.leader.changes", &labels),
            committed: gauge!("mosaik.groups.raft.committed", &labels),
            voters: gauge!("mosaik.groups.raft.committee.voters", &labels),
            non_voters: gauge!("mosaik.groups.raft.committee.non_voters", &labels),
            size: gauge!("mosaik.groups.raft.committee.size", &labels),
            rejected: counter!("mosaik.groups.commands.rejected", &labels),
            unknown: counter!("mosaik.groups.commands.unknown", &labels),
            commit_seconds: histogram!("mosaik.groups.commit.seconds", &labels),
            batch: histogram!("mosaik.groups.batch.commands", &labels),
            under_way: Mutex::default(),
            snapshots_fetched: counter!("mosaik.groups.snapshots.fetched", &labels),
        }
    }
}

impl GroupMetrics {
    /// Returns the gauge for the log index of the last applied command.
    pub(crate) fn committed(&self) -> Gauge {
        self.committed.clone()
    }

    /// Records that a batch of commands was passed to the core.
    pub(crate) fn taken(&self, first: u64, count: u32, now: Instant) {
        self.batch.record(f64::from(count));
        lock(&self.under_way).push_back((first + u64::from(count), now));
    }

    /// Records commands that were refused before they were queued.
    pub(crate) fn refused(&self, count: usize) {
        self.rejected.increment(count as u64);
    }

    /// Records the outcome of a range of commands.
    pub(crate) fn ended(&self, first: u64, count: u32, outcome: Outcome, now: Instant) {
        match outcome {
            Outcome::Committed { .. } => {}
            Outcome::Rejected(_) => self.rejected.increment(u64::from(count)),
            Outcome::Unknown => self.unknown.increment(u64::from(count)),
        }
        let end = first + u64::from(count);
        let under_way = &mut *lock(&self.under_way);
        while let Some((_, taken)) = under_way.pop_front_if(|(last, _)| *last <= end) {
            if matches!(outcome, Outcome::Committed { .. }) {
                self.commit_seconds.record(now.since(taken).as_secs_f64());
            }
        }
    }

    /// Updates the membership gauges from a new status.
    pub(crate) fn status(&self, status: &Status) {
        // Only the leader knows all members.
        if status.role == Role::Leader {
            let (voters, others) = (status.voters.len(), status.learners.len());
            self.voters.set(voters as f64);
            self.non_voters.set(others as f64);
            self.size.set((voters + others) as f64);
        }
    }

    pub(crate) fn count(&self, counter: groups::Counter) {
        match counter {
            groups::Counter::Bonds(_, bonds) => self.bonds.set(bonds as f64),
            groups::Counter::BondRefused(group, code) => {
                tracing::debug!(group = %title(&group), %code, "refused a connection to a group member");
                self.bonds_refused.increment(1);
            }
            groups::Counter::Violation(group) => {
                tracing::warn!(group = %title(&group), "a peer violated the group protocol");
                self.violations.increment(1);
            }
            groups::Counter::Election(_) => self.elections.increment(1),
            groups::Counter::LeaderChanged(_) => self.leader_changes.increment(1),
            groups::Counter::Sent(_, bytes) => {
                self.messages_sent.increment(1);
                self.bytes_sent.increment(u64::from(bytes));
            }
            groups::Counter::Received(_, bytes) => {
                self.messages_received.increment(1);
                self.bytes_received.increment(u64::from(bytes));
            }
            groups::Counter::SnapshotFetched(_) => self.snapshots_fetched.increment(1),
        }
    }
}

/// Returns the group that a counter belongs to.
pub(crate) const fn group_of(counter: &groups::Counter) -> GroupId {
    match counter {
        groups::Counter::Bonds(group, _)
        | groups::Counter::BondRefused(group, _)
        | groups::Counter::Violation(group)
        | groups::Counter::Election(group)
        | groups::Counter::LeaderChanged(group)
        | groups::Counter::Sent(group, _)
        | groups::Counter::Received(group, _)
        | groups::Counter::SnapshotFetched(group) => *group,
    }
}
