//! The invariants of [`ReachCore`].

use super::{ReachCore, context::Timer};
use crate::support::invariants::{Check, Invariants};

impl Invariants for ReachCore {
    fn check_invariants(&self, check: &Check) {
        self.neighbours.check_invariants(check);
        self.legs.check_invariants(check);
        self.relay.check_invariants(&self.legs, check);
        self.timers.check_invariants(check);
        for timer in check.each(self.timers.keys()) {
            let has_owner = match timer {
                Timer::Attempt(peer) => self.attempts.contains_key(peer),
                Timer::Improve(peer) | Timer::Direct(peer) => self.neighbours.get(peer).is_some(),
                _ => true,
            };
            assert!(has_owner, "{timer:?} has no owner");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{rng::Rng, support::fixtures::peer, time::Instant};

    #[test]
    #[should_panic(expected = "has no owner")]
    fn the_timer_of_an_ended_attempt_is_detected() {
        let mut core = ReachCore::new(Rng::new([0; 32]));
        core.timers.set(Timer::Attempt(peer(2)), Some(Instant::ZERO));
        core.check_invariants(&Check::default());
    }
}
