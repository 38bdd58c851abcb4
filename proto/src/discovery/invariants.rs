//! The invariants of [`DiscoveryCore`].

use super::{DiscoveryCore, context::Shared, timer::Timer};
use crate::support::invariants::{Check, Invariants};

impl Invariants for DiscoveryCore {
    fn check_invariants(&self, check: &Check) {
        let Shared { catalog, connections, timers, .. } = &self.shared;
        catalog.check_invariants(check);
        timers.check_invariants(check);
        connections.check_flushed();
        // A node that leaves keeps only the send queues up to date, for its leave message.
        if self.parts.is_departing() {
            return;
        }

        connections.check_peers(catalog, check);
        let rounds = &self.parts.rounds;
        for link in check.each(rounds.links()) {
            let timeout = timers.at(&Timer::Round(*link));
            assert!(timeout.is_some(), "the sync round on {link:?} has no timeout");
        }
        for timer in check.each(timers.keys()) {
            let has_owner = match timer {
                Timer::Round(link) => rounds.contains(*link) && connections.queue(*link).is_some(),
                Timer::Repair(link)
                | Timer::Activate(link)
                | Timer::Pull(link)
                | Timer::Probe(link) => connections.queue(*link).is_some(),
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
        ids::{LinkId, NetworkId},
        rng::Rng,
        support::fixtures::peer,
        time::{Instant, Now, UnixMillis},
    };

    #[test]
    #[should_panic(expected = "links and send queues")]
    fn a_link_without_a_send_queue_is_detected() {
        let now = Now { mono: Instant::ZERO, wall: UnixMillis(1) };
        let rng = Rng::new([0; 32]);
        let mut core = DiscoveryCore::new(Config::default(), NetworkId::zero(), peer(1), rng, now);
        core.shared.connections.bind(peer(2), LinkId(1));
        core.check_invariants(&Check::default());
    }
}
