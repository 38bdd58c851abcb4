//! Resolves the outcomes of this node's commands from applied entries, snapshots, and lost sessions
//! or clusters.

use super::{Client, Session};
use crate::{
    core::Outbox,
    groups::{
        Index, Outcome, Output, Rejection,
        commands::{batch::Batch, sequence_ranges::SequenceRange, sessions::Sessions},
    },
    ids::PeerId,
    raft::LogIndex,
};

impl Client {
    /// Notes that the session named `id` was opened.
    pub(in crate::groups) fn on_opened(&mut self, id: u64, peer: &PeerId, nonce: u64) {
        if *peer == self.me
            && matches!(self.session, Session::Opening { nonce: ours, .. } if ours == nonce)
        {
            self.session = Session::Open { id, next: 0, unresolved: 0 };
            self.progress.waiting = None;
        }
    }

    /// GRP-35: resolves the commands whose sequence numbers were applied locally or consumed by a
    /// no-op.
    pub(in crate::groups::commands) fn on_applied(
        &mut self,
        place: SequenceRange,
        out: &mut Outbox<Output>,
    ) {
        match &mut self.session {
            Session::Open { unresolved, .. } => *unresolved = place.end(),
            // The leader had applied more than this member when it reported that the session
            // expired.
            Session::Ending(_) => {}
            Session::None | Session::Opening { .. } => return,
        }
        self.resolve(place, |index| Outcome::Committed { index }, out);
    }

    /// Resolves the oldest pending commands, which the applied range covers.
    fn resolve(
        &mut self,
        place: SequenceRange,
        outcome: impl Fn(Index) -> Outcome,
        out: &mut Outbox<Output>,
    ) {
        let (mut left, mut done) = (place.count, 0);
        while left > 0
            && let Some(mut batch) = self.batches.pop_front()
        {
            debug_assert_eq!(batch.number, Some(place.number + done), "numbers resolve in order");
            let whole = u64::from(batch.count) <= left;
            let rest = if whole { None } else { batch.split(left as u32) };
            left -= u64::from(batch.count);
            if !batch.reported {
                let end = place.index.map(|index| outcome(Index(index.0 + done)));
                self.report(&mut batch, end.unwrap_or(Outcome::Unknown), out);
            }
            done += u64::from(batch.count);
            match rest {
                Some(rest) => self.batches.push_front(rest),
                None => {
                    self.progress.sent = self.progress.sent.saturating_sub(1);
                    self.progress.taken = self.progress.taken.saturating_sub(1);
                }
            }
        }
        if self.progress.taken == self.progress.sent {
            self.progress.waiting = None;
        }
    }

    /// Handles the expiry of this node's session. No unresolved command was or will be applied, so
    /// they are resent in a new session (GRP-31).
    pub(in crate::groups::commands) fn on_session_over(&mut self) {
        self.resend_all();
        self.session = Session::None;
        self.batches.retain_mut(|batch| {
            batch.number = None;
            batch.may_be_appended = false;
            !batch.reported
        });
    }

    /// Ends the session if the session table at index `at` no longer contains it.
    pub(in crate::groups::commands) fn check_session(&mut self, sessions: &Sessions, at: LogIndex) {
        // The leader may have told the id of a session that begins after `at` (MEM-20).
        if self.session().is_some_and(|id| id <= at.0 && sessions.next(id, at).is_none()) {
            self.on_session_over();
        }
    }

    /// Returns `true` if the leader has reported that the session expired.
    pub(in crate::groups::commands) const fn is_ending(&self) -> bool {
        matches!(self.session, Session::Ending(_))
    }

    /// Resolves the commands that an installed snapshot up to `at` covers, using its session table.
    pub(in crate::groups::commands) fn on_installed(
        &mut self,
        sessions: &Sessions,
        at: LogIndex,
        out: &mut Outbox<Output>,
    ) {
        match self.session {
            Session::None => {}
            Session::Opening { nonce, .. } => {
                if let Some(id) = sessions.opened_by(&self.me, nonce) {
                    let me = self.me;
                    self.on_opened(id, &me, nonce);
                }
            }
            Session::Open { id, .. } | Session::Ending(id) => match sessions.next(id, at) {
                Some((_, next)) => self.resolve_below(sessions, id, next, out),
                None if id > at.0 => {}
                None => self.drop_session(Outcome::Unknown, out),
            },
        }
    }

    fn resolve_below(&mut self, sessions: &Sessions, id: u64, next: u64, out: &mut Outbox<Output>) {
        while let Some(Batch { number: Some(number), .. }) = self.batches.front()
            && *number < next
        {
            // Commands older than the table remembers were committed, but at unknown indexes.
            let number = *number;
            let lost = SequenceRange { number, count: 1, index: None };
            let mut place = sessions.range(id, number).unwrap_or(lost);
            place.count = place.count.min(next - number);
            self.resolve(place, |index| Outcome::Committed { index }, out);
        }
        if let Session::Open { unresolved, .. } = &mut self.session {
            *unresolved = next.max(*unresolved);
        }
    }

    /// Abandons the session. Commands sent in it get the outcome `sent`, and the others continue in
    /// a new session.
    pub(super) fn drop_session(&mut self, sent: Outcome, out: &mut Outbox<Output>) {
        self.resend_all();
        self.session = Session::None;
        let batches = core::mem::take(&mut self.batches);
        for mut batch in batches {
            if batch.may_be_appended && !batch.reported {
                self.report(&mut batch, sent, out);
            }
            if !batch.reported {
                batch.number = None;
                self.batches.push_back(batch);
            }
        }
    }

    /// GRP-37: resolves the commands that may be in the log of the cluster that this member leaves.
    /// They are unknown, or `superseded` if no uncommitted entry can survive.
    pub(in crate::groups::commands) fn on_lineage_left(
        &mut self,
        superseded: bool,
        out: &mut Outbox<Output>,
    ) {
        let sent =
            if superseded { Outcome::Rejected(Rejection::Superseded) } else { Outcome::Unknown };
        self.drop_session(sent, out);
        self.leader = None;
        self.progress.retry_at = None;
        self.timeout_rejection = Rejection::Offline;
    }

    /// Resolves all pending commands and rejects new ones, because this member has stopped applying
    /// entries.
    pub(in crate::groups::commands) fn close(
        &mut self,
        rejection: Rejection,
        out: &mut Outbox<Output>,
    ) {
        self.refuse(Some(rejection));
        self.resend_all();
        for mut batch in core::mem::take(&mut self.batches) {
            if !batch.reported {
                let outcome = if batch.may_be_appended {
                    Outcome::Unknown
                } else {
                    Outcome::Rejected(rejection)
                };
                self.report(&mut batch, outcome, out);
            }
        }
        self.session = Session::None;
    }
}
