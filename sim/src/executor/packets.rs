//! The simulated packet network for worlds whose nodes run real QUIC.
//!
//! Paths drop, delay and duplicate packets, enforce an MTU, and may have a rate limit. A host that
//! was not [placed](super::World::place) is behind a default NAT. That NAT forwards the host's
//! listen port, and may change the source port of an outgoing flow with any packet.

use std::{net::SocketAddr, time::Duration};

use bytes::Bytes;
use mosaik_driver::internal::PacketQueue;
use mosaik_proto::{
    internal::sorted::{SortedMap, SortedSet},
    rng::Rng,
    time::Instant,
};

use super::{binding::Bindings, nat::NatBox, quic_links::NodeLinks, udp_limit::Firewall};
use crate::net::{HostId, Process};

/// The UDP port of a node that is configured without addresses.
pub(super) const DEFAULT_PORT: u16 = 4_433;

/// The latency between two sockets of one host.
pub(super) const LOOPBACK_LATENCY: Duration = Duration::from_micros(20);

/// Packet faults in addition to the latency, jitter and loss of
/// [`net::Options`](crate::net::Options).
#[derive(Clone, Copy, Debug)]
pub struct Paths {
    /// Packets per million that arrive twice.
    pub twice_ppm: u32,
    /// Packets per million that are delayed threefold, which reorders them.
    pub late_ppm: u32,
    /// Packets per million at which the default NAT changes the source port of an outgoing flow.
    pub rebind_ppm: u32,
    /// The maximum UDP payload in bytes. Larger packets are dropped.
    pub mtu: usize,
}

impl Default for Paths {
    /// Returns a fault-free path with Ethernet's MTU.
    fn default() -> Self {
        Self { twice_ppm: 0, late_ppm: 0, rebind_ppm: 0, mtu: 1_472 }
    }
}

/// A link with a limited rate and a drop-tail queue, like a router in front of a slow line.
#[derive(Clone, Copy, Debug)]
pub struct Bottleneck {
    /// The rate in each direction, including the UDP and IP headers.
    pub bits_per_second: u64,
    /// The size of the queue, as the time that it takes to drain. Packets that would wait longer
    /// are dropped.
    pub queue: Duration,
}

/// The size of the UDP and IPv4 headers.
pub(super) const HEADER_BYTES: u64 = 28;

/// A UDP packet in flight.
#[derive(Debug)]
pub(super) struct Datagram {
    pub(super) from: SocketAddr,
    pub(super) to: SocketAddr,
    /// The sender, if the packet never leaves that host.
    pub(super) within: Option<HostId>,
    pub(super) data: Bytes,
}

/// The receive queue of a simulated socket.
pub(super) struct Mailbox {
    pub(super) process: Process,
    pub(super) arrived: PacketQueue,
}

/// The state of a world's packet network: its sockets, NATs and bottlenecks.
pub(super) struct Packets {
    pub(super) paths: Paths,
    /// True if the hosts' interfaces have no jumbo frames.
    pub(super) ethernet: bool,
    pub(super) rng: Rng,
    /// The receive queue of each socket.
    pub(super) mailboxes: Bindings<Mailbox>,
    /// The links of each host's latest node.
    pub(super) links: SortedMap<HostId, NodeLinks>,
    /// The hosts that were placed explicitly, each with its NAT if it has one.
    pub(super) placed: SortedMap<HostId, Option<NatBox>>,
    /// The hosts whose firewall drops all UDP.
    pub(super) blocked: SortedSet<HostId>,
    /// The hosts whose firewall drops some UDP.
    pub(super) limited: SortedMap<HostId, Firewall>,
    /// The rate-limited paths, each with the time at which its queue will be empty.
    pub(super) bottlenecks: SortedMap<(HostId, HostId), (Bottleneck, Instant)>,
    /// The bytes that each host has sent, including the UDP and IP headers.
    pub(super) sent: SortedMap<HostId, u64>,
    /// The external port that the default NAT assigned to each outgoing flow.
    ports: SortedMap<(HostId, SocketAddr), u16>,
    /// The flows that a remote address started, which use the host's listen port.
    guests: SortedSet<(HostId, SocketAddr)>,
    last_port: u16,
}

impl Packets {
    pub(super) const fn new(paths: Paths, rng: Rng) -> Self {
        Self {
            paths,
            ethernet: false,
            rng,
            mailboxes: SortedMap::new(),
            links: SortedMap::new(),
            placed: SortedMap::new(),
            blocked: SortedSet::new(),
            limited: SortedMap::new(),
            bottlenecks: SortedMap::new(),
            sent: SortedMap::new(),
            ports: SortedMap::new(),
            guests: SortedSet::new(),
            last_port: 10_000,
        }
    }

    /// Queues a packet at the path's bottleneck, if it has one. Returns the packet's queueing and
    /// transmission delay, or `None` if the queue is full.
    pub(super) fn enqueue(
        &mut self,
        path: (HostId, HostId),
        len: usize,
        now: Instant,
    ) -> Option<Duration> {
        let Some((link, idle_at)) = self.bottlenecks.get_mut(&path) else {
            return Some(Duration::ZERO);
        };
        let wait = now.max(*idle_at).since(now);
        if wait > link.queue {
            return None;
        }
        let bits = 8 * (len as u64 + HEADER_BYTES);
        let delay = wait + Duration::from_nanos(bits * 1_000_000_000 / link.bits_per_second);
        *idle_at = now + delay;
        Some(delay)
    }

    /// Removes the sockets of a host whose process has ended, and drops their queued packets.
    pub(super) fn unplug(&mut self, host: HostId) {
        self.mailboxes.retain(|(of, _), _| *of != host);
    }

    /// Returns the source address of a packet from `host` to `to` after the default NAT.
    pub(super) fn seen(
        &mut self,
        host: HostId,
        mut home: SocketAddr,
        to: SocketAddr,
    ) -> SocketAddr {
        if !self.guests.contains(&(host, to)) {
            if self.rng.chance(self.paths.rebind_ppm) {
                self.ports.remove(&(host, to));
            }
            let port = self.ports.entry((host, to)).or_insert_with(|| {
                self.last_port += 1;
                self.last_port
            });
            home.set_port(*port);
        }
        home
    }

    /// Returns true if a host's default NAT forwards this incoming packet.
    pub(super) fn lets_in(&mut self, host: HostId, home: SocketAddr, packet: &Datagram) -> bool {
        let port = self.ports.get(&(host, packet.from)).copied();
        if packet.to == home && port.is_none() {
            self.guests.insert((host, packet.from));
        }
        packet.to == home || port == Some(packet.to.port())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bottleneck_delays_packets_and_drops_those_beyond_its_queue() {
        let (ms, path) = (Duration::from_millis, (HostId(0), HostId(1)));
        let mut packets = Packets::new(Paths::default(), Rng::new([0; 32]));
        let link = Bottleneck { bits_per_second: 8_000_000, queue: ms(2) };
        packets.bottlenecks.insert(path, (link, Instant::ZERO));
        let delays =
            [0, 0, 0, 0, 1, 9].map(|at| packets.enqueue(path, 972, Instant::from_millis(at)));
        assert_eq!(
            delays,
            [Some(1), Some(2), Some(3), None, Some(3), Some(1)].map(|it| it.map(ms))
        );
        assert_eq!(packets.enqueue((path.1, path.0), 972, Instant::ZERO), Some(ms(0)));
    }
}
