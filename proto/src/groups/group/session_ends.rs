//! Ends the sessions of writers, as the leader (COL-34 to COL-36).
//!
//! A holder counts its lease from the start of its last successful read. The state machine decides on
//! a removal from reports that are always a little old, so the leader decides again in the step in
//! which it appends the removal. From then on, no read of the holder can succeed without it.

use alloc::vec::Vec;
use core::time::Duration;

use super::Group;
use crate::{
    collections::Session,
    groups::{MachineOutput, SessionState, context::Cx, member::LocalMember},
    ids::PeerId,
    limits,
    raft::{self, Lineage, LogIndex, Message, ReplicaId, Term},
    streams::item,
    support::{sorted::SortedMap, title::Title},
    time::Instant,
};

/// What a leader knows about the sessions that it ends.
#[derive(Debug, Default)]
pub(super) struct SessionEnds {
    /// The last term that this member has led, and a time after its first entry was committed.
    led: Option<((Lineage, Term), Instant)>,
    /// The last uncommitted removal of each writer in that term.
    removals: SortedMap<PeerId, LogIndex>,
    /// Since when each stalled writer has had no read passed on. That outlasts its bond.
    stalls: SortedMap<PeerId, Instant>,
    /// The read-index requests that must not be answered yet. A member has one at a time.
    reads: SortedMap<PeerId, (ReplicaId, Message)>,
}

impl SessionEnds {
    /// Returns true if nothing waits for a commit.
    pub(super) fn is_idle(&self) -> bool {
        self.removals.is_empty()
    }

    /// Notes what a writer has announced (COL-18).
    pub(super) fn on_sessions(
        &mut self,
        member: &LocalMember,
        peer: PeerId,
        state: SessionState,
        now: Instant,
    ) {
        if !state.is_stalled {
            self.stalls.remove(&peer);
            return;
        }
        if self.stalls.len() >= limits::BONDS {
            self.stalls.retain(|peer, _| member.bonds.get(peer).is_some());
        }
        self.stalls.entry(peer).or_insert(now);
    }

    /// Passes a read-index request to Raft, or keeps it while its sender must not be confirmed.
    pub(super) fn on_read(
        &mut self,
        member: &mut LocalMember,
        from: ReplicaId,
        message: Message,
        cx: &mut Cx<'_>,
    ) {
        if self.withholds(member, &from.peer) {
            self.reads.insert(from.peer, (from, message));
        } else {
            self.reads.remove(&from.peer);
            self.stalls.remove(&from.peer);
            member.raft(raft::Input::Message { from, message }, cx);
        }
    }

    /// Passes on the requests whose wait is over.
    pub(super) fn settle(&mut self, member: &mut LocalMember, cx: &mut Cx<'_>) {
        if self.removals.is_empty() && self.reads.is_empty() {
            return;
        }
        let Some(raft) = member.cluster.raft().filter(|_| member.cluster.leads()) else {
            // The members ask the next leader.
            self.removals.clear();
            return self.reads.clear();
        };
        self.removals.retain(|_, index| *index > raft.commit());
        for (peer, (from, message)) in core::mem::take(&mut self.reads) {
            if member.bonds.get(&peer).is_some() {
                self.on_read(member, from, message, cx);
            }
        }
    }

    fn withholds(&self, member: &LocalMember, peer: &PeerId) -> bool {
        self.removals.contains_key(peer)
            || member.bonds.sessions(peer).is_some_and(|it| it.is_stalled)
    }

    /// COL-36: returns for how long no other leader can have confirmed a session.
    fn time_as_leader(&mut self, member: &LocalMember, now: Instant) -> Duration {
        let Some(raft) = member.cluster.raft().filter(|raft| raft.leads_with_commit()) else {
            return Duration::ZERO;
        };
        let term = (raft.lineage(), raft.term());
        self.led.take_if(|(led, _)| *led != term);
        now.since(self.led.get_or_insert((term, now)).1)
    }
}

impl Group {
    /// COL-05: reports how long a writer has been unresponsive.
    pub(super) fn probe_writer(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        let mut silence = self.silence_of(peer, cx);
        if self.member.cluster.leads() {
            silence = silence.min(self.session_ends.time_as_leader(&self.member, cx.now()));
        }
        let group = self.member.config.id;
        if let Some(state) = self.member.bonds.sessions(&peer) {
            cx.report(group, MachineOutput::Sessions { peer, state });
        }
        cx.report(group, MachineOutput::Silence { peer, silence });
    }

    /// COL-34: appends a removal now or never. The state machine proposes another if one is needed.
    pub(super) fn end_session(&mut self, session: Session, removal: &[u8], cx: &mut Cx<'_>) {
        if self.may_be_confirmed(session, cx) {
            return;
        }
        let mut data = Vec::new();
        item::append(&mut data, removal);
        match self.append_as_leader(data.into(), cx) {
            Ok(index) => _ = self.session_ends.removals.insert(session.peer, index),
            Err(why) => tracing::warn!(
                group = %Title(self.member.config.id),
                ?why,
                "the end of a session could not be appended, and will be retried"
            ),
        }
    }

    /// Returns true if any leader may have confirmed the session within its timeout.
    fn may_be_confirmed(&mut self, session: Session, cx: &mut Cx<'_>) -> bool {
        let timeout = session.timeout();
        if self.session_ends.time_as_leader(&self.member, cx.now()) < timeout {
            return true;
        }
        // Ephemeral entries have no guard, and COL-04 removes all of them even if their writer returns.
        if !session.is_working() {
            return false;
        }
        let bonds = &self.member.bonds;
        let is_replaced = bonds
            .sessions(&session.peer)
            .is_some_and(|state| !session.is_derived_from(Session::working_number(state.number)));
        let stall = self.session_ends.stalls.get(&session.peer).map(|since| cx.now().since(*since));
        !is_replaced && stall < Some(timeout) && self.silence_of(session.peer, cx) < timeout
    }

    fn silence_of(&mut self, peer: PeerId, cx: &mut Cx<'_>) -> Duration {
        let Some(raft) = self.member.cluster.raft() else { return Duration::ZERO };
        self.member.bonds.probe(peer, raft.membership(), cx)
    }
}
