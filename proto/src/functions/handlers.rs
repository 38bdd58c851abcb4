//! The handlers that a caller knows, and which of them is the best for the next call.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::time::Duration;

use super::{
    Demands, Ranking,
    backlog::Backlog,
    health::{Health, Outcome},
};
use crate::{
    discovery::PeerEntry,
    ids::{CallId, FunctionId, PeerId},
    inspect::{Partner, Topic},
    limits,
    paths::Paths,
    time::Instant,
};

/// How much of a measurement a new one replaces: one part of this many.
const SMOOTH: u32 = 4;
/// Time after which a handler's last measurement counts half: who was slow once gets another try.
const HALF_LIFE: Duration = Duration::from_secs(2);
/// A handler is unresponsive after a silence of this many response times, but at least [`SILENCE_MIN`].
const SILENCE: u32 = 4;
const SILENCE_MIN: Duration = Duration::from_secs(1);
/// After two unanswered calls in a row, a handler is unresponsive for this many times the wait for the last one.
const MISSED: u32 = 10;

/// A caller: a function, and who serves it.
#[derive(Debug)]
pub(super) struct Caller {
    pub(super) function: FunctionId,
    pub(super) demands: Demands,
    pub(super) ranking: Ranking,
    pub(super) handlers: BTreeMap<PeerId, Handler>,
    /// Calls that found nobody to go to.
    pub(super) waiting: BTreeSet<CallId>,
    pub(super) backlog: Backlog,
    /// True if a handler on this node counts.
    pub(super) own: bool,
    /// Attempts sent so far.
    attempts: u64,
}

/// Where a call can go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Choice {
    Handler(PeerId),
    /// There are suitable handlers, but none is free.
    Full,
    Nobody,
}

/// A peer that serves the function.
#[derive(Clone, Debug)]
pub(super) struct Handler {
    pub(super) entry: PeerEntry,
    /// Handlers of a lower rank go first.
    pub(super) rank: u32,
    /// Calls under way to it.
    pending: u32,
    /// The last answer, or the first call that waits for one.
    heard: Instant,
    /// The smoothed time of its answers, and when the last one came.
    answers: Option<(Duration, Instant)>,
    /// True once it has begun a stream. Those may stay open for any time, so its silence means nothing.
    pub(super) streams: bool,
    health: Health,
    /// Set by a call that got no response, until the next response: when the handler counts as responsive again.
    missed: Option<Instant>,
    /// The calls in flight at which the backlog stops sending to it (FUN-11).
    window: u32,
    /// The last increase of the window since a refusal.
    growth: u32,
}

impl Handler {
    pub(super) fn new(entry: PeerEntry, rank: u32) -> Self {
        Self {
            entry,
            rank,
            pending: 0,
            heard: Instant::ZERO,
            answers: None,
            streams: false,
            health: Health::default(),
            missed: None,
            window: u32::MAX,
            growth: 0,
        }
    }

    /// Records the end of an attempt. `took` is `None` for streams, whose duration says nothing about the handler.
    pub(super) fn end(&mut self, outcome: Outcome, took: Option<Duration>, now: Instant) {
        self.pending = self.pending.saturating_sub(1);
        self.health.record(outcome);
        if outcome != Outcome::Cancelled {
            (self.heard, self.missed) = (now, None);
        } else if let Some(took) = took {
            self.missed = Some(self.missed.map_or(now, |_| now + took.saturating_mul(MISSED)));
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

    /// False if calls hang there. Such a handler returns no errors, but is no better than one that does.
    fn is_responsive(&self, now: Instant) -> bool {
        let usual = self.answers.unwrap_or_default().0.saturating_mul(SILENCE);
        let silent = self.pending > 0 && now.since(self.heard) > usual.max(SILENCE_MIN);
        self.streams || !silent && self.missed.is_none_or(|until| until <= now)
    }

    pub(super) const fn has_room(&self) -> bool {
        self.pending < self.window
    }

    /// Widens a full window, twice as much each time until the handler refuses again.
    pub(super) fn widen(&mut self) {
        if !self.has_room() {
            self.growth = self.growth.saturating_mul(2).max(1);
            self.window = self.pending.saturating_add(self.growth);
        }
    }

    /// The smoothed response time, which decays while there is no new sample.
    pub(super) fn latency(&self, now: Instant) -> Option<Duration> {
        let (took, at) = self.answers?;
        let halves = (now.since(at).as_millis() / HALF_LIFE.as_millis()).min(16) as u32;
        Some(took / (1 << halves))
    }

    /// Notes how long an answer took, or how long it has been missing.
    fn measured(&mut self, took: Duration, now: Instant) {
        let smoothed = match self.answers {
            Some((before, _)) => (before * (SMOOTH - 1) + took) / SMOOTH,
            None => took,
        };
        self.answers = Some((smoothed, now));
    }

    /// The time that one more call is expected to take: the last answers, but not less than the way there and back, nor
    /// than its silence while calls wait, for each call that is under way and this one. So one that died gets no more of
    /// them long before its link ends.
    fn cost(&self, rtt: Duration, now: Instant) -> Duration {
        let answers = self.latency(now).unwrap_or(rtt);
        let silence = if self.pending > 0 { now.since(self.heard) } else { Duration::ZERO };
        answers.max(rtt).max(silence).max(Duration::from_nanos(1)).saturating_mul(self.pending + 1)
    }
}

impl Caller {
    pub(super) fn new(function: FunctionId, demands: Demands, ranking: Ranking) -> Self {
        let (handlers, waiting, backlog) = Default::default();
        Self { function, demands, ranking, handlers, waiting, backlog, own: false, attempts: 0 }
    }

    /// The best `free` handler among those that `may` be asked, which yields their round-trip times. An outlier is
    /// skipped even if the healthy handlers are full: it would fail the whole backlog.
    pub(super) fn best(
        &self,
        now: Instant,
        may: impl Fn(&PeerId) -> Option<Duration>,
        free: impl Fn(&PeerId, &Handler) -> bool,
    ) -> Choice {
        let candidates = || self.handlers.iter().filter_map(|(id, it)| Some((id, it, may(id)?)));
        let is_outlier = |it: &Handler| {
            it.health.is_suspect(self.attempts, now)
                && candidates().any(|(_, other, _)| {
                    it.health.is_worse_than(&other.health, it.rank < other.rank)
                        && other.is_responsive(now)
                })
        };
        let usable = candidates().filter(|(id, it, _)| free(id, it) && !is_outlier(it));
        match usable.map(|(id, it, rtt)| (it.rank, it.cost(rtt, now), *id)).min() {
            Some((.., peer)) => Choice::Handler(peer),
            None if candidates().next().is_some() => Choice::Full,
            None => Choice::Nobody,
        }
    }

    /// Records that a call goes to a handler, and returns that handler.
    pub(super) fn begin(&mut self, peer: &PeerId, now: Instant) -> Option<&Handler> {
        let handler = self.handlers.get_mut(peer)?;
        if handler.pending == 0 {
            handler.heard = now;
        }
        handler.pending += 1;
        self.attempts += 1;
        handler.health.called(self.attempts, now);
        Some(handler)
    }

    /// Adds this caller's calls and linked handlers to a report.
    pub(super) fn inspect(&self, paths: &Paths, topic: &mut Topic) {
        topic.backlog += (self.waiting.len() + self.backlog.len()) as u64;
        for (peer, handler) in self.handlers.iter().filter(|(peer, _)| paths.get(peer).is_some()) {
            let lag = u64::from(handler.pending);
            let wait_us = handler.answers.map_or(0, |(took, _)| took.as_micros() as u64);
            topic.backlog += lag;
            if topic.partners.len() < limits::FINDINGS {
                topic.partners.push(Partner { lag, wait_us, ..Partner::new(*peer) });
            }
        }
    }

    /// The entries of all handlers.
    pub(super) fn entries(&self) -> Vec<PeerEntry> {
        self.handlers.values().map(|handler| handler.entry.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{crypto::SecretKey, discovery::LocalEntry, ids::NetworkId, time::UnixMillis};

    /// FUN-05: the near handler gets the calls, until it slows down; then the other one does, and later the near one
    /// is tried again.
    #[test]
    fn fun_05_the_quickest_gets_the_calls() {
        let handlers = [1, 2].map(|n| {
            let key = SecretKey::from([n; 32]);
            let entry = LocalEntry::new(NetworkId::zero(), key, UnixMillis(1));
            (entry.id(), Handler::new(entry.signed().entry().clone(), 0))
        });
        let [near, far] = [handlers[0].0, handlers[1].0];
        let mut caller = Caller::new(FunctionId::zero(), Demands::default(), Ranking::default());
        caller.handlers = handlers.into();
        let ms = Duration::from_millis;
        let rtt = move |peer: &PeerId| Some(if *peer == near { ms(5) } else { ms(50) });
        let mut now = Instant::from_millis(1_000);
        let serve = |caller: &mut Caller, now: &mut Instant, took: fn(bool) -> u64| {
            let Choice::Handler(best) = caller.best(*now, rtt, |_, _| true) else { panic!("two") };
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
        assert_eq!(serve(&mut caller, &mut now, |_| 6), near, "it gets another try");
        // Many calls at once are shared.
        caller.handlers.get_mut(&near).expect("known").pending = 20;
        assert_eq!(caller.best(now, rtt, |_, _| true), Choice::Handler(far));
        // Who falls silent gets no more calls, though it was the quickest.
        for handler in caller.handlers.values_mut() {
            (handler.pending, handler.heard, handler.answers) = (1, now, None);
        }
        assert_eq!(caller.best(now, rtt, |_, _| true), Choice::Handler(near));
        now = now + ms(200);
        caller.handlers.get_mut(&far).expect("known").heard = now;
        assert_eq!(caller.best(now, rtt, |_, _| true), Choice::Handler(far));
        // A preference goes before everything else.
        caller.handlers.get_mut(&far).expect("known").rank = 1;
        assert_eq!(caller.best(now, rtt, |_, _| true), Choice::Handler(near));
    }
}
