//! Routes what arrives from other members to the part of the group that it concerns.

use bytes::Bytes;

use super::{
    Group, eligibility, inquiries::Inquiries, readiness::Readiness,
    redundancy_checks::RedundancyChecks,
};
use crate::{
    groups::{
        bonds::{
            BondEvent,
            frames::{Class, Frame, Signal, Told},
        },
        cluster::Vote,
        context::Cx,
        dirty_flags::Changes,
    },
    ids::{ChannelId, PeerId},
    raft::{self, Lineage, Message, ReplicaId},
};

impl Group {
    /// Reads at most one frame from `chunk`. Returns true if it was complete.
    pub(in crate::groups) fn on_data(
        &mut self,
        peer: &PeerId,
        channel: ChannelId,
        chunk: &mut Bytes,
        cx: &mut Cx<'_>,
    ) -> bool {
        let earlier = self.member.bonds.events().len();
        let is_complete = self.member.bonds.on_data(peer, channel, chunk, cx);
        match self.member.bonds.events().get(earlier) {
            Some(BondEvent::Frame { frame, .. }) if self.is_routine(peer, frame) => {
                self.mark_progress();
            }
            _ if is_complete => self.mark_changed(),
            _ => {}
        }
        is_complete
    }

    #[inline]
    pub(super) fn on_bond(&mut self, event: BondEvent, cx: &mut Cx<'_>) {
        match event {
            BondEvent::Frame { peer, frame } => self.on_frame(peer, frame, cx),
            BondEvent::Progress { peer, class: Class::Bond } => {
                if self.member.on_receiving(peer, cx) {
                    self.mark_progress();
                }
            }
            event => self.on_bond_state(&event, cx),
        }
    }

    /// Handles a change in the state of a bond, or of one of its request channels.
    fn on_bond_state(&mut self, event: &BondEvent, cx: &mut Cx<'_>) {
        match event {
            BondEvent::Progress { class: Class::Commands, .. }
            | BondEvent::Drained { class: Class::Commands, .. } => self.mark_progress(),
            _ => self.mark_changed(),
        }
        let (commands, snapshots, mut step) = self.member.parts(cx);
        snapshots.on_bond(event, &mut step);
        commands.on_bond(event, &step);
        match *event {
            BondEvent::Up(peer) => {
                self.member.declare_writes(&peer, cx);
                if self.member.cluster.is_blank() {
                    self.member.bonds.send_floor(&peer, cx);
                }
                self.inquiries.on_bonds_changed();
                Inquiries::on_newcomer(&self.member, cx);
                eligibility::warn_if_outdated(&self.member, &peer, cx);
                self.member.on_announcement(peer, cx);
            }
            BondEvent::Changed(peer) => {
                Inquiries::on_announcement(&mut self.member, peer, cx);
                self.member.on_announcement(peer, cx);
            }
            BondEvent::Down(peer) => {
                self.inquiries.on_bonds_changed();
                self.checks.forget_evidence(&peer);
                Readiness::on_bond_down(&mut self.member, &peer, cx.now());
                self.member.cluster.conflicts.forget(&peer);
                self.member.changes |= Changes::BONDS;
            }
            BondEvent::Frame { .. }
            | BondEvent::Progress { .. }
            | BondEvent::Drained { .. }
            | BondEvent::Closed { .. } => {}
        }
    }

    /// Returns true for the frames that only carry commands and reads, or replicate them.
    fn is_routine(&self, peer: &PeerId, frame: &Frame) -> bool {
        let Frame::Raft { storage_id, message, .. } = frame else {
            return frame.class() == Class::Commands;
        };
        match message {
            // The first append of a leader decides whether this member is catching up.
            Message::Append(_) => {
                self.member.cluster.replica().is_some_and(|it| it.has_heard(peer, *storage_id))
            }
            Message::Commit { .. }
            | Message::Ack(_)
            | Message::Read { .. }
            | Message::ReadReply { .. } => true,
            _ => false,
        }
    }

    fn on_frame(&mut self, peer: PeerId, frame: Frame, cx: &mut Cx<'_>) {
        match frame {
            Frame::Raft { lineage, storage_id, message } => {
                self.on_message(ReplicaId { peer, id: storage_id }, lineage, message, cx);
            }
            Frame::Told(Told::RolledBack) => self.member.on_rollback_warning(peer, cx),
            Frame::Signal(signal) => self.on_signal(peer, signal, cx),
            Frame::Death(death) => _ = Inquiries::on_death(&mut self.member, death, cx),
            Frame::Spans { lineage, session, spans, .. } => {
                let writes = self.member.bonds.may_write(&peer);
                let (commands, _, step) = self.member.parts(cx);
                if writes && step.lineage() == Some(lineage) {
                    commands.spans.on_sent(session, spans);
                }
            }
            Frame::Negotiation(word) => {
                self.member.cluster.conflicts.hear(peer, word);
                self.member.changes |= Changes::CLUSTER;
            }
            frame if frame.class() == Class::Commands => {
                let (commands, _, mut step) = self.member.parts(cx);
                if let Some(proposal) = commands.on_frame(peer, frame, &mut step) {
                    self.on_proposal(proposal, cx);
                }
            }
            frame => {
                let (_, snapshots, mut step) = self.member.parts(cx);
                let diverged = snapshots.on_frame(peer, frame, &mut step);
                self.member.on_diverged(diverged, cx);
            }
        }
    }

    fn on_message(&mut self, from: ReplicaId, lineage: Lineage, message: Message, cx: &mut Cx<'_>) {
        // Process pending announcements first, because the previous frame may have changed the
        // sender's.
        self.sync_members(cx);
        if let Some(replica) = self.member.cluster.replica_mut()
            && replica.lineage() == lineage
            && !replica.stale_copies.contains_key(&from.peer)
        {
            replica.hear(from, &message, cx.now());
            if matches!(message, Message::Read { .. }) {
                return self.session_ends.on_read(&mut self.member, from, message, cx);
            }
            self.member.raft(raft::Input::Message { from, message }, cx);
        }
    }

    fn on_signal(&mut self, peer: PeerId, signal: Signal, cx: &mut Cx<'_>) {
        let member = &mut self.member;
        member.bonds.on_signal(&peer, signal);
        match signal {
            Signal::Ping => {
                member.bonds.signal(&peer, Signal::Pong, cx);
            }
            Signal::Transferring => self.balance.pin(member),

            Signal::Remove(voter) => drop(member.raft(raft::Input::Evict(voter), cx)),
            Signal::Leaving => {
                let known = member.bonds.get(&peer).zip(member.cluster.raft());
                if known
                    .is_some_and(|(announced, raft)| !raft.is_voter(&announced.replica_id(peer)))
                {
                    member.bonds.signal(&peer, Signal::Released, cx);
                }
            }
            Signal::Released if member.cluster.leader() == Some(peer) => {
                member.leaving.advance(Vote::Released)
            }
            Signal::Pong => member.changes |= Changes::STATUS.when(member.bonds.on_pong(&peer)),
            Signal::Missing(replica) => self.inquiries.on_missing(member, peer, replica, cx),
            Signal::Room(_) => member.changes |= Changes::STATUS,
            Signal::Usable(_)
            | Signal::Memory(_)
            | Signal::Halted(_)
            | Signal::CatchUp(_)
            | Signal::Saturated(_)
            | Signal::Limit(_)
            | Signal::Worker(_) => {
                if matches!(signal, Signal::Halted(Some(_))) {
                    member.snapshots.retention.end_hold(&peer);
                }
                member.changes |= Changes::STATUS;
                eligibility::place_members(member, cx);
            }
            Signal::Sessions(state) => self.session_ends.on_sessions(member, peer, state, cx.now()),
            Signal::Check(id) => RedundancyChecks::on_check(member, peer, id),
            Signal::Checked(id) => self.checks.on_checked(peer, id),
            Signal::Floor(last) => member.bonds.on_floor(last, cx),
            Signal::Delete(_) | Signal::Deleted(..) | Signal::DeletedAt(..) => {
                self.deletion.on_signal(member, peer, signal, cx)
            }
            Signal::Compact(operator) => self.reclaim.on_asked(operator),
            Signal::Opened { nonce, id } if member.cluster.leader() == Some(peer) => {
                member.commands.client.on_opened(id, &cx.me, nonce);
            }
            Signal::Writes | Signal::Released | Signal::Opened { .. } => {}
        }
    }

    /// Records that the transport took bytes from a channel to a member, and lets Raft send more.
    pub(in crate::groups) fn on_drained(
        &mut self,
        peer: PeerId,
        channel: ChannelId,
        bytes: u32,
        cx: &mut Cx<'_>,
    ) {
        let room = self.member.bonds.on_drained(&peer, channel, bytes, cx.now());
        if let Some(room) = room.filter(|_| self.member.cluster.leads()) {
            let rtt = cx.env.paths.long_rtt(&peer);
            if self.member.cluster.raft().is_some_and(|raft| raft.has_unsent_entries(&peer)) {
                self.mark_progress();
            }
            self.member.raft(raft::Input::Channel { peer, room, rtt }, cx);
        }
    }
}
