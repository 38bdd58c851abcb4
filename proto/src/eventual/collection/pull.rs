//! Chooses the neighbour from which missing writes are pulled (EVT-11, EVT-19).

use core::ops::Bound::{Excluded, Unbounded};

use bytes::Bytes;

use super::Collection;
use crate::{
    eventual::{
        behind::{Reason, Retry},
        channel::{Channel, CloneRoom},
        context::Cx,
        estimate::Method,
        frames,
        state::Size,
        vector::Dot,
    },
    ids::PeerId,
    limits,
    time::Instant,
    wire::CloseCode,
};

/// The next pull.
struct Pull {
    at: Instant,
    peer: PeerId,
    /// An announced write that the answer must contain.
    missing: Dot,
    /// Set if an earlier delta of the peer did not fit in memory.
    retry: Option<Retry>,
}

impl Collection {
    /// Asks one neighbour for what is missing, unless another is delivering it.
    pub(super) fn pull(&mut self, cx: &mut Cx<'_>) {
        let Some(Pull { peer, missing, retry, .. }) =
            self.next_pull().filter(|it| it.at <= cx.now())
        else {
            return;
        };
        let mut resumes = self.channels.get(&peer).is_some_and(|channel| self.can_resume(channel));
        let Some(channel) = self.channels.get_mut(&peer) else { return };
        if !channel.sender.announce(self.replica.state.content(), cx) {
            return;
        }
        channel.estimate = None;
        let probed = self.memory.filter(|_| retry.is_some_and(|it| it.reason == Reason::Probe));
        channel.probe_room =
            probed.map(|own| (own.room.growth / 2).max(limits::EVENTUAL_RECEIVE_LEAST));
        if let Some(retry) = retry {
            self.behind.on_retry(&peer, retry);
            // MEM-16: resuming an empty catch-up keeps the peer from sending its tail.
            resumes = retry.method == Method::CatchUp
                && (resumes || self.replica.restage(cx.now()).is_some());
        }
        let content = self.replica.state.content();
        let mut stalled = None;
        if let Some(staged) = self.replica.staged.as_mut().filter(|_| resumes) {
            channel.sender.send_resume(staged.seen().above(content.seen()), cx);
            stalled = staged.assign(peer);
        }
        channel.sender.send(frames::PULL, Bytes::new(), cx);
        (channel.pull, self.pulled) = (Some((missing, channel.stalls_at(&self.replica, cx))), peer);
        if let Some(stalled) = stalled {
            self.end_channel(&stalled, Some(CloseCode::CANCELLED), cx);
            // The review of this step is over, and the deadline must not stay in the past.
            self.review(cx);
        }
    }

    /// Returns when a pull that has to wait is due.
    pub(super) fn pull_deadline(&self) -> Option<Instant> {
        self.next_pull().map(|pull| pull.at).filter(|at| *at > Instant::ZERO)
    }

    /// Returns the next neighbour that has announced a missing write. They take turns.
    fn next_pull(&self) -> Option<Pull> {
        let later = self.channels.range((Excluded(self.pulled), Unbounded));
        let pulls =
            later.chain(self.channels.range(..=self.pulled)).filter_map(|(&peer, channel)| {
                let idle =
                    channel.is_ready() && channel.pull.is_none() && channel.sender.has_room();
                let missing = channel
                    .missing(self.content().seen())
                    .filter(|_| idle && self.behind.may_pull_from(&peer))?;
                let reserved = self.replica.staged.as_ref().filter(|_| !self.can_resume(channel));
                let at =
                    reserved.map_or(Instant::ZERO, |staged| staged.reserved_until(channel.since));
                if !self.behind.has_refused(&peer) {
                    return Some(Pull { at, peer, missing, retry: None });
                }
                let retry = self.behind.retry(channel, self.replica.room(Size::default()))?;
                // MEM-13: the retry would stage a further clone.
                let needs_clone = retry.method == Method::CatchUp && !self.can_resume(channel);
                if needs_clone && self.clone_room(&peer) == CloneRoom::Taken {
                    return None;
                }
                Some(Pull { at: at.max(retry.at), peer, missing, retry: Some(retry) })
            });
        let pull = pulls.min_by_key(|pull| pull.at)?;
        // MEM-13: the answer would probably repeat the delta that is arriving, and be cancelled.
        if self.channels.values().any(|it| it.transfer.is_some()) && self.is_short_of_memory() {
            return None;
        }
        // All unanswered pulls must have stalled.
        let stalls = self.channels.values().filter_map(|channel| Some(channel.pull?.1));
        Some(Pull { at: stalls.fold(pull.at, Instant::max), ..pull })
    }

    fn can_resume(&self, channel: &Channel) -> bool {
        let staged = self.replica.staged.as_ref();
        staged.is_some_and(|staged| staged.can_resume(&channel.has, self.content().seen()))
    }
}
