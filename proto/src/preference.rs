//! Preferences: which of the producers of a stream, or of the handlers of a function, to use.
//!
//! A consumer or caller that has a [`Ranking`] keeps a [`Selection`]. It lists the acceptable peers
//! as *candidates*, and calls [`review`](Selection::review) after each change and at the
//! selection's deadline. A review sorts the candidates, and gives each a part:
//!
//! | part | how many | connected | measured |
//! |---|---|---|---|
//! | chosen | as many as there are places | yes | each round |
//! | standby | [`limits::STANDBYS`] usable ones, and as many better ones that have failed | yes | each round |
//! | surveyed | [`limits::SURVEYS`] of the others, in turn | for a few rounds | meanwhile |
//!
//! A chosen peer is *in use* once its owner [confirms](Selection::confirm) that it works. Only then
//! does it replace another, so a better peer that refuses causes no interruption.
//!
//! Only peers whose rank depends on their round-trip time are measured, and a ranking of records
//! has no rounds once its peers are connected.
//!
//! Rules: `docs/spec/preferences.md`.

mod candidate;
mod damping;
mod ranking;
mod rtt_history;

use alloc::{collections::BTreeSet, vec::Vec};
use core::time::Duration;

pub use self::ranking::Ranking;
use self::{
    candidate::{Candidate, SurveyKind},
    damping::Damping,
};
use crate::{
    discovery::{Catalog, Location, PeerEntry},
    ids::PeerId,
    limits,
    support::{paths::Paths, sorted::SortedMap},
    time::Instant,
};

/// The candidates of one consumer or caller, and the best of them.
#[derive(Debug)]
pub(crate) struct Selection {
    ranking: Ranking,
    /// How many peers are used at a time.
    places: usize,
    candidates: SortedMap<PeerId, Candidate>,
    /// The best usable candidates, as of the last review.
    chosen: BTreeSet<PeerId>,
    /// The confirmed peers. One that fails or leaves stays here until another takes its place.
    in_use: BTreeSet<PeerId>,
    /// The lowest rank of a usable candidate, without the advantage of being in use.
    best_rank: u32,
    /// This node's location, as of the last review.
    origin: Option<Location>,
    damping: Damping,
    next_round: Instant,
}

/// What a review needs of the connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    Want(PeerId),
    Unwant(PeerId),
    /// Measure the round-trip time before the next round.
    Measure(PeerId),
}

impl Selection {
    pub(crate) fn new(ranking: Ranking, places: usize) -> Self {
        Self {
            ranking,
            places: places.max(1),
            candidates: SortedMap::new(),
            chosen: BTreeSet::new(),
            in_use: BTreeSet::new(),
            best_rank: u32::MAX,
            origin: None,
            damping: Damping::new(),
            next_round: Instant::ZERO,
        }
    }

    /// Adds a candidate, or updates its record.
    pub(crate) fn insert(&mut self, entry: &PeerEntry) {
        let candidate = self.candidates.entry(entry.id());
        candidate.or_insert_with(|| Candidate::new(entry.clone())).set_entry(entry);
    }

    /// Removes a candidate. Returns `false` if the peer was none.
    pub(crate) fn remove(&mut self, peer: &PeerId) -> bool {
        self.chosen.remove(peer);
        self.candidates.remove(peer).is_some()
    }

    /// PREF-04: skips a candidate for a while, because it refused or was disconnected.
    pub(crate) fn fail(&mut self, peer: &PeerId, now: Instant) {
        if let Some(candidate) = self.candidates.get_mut(peer) {
            candidate.fail(now);
        }
    }

    /// PREF-02: chooses the best candidates. `works` returns whether a peer is usable, if the owner
    /// knows that better than its connection shows.
    pub(crate) fn review(
        &mut self,
        catalog: &Catalog,
        paths: &Paths,
        now: Instant,
        works: impl Fn(&PeerId) -> Option<bool>,
    ) -> Vec<Need> {
        let is_round = now >= self.next_round;
        if is_round {
            self.next_round = now.next_multiple_of(limits::RANK_INTERVAL);
        }
        let origin = catalog.local().and_then(|ours| ours.location());
        let has_moved = core::mem::replace(&mut self.origin, origin) != origin;
        let all_are_stale = has_moved || is_round && self.ranking.is_live();
        let memory = self.damping.memory(now);
        let me = catalog.local_id();
        for (peer, candidate) in &mut self.candidates {
            let rtt = if *peer == me { Some(Duration::ZERO) } else { paths.latest_rtt(peer) };
            candidate.observe(rtt, is_round, now, memory);
            candidate.is_usable = works(peer).unwrap_or_else(|| candidate.seems_usable(now));
            if candidate.is_stale || all_are_stale {
                candidate.evaluate(&self.ranking, origin, self.in_use.contains(peer));
            }
        }
        let order = self.order(&me);
        let usable = order.iter().filter(|peer| self.candidates[*peer].is_usable);
        self.best_rank =
            usable.clone().map(|peer| self.candidates[peer].rank).min().unwrap_or(u32::MAX);
        self.chosen = usable.take(self.places).copied().collect();
        let others = self.keep_best(&order, is_round, now);
        self.start_surveys(others, now);
        let mut needs = Vec::new();
        for candidate in self.candidates.values_mut() {
            candidate.add_needs(is_round, now, &mut needs);
        }
        needs
    }

    /// Records that a chosen peer works. Returns the peer whose place it takes, if any.
    pub(crate) fn confirm(&mut self, peer: PeerId, now: Instant) -> Option<PeerId> {
        if !self.chosen.contains(&peer) || !self.in_use.insert(peer) {
            return None;
        }
        let candidate = self.candidates.get_mut(&peer)?;
        candidate.is_stale = true;
        let outranked_at = candidate.outranked_at.take();
        let is_full = self.in_use.len() > self.places;
        let replaced = *self
            .in_use
            .difference(&self.chosen)
            .filter(|other| is_full || !self.candidates.contains_key(*other))
            .min_by_key(|other| self.candidates.get(*other).map(|other| other.is_usable))?;
        self.in_use.remove(&replaced);
        if let Some(old) = self.candidates.get_mut(&replaced) {
            old.is_stale = true;
            if old.is_usable {
                old.outranked_at = Some(now);
                self.damping.on_switch(outranked_at, now);
            }
        }
        Some(replaced)
    }

    /// Returns when the next review is due, unless an event comes first.
    pub(crate) fn deadline(&self, now: Instant) -> Option<Instant> {
        let is_live = self.ranking.is_live();
        let mut candidates = self.candidates.values();
        candidates.any(|candidate| is_live || candidate.is_waiting(now)).then_some(self.next_round)
    }

    pub(crate) fn candidates(&self) -> impl Iterator<Item = PeerId> + '_ {
        self.candidates.keys().copied()
    }

    pub(crate) fn chosen(&self) -> impl Iterator<Item = PeerId> + '_ {
        self.chosen.iter().copied()
    }

    pub(crate) fn is_candidate(&self, peer: &PeerId) -> bool {
        self.candidates.contains_key(peer)
    }

    pub(crate) fn is_chosen(&self, peer: &PeerId) -> bool {
        self.chosen.contains(peer)
    }

    /// Returns how many peers are used at a time.
    pub(crate) const fn places(&self) -> usize {
        self.places
    }

    pub(crate) fn is_in_use(&self, peer: &PeerId) -> bool {
        self.in_use.contains(peer)
    }

    /// Returns `true` if a candidate has no place, and better ones fill them all.
    pub(crate) fn is_surplus(&self, peer: &PeerId) -> bool {
        let has_place = self.is_chosen(peer) || self.is_in_use(peer);
        self.is_candidate(peer) && !has_place && self.chosen.len() == self.places
    }

    /// Returns `true` between a [`Need::Want`] for a candidate and its [`Need::Unwant`].
    pub(crate) fn wants(&self, peer: &PeerId) -> bool {
        self.candidates.get(peer).is_some_and(Candidate::is_wanted)
    }

    /// PREF-08: returns the tier of each usable candidate. Calls try the lowest tier first, and are
    /// spread within it.
    pub(crate) fn tiers(&self, me: &PeerId) -> SortedMap<PeerId, u32> {
        let mut tiers = SortedMap::new();
        let mut tier = 0;
        let mut first_of_tier = None;
        for peer in self.order(me) {
            let candidate = &self.candidates[&peer];
            if !candidate.is_usable {
                continue;
            }
            let first = *first_of_tier.get_or_insert(candidate);
            let has_same_rank = match tier {
                // Ranks that are equal by the chance of a measurement would make calls alternate.
                0 => {
                    self.is_chosen(&peer) || candidate.is_steady && candidate.rank == self.best_rank
                }
                _ => candidate.rank == first.rank,
            };
            if !has_same_rank && !candidate.is_as_near_as(first, &self.ranking) {
                first_of_tier = Some(candidate);
                tier += 1;
            }
            tiers.insert(peer, tier);
        }
        tiers
    }

    /// Returns the candidates, best first. A tie causes no switch, and otherwise each node breaks
    /// it differently, which spreads the load.
    fn order(&self, me: &PeerId) -> Vec<PeerId> {
        let mut order: Vec<_> = self.candidates().collect();
        order.sort_by_cached_key(|peer| {
            let tie: [u8; 8] = core::array::from_fn(|at| peer.as_bytes()[at] ^ me.as_bytes()[at]);
            (self.candidates[peer].standing, !self.is_in_use(peer), !self.is_chosen(peer), tie)
        });
        order
    }

    /// PREF-05: keeps the chosen candidates and the standbys connected. Returns the others that
    /// could move up after a survey.
    fn keep_best(&mut self, order: &[PeerId], is_round: bool, now: Instant) -> Vec<PeerId> {
        let mut usable_left = self.places.saturating_add(limits::STANDBYS);
        let mut failed_left = limits::STANDBYS;
        let mut others = Vec::new();
        for peer in order {
            let Some(candidate) = self.candidates.get_mut(peer) else { continue };
            if is_round {
                candidate.end_survey_if_done(now);
            }
            let is_ahead = usable_left > 0;
            let left = if candidate.is_usable { &mut usable_left } else { &mut failed_left };
            candidate.is_kept = is_ahead && *left > 0;
            if candidate.is_kept {
                *left -= 1;
            } else if candidate.needs_rtt || is_ahead && candidate.is_unreachable() {
                others.push(*peer);
            }
        }
        others
    }

    /// PREF-06: surveys those of `others` that have waited longest.
    fn start_surveys(&mut self, mut others: Vec<PeerId>, now: Instant) {
        let running = self.candidates.values().filter_map(Candidate::survey);
        let mut redials = running.clone().filter(|kind| *kind == SurveyKind::Redial).count();
        let mut surveys = running.count();
        others.sort_by_cached_key(|peer| self.candidates[peer].last_wanted);
        for peer in others {
            let Some(candidate) = self.candidates.get_mut(&peer) else { continue };
            if candidate.survey().is_some() {
                continue;
            }
            let kind = candidate.next_survey();
            surveys += 1;
            redials += usize::from(kind == SurveyKind::Redial);
            // No peer jumps the queue, or surveys would keep the same connections open for ever.
            if surveys > limits::SURVEYS || redials > limits::SURVEY_REDIALS {
                return;
            }
            candidate.start_survey(kind, now);
        }
    }
}
