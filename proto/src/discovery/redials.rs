//! Redials of the peers that are marked down, within one budget per node (DISC-33, DISC-38).

use alloc::vec::Vec;
use core::time::Duration;

use super::{connect_reasons::ConnectReason, context::Cx, timer::Timer};
use crate::{
    ids::PeerId,
    limits,
    support::{
        address::Address,
        sorted::{SortedMap, SortedSet},
    },
    time::{Backoff, Instant},
};

/// The peers that are marked down, and the schedule of their redials.
#[derive(Debug, Default)]
pub(super) struct Redials {
    down: SortedMap<PeerId, Down>,
    /// The number of peers that are being redialled, at most [`limits::REVIVALS`].
    trying: usize,
    /// The peers whose redial waits for the budget, ordered by when they were marked down.
    due: SortedSet<(Instant, PeerId)>,
    /// The redials taken from the budget, at most [`limits::REDIALS_AT_ONCE`].
    spent: u32,
    /// The earliest time for the next redial that a report causes.
    next_reported: Instant,
}

#[derive(Debug)]
struct Down {
    since: Instant,
    /// The backoff before the next redial.
    wait: Duration,
    trying: bool,
    tried: Instant,
    /// True if another node has reported the peer as alive since the last redial began.
    reported: bool,
    /// The backoff between redials that such reports cause.
    report_wait: Duration,
}

impl Redials {
    /// Schedules the first redial of a peer that was just marked down. It is earlier in a `storm`,
    /// when many connections were lost at once.
    pub(super) fn begin(&mut self, peer: PeerId, storm: bool, cx: &mut Cx<'_>) {
        let known = Duration::from_secs(cx.catalog.signed_count() as u64);
        let calm = known.clamp(limits::REVIVE_MIN, limits::REVIVE_MANY);
        let wait = if storm { calm.min(limits::REVIVE_STORM) } else { calm };
        let (now, report_wait) = (cx.now.mono, limits::CHECK_MEMORY);
        let down =
            Down { since: now, wait, trying: false, tried: now, reported: false, report_wait };
        self.down.insert(peer, down);
        let wait = cx.rng.jittered(wait, 8);
        cx.timers.set(Timer::Redial(peer), Some(now + wait));
        cx.timers.set(Timer::Forget(peer), Some(now + limits::DOWN_LIFE));
    }

    pub(super) fn end(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        let Some(down) = self.down.remove(&peer) else { return };
        self.trying -= usize::from(down.trying);
        self.due.remove(&(down.since, peer));
        for timer in [Timer::Redial(peer), Timer::Redialled(peer), Timer::Forget(peer)] {
            cx.timers.cancel(&timer);
        }
        cx.release(peer, ConnectReason::Revive);
    }

    /// Redials a peer early, and outside the budget, because another node considers it alive.
    pub(super) fn reported_alive(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        let Self { down, due, next_reported, .. } = self;
        let Some(down) = down.get_mut(&peer) else { return };
        if core::mem::replace(&mut down.reported, true) || down.trying {
            return;
        }
        due.remove(&(down.since, peer));
        let slot = cx.now.mono.max(*next_reported);
        *next_reported = slot + Duration::from_secs(1) / limits::CHECKS_PER_SECOND;
        let at = slot.max(down.tried + down.report_wait);
        let planned = cx.timers.at(&Timer::Redial(peer));
        cx.timers.set(Timer::Redial(peer), Some(planned.map_or(at, |planned| planned.min(at))));
    }

    /// Returns all peers that were reported alive, if they are too many to dial one by one. They
    /// are revived after a sync with a peer that was itself wrongly marked down (DISC-44).
    pub(super) fn cut_off_by_partition(&self, cx: &Cx<'_>) -> Vec<PeerId> {
        let reported = self.down.iter().filter(|(_, down)| down.reported);
        let reported: Vec<_> = reported.map(|(peer, _)| *peer).collect();
        let too_many = reported.len() > limits::REVIVALS.max(cx.catalog.signed_count() / 4);
        if too_many { reported } else { Vec::new() }
    }

    /// REACH-14: schedules early redials, because this node's network changed.
    pub(super) fn retry(&mut self, cx: &mut Cx<'_>) {
        let now = cx.now.mono;
        self.spent = 0;
        self.due.clear();
        for (peer, down) in self.down.iter().filter(|(_, down)| !down.trying) {
            cx.timers.set(Timer::Redial(*peer), Some(now.max(down.tried + limits::REVIVE_MIN)));
        }
    }

    /// Handles the end of a peer's backoff.
    pub(super) fn redial(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        let Some(down) = self.down.get(&peer) else { return };
        if self.trying >= limits::REVIVALS {
            // Dials to live peers finish quickly, so the slots are mostly held by dead ones.
            let wait = cx.rng.jittered(limits::REVIVE_MIN, 2);
            cx.arm(Timer::Redial(peer), wait);
        } else if down.reported {
            self.start_redial(peer, cx);
        } else if self.spent < limits::REDIALS_AT_ONCE {
            self.spent += 1;
            self.arm_budget(cx);
            self.start_redial(peer, cx);
        } else {
            self.due.insert((down.since, peer));
        }
    }

    /// Adds one redial to the budget, and spends it on a waiting peer. Recent failures are drawn
    /// more often, because they are more likely to be temporary.
    pub(super) fn refill_budget(&mut self, cx: &mut Cx<'_>) {
        self.spent = self.spent.saturating_sub(1);
        let recent = cx.rng.below(self.due.len().max(1) as u64) + 1;
        let drawn = self.due.iter().nth_back(cx.rng.below(recent) as usize).copied();
        if let Some((since, peer)) = drawn {
            self.due.remove(&(since, peer));
            self.redial(peer, cx);
        }
        self.arm_budget(cx);
    }

    /// Ends a redial that has failed or timed out, and schedules the next one with backoff.
    pub(super) fn redialled(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        let longest = redial_spacing(cx).min(limits::REVIVE_MAX);
        let Some(down) = self.down.get_mut(&peer).filter(|down| down.trying) else {
            return;
        };
        down.trying = false;
        self.trying -= 1;
        down.wait = Backoff::double(down.wait, longest);
        let (wait, reported) = (cx.rng.jittered(down.wait, 4), core::mem::take(&mut down.reported));
        cx.release(peer, ConnectReason::Revive);
        cx.timers.cancel(&Timer::Redialled(peer));
        cx.arm(Timer::Redial(peer), wait);
        if reported {
            self.reported_alive(peer, cx);
        }
    }

    /// Ends a redial at its first failed dial, unless the peer was marked down only recently.
    pub(super) fn on_dial_failed(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        let old = |down: &Down| cx.now.mono.since(down.since) >= limits::REVIVE_MANY;
        if self.down.get(&peer).is_some_and(old) {
            self.redialled(peer, cx);
        }
    }

    /// Drops a peer that has been down for [`limits::DOWN_LIFE`], unless it was configured or this
    /// node has no other way back into the network.
    pub(super) fn forget(&mut self, peer: PeerId, is_configured: bool, cx: &mut Cx<'_>) {
        if is_configured || cx.catalog.signed_count() == 0 {
            cx.arm(Timer::Forget(peer), limits::DOWN_LIFE);
        } else {
            self.end(peer, cx);
            cx.timers.cancel(&Timer::Purge(peer));
            cx.catalog.forget_down(&peer);
        }
    }

    fn start_redial(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        let Some(down) = self.down.get_mut(&peer) else { return };
        self.trying += 1;
        (down.trying, down.tried) = (true, cx.now.mono);
        if core::mem::take(&mut down.reported) {
            down.report_wait = Backoff::double(down.report_wait, limits::REVIVE_MAX);
        }
        cx.arm(Timer::Redialled(peer), limits::ATTEMPT);
        // The record is hidden, so the links core cannot look up its addresses.
        let udp = cx.catalog.last_addrs(&peer).into_iter().filter_map(Address::udp);
        cx.want(peer, ConnectReason::Revive, udp.collect());
    }

    fn arm_budget(&self, cx: &mut Cx<'_>) {
        if self.spent > 0 && cx.timers.at(&Timer::Budget).is_none() {
            let spacing = redial_spacing(cx).min(limits::REDIAL_SPACING_MAX);
            let wait = cx.rng.jittered(spacing, 2);
            cx.arm(Timer::Budget, wait);
        }
    }
}

/// Returns the interval at which each node must redial for the network to keep its rate.
fn redial_spacing(cx: &Cx<'_>) -> Duration {
    limits::REDIAL_SPACING * (cx.catalog.signed_count() as u32 + 1)
}
