//! Runs and answers redundancy checks (GRP-73).

use alloc::vec::Vec;

use super::readiness::Readiness;
use crate::{
    groups::{
        OperatorError,
        bonds::frames::Signal,
        context::Cx,
        member::{LocalMember, read_id},
        redundancy::{Check, Stage},
        status::spare,
    },
    ids::{PeerId, RequestId},
    limits,
    raft::{self, FailureDomain, RaftCore, ReplicaId},
    time::Instant,
};

/// The redundancy checks that this member runs, oldest first.
#[derive(Debug, Default)]
pub(super) struct RedundancyChecks {
    running: Vec<Check>,
}

impl RedundancyChecks {
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.running.first().map(|check| check.until)
    }

    /// Returns true if this member neither runs a check nor owes a response to one.
    pub(super) fn is_idle(&self, member: &LocalMember) -> bool {
        self.running.is_empty()
            && member.cluster.replica().is_none_or(|it| it.responses.stage().is_none())
    }

    /// Removes and returns all requests, because the group is closing.
    pub(super) fn end(&mut self) -> impl Iterator<Item = RequestId> + use<> {
        core::mem::take(&mut self.running).into_iter().map(|check| check.request)
    }

    // --- asking ----------------------------------------------------------------------------

    /// Asks every voter to show that it stores entries.
    pub(super) fn check_redundancy(
        &mut self,
        member: &mut LocalMember,
        request: RequestId,
        cx: &mut Cx<'_>,
    ) {
        let id = cx.next_serial();
        let voters = Self::candidates(member);
        for replica in &voters {
            if replica.peer == cx.me {
                Self::on_check(member, replica.peer, id);
            } else {
                member.bonds.signal(&replica.peer, Signal::Check(id), cx);
            }
        }
        let voters = voters.iter().map(|replica| (replica.peer, false)).collect();
        let until = cx.now() + limits::REDUNDANCY_CHECK.max(member.config.timing.election_timeout);
        self.running.push(Check { request, id, until, voters });
    }

    /// Returns the voters or, before the first command, the members that it will make voters.
    fn candidates(member: &LocalMember) -> Vec<ReplicaId> {
        let Some(raft) = member.cluster.raft() else { return Vec::new() };
        if raft.log().commands() > 0 {
            return raft.membership().replicas();
        }
        let writers = member.bonds.peers().filter(|(_, announced)| {
            announced.can_vote && announced.lineage == Some(raft.lineage())
        });
        let others = writers.map(|(peer, announced)| announced.replica_id(peer));
        others.chain(member.votes().then(|| raft.id())).collect()
    }

    pub(super) fn on_checked(&mut self, peer: PeerId, id: u64) {
        for check in self.running.iter_mut().filter(|check| check.id <= id) {
            check.voters.entry(peer).and_modify(|has_responded| *has_responded = true);
        }
    }

    /// Discards what a member has shown. It may return with other storage.
    pub(super) fn forget_evidence(&mut self, peer: &PeerId) {
        for check in &mut self.running {
            check.voters.remove(peer);
        }
    }

    /// Advances the response to checks, and replies to the checks that have ended.
    pub(super) fn advance_checks(
        &mut self,
        member: &mut LocalMember,
        readiness: &Readiness,
        cx: &mut Cx<'_>,
    ) {
        self.respond_to_checks(member, readiness, cx);
        for check in core::mem::take(&mut self.running) {
            let result = Self::verdict(member, readiness, &check, cx);
            if result.is_ok() || check.until <= cx.now() {
                member.reply(check.request, result, cx);
            } else {
                self.running.push(check);
            }
        }
    }

    fn verdict(
        member: &LocalMember,
        readiness: &Readiness,
        check: &Check,
        cx: &Cx<'_>,
    ) -> Result<(), OperatorError> {
        let raft = member.cluster.raft().ok_or(OperatorError::NoQuorum)?;
        let replicas = member.cluster.replica_ids(&member.bonds);
        let counts = |id: &ReplicaId| {
            let usable = if id.peer == cx.me {
                readiness.was_usable()
            } else {
                member.bonds.is_usable(&id.peer)
            };
            let shown = check.voters.get(&id.peer) == Some(&true);
            replicas.is_linked(id) && usable && shown
        };
        let candidates = Self::candidates(member);
        let redundant = match raft.log().commands() {
            0 => candidates.iter().filter(|id| counts(id)).count() >= 3,
            // The status lists the voters of both sets, and one of them is about to end.
            _ if raft.is_changing_voters() => false,
            _ => spare(raft.membership(), counts) > 0 && Self::is_spread(raft, counts),
        };
        if redundant && readiness.is_online() {
            return Ok(());
        }
        let missing = candidates.iter().filter(|id| !counts(id)).map(|id| id.peer);
        Err(OperatorError::NotRedundant { voters: candidates.len(), missing: missing.collect() })
    }

    /// Returns true if the working voters would outlast any one failure domain, or the writers that
    /// could take their votes are in too few domains for that.
    fn is_spread(raft: &RaftCore, works: impl Fn(&ReplicaId) -> bool) -> bool {
        let members = &raft.placement().members;
        let voters = &raft.membership().voters;
        let working = || voters.iter().filter(|it| works(it)).filter_map(|it| members.get(it));
        let needs_disk = working().all(|voter| !voter.is_diskless);
        let eligible = members.values().filter(|member| !(needs_disk && member.is_diskless));
        let domains: Vec<_> = working().map(|voter| voter.domain).collect();
        !FailureDomain::are_enough(eligible.map(|member| member.domain))
            || FailureDomain::any_may_fail(&domains, voters.len())
    }

    // --- answering -------------------------------------------------------------------------

    pub(super) fn on_check(member: &mut LocalMember, peer: PeerId, id: u64) {
        if let Some(replica) = member.cluster.replica_mut() {
            replica.responses.push(peer, id);
        }
    }

    /// Responds once a quorum has confirmed what is committed, and a write after that is durable.
    fn respond_to_checks(
        &mut self,
        member: &mut LocalMember,
        readiness: &Readiness,
        cx: &mut Cx<'_>,
    ) {
        while let Some(replica) = member.cluster.replica_mut() {
            match replica.responses.stage() {
                None if replica.responses.is_due() => {
                    let id = read_id(cx);
                    replica.responses.advance(Stage::ReadIndex(id));
                    member.raft(raft::Input::Read { id }, cx);
                }
                Some(Stage::Commit(index)) if replica.raft().commit() >= index => {
                    member.raft(raft::Input::RewriteState, cx);
                    if let Some(replica) = member.cluster.replica_mut() {
                        replica.responses.advance(Stage::Write(replica.raft().last_write()));
                    }
                }
                // The response waits for these conditions, as the check does for the response.
                Some(Stage::Write(ticket))
                    if replica.raft().has_written(ticket)
                        && readiness.was_usable()
                        && readiness.is_online() =>
                {
                    for (peer, id) in replica.responses.finish() {
                        if peer == cx.me {
                            self.on_checked(peer, id);
                        } else {
                            member.bonds.signal(&peer, Signal::Checked(id), cx);
                        }
                    }
                }
                _ => return,
            }
        }
    }
}
