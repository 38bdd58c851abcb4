//! Handles what the host knows beyond Raft's messages: failures, channels and the disk.

use alloc::vec::Vec;
use core::time::Duration;

use super::{Action, Intake, LogIndex, Placement, RaftCore, ReplicaId, State};
use crate::{core::Outbox, ids::PeerId, time::Instant};

impl RaftCore {
    pub(super) fn on_placement(&mut self, placement: Placement, now: Instant) {
        let was_halted = self.is_halted();
        self.placement = placement;
        if was_halted != self.is_halted() {
            self.reset_election_timer(now);
        }
        self.sync_members(now);
    }

    /// RAFT-42: returns true if the host applies no entries.
    pub(super) fn is_halted(&self) -> bool {
        self.placement.members.get(&self.id()).is_some_and(|own| own.intake == Intake::Halted)
    }

    pub(super) fn on_suspect_leader(&mut self, now: Instant) {
        if matches!(self.state, State::Follower) {
            self.step_down(self.hard.term, now);
        }
    }

    pub(super) fn on_early_campaign(&mut self, now: Instant, out: &mut Outbox<Action>) {
        // An election that this member voted in gets its full time.
        if matches!(self.state, State::Follower | State::PreCandidate(_))
            && !self.is_halted()
            && self.voted.is_none_or(|at| now.since(at) >= self.config.election_timeout)
        {
            self.election_at = now;
            self.on_timeout(now, out);
        }
    }

    pub(super) fn on_block_leadership(
        &mut self,
        blocked: bool,
        now: Instant,
        out: &mut Outbox<Action>,
    ) {
        self.leadership_blocked = blocked;
        if !blocked {
            self.election_at = now;
        } else if matches!(self.state, State::Leader(_)) {
            self.step_down(self.hard.term, now);
        }
        self.on_timeout(now, out);
    }

    pub(super) fn on_evict(&mut self, peer: PeerId, now: Instant) {
        let State::Leader(leader) = &mut self.state else { return };
        for member in leader.members.iter_mut().filter(|member| member.replica.peer == peer) {
            member.evicted = member.is_unreachable(self.config.election_timeout, now);
        }
        leader.membership_dirty = true;
    }

    pub(super) fn on_channel(&mut self, peer: PeerId, room: usize, rtt: Option<Duration>) {
        let State::Leader(leader) = &mut self.state else { return };
        for member in leader.members.iter_mut().filter(|member| member.replica.peer == peer) {
            member.channel_room = room;
            member.rtt = rtt;
        }
    }

    /// Returns true if this member leads, and has not sent its whole log to the peer.
    pub(crate) fn has_unsent_entries(&self, peer: &PeerId) -> bool {
        let State::Leader(leader) = &self.state else { return false };
        let last = self.log.last().index;
        leader.members.iter().any(|member| member.next <= last && member.replica.peer == *peer)
    }

    /// RAFT-21: records the heartbeat interval that a connected member uses as leader.
    pub(super) fn on_heartbeat(&mut self, replica: &ReplicaId, heartbeat: Duration) {
        if let Some(peer) = self.peers.get_mut(replica) {
            peer.heartbeat = heartbeat;
            if self.leader == Some(*replica) {
                self.min_leader_timeout = super::min_leader_timeout(heartbeat);
            }
        }
    }

    /// Unloads old commands, and the pages that neither the host nor a member needs next.
    pub(super) fn on_unload(&mut self, tail: u64, applied: LogIndex) {
        self.log.unload(tail, self.durable(), applied);
        if self.log.has_pages() {
            let members = self.next_entries().map(|(next, _)| next);
            let next: Vec<_> = members.chain([applied.next()]).collect();
            self.log.keep_pages(&next);
        }
    }
}
