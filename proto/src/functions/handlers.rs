//! The handlers that a caller knows, and which of them is the best for the next call.

use alloc::{sync::Arc, vec::Vec};
use core::time::Duration;

use super::{
    CallerConfig, Demands,
    backlog::Backlog,
    hang_detector::longest_silence,
    health::Outcome,
    health_table::{FunctionHealth, HandlerHealth},
};
use crate::{
    discovery::PeerEntry,
    ids::{CallId, FunctionId, PeerId},
    inspect::{Partner, Topic},
    limits,
    preference::Selection,
    schema::layouts::Layouts,
    support::{
        paths::Paths,
        sorted::{SortedMap, SortedSet},
    },
    time::Instant,
};

/// The smoothing factor of response times: each sample has a weight of one over this.
const SMOOTHING: u32 = 4;
/// The half-life of a handler's measured latency, so that a handler that was slow is eventually
/// tried again.
const HALF_LIFE: Duration = Duration::from_secs(2);
/// After two unanswered calls in a row, a handler counts as unresponsive for this multiple of the
/// time spent waiting for the second.
const MISSED_FACTOR: u32 = 10;

/// The state of one caller: its function, its known handlers and its waiting calls.
#[derive(Debug)]
pub(super) struct Caller {
    pub(super) function: FunctionId,
    pub(super) demands: Demands,
    /// The caller's types, if its host knows them (FUN-25).
    pub(super) layouts: Option<Arc<Layouts>>,
    /// The order of the handlers, if the caller has a preference.
    pub(super) selection: Option<Selection>,
    pub(super) handlers: SortedMap<PeerId, Handler>,
    /// Calls that are waiting for a handler to become available.
    pub(super) waiting: SortedSet<CallId>,
    pub(super) backlog: Backlog,
    /// True if the caller may use a handler on this node.
    pub(super) own: bool,
    /// The number of attempts that this caller has sent.
    attempts: u64,
}

/// The result of choosing a handler for a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Choice {
    Handler(PeerId),
    /// There are suitable handlers, but none is free.
    Full,
    NoHandler,
}

/// A peer that serves the function.
#[derive(Clone, Debug)]
pub(super) struct Handler {
    pub(super) entry: PeerEntry,
    /// The caller's preference for this handler. Lower ranks are called first.
    pub(super) rank: u32,
    /// True if calls can be sent to this handler now (FUN-16).
    pub(super) available: bool,
    /// The number of calls in flight to this handler.
    pending: u32,
    /// The time of the last response, or of the first call since the handler was idle.
    last_response: Instant,
    /// The smoothed response time, and the time of the last sample.
    response_time: Option<(Duration, Instant)>,
    /// The caller's attempt count when it last called this handler.
    last_attempt: Option<u64>,
    /// The time at which the handler counts as responsive again. Set when a call gets no response,
    /// and cleared by the next response.
    missed: Option<Instant>,
    /// The concurrency window: the backlog sends no more calls to this handler once this many are
    /// in flight (FUN-11).
    window: u32,
    /// The most recent increase of `window`; zero after the handler refused a call.
    growth: u32,
}

impl Handler {
    pub(super) fn new(entry: PeerEntry) -> Self {
        Self {
            entry,
            rank: 0,
            available: false,
            pending: 0,
            last_response: Instant::ZERO,
            response_time: None,
            last_attempt: None,
            missed: None,
            window: u32::MAX,
            growth: 0,
        }
    }

    /// Records the end of an attempt. `took` is `None` for streams, whose duration says nothing about the handler.
    pub(super) fn end(&mut self, outcome: Outcome, took: Option<Duration>, now: Instant) {
        self.pending = self.pending.saturating_sub(1);
        if !matches!(outcome, Outcome::Cancelled | Outcome::Expired) {
            (self.last_response, self.missed) = (now, None);
        } else if let Some(took) = took {
            self.missed =
                Some(self.missed.map_or(now, |_| now + took.saturating_mul(MISSED_FACTOR)));
        }
        match (outcome, took) {
            (Outcome::Full, _) => (self.window, self.growth) = (self.pending, 0),
            (Outcome::Success, Some(took)) => self.measured(took, now),
            // A failure can show that a handler is slow, but never that it is fast.
            (_, Some(took)) if self.latency(now).is_none_or(|known| took > known) => {
                self.measured(took, now);
            }
            _ => {}
        }
    }

    /// Returns `false` if calls to this handler hang without a response.
    fn is_responsive(&self, now: Instant) -> bool {
        let patience = longest_silence(self.response_time.unwrap_or_default().0);
        let silent = self.pending > 0 && now.since(self.last_response) > patience;
        !silent && self.missed.is_none_or(|until| until <= now)
    }

    pub(super) const fn has_room(&self) -> bool {
        self.pending < self.window
    }

    pub(super) const fn pending(&self) -> u32 {
        self.pending
    }

    /// Grows a full concurrency window. The increase doubles each time, until the handler refuses a
    /// call.
    pub(super) fn widen(&mut self) {
        if !self.has_room() {
            self.growth = self.growth.saturating_mul(2).max(1);
            self.window = self.pending.saturating_add(self.growth);
        }
    }

    /// The smoothed response time, which decays while there is no new sample.
    pub(super) fn latency(&self, now: Instant) -> Option<Duration> {
        let (took, at) = self.response_time?;
        let halves = (now.since(at).as_millis() / HALF_LIFE.as_millis()).min(16) as u32;
        Some(took / (1 << halves))
    }

    /// Adds a response-time sample to the smoothed latency.
    fn measured(&mut self, took: Duration, now: Instant) {
        let smoothed = match self.response_time {
            Some((before, _)) => (before * (SMOOTHING - 1) + took) / SMOOTHING,
            None => took,
        };
        self.response_time = Some((smoothed, now));
    }

    /// Estimates the latency of one more call: the maximum of the smoothed latency, the round-trip
    /// time and the current silence, times the calls in flight plus one. A dead handler therefore
    /// stops getting calls long before its connection times out.
    fn cost(&self, rtt: Duration, now: Instant) -> Duration {
        let response_time = self.latency(now).unwrap_or(rtt);
        let silence = if self.pending > 0 { now.since(self.last_response) } else { Duration::ZERO };
        response_time
            .max(rtt)
            .max(silence)
            .max(Duration::from_nanos(1))
            .saturating_mul(self.pending + 1)
    }
}

impl Caller {
    pub(super) fn new(config: CallerConfig) -> Self {
        let CallerConfig { function, demands, ranking, own, layouts } = config;
        let (handlers, waiting, backlog) = Default::default();
        let selection = (!ranking.is_equal()).then(|| Selection::new(ranking, 1));
        Self { function, demands, layouts, selection, handlers, waiting, backlog, own, attempts: 0 }
    }

    /// Returns the best `free` handler among the eligible ones, for which `may` returns a
    /// round-trip time. One that is an outlier or hangs is skipped even if the healthy handlers are
    /// full, because it would fail the whole backlog. `has_call` is true for a handler that has an
    /// attempt of this call already.
    pub(super) fn best(
        &self,
        health: &FunctionHealth,
        now: Instant,
        may: impl Fn(&PeerId) -> Option<Duration>,
        has_call: impl Fn(&PeerId) -> bool,
        free: impl Fn(&PeerId, &Handler) -> bool,
    ) -> Choice {
        let eligible = || {
            let all = self.handlers.iter();
            all.filter_map(|(id, it)| Some(self.candidate(id, it, may(id)?, health, now)))
        };
        let all_hang = eligible().all(|it| it.hangs);
        // A hang is only a suspicion, so a handler that panics is no alternative. Nor is the one that
        // a hedged call is waiting for.
        let panics = |it: &Candidate<'_>| it.is_suspect && it.health.rates.panics();
        let has_fallback = eligible().any(|it| !it.hangs && !panics(&it) && !has_call(it.peer));
        let candidates = || eligible().filter(|it| !(has_fallback && it.hangs));
        let is_outlier = |it: &Candidate<'_>| {
            it.is_suspect
                && candidates().any(|other| {
                    let is_preferred = it.handler.rank < other.handler.rank;
                    it.health.rates.is_worse_than(&other.health.rates, is_preferred)
                        && (other.health.streams || other.handler.is_responsive(now))
                })
        };
        let usable = candidates()
            .filter(|it| !has_call(it.peer) && free(it.peer, it.handler) && !is_outlier(it));
        let order = |it: Candidate<'_>| {
            // Taking turns finds the first that recovers. Streams are more likely quiet everywhere.
            let turn = (all_hang && !it.health.streams).then(|| it.health.rates.last_attempt());
            (turn, it.handler.rank, it.handler.cost(it.rtt, now), *it.peer)
        };
        match usable.map(order).min() {
            Some((.., peer)) => Choice::Handler(peer),
            None if candidates().next().is_some() => Choice::Full,
            None => Choice::NoHandler,
        }
    }

    fn candidate<'a>(
        &self,
        peer: &'a PeerId,
        handler: &'a Handler,
        rtt: Duration,
        function: &'a FunctionHealth,
        now: Instant,
    ) -> Candidate<'a> {
        let health = function.of(peer);
        // FUN-24: the calls of a busy caller must not turn each call of a quiet one into a trial.
        let is_trial_due = || {
            health.rates.is_trial_due(function.attempts, now)
                && handler
                    .last_attempt
                    .is_none_or(|last| self.attempts - last >= limits::CALL_TRIAL_CALLS)
        };
        let detector = &health.hang_detector;
        let hangs =
            detector.hangs(health.streams, now) && !(detector.allows_trial(now) && is_trial_due());
        let is_suspect = health.rates.is_suspect() && !is_trial_due();
        Candidate { peer, handler, health, rtt, hangs, is_suspect }
    }

    /// Records that a call goes to a handler, and returns that handler.
    pub(super) fn begin(&mut self, peer: &PeerId, now: Instant) -> Option<&Handler> {
        let handler = self.handlers.get_mut(peer)?;
        if handler.pending == 0 {
            handler.last_response = now;
        }
        handler.pending += 1;
        self.attempts += 1;
        handler.last_attempt = Some(self.attempts);
        Some(handler)
    }

    /// Adds this caller's calls and linked handlers to a report.
    pub(super) fn inspect(&self, paths: &Paths, topic: &mut Topic) {
        topic.backlog += (self.waiting.len() + self.backlog.len()) as u64;
        for (peer, handler) in self.handlers.iter().filter(|(peer, _)| paths.get(peer).is_some()) {
            let lag = u64::from(handler.pending);
            let wait_us = handler.response_time.map_or(0, |(took, _)| took.as_micros() as u64);
            topic.backlog += lag;
            if topic.partners.len() < limits::FINDINGS {
                topic.partners.push(Partner { lag, wait_us, ..Partner::new(*peer) });
            }
        }
    }

    /// The entries of the available handlers.
    pub(super) fn entries(&self) -> Vec<PeerEntry> {
        self.handlers.values().filter(|it| it.available).map(|it| it.entry.clone()).collect()
    }
}

/// A handler that is eligible for a call.
struct Candidate<'a> {
    peer: &'a PeerId,
    handler: &'a Handler,
    health: &'a HandlerHealth,
    rtt: Duration,
    /// FUN-23: true if the handler hangs, and no trial call is due.
    hangs: bool,
    /// FUN-12: true if the handler may be an outlier, and no trial call is due.
    is_suspect: bool,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::fixtures::local_entry;

    /// FUN-05: the near handler gets the calls, until it slows down; then the other one does, and later the near one
    /// is tried again.
    #[test]
    fn fun_05_the_fastest_handler_gets_the_calls() {
        let handlers = [1, 2].map(|n| {
            let entry = local_entry(n);
            (entry.id(), Handler::new(entry.signed().entry().clone()))
        });
        let [near, far] = [handlers[0].0, handlers[1].0];
        let mut caller = Caller::new(CallerConfig::new(FunctionId::zero()));
        caller.handlers = handlers.into();
        let ms = Duration::from_millis;
        let rtt = move |peer: &PeerId| Some(if *peer == near { ms(5) } else { ms(50) });
        let mut now = Instant::from_millis(1_000);
        let health = FunctionHealth::default();
        let choose = |caller: &Caller, now| caller.best(&health, now, rtt, |_| false, |_, _| true);
        let serve = |caller: &mut Caller, now: &mut Instant, took: fn(bool) -> u64| {
            let Choice::Handler(best) = choose(caller, *now) else { panic!("two") };
            let took = ms(took(best == near));
            *now = *now + took;
            caller.handlers.get_mut(&best).expect("known").measured(took, *now);
            best
        };
        for _ in 0..100 {
            assert_eq!(serve(&mut caller, &mut now, |near| if near { 6 } else { 51 }), near);
        }
        let slow = now;
        while serve(&mut caller, &mut now, |near| if near { 500 } else { 51 }) == near {}
        assert!(now.since(slow) < ms(2_000), "{:?}", now.since(slow));
        assert_eq!(serve(&mut caller, &mut now, |near| if near { 500 } else { 51 }), far);
        now = now + HALF_LIFE * 10;
        assert_eq!(serve(&mut caller, &mut now, |_| 6), near, "the near handler is tried again");
        // Many calls at once are shared.
        caller.handlers.get_mut(&near).expect("known").pending = 20;
        assert_eq!(choose(&caller, now), Choice::Handler(far));
        // A handler that stops responding gets no more calls, even if it was the fastest.
        for handler in caller.handlers.values_mut() {
            (handler.pending, handler.last_response, handler.response_time) = (1, now, None);
        }
        assert_eq!(choose(&caller, now), Choice::Handler(near));
        now = now + ms(200);
        caller.handlers.get_mut(&far).expect("known").last_response = now;
        assert_eq!(choose(&caller, now), Choice::Handler(far));
        // A preference goes before the cost.
        caller.handlers.get_mut(&far).expect("known").rank = 1;
        assert_eq!(choose(&caller, now), Choice::Handler(near));
    }
}
