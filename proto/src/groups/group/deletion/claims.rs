//! Judges the claims of peers that this member's lineage was deleted (GRP-118, GRP-130).

use alloc::vec::Vec;
use core::mem::take;

use crate::{
    groups::{DeletionClaim, Notice, context::Cx, dirty_flags::Changes, member::LocalMember},
    ids::PeerId,
    limits,
    support::sorted::SortedMap,
    time::Instant,
};

/// The claims that a member has received. They are sent only once, so it keeps what it cannot act on.
#[derive(Debug, Default)]
pub(super) struct Claims {
    /// The claims that have not been compared with a lineage. At most [`limits::TOMBSTONES`].
    unchecked: Vec<(PeerId, DeletionClaim)>,
    /// The replica that the other claims are about.
    tenure: u64,
    /// The claims whose senders are not admitted yet. At most [`limits::BONDS`].
    unadmitted: SortedMap<PeerId, DeletionClaim>,
    /// The claims that have not sufficed to delete the replica. At most [`limits::BONDS`].
    admitted: SortedMap<PeerId, DeletionClaim>,
    /// When the senders are next checked.
    retry: Option<Instant>,
}

impl Claims {
    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.retry
    }

    pub(super) fn push(&mut self, peer: PeerId, claim: DeletionClaim) {
        if self.unchecked.len() < limits::TOMBSTONES && !self.unchecked.contains(&(peer, claim)) {
            self.unchecked.push((peer, claim));
        }
    }

    /// Returns a claim that deletes the member's replica. Stops a replica that has later writes.
    pub(super) fn settle(
        &mut self,
        member: &mut LocalMember,
        cx: &mut Cx<'_>,
    ) -> Option<DeletionClaim> {
        let peer = self.admit_new(member, cx)?;
        let claims: Vec<_> = self.admitted.iter().map(|(peer, claim)| (*peer, *claim)).collect();
        let replicas = member.cluster.raft()?.membership().replicas();
        let voters: Vec<_> = replicas.iter().map(|id| id.peer).collect();
        let deleted = member.write_history(&claims)?.deleted_by(&claims, &voters);
        if deleted.is_none() && member.cluster.replica_mut()?.deleted_on.replace(peer).is_none() {
            member.notice(Notice::DeletedElsewhere(peer), cx);
            member.changes |= Changes::CLUSTER_AND_STATUS;
        }
        deleted
    }

    /// Admits the claims about the member's lineage whose senders pass GRP-04. Returns one of those
    /// senders if there is a new claim.
    fn admit_new(&mut self, member: &LocalMember, cx: &mut Cx<'_>) -> Option<PeerId> {
        if self.tenure != member.cluster.tenure() {
            self.tenure = member.cluster.tenure();
            self.retry = None;
            for (peer, claim) in
                take(&mut self.unadmitted).into_iter().chain(take(&mut self.admitted))
            {
                self.push(peer, claim);
            }
        }
        let lineage = member.lineage()?;
        if self.unchecked.is_empty() && self.retry.is_none_or(|at| at > cx.now()) {
            return None;
        }
        for (peer, claim) in take(&mut self.unchecked) {
            if claim.verify(&member.bonds.key(), lineage).is_some()
                && self.admitted.get(&peer) != Some(&claim)
                && self.unadmitted.len() < limits::BONDS
            {
                self.unadmitted.insert(peer, claim);
            }
        }
        let mut sender = None;
        for (peer, claim) in take(&mut self.unadmitted) {
            if member.bonds.get(&peer).is_none() && !member.bonds.admission.would_admit(&peer, cx) {
                self.unadmitted.insert(peer, claim);
            } else if self.admitted.len() < limits::BONDS {
                self.admitted.insert(peer, claim);
                sender = Some(peer);
            }
        }
        self.retry = (!self.unadmitted.is_empty()).then(|| cx.now() + limits::TOMBSTONE_RETRY);
        sender
    }
}
