//! Automatic bootstrap: searching address sources for peers when this node is alone.

use alloc::vec::Vec;

use super::{DiscoveryCore, EndpointAddr, Output, Step, Timer, connect_reasons::ConnectReason};
use crate::{ids::PeerId, limits};

impl DiscoveryCore {
    /// Runs on the first step: dials the seeds, and starts local discovery if configured.
    pub(super) fn start(&mut self, step: &mut Step<'_>) {
        let bootstrap = core::mem::take(&mut self.config.bootstrap);
        self.add_seeds(bootstrap, step);
        if self.config.local_discovery {
            self.seek(step);
        }
    }

    /// Starts or cancels the timer that triggers a search for peers after a period alone (DISC-51).
    pub(super) fn peers_changed(&mut self, step: &mut Step<'_>) {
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

    /// Asks the driver to search for peers. This happens at most once, because the driver then
    /// keeps searching.
    pub(super) fn seek(&mut self, step: &mut Step<'_>) {
        self.timers.cancel(&Timer::Seek);
        if !self.sought && !self.config.no_automatic_bootstrap {
            step.out.push(Output::Seek);
        }
        self.sought = true;
    }

    /// Dials unknown peers found in an address source, for a limited time (DISC-52).
    pub(super) fn found(&mut self, peers: Vec<EndpointAddr>, step: &mut Step<'_>) {
        for EndpointAddr { id, addrs } in peers {
            // A seed counts only once it has admitted us, so having its record is not enough.
            let known = self.catalog.signed(&id).is_some() && !self.search.seeds.contains(&id);
            if known || id == self.me || self.is_linked(&id) {
                continue;
            }
            if !self.wants.has(&id, ConnectReason::Hint) {
                if self.hints >= limits::HINTS {
                    continue;
                }
                self.hints += 1;
                self.search.wait_for(id);
                self.timers.set(Timer::Hint(id), Some(step.now.mono + limits::ATTEMPT));
            }
            self.wants.add(id, ConnectReason::Hint, addrs.into_iter().collect(), step.out);
        }
    }

    /// Stops dialling a peer from an address source, because it connected or the attempt timed out.
    pub(super) fn end_hint(&mut self, peer: PeerId, step: &mut Step<'_>) {
        if self.wants.has(&peer, ConnectReason::Hint) {
            self.hints -= 1;
            self.search.forget(&peer);
            self.timers.cancel(&Timer::Hint(peer));
            self.wants.release(peer, ConnectReason::Hint, step.out);
        }
    }
}
