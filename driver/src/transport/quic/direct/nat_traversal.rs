//! NAT traversal in the polled transport: hole punching, reachability checks, relay tunnels and
//! path migration.

use std::{collections::VecDeque, net::SocketAddr, sync::Arc};

use mosaik_proto::{
    ids::LinkId,
    internal::address::Address,
    node::Event,
    reach::{Report, Request, Route},
    time::{Instant, TimerQueue},
};
use quinn_proto::Connection;

use super::{
    PolledDriver,
    dial::{DialPurpose, DialTarget},
    flow_id::without_label,
};
use crate::transport::quic::{
    relay_socket::{self, Tunnels},
    socket::ResilientSocket,
};

/// The lazily created sockets for NAT traversal, and the timers that detect stalled paths.
#[derive(Debug, Default)]
pub(super) struct Paths {
    /// The engine's index of the virtual socket for relay tunnels, and the socket itself.
    tunnels: Option<(usize, Tunnels)>,
    /// The IPv4 and IPv6 sockets from which the reachability of peers is checked.
    checkers: [Option<usize>; 2],
    /// For each link with steady traffic, the time at which to check whether the traffic has
    /// stopped.
    pub(super) stall_timers: TimerQueue<LinkId>,
}

/// Returns whether a connection is direct or relayed, with its addresses.
pub(super) fn route(conn: &Connection) -> Route {
    let (remote, local) = (without_label(conn.remote_address()), conn.local_ip());
    relay_socket::at(remote.ip()).map_or(Route::Direct { remote, local }, Route::Tunnel)
}

impl PolledDriver {
    /// Executes an action of the NAT traversal core.
    pub(crate) fn reach(&mut self, report: Report) {
        match report {
            Report::Packet { tunnel, packet } => self.tunnels().1.deliver(tunnel, packet),
            Report::Tunnel { peer, tunnel } => {
                let port = self.tunnels().0;
                self.begin(
                    DialPurpose::Tunnel(peer),
                    [self.local.target_from(port, relay_socket::addr(tunnel))].into(),
                );
            }
            Report::Punch { peer, addrs } => {
                self.begin(DialPurpose::HolePunch(peer), self.local.targets(addrs, Address::Udp))
            }
            Report::ProbeUdp { peer, addrs } => {
                self.begin(DialPurpose::Probe(peer), self.local.targets(addrs, Address::Udp))
            }
            Report::DialTcp { peer, addrs } => {
                self.begin(DialPurpose::HolePunch(peer), self.local.targets(addrs, Address::Tcp))
            }
            Report::Check { peer, addr } => {
                // Without a socket the check cannot run, so no result is reported.
                if let Some(port) = self.checker(addr) {
                    self.begin(
                        DialPurpose::Check(peer, addr),
                        [self.local.target_from(port, addr)].into(),
                    );
                }
            }
            Report::Abandon(peer) => self.abandon_dials(peer),
            Report::Moved => self.probe_paths(),
            // The event loop's handler keeps these.
            Report::Advertise(_) | Report::Status(_) | Report::Count(_) => {}
        }
    }

    /// Reports links that have moved or lost packets, and pings links whose steady traffic has
    /// stopped.
    pub(super) fn watch_paths(&mut self, now: Instant) {
        while let Some((link, remote)) = self.engine.next_migrated() {
            self.events.push_back(Event::Reach(Request::Migrated { link, remote }));
        }
        while let Some((link, traffic)) = self.engine.next_loss() {
            let loss = Request::Loss { link, sent: traffic.sent, lost: traffic.lost };
            self.events.push_back(Event::Reach(loss));
        }
        while let Some(id) = self.paths.stall_timers.pop_due(now) {
            let Some(flow) = self.links.get_mut(&id).and_then(|link| link.flow.as_mut()) else {
                continue;
            };
            match flow.on_time(now) {
                None if self.engine.tcp_remote(id).is_some() => self.engine.probe_path(id, now),
                None => self.engine.conn(id).into_iter().for_each(Connection::ping),
                later => self.paths.stall_timers.set(id, later),
            }
        }
    }

    /// Turns the packets sent into tunnels into events. Returns true if any event is queued.
    pub(super) fn fill_tunnels(&mut self) -> bool {
        if let Some((_, tunnels)) = &self.paths.tunnels {
            let sent = tunnels.take_sent();
            self.events.extend(
                sent.map(|(tunnel, packet)| Event::Reach(Request::Packet { tunnel, packet })),
            );
        }
        !self.events.is_empty()
    }

    /// Pings all peers. A link keeps its congestion window and packet size if it still leaves this
    /// host from the same address: most changes, such as a new container network, do not concern it.
    fn probe_paths(&mut self) {
        for (id, link) in &mut self.links {
            let source = self.engine.conn(*id).and_then(|conn| self.local.source_for(route(conn)));
            let is_same = std::mem::replace(&mut link.source, source) == source && source.is_some();
            if !is_same {
                self.engine.reset_path(*id, self.now);
            }
            self.engine.probe_path(*id, self.now);
        }
    }

    fn begin(&mut self, purpose: DialPurpose, targets: VecDeque<DialTarget>) {
        let failed = self.dials.begin(purpose, targets, &mut self.engine, self.now);
        self.dial_failed(failed);
    }

    fn tunnels(&mut self) -> &(usize, Tunnels) {
        self.paths.tunnels.get_or_insert_with(|| {
            let tunnels = Tunnels::new();
            let socket = Arc::new(ResilientSocket::new(tunnels.0.clone()));
            (self.local.add_port(&mut self.engine, socket, true), tunnels)
        })
    }

    /// Returns the socket for reachability checks. No peer has sent to it, so a peer's NAT treats
    /// its packets as unsolicited.
    fn checker(&mut self, remote: SocketAddr) -> Option<usize> {
        let port = &mut self.paths.checkers[usize::from(remote.is_ipv6())];
        if port.is_none() {
            let socket = self.local.bind_spare(remote)?;
            *port = Some(self.local.add_port(&mut self.engine, socket, false));
        }
        *port
    }
}
