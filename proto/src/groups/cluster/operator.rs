//! Operator requests: leadership transfer, forced recovery and split-brain resolution.

use alloc::collections::BTreeSet;

use super::ClusterState;
use crate::{
    groups::{
        Index, OperatorError,
        bonds::{Bonds, frames::Announcement},
        config::GroupConfig,
        context::Cx,
        lifecycle::{Blocker, Decision},
    },
    ids::{PeerId, RequestId},
    raft::{Lineage, ReplicaId, Role},
    time::Instant,
};

/// A pending operator request and its deadline.
#[derive(Clone, Copy, Debug)]
struct Waiting {
    request: RequestId,
    until: Instant,
}

/// The kinds of requests that wait for the cluster.
#[derive(Clone, Copy, Debug)]
pub(in crate::groups) enum RequestKind {
    /// Ends when another member leads.
    Transfer,
    /// Ends when this lineage is discarded in favour of another.
    Yield,
    /// Ends when this stopped lineage accepts writes again.
    Resume,
}

/// The pending operator requests, at most one of each kind.
#[derive(Debug, Default)]
pub(in crate::groups) struct Operator {
    requests: [Option<Waiting>; 3],
    /// The lineage that the last request to yield has named.
    pub(in crate::groups) yield_target: Lineage,
    /// True once the `Yield` entry for that request has been appended.
    pub(in crate::groups) is_yield_logged: bool,
}

impl Operator {
    /// Returns the earliest deadline of the pending requests.
    pub(in crate::groups) fn deadline(&self) -> Option<Instant> {
        self.requests.iter().flatten().map(|waiting| waiting.until).min()
    }

    /// Removes and returns the requests that timed out.
    pub(in crate::groups) fn on_timeout(
        &mut self,
        now: Instant,
    ) -> impl Iterator<Item = RequestId> + use<> {
        let late = self.requests.each_mut().map(|it| it.take_if(|waiting| waiting.until <= now));
        late.into_iter().flatten().map(|waiting| waiting.request)
    }

    /// Removes and returns all requests, because the group is closing.
    pub(in crate::groups) fn end(&mut self) -> impl Iterator<Item = RequestId> + use<> {
        core::mem::take(&mut self.requests).into_iter().flatten().map(|waiting| waiting.request)
    }

    /// Records a request. Returns the one that it replaces.
    pub(in crate::groups) fn begin(
        &mut self,
        kind: RequestKind,
        request: RequestId,
        until: Instant,
    ) -> Option<RequestId> {
        Some(self.requests[kind as usize].replace(Waiting { request, until })?.request)
    }

    /// Removes and returns the request of this kind, because it has succeeded.
    pub(in crate::groups) fn finish(&mut self, kind: RequestKind) -> Option<RequestId> {
        Some(self.requests[kind as usize].take()?.request)
    }

    /// Returns true if this lineage should yield to `lineage` once that one confirms that it
    /// continues.
    pub(in crate::groups) fn yields_to(&self, lineage: Lineage) -> bool {
        self.is_yielding() && self.yield_target == lineage && !self.is_yield_logged
    }

    /// Returns true while a request to discard this lineage is pending.
    pub(in crate::groups) const fn is_yielding(&self) -> bool {
        self.requests[RequestKind::Yield as usize].is_some()
    }
}

impl ClusterState {
    /// GRP-25: validates the target of a leadership transfer. Returns `Ok(None)` if any voter will
    /// do.
    pub(in crate::groups) fn successor(
        &self,
        to: Option<PeerId>,
        bonds: &Bonds,
    ) -> Result<Option<ReplicaId>, OperatorError> {
        let leads = self.raft().filter(|raft| raft.role() == Role::Leader);
        let raft = leads.ok_or(OperatorError::NotLeader)?;
        let able = |replica: &ReplicaId| {
            let announced = bonds.get(&replica.peer);
            announced
                .is_some_and(|announced| announced.storage_id == replica.id && announced.can_vote)
        };
        let mut able = raft.membership().replicas().into_iter().filter(able);
        match to {
            Some(peer) => {
                let replica = able.find(|replica| replica.peer == peer);
                replica.map(Some).ok_or(OperatorError::NotAVoter(peer))
            }
            None => able.next().map(|_| None).ok_or(OperatorError::NotAVoter(self.me)),
        }
    }

    /// GRP-17: checks that this member can recover without the voters listed in `gone`.
    pub(in crate::groups) fn check_recovery(
        &self,
        gone: &BTreeSet<PeerId>,
        bonds: &Bonds,
    ) -> Result<(), OperatorError> {
        let raft = self.raft().ok_or(OperatorError::NothingToRecover)?;
        // A repeated request must not replace the snapshot from which the first fork has just begun.
        let elects_itself =
            raft.membership().replicas() == [raft.id()] && !raft.leadership_blocked();
        if raft.leader().is_some() || elects_itself || raft.log().last().index.0 == 0 {
            return Err(OperatorError::NothingToRecover);
        }
        let replicas = self.replica_ids(bonds);
        for replica in raft.membership().replicas() {
            // A peer that reconnected with a new replica id has certainly lost the old replica.
            if replicas.is_superseded(&replica) {
                continue;
            }
            match (gone.contains(&replica.peer), replicas.is_linked(&replica)) {
                (true, true) => return Err(OperatorError::NotGone(replica.peer)),
                (false, false) => return Err(OperatorError::NotLinked(replica.peer)),
                _ => {}
            }
        }
        let (lineage, mine) = (Some(raft.lineage()), raft.log().last());
        let ahead = |announced: &Announcement| announced.lineage == lineage && announced.end > mine;
        match bonds.peers().find(|(_, announced)| ahead(announced)) {
            Some((peer, _)) => Err(OperatorError::BehindAnother(peer)),
            None => Ok(()),
        }
    }

    /// GRP-94: returns the last known index of the history that an operator gave up to start this
    /// lineage, if the first command is about to be accepted. A deleted history counts too (GRP-131),
    /// and so does one that a restore may have discarded (STORE-72), or that `may_be_lost` without a
    /// trace (GRP-146).
    pub(in crate::groups) fn replaced_history(
        &self,
        bonds: &Bonds,
        may_be_lost: bool,
        cx: &Cx<'_>,
    ) -> Option<Index> {
        let replaces = || {
            may_be_lost
                || self.replaces_history
                || bonds.index_floor(cx).is_some()
                || cx.follows_rollback()
        };
        let first = self.is_blank() && replaces() && self.raft()?.founders_are_here();
        first.then(|| self.guard.aside().reached.unwrap_or_default())
    }

    /// Lets this member bootstrap despite what its `decision` waits for.
    pub(in crate::groups) fn force_bootstrap(&mut self, decision: &Decision) {
        self.replaces_history = decision.waits_for(Blocker::KnownCluster)
            || decision.waits_for(Blocker::Network)
            || decision.waits_for(Blocker::Stores);
        self.forced = true;
    }

    /// GRP-17: checks whether a member without data may bootstrap although it waits for others.
    /// Returns `None` if it does not wait, or has data to recover from.
    pub(in crate::groups) fn check_forced_bootstrap(
        &self,
        decision: &Decision,
        config: &GroupConfig,
        bonds: &Bonds,
    ) -> Option<Result<(), OperatorError>> {
        let ends_by_itself = |blocker: &Blocker| {
            matches!(
                blocker,
                Blocker::Search
                    | Blocker::SeedConfirmation
                    | Blocker::Delay(_)
                    | Blocker::Writers
                    | Blocker::AnotherMember
            )
        };
        let waits = !decision.may_lead || !decision.blockers().iter().all(ends_by_itself);
        if !(self.is_blank() && waits && config.can_vote) {
            return None;
        }
        let knows = |(peer, announced): (PeerId, &Announcement)| {
            let has_data = announced.established || announced.commands > 0 || announced.leads;
            let is_stranded_reader =
                !announced.can_vote && !announced.holds && announced.follows.is_none();
            (has_data && !is_stranded_reader).then_some(peer)
        };
        Some(
            bonds
                .peers()
                .find_map(knows)
                .map_or(Ok(()), |it| Err(OperatorError::BehindAnother(it))),
        )
    }
}
