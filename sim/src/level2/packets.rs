//! A network of packets, for worlds whose nodes speak QUIC.
//!
//! Paths lose packets, hold some up, repeat them, and swallow those that are too large. In front of a host that was not
//! [placed](super::World::place) is a NAT: who is
//! dialled by the host sees a port that may change with any packet, and the port at which the host listens is passed on.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::SocketAddr,
    task::Waker,
};

use bytes::Bytes;
use mosaik_proto::rng::Rng;

use super::nat::NatBox;
use crate::net::{HostId, Process};

/// What happens to packets, besides what [`net::Options`](crate::net::Options) says of latency, jitter and loss.
#[derive(Clone, Copy, Debug)]
pub struct Paths {
    /// Packets per million that arrive twice.
    pub twice_ppm: u32,
    /// Packets per million that take three times as long, so that others overtake them.
    pub late_ppm: u32,
    /// Packets per million with which the port changes that a dialled host sees of its dialler.
    pub rebind_ppm: u32,
    /// Bytes of the largest packet, without the headers of UDP and IP.
    pub mtu: usize,
}

impl Default for Paths {
    /// Ethernet without faults.
    fn default() -> Self {
        Self { twice_ppm: 0, late_ppm: 0, rebind_ppm: 0, mtu: 1_472 }
    }
}

/// A packet on its way.
#[derive(Debug)]
pub(super) struct Datagram {
    pub(super) from: SocketAddr,
    pub(super) to: SocketAddr,
    pub(super) data: Bytes,
}

/// Packets that arrived for a process.
pub(super) struct Mailbox {
    pub(super) process: Process,
    pub(super) arrived: VecDeque<(SocketAddr, Bytes)>,
    pub(super) reader: Option<Waker>,
}

/// The sockets of a world, and the NATs between them.
pub(super) struct Packets {
    pub(super) paths: Paths,
    pub(super) rng: Rng,
    /// The sockets of hosts; `true` marks the spare one.
    pub(super) mailboxes: BTreeMap<(HostId, bool), Mailbox>,
    /// Hosts that were given a place of their own: behind this gateway, or behind none.
    pub(super) placed: BTreeMap<HostId, Option<NatBox>>,
    /// The port that somebody sees of a host that spoke first.
    ports: BTreeMap<(HostId, SocketAddr), u16>,
    /// Those who spoke first to a host, and see the port at which it listens.
    guests: BTreeSet<(HostId, SocketAddr)>,
    last_port: u16,
}

impl Packets {
    pub(super) const fn new(paths: Paths, rng: Rng) -> Self {
        Self {
            paths,
            rng,
            mailboxes: BTreeMap::new(),
            placed: BTreeMap::new(),
            ports: BTreeMap::new(),
            guests: BTreeSet::new(),
            last_port: 10_000,
        }
    }

    /// The process of a host is gone, and its packets with it.
    pub(super) fn unplug(&mut self, host: HostId) {
        self.mailboxes.retain(|(of, _), _| *of != host);
    }

    /// The address that `to` sees of a host.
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

    /// False if the NAT of a host has no use for a packet.
    pub(super) fn lets_in(&mut self, host: HostId, home: SocketAddr, packet: &Datagram) -> bool {
        let port = self.ports.get(&(host, packet.from)).copied();
        if packet.to == home && port.is_none() {
            self.guests.insert((host, packet.from));
        }
        packet.to == home || port == Some(packet.to.port())
    }
}
