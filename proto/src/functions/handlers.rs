//! The handlers that a caller knows, and which of them is the best for the next call.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::time::Duration;

use super::{Demands, Ranking};
use crate::{
    discovery::{Abilities, PeerEntry},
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

/// A caller: a function, and who serves it.
#[derive(Debug)]
pub(super) struct Caller {
    pub(super) function: FunctionId,
    pub(super) demands: Demands,
    pub(super) ranking: Ranking,
    pub(super) handlers: BTreeMap<PeerId, Handler>,
    /// Calls that found nobody to go to.
    pub(super) waiting: BTreeSet<CallId>,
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
}

impl Handler {
    pub(super) const fn new(entry: PeerEntry, rank: u32) -> Self {
        Self { entry, rank, pending: 0, heard: Instant::ZERO, answers: None }
    }

    /// Notes that a call goes to it.
    pub(super) const fn begin(&mut self, now: Instant) {
        if self.pending == 0 {
            self.heard = now;
        }
        self.pending += 1;
    }

    /// Notes that a call is over there, and whether the handler said so itself.
    pub(super) const fn end(&mut self, heard: bool, now: Instant) {
        self.pending = self.pending.saturating_sub(1);
        if heard {
            self.heard = now;
        }
    }

    /// Notes how long an answer took, or how long it has been missing.
    pub(super) fn measured(&mut self, took: Duration, now: Instant) {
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
        let answers = self.answers.map_or(rtt, |(took, at)| {
            let halves = (now.since(at).as_millis() / HALF_LIFE.as_millis()).min(16) as u32;
            took / (1 << halves)
        });
        let silence = if self.pending > 0 { now.since(self.heard) } else { Duration::ZERO };
        answers.max(rtt).max(silence).max(Duration::from_nanos(1)).saturating_mul(self.pending + 1)
    }
}

impl Caller {
    /// The best handler among those that `may` be asked, by their round-trip times.
    pub(super) fn best(
        &self,
        now: Instant,
        may: impl Fn(&PeerId) -> Option<Duration>,
    ) -> Option<PeerId> {
        let able = self.handlers.iter().filter_map(|(peer, handler)| {
            let rtt = may(peer)?;
            Some((handler.rank, handler.cost(rtt, now), *peer))
        });
        able.min().map(|(.., peer)| peer)
    }

    /// True if a handler understands calls with streams.
    pub(super) fn knows_streams(&self, peer: &PeerId) -> bool {
        let handler = self.handlers.get(peer);
        handler.is_some_and(|it| it.entry.abilities().has(Abilities::CALL_STREAMS))
    }

    /// Adds this caller's calls and linked handlers to a report.
    pub(super) fn inspect(&self, paths: &Paths, topic: &mut Topic) {
        topic.backlog += self.waiting.len() as u64;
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
        let demands = Demands::default();
        let (function, waiting) = (FunctionId::zero(), BTreeSet::new());
        let ranking = Ranking::default();
        let mut caller = Caller { function, demands, ranking, handlers: handlers.into(), waiting };
        let ms = Duration::from_millis;
        let rtt = move |peer: &PeerId| Some(if *peer == near { ms(5) } else { ms(50) });
        let mut now = Instant::from_millis(1_000);
        let serve = |caller: &mut Caller, now: &mut Instant, took: fn(bool) -> u64| {
            let best = caller.best(*now, rtt).expect("two");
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
        assert_eq!(caller.best(now, rtt), Some(far));
        // Who falls silent gets no more calls, though it was the quickest.
        for handler in caller.handlers.values_mut() {
            (handler.pending, handler.heard, handler.answers) = (1, now, None);
        }
        assert_eq!(caller.best(now, rtt), Some(near));
        now = now + ms(200);
        caller.handlers.get_mut(&far).expect("known").heard = now;
        assert_eq!(caller.best(now, rtt), Some(far));
        // A preference goes before everything else.
        caller.handlers.get_mut(&far).expect("known").rank = 1;
        assert_eq!(caller.best(now, rtt), Some(near));
    }
}
