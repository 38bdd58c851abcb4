//! Routes what arrives from other members to the part of the group that it concerns.

use super::Group;
use crate::{
    groups::{
        bonds::{
            BondEvent, FIRST_PROBE,
            frames::{Class, Frame, Signal, Told},
        },
        cluster::Vote,
        context::Cx,
        dirty_flags::Changes,
    },
    ids::{ChannelId, PeerId},
    raft::{self, Lineage, Message, Seat},
};

impl Group {
    pub(super) fn on_bond(&mut self, event: BondEvent, cx: &mut Cx<'_>) {
        let (commands, snapshots, mut step) = self.parts(cx);
        snapshots.on_bond(&event, &mut step);
        commands.on_bond(&event, &step);
        match event {
            BondEvent::Up(peer) => {
                self.bonds.on_usable(&peer, !cx.reports_health(&peer));
                self.declare_writes(&peer, cx);
                self.ping_in_memory_writers(peer, cx);
                self.warn_if_outdated(&peer, cx);
                self.on_announcement(peer, cx);
            }
            BondEvent::Changed(peer) => self.on_announcement(peer, cx),
            BondEvent::Down(peer) => {
                self.on_bond_down(&peer, cx.now());
                self.cluster.forget(&peer);
                self.changes |= Changes::BONDS;
            }
            BondEvent::Frame { peer, frame } => self.on_frame(peer, frame, cx),
            BondEvent::Progress { peer, class: Class::Bond } => self.on_receiving(peer, cx),
            BondEvent::Progress { .. } | BondEvent::Drained { .. } | BondEvent::Closed { .. } => {}
        }
    }

    fn on_frame(&mut self, peer: PeerId, frame: Frame, cx: &mut Cx<'_>) {
        match frame {
            Frame::Raft { lineage, seat, message } => {
                self.on_message(Seat { peer, id: seat }, lineage, message, cx);
            }
            Frame::Told(Told::RolledBack) => self.on_rollback_warning(peer, cx),
            Frame::Signal(signal) => self.on_signal(peer, signal, cx),
            Frame::NoChunk { chunk } if chunk >= FIRST_PROBE => {
                self.on_probe_response(peer, chunk - FIRST_PROBE);
            }
            Frame::Spans { lineage, session, spans, .. } => {
                let writes = self.bonds.may_write(&peer);
                let (commands, _, step) = self.parts(cx);
                if writes && step.lineage() == Some(lineage) {
                    commands.spans.on_sent(session, spans);
                }
            }
            Frame::Negotiation(word) => {
                self.cluster.on_negotiation(peer, word);
                self.changes |= Changes::CLUSTER;
            }
            frame if frame.class() == Class::Commands => {
                let (commands, _, mut step) = self.parts(cx);
                if let Some(proposal) = commands.on_frame(peer, frame, &mut step) {
                    self.on_proposal(proposal, cx);
                }
            }
            frame => {
                let (_, snapshots, mut step) = self.parts(cx);
                let diverged = snapshots.on_frame(peer, frame, &mut step);
                self.on_diverged(diverged, cx);
            }
        }
    }

    fn on_message(&mut self, from: Seat, lineage: Lineage, message: Message, cx: &mut Cx<'_>) {
        // Process pending announcements first, because the previous frame may have changed the
        // sender's.
        self.sync_members(cx);
        if let Some(replica) =
            self.cluster.replica_mut().filter(|replica| replica.lineage() == lineage)
        {
            replica.hear(from, &message, cx.now());
            self.raft(raft::Input::Message { from, message }, cx);
        }
    }

    fn on_signal(&mut self, peer: PeerId, signal: Signal, cx: &mut Cx<'_>) {
        match signal {
            Signal::Ping => {
                self.bonds.signal(&peer, Signal::Pong, cx);
            }
            Signal::Writes => self.bonds.allow_writes(&peer),
            Signal::Remove(voter) => drop(self.raft(raft::Input::Evict(voter), cx)),
            Signal::Leaving => {
                let member = self.bonds.get(&peer).zip(self.cluster.raft());
                if member.is_some_and(|(announced, raft)| {
                    !raft.is_voter(&Seat { peer, id: announced.seat })
                }) {
                    self.bonds.signal(&peer, Signal::Released, cx);
                }
            }
            Signal::Released if self.cluster.leader() == Some(peer) => {
                self.leaving.advance(Vote::Released)
            }
            Signal::Pong => {
                self.bonds.on_pong(&peer);
                self.changes |= Changes::BONDS.when(self.pinged.remove(&peer));
            }
            Signal::Usable(usable) => {
                self.bonds.on_usable(&peer, usable);
                self.changes |= Changes::STATUS;
            }
            Signal::Room(room) => {
                self.bonds.on_room(&peer, room);
                self.changes |= Changes::STATUS;
            }
            Signal::Check(id) => self.on_check(peer, id),
            Signal::Checked(id) => self.on_checked(peer, id),
            Signal::Delete(_) | Signal::Deleted(..) => self.on_deletion_signal(peer, signal, cx),
            Signal::Compact(operator) => self.reclaim.on_asked(operator),
            Signal::Released => {}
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
        self.bonds.on_drained(&peer, channel, bytes);
        let room = self.bonds.append_room(&peer, channel, bytes, cx.now());
        if let Some(room) = room.filter(|_| self.cluster.leads()) {
            let rtt = cx.env.paths.long_rtt(&peer);
            self.raft(raft::Input::Channel { peer, room, rtt }, cx);
        }
    }
}
