//! The invariants of [`DiscoveryCore`].

use super::{DiscoveryCore, timer::Timer};
use crate::invariants::{Check, Invariants};

impl Invariants for DiscoveryCore {
    fn check_invariants(&self, check: &Check) {
        self.catalog.check_invariants(check);
        self.timers.check_invariants(check);
        assert!(self.ready.is_empty(), "send queues were not flushed: {:?}", self.ready);
        // A node that leaves keeps only the send queues up to date, for its leave message.
        if self.departing {
            return;
        }

        assert_eq!(self.links.len(), self.queues.len(), "links and send queues");
        for (peer, link) in check.each(&self.links) {
            let actual = self.queues.get(link).map(|queue| &queue.peer);
            assert_eq!(actual, Some(peer), "the peer of {link:?}");
            assert_eq!(self.catalog.given_up(peer), None, "INV-DISC-5: {peer} is marked down");
        }
        for link in check.each(self.rounds.keys()) {
            let timeout = self.timers.at(&Timer::Round(*link));
            assert!(timeout.is_some(), "the sync round on {link:?} has no timeout");
        }
        for timer in check.each(self.timers.keys()) {
            let has_owner = match timer {
                Timer::Round(link) => {
                    self.rounds.contains_key(link) && self.queues.contains_key(link)
                }
                Timer::Repair(link)
                | Timer::Activate(link)
                | Timer::Pull(link)
                | Timer::Probe(link) => self.queues.contains_key(link),
                _ => true,
            };
            assert!(has_owner, "{timer:?} has no owner");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        discovery::Config,
        fixtures::peer,
        ids::{LinkId, NetworkId},
        rng::Rng,
        time::{Instant, Now, UnixMillis},
    };

    #[test]
    #[should_panic(expected = "links and send queues")]
    fn a_link_without_a_send_queue_is_detected() {
        let now = Now { mono: Instant::ZERO, wall: UnixMillis(1) };
        let rng = Rng::new([0; 32]);
        let mut core = DiscoveryCore::new(Config::default(), NetworkId::zero(), peer(1), rng, now);
        core.links.insert(peer(2), LinkId(1));
        core.check_invariants(&Check::default());
    }
}
