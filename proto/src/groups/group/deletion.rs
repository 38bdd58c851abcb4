//! Deleting a group (GRP-114 to GRP-119), and the version check for deleting a part of one.

mod claims;
mod closed_stores;
mod pings;

use alloc::{collections::BTreeSet, vec::Vec};

use self::{claims::Claims, closed_stores::Patience, pings::Pings};
use super::eligibility;
use crate::{
    discovery::Abilities,
    groups::{
        DeletionInput, DeletionOutput, Notice, OperatorError, Rejection, Tombstone,
        bonds::frames::{Announcement, Signal},
        cluster::{Leaving, Replica, Vote},
        commands::control::Control,
        context::Cx,
        lifecycle::Discard,
        member::LocalMember,
        tombstone::LogEnd,
    },
    ids::{PeerId, RequestId},
    limits,
    raft::{Action, Lineage, Message, RaftCore, Term},
    support::retention::{Release, Retention},
    time::{Instant, UnixMillis, earliest},
};

/// A member's state for deletions.
#[derive(Debug, Default)]
pub(super) struct Deletion {
    /// The local requests and their deadlines. The driver limits their number.
    requests: Vec<(RequestId, Instant)>,
    request_patience: Patience,
    /// The pending [`DeletionInput::CheckOpen`] requests and their deadlines.
    checks: Vec<(RequestId, Instant)>,
    check_patience: Patience,
    /// When the requests and checks are next advanced.
    retry: Option<Instant>,
    /// True once a leader was asked, so that the requests may take effect although they time out.
    asked: bool,
    /// The term in which this leader has appended the entry.
    appended: Option<(Lineage, Term)>,
    /// The last lineage in which this member has known a leader since it joined.
    served: Option<Lineage>,
    claims: Claims,
    pings: Pings,
    /// The voters that did not support deletion when they were last connected.
    outdated: BTreeSet<PeerId>,
}

impl Deletion {
    pub(super) fn deadline(&self) -> Option<Instant> {
        earliest([self.retry, self.claims.deadline(), self.pings.deadline()])
    }

    /// Removes and returns all requests.
    pub(super) fn end(&mut self) -> impl Iterator<Item = RequestId> + use<> {
        self.retry = None;
        let checks = core::mem::take(&mut self.checks).into_iter().map(|(request, _)| request);
        self.take_requests().chain(checks).chain(self.pings.end())
    }

    fn take_requests(&mut self) -> impl Iterator<Item = RequestId> + use<> {
        self.asked = false;
        self.request_patience = Patience::default();
        core::mem::take(&mut self.requests).into_iter().map(|(request, _)| request)
    }

    pub(super) fn on_input(
        &mut self,
        member: &mut LocalMember,
        input: DeletionInput,
        cx: &mut Cx<'_>,
    ) {
        let deadline = cx.now() + member.config.timing.command_timeout;
        match input {
            DeletionInput::CheckOpen(request) => {
                self.checks.push((request, deadline));
                self.retry = Some(cx.now());
            }
            DeletionInput::Delete(request) => {
                self.requests.push((request, deadline));
                self.retry = Some(cx.now());
            }
            DeletionInput::Check(request) => {
                let result =
                    Self::check_writer(member).and_then(|()| self.check_versions(member, cx));
                member.reply(request, result, cx);
            }
            DeletionInput::Ping(request, peer) => self.pings.send(member, request, peer, cx),
            DeletionInput::Require => {
                eligibility::require(member, member.required.and(Abilities::DELETION), cx);
            }
            DeletionInput::Claim(peer, claim) => self.claims.push(peer, claim),
        }
    }

    /// Remembers the voters that do not support deletion, as their records go when they stop.
    pub(super) fn note_outdated_voters(&mut self, member: &LocalMember, cx: &Cx<'_>) {
        let Some(raft) = member.cluster.raft().filter(|_| cx.deletes()) else { return };
        let known = core::mem::take(&mut self.outdated);
        let outdated = |peer: &PeerId| {
            cx.lacks(peer, Abilities::DELETION)
                || known.contains(peer) && !cx.supports_deletion(peer)
        };
        let voters = raft.membership().replicas();
        self.outdated = voters.iter().map(|id| id.peer).filter(outdated).collect();
    }

    /// Applies the tombstones and claims that concern this member, and advances its requests.
    pub(super) fn settle(&mut self, member: &mut LocalMember, cx: &mut Cx<'_>) {
        if member.cluster.leader().is_some() {
            self.served = member.lineage();
        }
        self.pings.settle(member, cx);
        let key = member.bonds.key();
        if let Some(known) = member.lineage().and_then(|own| cx.shared.tombstones.find(key, own)) {
            Self::report_replica(member, false, cx);
            self.on_deleted(member, known.at, known.end, cx);
        } else if let Some(claim) = self.claims.settle(member, cx) {
            // The claim may have overtaken the commit index.
            let logged = member.cluster.raft().map(|raft| raft.log().commands());
            let is_complete = claim.end.is_some_and(|end| Some(end.last) <= logged);
            Self::report_replica(member, is_complete && member.cluster.leader().is_some(), cx);
            self.on_deleted(member, claim.at, claim.end, cx);
        }
        if self.retry.is_some_and(|at| at <= cx.now()) {
            self.advance_deletion(member, cx);
            self.advance_checks(member, cx);
            let is_pending = !self.requests.is_empty() || !self.checks.is_empty();
            self.retry = is_pending.then(|| cx.now() + limits::COMMAND_RETRY);
        }
    }

    /// Handles a member's request to delete a lineage, or its report that one was deleted.
    pub(super) fn on_signal(
        &mut self,
        member: &mut LocalMember,
        peer: PeerId,
        signal: Signal,
        cx: &mut Cx<'_>,
    ) {
        match signal {
            Signal::Delete(lineage)
                if member.lineage() == Some(lineage)
                    && member.bonds.may_write(&peer)
                    && self.check_deletable(member, cx).is_ok() =>
            {
                self.append_deletion(member, cx);
            }
            Signal::Deleted(lineage, at) if member.lineage() == Some(lineage) => {
                self.claims.push(peer, member.bonds.identity.tombstone(lineage, at).claim());
            }
            Signal::DeletedAt(lineage, at, end) if member.lineage() == Some(lineage) => {
                let tombstone =
                    Tombstone { end: Some(end), ..member.bonds.identity.tombstone(lineage, at) };
                self.claims.push(peer, tombstone.claim());
            }
            _ => {}
        }
    }

    /// Applies the entry that deletes this member's lineage.
    pub(super) fn on_applied(&mut self, member: &mut LocalMember, at: UnixMillis, cx: &mut Cx<'_>) {
        let Some(term) = member.cluster.raft().map(RaftCore::term) else { return };
        // A generation without commands has not skipped the indexes of the one before.
        let last = member.commands.index().0.max(member.bonds.index_floor(cx).unwrap_or(0));
        Self::announce_commit(member, cx);
        Self::report_replica(member, true, cx);
        self.on_deleted(member, at, Some(LogEnd { term, last, was_voter: false }), cx);
    }

    /// GRP-149: makes the followers that have the entry apply it, so that a quorum knows the last leases.
    fn announce_commit(member: &mut LocalMember, cx: &mut Cx<'_>) {
        let Some(raft) = member.cluster.raft().filter(|_| member.cluster.leads()) else { return };
        let message = Message::Commit { term: raft.term(), commit: raft.commit() };
        let replicas = member.bonds.peers().map(|(peer, it)| it.replica_id(peer));
        for to in replicas.collect::<Vec<_>>() {
            member.execute(Action::Send { to, message: message.clone() }, cx);
        }
    }

    fn report_replica(member: &LocalMember, is_current: bool, cx: &mut Cx<'_>) {
        if !member.commands.index().is_zero() {
            cx.keep_lease_audience(&member.bonds.key(), &member.config);
            cx.report(member.config.id, DeletionOutput::ReplicaDeleted { is_current });
        }
    }

    /// GRP-115: discards this member's replica, whose lineage was deleted at the time `at`.
    fn on_deleted(
        &mut self,
        member: &mut LocalMember,
        at: UnixMillis,
        end: Option<LogEnd>,
        cx: &mut Cx<'_>,
    ) {
        let Some(lineage) = member.lineage() else { return };
        let end = end.map(|end| LogEnd { was_voter: member.cluster.holds(), ..end });
        // A time in the future would keep the tombstone from ever being the oldest.
        let tombstone =
            Tombstone { end, ..member.bonds.identity.tombstone(lineage, at.min(cx.env.now.wall)) };
        // Handles that have only seen the stored copy may have been opened after the deletion.
        let closes = self.served == Some(lineage)
            || !self.requests.is_empty()
            || !member.config.restartable
            || member.retention.release != Release::None
            || member.leaving.has_begun();
        member.retention = Retention::default();
        cx.report(
            member.config.id,
            DeletionOutput::Deleted { tombstone: tombstone.into(), closes },
        );
        cx.add_tombstones(&[tombstone]);
        for peer in member.bonds.peers().map(|(peer, _)| peer).collect::<Vec<_>>() {
            if cx.supports_deletion(&peer) {
                let signal = match end {
                    Some(end) => Signal::DeletedAt(lineage, at, end),
                    None => Signal::Deleted(lineage, at),
                };
                member.bonds.signal(&peer, signal, cx);
            }
        }
        member.notice(Notice::Deleted(lineage), cx);
        if closes {
            self.end_deletion(member, Ok(()), cx);
            member.fail_pending(Rejection::Deleted, cx);
            // A member without a replica closes at the end of this step.
            member.leaving =
                Leaving::Until { since: cx.now(), end: cx.now(), led: false, vote: Vote::Kept };
        } else {
            member.bonds.end_lineage(lineage, cx);
        }
        member.discard_replica(Discard::Deleted, cx);
        member.cluster.forget_history();
    }

    fn advance_deletion(&mut self, member: &mut LocalMember, cx: &mut Cx<'_>) {
        let (now, asked) = (cx.now(), self.asked);
        let late: Vec<_> = self.requests.extract_if(.., |it| it.1 <= now).collect();
        for (request, _) in late {
            let why = if asked { OperatorError::TimedOut } else { OperatorError::NoQuorum };
            member.reply(request, Err(why), cx);
        }
        if self.requests.is_empty() {
            return self.end_deletion(member, Ok(()), cx);
        }
        let closed = closed_stores::closed_on(member, cx);
        let is_held_back = closed.is_some();
        let refusal = self.request_patience.refusal(member, closed, now);
        let allowed = Self::check_writer(member)
            .and_then(|()| self.check_deletable(member, cx))
            .and_then(|()| refusal.map_or(Ok(()), Err));
        match (allowed, member.cluster.leader().zip(member.lineage())) {
            (Err(why), _) if !asked => self.end_deletion(member, Err(why), cx),
            _ if is_held_back => {}
            (Ok(()), Some((leader, _))) if leader == cx.me => {
                self.asked |= self.append_deletion(member, cx);
            }
            (Ok(()), Some((leader, lineage))) if cx.supports_deletion(&leader) => {
                self.asked |= member.bonds.signal(&leader, Signal::Delete(lineage), cx);
            }
            _ => {}
        }
    }

    fn advance_checks(&mut self, member: &LocalMember, cx: &mut Cx<'_>) {
        let Some((_, deadline)) = self.checks.first().copied() else { return };
        let closed = closed_stores::closed_on(member, cx);
        let is_loading = member.cluster.is_loading() && member.serves();
        // Other obstacles are reported by the read and the write that follow the check.
        let waits = (is_loading || closed.is_some()) && cx.now() < deadline;
        let refusal = self.check_patience.refusal(member, closed, cx.now());
        if refusal.is_some() || !waits {
            self.check_patience = Patience::default();
            for (request, _) in core::mem::take(&mut self.checks) {
                member.reply(request, refusal.clone().map_or(Ok(()), Err), cx);
            }
        }
    }

    fn end_deletion(
        &mut self,
        member: &LocalMember,
        result: Result<(), OperatorError>,
        cx: &mut Cx<'_>,
    ) {
        for request in self.take_requests() {
            member.reply(request, result.clone(), cx);
        }
    }

    /// Appends the entry that deletes this lineage, once per term. Returns true if it is in the log.
    fn append_deletion(&mut self, member: &mut LocalMember, cx: &mut Cx<'_>) -> bool {
        let Some(raft) = member.cluster.raft().filter(|_| member.cluster.leads()) else {
            return false;
        };
        let term = Some((raft.lineage(), raft.term()));
        // Deleting an empty lineage would succeed while the group's data is elsewhere.
        let lacks_founders = member.cluster.is_blank() && !raft.founders_are_here();
        let waits = lacks_founders && !closed_stores::is_gone(member, cx)
            || member.delays_first_command(cx)
            || closed_stores::closed_on(member, cx).is_some();
        if self.appended != term && !waits {
            // A full log must not refuse the entry that frees it.
            member.limit_log(u64::MAX, cx);
            if member.append_control(&Control::Delete { at: cx.env.now.wall }, cx).is_some() {
                self.appended = term;
            }
            member.limit_log(member.snapshots.local.log_limit(), cx);
        }
        self.appended == term
    }

    const fn check_writer(member: &LocalMember) -> Result<(), OperatorError> {
        let writes = member.config.can_vote || member.config.options.writes_without_vote;
        if writes { Ok(()) } else { Err(OperatorError::ReadOnly) }
    }

    /// Refuses during a split brain, in which the other lineage would keep the data.
    fn check_deletable(&self, member: &LocalMember, cx: &Cx<'_>) -> Result<(), OperatorError> {
        let own = member.cluster.replica().filter(|it| it.is_established()).map(Replica::lineage);
        let is_rival = |it: &Announcement| it.leads && it.established && it.lineage != own;
        let has_rival = own.is_some() && member.bonds.peers().any(|(_, it)| is_rival(it));
        if has_rival || member.commands.split_brain().is_stopped() {
            return Err(OperatorError::SplitBrain);
        }
        self.check_versions(member, cx)
    }

    fn check_versions(&self, member: &LocalMember, cx: &Cx<'_>) -> Result<(), OperatorError> {
        let mut peers = member.bonds.peers().map(|(peer, _)| peer);
        let connected = peers.find(|it| cx.lacks(it, Abilities::DELETION));
        let voter = self.outdated.iter().copied().find(|it| !cx.supports_deletion(it));
        let outdated = (!cx.deletes()).then_some(cx.me).or(connected).or(voter);
        outdated.map_or(Ok(()), |peer| Err(OperatorError::Outdated(peer)))
    }
}
