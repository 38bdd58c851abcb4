//! Firewalls that let some UDP packets pass, and drop the rest.

use std::{net::SocketAddr, time::Duration};

use mosaik_proto::{internal::sorted::SortedMap, time::Instant};

/// The idle time after which a firewall forgets a flow.
const FLOW_TIMEOUT: Duration = Duration::from_secs(30);
/// The time for which a rate may be saved up.
const BURST: Duration = Duration::from_secs(1);

/// A limit on the UDP packets that reach a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum UdpLimit {
    /// Drops what exceeds this rate, in bursts of one second.
    BytesPerSecond(u64),
    /// Drops each flow after so many packets, until it has been idle for 30 s.
    PacketsPerFlow(u32),
}

/// The state of one host's firewall.
pub(super) struct Firewall {
    limit: UdpLimit,
    /// The time up to which the rate has been used.
    used_until: Instant,
    /// The packets from each source, and when the last one arrived.
    flows: SortedMap<SocketAddr, (u32, Instant)>,
}

impl Firewall {
    pub(super) const fn new(limit: UdpLimit) -> Self {
        Self { limit, used_until: Instant::ZERO, flows: SortedMap::new() }
    }

    /// Counts a packet, and returns true if it passes.
    pub(super) fn lets_in(&mut self, from: SocketAddr, len: usize, now: Instant) -> bool {
        match self.limit {
            UdpLimit::BytesPerSecond(rate) => {
                let cost = Duration::from_nanos(len as u64 * 1_000_000_000 / rate.max(1));
                let used_until = self.used_until.max(now) + cost;
                let passes = used_until <= now + BURST;
                if passes {
                    self.used_until = used_until;
                }
                passes
            }
            UdpLimit::PacketsPerFlow(limit) => {
                let (count, last) = self.flows.entry(from).or_insert((0, now));
                if now.since(std::mem::replace(last, now)) >= FLOW_TIMEOUT {
                    *count = 0;
                }
                *count += 1;
                *count <= limit
            }
        }
    }
}
