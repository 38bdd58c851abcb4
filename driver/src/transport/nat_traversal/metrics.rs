//! Metrics of NAT traversal and relaying.

use metrics::{Counter, Gauge, SharedString, counter, gauge};
use mosaik_proto::reach::{self, Reachability, Way};

/// Gauges for links by path type, and counters for hole punching results and relayed traffic.
#[derive(Debug)]
pub(super) struct ReachMetrics {
    direct: Gauge,
    punched: Gauge,
    relayed: Gauge,
    tcp: Gauge,
    won: Counter,
    lost: Counter,
    bytes: Counter,
    dropped: Counter,
}

impl ReachMetrics {
    pub(super) fn new(network: &SharedString) -> Self {
        let labels = [("network", network.clone())];
        Self {
            direct: gauge!("mosaik.links.direct", &labels),
            punched: gauge!("mosaik.links.punched", &labels),
            relayed: gauge!("mosaik.links.relayed", &labels),
            tcp: gauge!("mosaik.links.tcp", &labels),
            won: counter!("mosaik.rounds.won", &labels),
            lost: counter!("mosaik.rounds.lost", &labels),
            bytes: counter!("mosaik.relay.bytes", &labels),
            dropped: counter!("mosaik.relay.dropped", &labels),
        }
    }

    pub(super) fn publish(&self, status: &Reachability) {
        let count = |is: fn(&&Way) -> bool| status.links.values().filter(is).count() as f64;
        self.direct.set(count(|way| **way == Way::Direct));
        self.punched.set(count(|way| **way == Way::Punched));
        self.tcp.set(count(|way| **way == Way::Tcp));
        self.relayed.set(count(|way| !way.is_direct()));
    }

    pub(super) fn count(&self, counter: reach::Counter) {
        match counter {
            reach::Counter::RoundWon => self.won.increment(1),
            reach::Counter::RoundLost => self.lost.increment(1),
            reach::Counter::Relayed(bytes) => self.bytes.increment(bytes.into()),
            reach::Counter::Dropped => self.dropped.increment(1),
        }
    }
}
