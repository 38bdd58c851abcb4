//! Redials of the peers that are marked down, within one budget per node (DISC-33, DISC-38).

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::time::Duration;

use super::{DiscoveryCore, Step, Timer, connect_reasons::ConnectReason};
use crate::{
    address::Address,
    ids::PeerId,
    limits,
    time::{Backoff, Instant},
};

/// The peers that are marked down, and the schedule of their redials.
#[derive(Debug, Default)]
pub(super) struct Redials {
    down: BTreeMap<PeerId, Down>,
    /// The number of peers that are being redialled, at most [`limits::REVIVALS`].
    trying: usize,
    /// The peers whose redial waits for the budget, ordered by when they were marked down.
    due: BTreeSet<(Instant, PeerId)>,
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
    pub(super) fn is_down(&self, peer: &PeerId) -> bool {
        self.down.contains_key(peer)
    }
}

impl DiscoveryCore {
    /// Schedules the first redial of a peer that was just marked down.
    pub(super) fn begin_redials(&mut self, peer: PeerId, wait: Duration, step: &mut Step<'_>) {
        let (now, report_wait) = (step.now.mono, limits::CHECK_MEMORY);
        let down =
            Down { since: now, wait, trying: false, tried: now, reported: false, report_wait };
        self.redials.down.insert(peer, down);
        let wait = self.rng.jittered(wait, 8);
        self.timers.set(Timer::Redial(peer), Some(now + wait));
        self.timers.set(Timer::Forget(peer), Some(now + limits::DOWN_LIFE));
    }

    pub(super) fn end_redials(&mut self, peer: PeerId, step: &mut Step<'_>) {
        let Some(down) = self.redials.down.remove(&peer) else { return };
        self.redials.trying -= usize::from(down.trying);
        self.redials.due.remove(&(down.since, peer));
        for timer in [Timer::Redial(peer), Timer::Redialled(peer), Timer::Forget(peer)] {
            self.timers.cancel(&timer);
        }
        self.wants.release(peer, ConnectReason::Revive, step.out);
    }

    /// Redials a peer early, and outside the budget, because another node considers it alive.
    pub(super) fn reported_alive(&mut self, peer: PeerId, step: &Step<'_>) {
        let Redials { down, due, next_reported, .. } = &mut self.redials;
        let Some(down) = down.get_mut(&peer) else { return };
        if core::mem::replace(&mut down.reported, true) || down.trying {
            return;
        }
        due.remove(&(down.since, peer));
        let slot = step.now.mono.max(*next_reported);
        *next_reported = slot + Duration::from_secs(1) / limits::CHECKS_PER_SECOND;
        let at = slot.max(down.tried + down.report_wait);
        let planned = self.timers.at(&Timer::Redial(peer));
        self.timers.set(Timer::Redial(peer), Some(planned.map_or(at, |planned| planned.min(at))));
    }

    /// Revives all peers that were reported alive, if they are too many to dial one by one. Called
    /// after a sync with a peer that was itself wrongly marked down (DISC-44).
    pub(super) fn heal_partition(&mut self, step: &mut Step<'_>) {
        let reported = self.redials.down.iter().filter(|(_, down)| down.reported);
        let reported: Vec<_> = reported.map(|(peer, _)| *peer).collect();
        if reported.len() > limits::REVIVALS.max(self.catalog.signed_count() / 4) {
            reported.into_iter().for_each(|peer| _ = self.revive(peer, step));
        }
    }

    /// REACH-14: schedules early redials, because this node's network changed.
    pub(super) fn retry(&mut self, now: Instant) {
        self.redials.spent = 0;
        self.redials.due.clear();
        for (peer, down) in self.redials.down.iter().filter(|(_, down)| !down.trying) {
            self.timers.set(Timer::Redial(*peer), Some(now.max(down.tried + limits::REVIVE_MIN)));
        }
    }

    /// Handles the end of a peer's backoff.
    pub(super) fn redial(&mut self, peer: PeerId, step: &mut Step<'_>) {
        let Some(down) = self.redials.down.get(&peer) else { return };
        if self.redials.trying >= limits::REVIVALS {
            // Dials to live peers finish quickly, so the slots are mostly held by dead ones.
            let wait = self.rng.jittered(limits::REVIVE_MIN, 2);
            self.timers.set(Timer::Redial(peer), Some(step.now.mono + wait));
        } else if down.reported {
            self.start_redial(peer, step);
        } else if self.redials.spent < limits::REDIALS_AT_ONCE {
            self.redials.spent += 1;
            self.arm_budget(step);
            self.start_redial(peer, step);
        } else {
            self.redials.due.insert((down.since, peer));
        }
    }

    /// Adds one redial to the budget, and spends it on a waiting peer. Recent failures are drawn
    /// more often, because they are more likely to be temporary.
    pub(super) fn refill_budget(&mut self, step: &mut Step<'_>) {
        self.redials.spent = self.redials.spent.saturating_sub(1);
        let recent = self.rng.below(self.redials.due.len().max(1) as u64) + 1;
        let drawn = self.redials.due.iter().nth_back(self.rng.below(recent) as usize).copied();
        if let Some((since, peer)) = drawn {
            self.redials.due.remove(&(since, peer));
            self.redial(peer, step);
        }
        self.arm_budget(step);
    }

    /// Ends a redial that has failed or timed out, and schedules the next one with backoff.
    pub(super) fn redialled(&mut self, peer: PeerId, step: &mut Step<'_>) {
        let longest = self.redial_spacing().min(limits::REVIVE_MAX);
        let Some(down) = self.redials.down.get_mut(&peer).filter(|down| down.trying) else {
            return;
        };
        down.trying = false;
        self.redials.trying -= 1;
        down.wait = Backoff::double(down.wait, longest);
        let (wait, reported) =
            (self.rng.jittered(down.wait, 4), core::mem::take(&mut down.reported));
        self.wants.release(peer, ConnectReason::Revive, step.out);
        self.timers.cancel(&Timer::Redialled(peer));
        self.timers.set(Timer::Redial(peer), Some(step.now.mono + wait));
        if reported {
            self.reported_alive(peer, step);
        }
    }

    /// Ends a redial at its first failed dial, unless the peer was marked down only recently.
    pub(super) fn redial_failed(&mut self, peer: PeerId, step: &mut Step<'_>) {
        let old = |down: &Down| step.now.mono.since(down.since) >= limits::REVIVE_MANY;
        if self.redials.down.get(&peer).is_some_and(old) {
            self.redialled(peer, step);
        }
    }

    /// Drops a peer that has been down for [`limits::DOWN_LIFE`], unless it was configured or this
    /// node has no other way back into the network.
    pub(super) fn forget(&mut self, peer: PeerId, step: &mut Step<'_>) {
        if self.is_configured(&peer) || self.catalog.signed_count() == 0 {
            self.timers.set(Timer::Forget(peer), Some(step.now.mono + limits::DOWN_LIFE));
        } else {
            self.end_redials(peer, step);
            self.timers.cancel(&Timer::Purge(peer));
            self.catalog.forget_down(&peer);
        }
    }

    fn start_redial(&mut self, peer: PeerId, step: &mut Step<'_>) {
        let Some(down) = self.redials.down.get_mut(&peer) else { return };
        self.redials.trying += 1;
        (down.trying, down.tried) = (true, step.now.mono);
        if core::mem::take(&mut down.reported) {
            down.report_wait = Backoff::double(down.report_wait, limits::REVIVE_MAX);
        }
        self.timers.set(Timer::Redialled(peer), Some(step.now.mono + limits::ATTEMPT));
        // The record is hidden, so the links core cannot look up its addresses.
        let udp = self.catalog.last_addrs(&peer).into_iter().filter_map(Address::udp);
        self.wants.add(peer, ConnectReason::Revive, udp.collect(), step.out);
    }

    fn arm_budget(&mut self, step: &Step<'_>) {
        if self.redials.spent > 0 && self.timers.at(&Timer::Budget).is_none() {
            let wait = self.rng.jittered(self.redial_spacing().min(limits::REDIAL_SPACING_MAX), 2);
            self.timers.set(Timer::Budget, Some(step.now.mono + wait));
        }
    }

    /// Returns the interval at which each node must redial for the network to keep its rate.
    fn redial_spacing(&self) -> Duration {
        limits::REDIAL_SPACING * (self.catalog.signed_count() as u32 + 1)
    }
}
