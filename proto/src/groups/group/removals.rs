//! Operators' requests to remove a voter, until they are committed or time out (GRP-63).

use alloc::vec::Vec;

use crate::{
    groups::{
        ConsensusConfig, OperatorError, bonds::frames::Signal, context::Cx, member::LocalMember,
    },
    ids::{PeerId, RequestId},
    raft,
    time::Instant,
};

/// The timeout of a removal, in election timeouts. The voter must first be detected as
/// unresponsive, and may have been the leader.
const ELECTIONS: u32 = 4;

/// The pending voter removals. The driver limits their number.
#[derive(Debug, Default)]
pub(super) struct Removals(Vec<Removal>);

#[derive(Debug)]
struct Removal {
    request: RequestId,
    peer: PeerId,
    retry: Instant,
    until: Instant,
}

impl Removals {
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.0.iter().map(|removal| removal.retry).min()
    }

    pub(super) const fn is_idle(&self) -> bool {
        self.0.is_empty()
    }

    /// The next voter whose removal is to be requested from the leader.
    fn next_due(&mut self, timing: &ConsensusConfig, now: Instant) -> Option<PeerId> {
        let due = self.0.iter_mut().find(|removal| removal.retry <= now && now < removal.until)?;
        // No request may still be in flight when the removal is reported as refused.
        let retry = now + timing.heartbeat_interval;
        due.retry = if retry + timing.election_timeout / 2 > due.until { due.until } else { retry };
        Some(due.peer)
    }

    /// Responds to the requests that have ended.
    pub(super) fn settle(&mut self, member: &LocalMember, cx: &mut Cx<'_>) {
        let LocalMember { cluster, bonds, .. } = member;
        self.0.retain(|&Removal { request, peer, until, .. }| {
            let resigned = peer == cx.me && !cluster.is_loading() && !cluster.holds();
            let removed = cluster
                .replica()
                .is_some_and(|replica| !replica.is_catching_up() && !replica.lists(&peer));
            let result = match cluster.leader() {
                _ if resigned => Ok(()),
                Some(_) if removed => Ok(()),
                _ if cx.now() < until => return true,
                None => Err(OperatorError::NoQuorum),
                Some(_) if bonds.get(&peer).is_some() => Err(OperatorError::NotGone(peer)),
                Some(_) => Err(OperatorError::TimedOut),
            };
            member.reply(request, result, cx);
            false
        });
    }

    /// Removes and returns all requests, because the group is closing.
    pub(super) fn end(&mut self) -> impl Iterator<Item = RequestId> + use<> {
        core::mem::take(&mut self.0).into_iter().map(|removal| removal.request)
    }

    /// GRP-63: removes an unreachable voter without waiting for a replacement. A member that has given up its
    /// vote may name itself, to learn when that is committed.
    pub(super) fn remove_voter(
        &mut self,
        member: &LocalMember,
        request: RequestId,
        peer: PeerId,
        cx: &mut Cx<'_>,
    ) {
        if peer == cx.me && member.config.can_vote {
            member.reply(request, Err(OperatorError::NotGone(peer)), cx);
        } else if member.config.timing.check().is_err() {
            member.reply(request, Err(OperatorError::NoQuorum), cx);
        } else {
            let until = cx.now() + member.config.timing.election_timeout.saturating_mul(ELECTIONS);
            self.0.push(Removal { request, peer, retry: cx.now(), until });
        }
    }

    pub(super) fn request_removals(&mut self, member: &mut LocalMember, cx: &mut Cx<'_>) {
        while let Some(voter) = self.next_due(&member.config.timing, cx.now()) {
            if member.cluster.leads() {
                member.raft(raft::Input::Evict(voter), cx);
            } else if let Some(leader) = member.cluster.leader() {
                member.bonds.signal(&leader, Signal::Remove(voter), cx);
            }
        }
    }
}
