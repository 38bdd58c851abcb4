//! Looking for company by ourselves.

use alloc::vec::Vec;

use super::{Action, Discovery, EndpointAddr, Step, Timer, wants::Why};
use crate::{ids::PeerId, limits};

impl Discovery {
    /// The first step: named peers are wanted, and company is sought at once if so configured.
    pub(super) fn start(&mut self, step: &mut Step<'_>) {
        let bootstrap = core::mem::take(&mut self.config.bootstrap);
        // Nobody could be told of a refusal here: beyond the limit, only the first ones count.
        let _ = self.dial(bootstrap, step);
        if self.config.local_discovery {
            self.seek(step);
        }
    }

    /// Sets or stops the timer for the search: it begins after a while alone (DISC-51).
    pub(super) fn company_changed(&mut self, step: &mut Step<'_>) {
        self.search.stale = true;
        let alone = !self.sought
            && self.links.keys().all(|peer| self.catalog.is_guest(peer))
            && (self.catalog.signed_count() == 0
                || self.catalog.signed_peers().all(|entry| entry.is_guest()));
        if !alone {
            self.timers.cancel(&Timer::Seek);
        } else if self.timers.at(&Timer::Seek).is_none() {
            self.timers.set(Timer::Seek, Some(step.now.mono + limits::LONELY_AFTER));
        }
    }

    /// Looks for our network, once in a life: the host goes on by itself.
    pub(super) fn seek(&mut self, step: &mut Step<'_>) {
        self.timers.cancel(&Timer::Seek);
        if !self.sought && !self.config.no_automatic_bootstrap {
            step.out.push(Action::Seek);
        }
        self.sought = true;
    }

    /// Tries strangers that address books name, for a while (DISC-52).
    pub(super) fn found(&mut self, peers: Vec<EndpointAddr>, step: &mut Step<'_>) {
        for EndpointAddr { id, addrs } in peers {
            // A seed counts only once it has admitted us, so its entry is not enough.
            let known = self.catalog.signed(&id).is_some() && !self.search.seeds.contains(&id);
            if known || id == self.me || self.is_linked(&id) {
                continue;
            }
            if !self.wants.has(&id, Why::Hint) {
                if self.hints >= limits::HINTS {
                    continue;
                }
                self.hints += 1;
                self.search.wait_for(id);
                self.timers.set(Timer::Hint(id), Some(step.now.mono + limits::ATTEMPT));
            }
            self.wants.add(id, Why::Hint, addrs.into_iter().collect(), step.out);
        }
    }

    /// Ends the attempt to reach a stranger from an address book: it answered, or had its time.
    pub(super) fn end_hint(&mut self, peer: PeerId, step: &mut Step<'_>) {
        if self.wants.has(&peer, Why::Hint) {
            self.hints -= 1;
            self.search.forget(&peer);
            self.timers.cancel(&Timer::Hint(peer));
            self.wants.release(peer, Why::Hint, step.out);
        }
    }
}
