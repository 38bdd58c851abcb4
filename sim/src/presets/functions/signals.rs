//! Checks the signals of a caller against what the simulation knows (FUN-16).

use std::sync::Arc;

use mosaik_driver::Network;
use mosaik_proto::time::Instant;

use super::{call_history::Ledger, facts::SAMPLING, offer::Work};
use crate::{executor::Host, net::HostId};

/// Awaits and reads the signals of one caller, and checks each.
#[derive(Clone)]
pub(super) struct Observer {
    host: Host,
    network: Network,
    ledger: Arc<Ledger>,
    caller: Arc<Work>,
    /// The number of handlers with which the caller counts as online.
    needed: usize,
    built: Instant,
}

impl Observer {
    /// Observes a new caller for as long as its process runs.
    pub(super) fn spawn(
        host: &Host,
        network: &Network,
        ledger: &Arc<Ledger>,
        caller: &Arc<Work>,
        needed: usize,
    ) {
        let (ledger, caller) = (Arc::clone(ledger), Arc::clone(caller));
        let observer = Self {
            host: host.clone(),
            network: network.clone(),
            ledger,
            caller,
            needed,
            built: host.world_now(),
        };
        host.spawn(observer.clone().await_online());
        host.spawn(observer.clone().await_available());
        host.spawn(async move {
            loop {
                observer.check("is_online", observer.caller.when().is_online(), needed);
                observer.host.sleep(SAMPLING).await;
            }
        });
    }

    async fn await_online(self) {
        loop {
            self.caller.when().offline().await;
            self.check("online", false, self.needed);
            self.caller.when().online().await;
            self.check("online", true, self.needed);
        }
    }

    async fn await_available(self) {
        loop {
            self.caller.when().unavailable().await;
            self.check("available", false, 1);
            self.caller.when().available().minimum_of(self.needed).await;
            self.check("available", true, self.needed);
        }
    }

    /// Checks a signal which says that at least `needed` handlers are available, or that fewer are.
    fn check(&self, signal: &str, met: bool, needed: usize) {
        let (host, handlers) = (&self.host, self.caller.handlers());
        if met != (handlers.len() >= needed) {
            host.fail(format!("`{signal}` is {met} with {} of {needed} handlers", handlers.len()));
        }
        // Only QUIC connections move between paths, which leaves a handler listed for a moment.
        if !host.speaks_quic() {
            let catalog = self.network.discovery().catalog();
            let mut remote = handlers.iter().map(|it| it.id()).filter(|id| *id != host.peer_id());
            if let Some(peer) = remote.find(|peer| catalog.rtt(peer).is_none()) {
                host.fail(format!("`{signal}` is {met}: {peer} is listed, but not connected"));
            }
        }
        let is_listed =
            |other: &HostId| handlers.iter().any(|it| it.id() == host.endpoint_of(*other).id);
        let listed = (0..super::HANDLERS + super::CALLERS).map(HostId).filter(is_listed).collect();
        let name = format!("{signal} with {}", self.needed);
        if let Err(what) = self.ledger.facts.report((host, self.built), &name, met, listed) {
            host.fail(format!("`{name}` is {met}: {what}"));
        }
    }
}
