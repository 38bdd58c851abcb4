//! The invariants of [`FunctionsCore`].

use super::{FunctionsCore, context::Timer};
use crate::support::invariants::{Check, Invariants};

impl Invariants for FunctionsCore {
    fn check_invariants(&self, check: &Check) {
        let shared = &self.shared;
        self.incoming.check_invariants(check);
        shared.timers.check_invariants(check);
        self.client.check_invariants(shared, check);
        self.server.check_invariants(shared, check);

        let mut outgoing = 0;
        for (channel, rpc) in check.each(&shared.channels) {
            rpc.check_invariants(check);
            if shared.ours.get(&rpc.peer) == Some(channel) {
                assert!(rpc.ours, "the channel to {} is incoming", rpc.peer);
                outgoing += 1;
            }
        }
        assert_eq!(shared.ours.len(), outgoing, "outgoing channels");

        for timer in check.each(shared.timers.keys()) {
            let has_owner = match *timer {
                Timer::Deadline(call) | Timer::Retry(call) | Timer::Hedge(call) => {
                    self.client.has_call(call)
                }
                Timer::Probe(caller) | Timer::Rank(caller) => self.client.has_caller(caller),
                Timer::Idle(channel) => shared.channels.contains_key(&channel),
                Timer::Queued(channel, number) => self.server.is_queued((channel, number)),
                Timer::Keyed(invocation) => self.server.is_running(invocation),
                // These are about a peer, and are left to expire.
                Timer::Recheck(_)
                | Timer::Moved(_)
                | Timer::Liveness(_)
                | Timer::RttProbesIdle(_) => true,
            };
            assert!(has_owner, "{timer:?} has no owner");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ids::CallId, time::Instant};

    #[test]
    #[should_panic(expected = "has no owner")]
    fn the_deadline_of_an_ended_call_is_detected() {
        let mut core = FunctionsCore::new();
        core.shared.timers.set(Timer::Deadline(CallId(1)), Some(Instant::ZERO));
        core.check_invariants(&Check::default());
    }
}
