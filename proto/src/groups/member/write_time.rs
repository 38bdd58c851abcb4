//! Records when the term of this member's latest writes began (GRP-130).

use super::LocalMember;
use crate::{
    groups::{DeletionClaim, Index, WriteHistory, context::Cx, store_marks::Mark},
    ids::PeerId,
    raft::{ReplicaId, Term},
    time::UnixMillis,
};

/// The time that is stored, and the one that the next command would store.
#[derive(Debug, Default)]
pub(super) struct WriteTime {
    stored: Option<UnixMillis>,
    /// The leader of that time, unless this member has restarted since.
    stored_leader: Option<PeerId>,
    /// The latest term in which this member has known a leader.
    term: Term,
    /// When it first did, until it stores a command in that term.
    pending: Option<UnixMillis>,
    /// The number of commands in the log at the end of the last step.
    commands: u64,
}

impl WriteTime {
    pub(super) fn load(boots: &[(ReplicaId, u64)]) -> Self {
        Self { stored: WriteHistory::stored_time(boots), ..Self::default() }
    }

    /// Forgets the term, because another lineage counts its own.
    pub(super) const fn on_new_log(&mut self, commands: u64) {
        self.commands = commands;
        self.term = Term(0);
        self.pending = None;
    }
}

impl LocalMember {
    /// Stores the time with the first command that arrives in a term. The time of the command would not
    /// do: a leader that is cut off still appends commands after the others have deleted the group.
    pub(in crate::groups) fn note_write_time(&mut self, cx: &mut Cx<'_>) {
        let Some(raft) = self.cluster.raft() else { return };
        let time = &mut self.write_time;
        if raft.leader().is_some() && raft.term() != time.term {
            time.term = raft.term();
            time.pending = Some(cx.env.now.wall);
        }
        let before = core::mem::replace(&mut time.commands, raft.log().commands());
        if let Some(since) = time.pending.take_if(|_| time.commands > before) {
            time.stored = Some(since);
            time.stored_leader = raft.leader().map(|leader| leader.peer);
            if self.config.durable && cx.deletes() {
                self.output(Mark::WriteTime(since).encode(), cx);
            }
            // The first command can arrive in a routine step.
            self.report_data(cx);
        }
    }

    /// Summarizes this member's log for these claims, which takes time in proportion to its length.
    pub(in crate::groups) fn write_history(
        &self,
        claims: &[(PeerId, DeletionClaim)],
    ) -> Option<WriteHistory> {
        let replica = self.cluster.replica()?;
        let log = replica.raft().log();
        // A leader's messages can arrive after it has deleted the group. It has seen what it sent.
        let is_from_leader = |(peer, claim): &(PeerId, DeletionClaim)| {
            self.write_time.stored_leader == Some(*peer) && claim.end.is_some()
        };
        let since = self.write_time.stored.filter(|_| !claims.iter().any(is_from_leader));
        let mut history = WriteHistory::new(log.base(), Index(replica.committed()), since);
        for run in log.runs() {
            history.append(run);
        }
        Some(history)
    }
}
