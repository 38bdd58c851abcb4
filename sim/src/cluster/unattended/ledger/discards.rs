//! Judges the resets of replicas that no operator has ordered.

use std::{collections::BTreeSet, time::Duration};

use mosaik_proto::{raft::Lineage, time::Instant};

use super::{
    lineages::Lineages,
    members::{Members, Replica, Report},
};
use crate::{
    cluster::ledger::{Rule, Violation},
    net::HostId,
};

/// The time in which a new leader applies the log that it has inherited, even on a slow disk.
const GRACE: Duration = Duration::from_secs(20);

pub(super) struct Discard {
    pub(super) host: HostId,
    at: Instant,
    from: Lineage,
    keys: BTreeSet<u64>,
    /// True for a reader's copy or a cache, which only has to report its loss.
    is_exempt: bool,
}

impl Discard {
    pub(super) fn new(
        host: HostId,
        replica: Replica,
        members: &Members,
        lineages: &Lineages,
        at: Instant,
    ) -> Self {
        let from = replica.lineage;
        let is_exempt = members.is_reader_copy(members.on(host), &replica) || lineages.is_cache;
        Self { host, at, from, keys: replica.keys.into_keys().collect(), is_exempt }
    }

    /// Returns the discard again if it is too early to tell.
    pub(super) fn judge(
        self,
        members: &Members,
        lineages: &Lineages,
        now: Instant,
    ) -> Result<Option<Self>, Violation> {
        let member = members.on(self.host);
        let view = &member.view;
        let is_late = now >= self.at + GRACE;
        let covers = |lineage| self.keys.is_subset(lineages.content(lineage));
        let is_covered = match view.lineage {
            Some(lineage) => covers(lineage),
            // The member has lost sight of the cluster for which it wiped its disk.
            None => is_late && lineages.all().any(|other| other != self.from && covers(other)),
        };
        let is_reported = member.reports.contains(&Report::WritesDiscarded(self.from));
        if self.keys.is_empty() || is_covered || self.is_exempt && is_reported {
            return Ok(None);
        }
        let lost = self.keys.difference(&view.keys).count();
        if lost == 0 || !is_late && !view.is_online {
            return Ok(Some(self));
        }
        let what = format!(
            "it discarded {} keys of {:?} for {}, which lacks {lost} of them, {}",
            self.keys.len(),
            self.from,
            view.lineage.map_or_else(|| "an empty replica".into(), |it| format!("{it:?}")),
            if self.is_exempt { "without WritesDiscarded" } else { "without a yield" }
        );
        Err(Violation::new(Rule::NoDiscard, self.at, what).on(self.host))
    }
}
