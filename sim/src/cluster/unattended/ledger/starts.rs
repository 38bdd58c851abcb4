//! Judges the start of each lineage: a bootstrap, or a recovery that no operator has ordered.

use std::{collections::BTreeSet, time::Duration};

use mosaik_proto::{raft::ReplicaId, time::Instant};

use super::{
    lineages::Lineages,
    members::{Member, Members, Replica, Report, View},
};
use crate::{
    cluster::ledger::{Rule, Violation},
    net::HostId,
};

/// The time in which a recovery must be reported.
const GRACE: Duration = Duration::from_secs(10);

/// A start that is wrong, or still has to be reported.
pub(super) struct Start {
    pub(super) host: HostId,
    at: Instant,
    kind: Kind,
}

enum Kind {
    /// A bootstrap beside the data of this host.
    Empty(HostId),
    NeedlessRecovery,
    /// A recovery of a map that is no cache.
    LossyRecovery,
    Recovery,
}

impl Start {
    /// Classifies the first view that its founder shows of a lineage.
    pub(super) fn of(
        host: HostId,
        view: &View,
        is_ordered: bool,
        members: &Members,
        lineages: &Lineages,
        at: Instant,
    ) -> Option<Self> {
        if is_ordered && (view.has_commands || view.parent.is_some()) {
            return None;
        }
        let is_gone = |it: &&ReplicaId| !members.is_durable(it) && members.host_of(it).is_none();
        let is_lost =
            |set: &BTreeSet<ReplicaId>| 2 * set.iter().filter(is_gone).count() > set.len();
        let is_kept =
            |it: &Replica| view.has_commands && it.keys.keys().all(|key| view.keys.contains(key));
        let kind = match view.parent {
            Some(parent) if lineages.voter_sets(parent).any(is_lost) => Kind::Recovery,
            Some(_) => Kind::NeedlessRecovery,
            // A fork may name its parent only later.
            None if members.on(host).data().is_some_and(is_kept) => Kind::Recovery,
            None => Kind::Empty(ignored_holder(members.on(host), view, members)?),
        };
        let is_lossy = matches!(kind, Kind::Recovery) && !lineages.is_cache;
        Some(Self { host, at, kind: if is_lossy { Kind::LossyRecovery } else { kind } })
    }

    /// Returns the start again if it is too early to tell.
    pub(super) fn judge(self, members: &Members, now: Instant) -> Result<Option<Self>, Violation> {
        let is_reported = members.on(self.host).reports.contains(&Report::Recovered);
        let broken = |rule, what: &str| Err(Violation::new(rule, self.at, what).on(self.host));
        match self.kind {
            Kind::Empty(holder) => broken(
                Rule::NoEmptyStart,
                &format!("it started an empty cluster, although {holder} had data"),
            ),
            Kind::NeedlessRecovery => broken(
                Rule::Durability,
                "it bypassed the quorum, although no diskless majority was dead",
            ),
            Kind::LossyRecovery => {
                broken(Rule::Durability, "it bypassed the quorum, although it is no cache")
            }
            Kind::Recovery if is_reported => Ok(None),
            Kind::Recovery if now < self.at + GRACE => Ok(Some(self)),
            Kind::Recovery => broken(Rule::SelfRecovery, "it recovered without a notice"),
        }
    }
}

/// Returns a host whose data should have kept `founder` from bootstrapping.
fn ignored_holder(founder: &Member, view: &View, members: &Members) -> Option<HostId> {
    let holds_back = |member: &&Member| {
        if member.data().is_none_or(|it| Some(it.lineage) == view.lineage) {
            return false;
        }
        let is_connected = member.is_connected_to(founder)
            && member.peer().is_some_and(|peer| view.bonds.contains(&peer));
        member.host == founder.host || is_connected && member.is_writer
    };
    members.running().find(holds_back).map(|member| member.host)
}
