//! Inputs that only the groups core gives to Raft.

use alloc::vec::Vec;
use core::time::Duration;

use super::{Output, Position, RaftCore, Run, State};
use crate::{core::Outbox, ids::PeerId, time::Instant};

/// An input from the groups core. It supplements [`Input`](super::Input), which is public and
/// exhaustive and so cannot gain variants.
#[derive(Clone, Debug)]
pub(crate) enum InternalEvent {
    /// The leader stopped responding: forget it, so that this member may vote for another (GRP-61).
    SuspectLeader,
    /// A quorum has no leader: start a pre-vote without waiting for the election timeout (GRP-61).
    Campaign,
    /// Remove this voter if it is unreachable (GRP-63).
    Evict(PeerId),
    /// This entry was committed before the restart (GRP-64).
    Committed(Position),
    /// Write the term and vote again, to test the storage (GRP-73).
    RewriteState,
    /// Vote only for a log that reaches this position, be it this member's own (GRP-93).
    VoteFloor(Position),
    /// The channel to this peer has drained and has `room` for this many bytes. `rtt` is the
    /// minimum round-trip time on a high-latency path (WIN-11, WIN-12).
    Channel { peer: PeerId, room: usize, rtt: Option<Duration> },
    /// Whether to keep the leader's window closed, because the disk has no room for entries (GRP-111).
    Throttle(bool),
    /// These unloaded entries were read from disk (RAFT-33).
    Page(Vec<Run>),
}

impl RaftCore {
    /// Performs one step, like [`handle`](crate::core::Core::handle).
    pub(crate) fn handle_internal(
        &mut self,
        now: Instant,
        event: InternalEvent,
        out: &mut Outbox<Output>,
    ) {
        match (event, &mut self.state) {
            (InternalEvent::SuspectLeader, State::Follower) => self.step_down(self.hard.term, now),
            // An election that this member voted in gets its full time.
            (InternalEvent::Campaign, State::Follower | State::PreCandidate(_))
                if self.voted.is_none_or(|at| now.since(at) >= self.config.election_timeout) =>
            {
                self.election_at = now;
                self.on_timeout(now, out);
            }
            (InternalEvent::Evict(peer), State::Leader(leader)) => {
                for member in leader.members.iter_mut().filter(|member| member.seat.peer == peer) {
                    member.evicted = member.is_unreachable(self.config.election_timeout, now);
                }
                leader.membership_dirty = true;
            }
            (InternalEvent::Committed(at), _) if self.log.term_at(at.index) == Some(at.term) => {
                self.commit_to(at.index, out);
            }
            (InternalEvent::Throttle(throttle), _) => {
                self.store.ack_limit = throttle.then_some(self.verified);
                self.schedule_ack();
            }
            (InternalEvent::RewriteState, _) => self.set_hard(self.hard),
            (InternalEvent::Channel { peer, room, rtt }, State::Leader(leader)) => {
                for member in leader.members.iter_mut().filter(|member| member.seat.peer == peer) {
                    (member.channel_room, member.rtt) = (room, rtt);
                }
            }
            (InternalEvent::VoteFloor(floor), _) => self.vote_floor = floor,
            (InternalEvent::Page(runs), _) => self.log.add_page(runs),
            _ => {}
        }
        self.settle(now, out);
    }
}
