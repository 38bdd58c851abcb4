//! The other members of a collection, and which of them a replica connects to (EVT-16).

use alloc::collections::{BTreeMap, BTreeSet};

use super::context::Cx;
use crate::{
    collections::checksum::hash,
    discovery::Abilities,
    ids::PeerId,
    limits,
    refusals::Refusal,
    time::{Instant, earliest},
};

/// The peers whose records list a collection.
#[derive(Debug, Default)]
pub(super) struct Members {
    all: BTreeMap<PeerId, Member>,
    /// The members in an order that is random, but different for each replica.
    shuffled: BTreeSet<(u64, PeerId)>,
    /// The members that this replica wants channels to.
    chosen: BTreeSet<PeerId>,
    /// Chosen members that discovery has lost, and until when they are dialled.
    lost: BTreeMap<PeerId, Instant>,
}

/// The attempts to connect to one member.
#[derive(Debug, Default)]
pub(super) struct Member {
    /// Why the latest attempt failed, if one side refused the other.
    pub(super) refusal: Option<Refusal>,
    /// When a chosen member that has no channel gets a substitute.
    overdue: Instant,
    retry_at: Instant,
    failures: u32,
}

impl Members {
    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    pub(super) fn get(&self, peer: &PeerId) -> Option<&Member> {
        self.all.get(peer)
    }

    pub(super) fn get_mut(&mut self, peer: &PeerId) -> Option<&mut Member> {
        self.all.get_mut(peer)
    }

    pub(super) fn is_chosen(&self, peer: &PeerId) -> bool {
        self.chosen.contains(peer)
    }

    /// Returns true if the peer is, or recently was, a member.
    pub(super) fn knows(&self, peer: &PeerId) -> bool {
        self.all.contains_key(peer) || self.lost.contains_key(peer)
    }

    /// Returns true if a chosen member is not overdue, so that it may connect soon.
    pub(super) fn expects_any(&self, now: Instant) -> bool {
        self.chosen.iter().any(|peer| !self.all[peer].is_failing(now))
    }

    /// Returns the chosen members that may be tried now.
    pub(super) fn due(&self, now: Instant) -> impl Iterator<Item = PeerId> {
        self.chosen.iter().copied().filter(move |peer| self.all[peer].retry_at <= now)
    }

    /// Reads a peer's record again.
    pub(super) fn update(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        let entry = cx.env.catalog.get(&peer).filter(|_| peer != cx.shared.me);
        let place = (hash([cx.shared.me.as_bytes(), cx.id.as_bytes(), peer.as_bytes()]), peer);
        let wanted = self.lost.remove(&peer).is_some() || self.is_chosen(&peer);
        if entry.is_some_and(|it| it.is_in(&cx.id) && it.abilities().has(Abilities::EVENTUAL)) {
            // The record may have a new ticket.
            let member = self.all.entry(peer).or_default();
            member.retry_at = Instant::ZERO;
            self.shuffled.insert(place);
            if wanted && self.chosen.insert(peer) {
                member.overdue = cx.now() + limits::EVENTUAL_SUBSTITUTE;
            }
            return;
        }
        self.all.remove(&peer);
        self.shuffled.remove(&place);
        self.chosen.remove(&peer);
        let left = entry.is_some() || cx.env.catalog.tombstone(&peer).is_some();
        if !wanted || left {
            return cx.want(peer, false);
        }
        self.lost.insert(peer, cx.now() + limits::EVENTUAL_REDIAL);
        if self.lost.len() > limits::EVENTUAL_MESH {
            let oldest = self.lost.values().min().copied();
            let oldest = self.lost.extract_if(.., |_, until| Some(*until) == oldest).next();
            oldest.into_iter().for_each(|(peer, _)| cx.want(peer, false));
        }
    }

    /// Chooses the members to connect to. Those that fail stay chosen, but do not count.
    pub(super) fn choose(&mut self, connected: impl Fn(&PeerId) -> bool, cx: &mut Cx<'_>) {
        let (me, now) = (cx.shared.me, cx.now());
        for (peer, _) in self.lost.extract_if(.., |_, until| *until <= now) {
            cx.want(peer, false);
        }
        let mut chosen = BTreeSet::new();
        let mut walk = |peers: &mut dyn Iterator<Item = &PeerId>, mut count: usize| {
            while count > 0
                && let Some(peer) = peers.next()
            {
                let failing = self.chosen.contains(peer) && self.all[peer].is_failing(now);
                count -= usize::from(connected(peer) || !failing);
                chosen.insert(*peer);
            }
        };
        let ring = || self.all.range(me..).chain(self.all.range(..me)).map(|(peer, _)| peer);
        if self.all.len() < limits::EVENTUAL_MESH {
            walk(&mut ring(), limits::EVENTUAL_MESH);
        } else {
            walk(&mut ring(), 1);
            walk(&mut ring().rev(), 1);
            walk(&mut self.shuffled.iter().map(|(_, peer)| peer), limits::EVENTUAL_SHORTCUTS);
        }
        for peer in self.chosen.symmetric_difference(&chosen) {
            cx.want(*peer, chosen.contains(peer));
            let overdue = now + limits::EVENTUAL_SUBSTITUTE;
            self.all.entry(*peer).and_modify(|member| member.overdue = overdue);
        }
        self.chosen = chosen;
    }

    /// Returns when a retry, a substitute or the end of redialling is next due.
    pub(super) fn deadline(
        &self,
        connected: impl Fn(&PeerId) -> bool,
        now: Instant,
    ) -> Option<Instant> {
        let waiting =
            self.chosen.iter().filter(|peer| !connected(peer)).map(|peer| &self.all[peer]);
        let times = waiting.flat_map(|member| [member.overdue, member.retry_at]);
        earliest([times.filter(|at| *at > now).min(), self.lost.values().min().copied()])
    }

    /// Forgets all members.
    pub(super) fn clear(&mut self, cx: &mut Cx<'_>) {
        let Self { chosen, lost, .. } = core::mem::take(self);
        chosen.into_iter().chain(lost.into_keys()).for_each(|peer| cx.want(peer, false));
    }
}

impl Member {
    /// Schedules the next attempt after a channel that was opened at `since` has ended.
    pub(super) fn back_off(&mut self, since: Instant, was_ready: bool, now: Instant) {
        if was_ready {
            self.overdue = now + limits::EVENTUAL_SUBSTITUTE;
            if now.since(since) >= limits::BOND_RETRY_MAX {
                self.failures = 0;
            }
        }
        let wait = limits::BOND_RETRY_MIN * (1 << self.failures.min(8));
        self.retry_at = now + wait.min(limits::BOND_RETRY_MAX);
        self.failures = self.failures.saturating_add(1);
    }

    pub(super) const fn retry_now(&mut self) {
        self.retry_at = Instant::ZERO;
    }

    fn is_failing(&self, now: Instant) -> bool {
        self.overdue <= now
    }
}
