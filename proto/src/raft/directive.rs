//! Directives: inputs that only the surrounding group gives to Raft.

use super::{Action, Position, Raft, State};
use crate::{core::Outbox, ids::PeerId, time::Instant};

/// An input beside [`Event`](super::Event), which programs match exhaustively and which cannot grow.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Directive {
    /// The leader stopped responding: forget it, so that this member may vote for another (GRP-61).
    SuspectLeader,
    /// A quorum has no leader: start a pre-vote without waiting for the election timeout (GRP-61).
    Campaign,
    /// Remove this voter if it is unreachable (GRP-63).
    Evict(PeerId),
    /// This entry was committed before the restart (GRP-64).
    Committed(Position),
}

impl Raft {
    /// Performs one step, like [`handle`](crate::core::Core::handle).
    pub(crate) fn direct(&mut self, now: Instant, directive: Directive, out: &mut Outbox<Action>) {
        match (directive, &mut self.state) {
            (Directive::SuspectLeader, State::Follower) => self.step_down(self.hard.term, now),
            // An election that this member voted in gets its full time.
            (Directive::Campaign, State::Follower | State::PreCandidate(_))
                if self.voted.is_none_or(|at| now.since(at) >= self.config.election_timeout) =>
            {
                self.election_at = now;
                self.on_timeout(now, out);
            }
            (Directive::Evict(peer), State::Leader(leader)) => {
                for member in leader.members.iter_mut().filter(|member| member.seat.peer == peer) {
                    member.evicted = member.is_unreachable(self.config.election_timeout, now);
                }
                leader.unsettled = true;
            }
            (Directive::Committed(at), _) if self.log.term_at(at.index) == Some(at.term) => {
                self.commit_to(at.index, out);
            }
            _ => {}
        }
        self.settle(now, out);
    }
}
