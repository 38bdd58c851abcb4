//! Deleting a group (GRP-114 to GRP-119), and the version check for deleting a part of one.

use alloc::{collections::BTreeSet, vec::Vec};

use super::Group;
use crate::{
    groups::{
        DeletionClaim, DeletionInput, Notice, OperatorError, Rejection, Report,
        bonds::frames::{Announcement, Signal},
        cluster::{Leaving, Replica, Vote},
        commands::control::Control,
        context::Cx,
        dirty_flags::Changes,
    },
    ids::{PeerId, RequestId},
    limits,
    raft::{Lineage, Term},
    time::{Instant, UnixMillis},
};

/// A member's state for deletions.
#[derive(Debug, Default)]
pub(super) struct Deletion {
    /// The local requests and their deadlines. The driver limits their number.
    requests: Vec<(RequestId, Instant)>,
    /// When the requests are next passed to the leader.
    retry: Option<Instant>,
    /// True once a leader was asked, so that the requests may take effect although they time out.
    asked: bool,
    /// The term in which this leader has appended the entry.
    appended: Option<(Lineage, Term)>,
    /// The last lineage in which this member has known a leader since it joined.
    served: Option<Lineage>,
    /// The claims that arrived while storage was loading. At most [`limits::TOMBSTONES`].
    claims: Vec<(PeerId, DeletionClaim)>,
    /// The voters that did not support deletion when they were last connected.
    outdated: BTreeSet<PeerId>,
    /// True if only members that support deletion can apply the log (COL-15).
    pub(super) required: bool,
}

impl Deletion {
    pub(in crate::groups) const fn deadline(&self) -> Option<Instant> {
        self.retry
    }

    /// Removes and returns all requests.
    pub(in crate::groups) fn end(&mut self) -> impl Iterator<Item = RequestId> + use<> {
        (self.retry, self.asked) = (None, false);
        core::mem::take(&mut self.requests).into_iter().map(|(request, _)| request)
    }
}

impl Group {
    pub(in crate::groups) fn on_deletion_input(&mut self, input: DeletionInput, cx: &mut Cx<'_>) {
        match input {
            DeletionInput::Delete(request) => {
                let deadline = cx.now() + self.config.timing.command_timeout;
                self.deletion.requests.push((request, deadline));
                self.deletion.retry = Some(cx.now());
            }
            DeletionInput::Check(request) => {
                let result = self.check_writer().and_then(|()| self.check_versions(cx));
                self.reply(request, result, cx);
            }
            DeletionInput::Require => {
                self.deletion.required = true;
                self.changes |= Changes::BONDS;
                self.bonds.peers().for_each(|(peer, _)| self.warn_if_outdated(&peer, cx));
            }
            DeletionInput::Claim(peer, claim) => {
                if self.deletion.claims.len() < limits::TOMBSTONES {
                    self.deletion.claims.push((peer, claim));
                }
            }
        }
    }

    /// Remembers the voters that do not support deletion, as their records go when they stop.
    pub(super) fn note_outdated_voters(&mut self, cx: &Cx<'_>) {
        let Some(raft) = self.cluster.raft().filter(|_| cx.deletes()) else { return };
        let known = core::mem::take(&mut self.deletion.outdated);
        let outdated = |peer: &PeerId| {
            cx.lacks_deletion(peer) || known.contains(peer) && !cx.supports_deletion(peer)
        };
        let voters = raft.membership().seats();
        self.deletion.outdated = voters.iter().map(|seat| seat.peer).filter(outdated).collect();
    }

    /// Applies the tombstones and claims that concern this member, and advances its requests.
    pub(super) fn settle_deletion(&mut self, cx: &mut Cx<'_>) {
        if self.cluster.leader().is_some() {
            self.deletion.served = self.lineage();
        }
        if let Some(lineage) = self.lineage()
            && let Some(at) = self.deletion_time(lineage, cx)
        {
            self.on_deleted(at, cx);
        }
        if !self.cluster.is_loading() {
            self.deletion.claims = Vec::new();
        }
        if self.deletion.retry.is_some_and(|at| at <= cx.now()) {
            self.advance_deletion(cx);
        }
    }

    /// Handles a member's request to delete a lineage, or its report that one was deleted.
    pub(super) fn on_deletion_signal(&mut self, peer: PeerId, signal: Signal, cx: &mut Cx<'_>) {
        match signal {
            Signal::Delete(lineage)
                if self.lineage() == Some(lineage)
                    && self.bonds.may_write(&peer)
                    && self.check_deletable(cx).is_ok() =>
            {
                self.append_deletion(cx);
            }
            Signal::Deleted(lineage, at) if self.lineage() == Some(lineage) => {
                self.on_deleted(at, cx);
            }
            _ => {}
        }
    }

    /// GRP-115: discards this member's replica, whose lineage was deleted at the time `at`.
    pub(super) fn on_deleted(&mut self, at: UnixMillis, cx: &mut Cx<'_>) {
        let Some(lineage) = self.lineage() else { return };
        // A time in the future would keep the tombstone from ever being the oldest.
        let tombstone = self.bonds.tombstone(lineage, at.min(cx.env.now.wall));
        // Handles that have only seen the stored copy may have been opened after the deletion.
        let closes = self.deletion.served == Some(lineage)
            || !self.deletion.requests.is_empty()
            || !self.config.restartable
            || self.leaving.has_begun();
        cx.shared.reports.push(Report::Deleted { group: self.config.id, tombstone, closes });
        cx.add_tombstones(&[tombstone]);
        for peer in self.bonds.peers().map(|(peer, _)| peer).collect::<Vec<_>>() {
            if cx.supports_deletion(&peer) {
                self.bonds.signal(&peer, Signal::Deleted(lineage, at), cx);
            }
        }
        self.notice(Notice::Deleted(lineage), cx);
        if closes {
            self.end_deletion(Ok(()), cx);
            self.fail_pending(Rejection::Deleted, cx);
            // A member without a replica closes at the end of this step.
            self.leaving = Leaving::Until { end: cx.now(), led: false, vote: Vote::Kept };
        } else {
            self.bonds.end_lineage(lineage, cx);
        }
        self.reset_replica(cx);
        self.cluster.forget_history();
    }

    pub(super) fn lineage(&self) -> Option<Lineage> {
        self.cluster.replica().map(Replica::lineage)
    }

    /// Returns when a lineage was deleted, according to this node or to an entitled peer.
    fn deletion_time(&self, lineage: Lineage, cx: &mut Cx<'_>) -> Option<UnixMillis> {
        let key = self.bonds.key();
        let known = cx.shared.tombstones.find(key, lineage).map(|tombstone| tombstone.at);
        known.or_else(|| {
            self.deletion.claims.iter().find_map(|(peer, claim)| {
                claim.verify(&key, lineage).filter(|_| self.bonds.would_admit(peer, cx))
            })
        })
    }

    fn advance_deletion(&mut self, cx: &mut Cx<'_>) {
        let (now, asked) = (cx.now(), self.deletion.asked);
        let late: Vec<_> = self.deletion.requests.extract_if(.., |it| it.1 <= now).collect();
        for (request, _) in late {
            let why = if asked { OperatorError::TimedOut } else { OperatorError::NoQuorum };
            self.reply(request, Err(why), cx);
        }
        if self.deletion.requests.is_empty() {
            return self.end_deletion(Ok(()), cx);
        }
        self.deletion.retry = Some(now + limits::COMMAND_RETRY);
        let allowed = self.check_writer().and_then(|()| self.check_deletable(cx));
        match (allowed, self.cluster.leader().zip(self.lineage())) {
            (Err(why), _) if !asked => self.end_deletion(Err(why), cx),
            (Ok(()), Some((leader, _))) if leader == cx.me => {
                self.deletion.asked |= self.append_deletion(cx);
            }
            (Ok(()), Some((leader, lineage))) if cx.supports_deletion(&leader) => {
                self.deletion.asked |= self.bonds.signal(&leader, Signal::Delete(lineage), cx);
            }
            _ => {}
        }
    }

    fn end_deletion(&mut self, result: Result<(), OperatorError>, cx: &mut Cx<'_>) {
        self.deletion.end().for_each(|request| self.reply(request, result.clone(), cx));
    }

    /// Appends the entry that deletes this lineage, once per term. Returns true if it is in the log.
    fn append_deletion(&mut self, cx: &mut Cx<'_>) -> bool {
        let Some(raft) = self.cluster.raft().filter(|_| self.cluster.leads()) else { return false };
        let term = Some((raft.lineage(), raft.term()));
        // Deleting an empty lineage would succeed while the group's data is elsewhere.
        let waits = self.cluster.is_blank() && !raft.founders_are_here()
            || self.cluster.delays_first_command(&self.bonds, cx);
        if self.deletion.appended != term && !waits {
            // A full log must not refuse the entry that frees it.
            self.limit_log(u64::MAX, cx);
            if self.append_control(&Control::Delete { at: cx.env.now.wall }, cx).is_some() {
                self.deletion.appended = term;
            }
            self.limit_log(self.snapshots.log_limit(), cx);
        }
        self.deletion.appended == term
    }

    const fn check_writer(&self) -> Result<(), OperatorError> {
        let writes = self.config.can_vote || self.options.writes_without_vote;
        if writes { Ok(()) } else { Err(OperatorError::ReadOnly) }
    }

    /// Refuses during a split brain, in which the other lineage would keep the data.
    fn check_deletable(&self, cx: &Cx<'_>) -> Result<(), OperatorError> {
        let own = self.cluster.replica().filter(|it| it.is_established()).map(Replica::lineage);
        let is_rival = |it: &Announcement| it.leads && it.established && it.lineage != own;
        let has_rival = own.is_some() && self.bonds.peers().any(|(_, it)| is_rival(it));
        if has_rival || self.commands.split_brain().is_stopped() {
            return Err(OperatorError::SplitBrain);
        }
        self.check_versions(cx)
    }

    fn check_versions(&self, cx: &Cx<'_>) -> Result<(), OperatorError> {
        let connected = self.bonds.peers().map(|(peer, _)| peer).find(|it| cx.lacks_deletion(it));
        let voter = self.deletion.outdated.iter().copied().find(|it| !cx.supports_deletion(it));
        let outdated = (!cx.deletes()).then_some(cx.me).or(connected).or(voter);
        outdated.map_or(Ok(()), |peer| Err(OperatorError::Outdated(peer)))
    }
}
